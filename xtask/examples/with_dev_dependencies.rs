//! Empty on purpose. Cargo enables the features that dev-dependencies ask for only when it builds a test or an example.
//! Every build of `xtask/src/build.rs` includes this one, so programs and tests share their compiled dependencies.

fn main() {}

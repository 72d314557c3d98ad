//! Cargo refuses a package without a target. This package exists for its manifest.

fn main() {}

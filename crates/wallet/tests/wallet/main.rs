//! The crate from outside: signatures, statements and the vectors of other implementations.

mod compatibility;
#[path = "../../../../tests/compatibility/mod.rs"]
mod previous;
mod signatures;
mod statements;
mod summaries;
mod vectors;

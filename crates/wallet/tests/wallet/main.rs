//! The crate from outside: signatures, statements and the vectors of other implementations.

mod compatibility;
mod signatures;
mod statements;
mod summaries;
mod vectors;

//! The crate from outside: signatures, statements and the vectors of other implementations.

mod signatures;
mod statements;
mod vectors;

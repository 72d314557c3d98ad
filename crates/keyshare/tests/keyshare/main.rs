//! The crate from outside: its formats, and the life of a key in a simulated cluster.

mod keys;
mod lifecycle;

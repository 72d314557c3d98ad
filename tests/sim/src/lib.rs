//! The driver of the simulation: a self-hosted cluster of unmodified programs on the kernel in `kernel/`, the operator's
//! commands, faults and checks. Everything here is deterministic: no real clock, no OS randomness, no hash maps.

#![forbid(unsafe_code)]

#[macro_use]
mod actions;

pub mod calls;
pub mod checks;
pub mod cluster;
pub mod coverage;
pub mod faults;
pub mod image;
pub mod ledger;
pub mod liar;
pub mod machine;
pub mod operations;
pub mod operator;
pub mod raft;
pub mod run;
mod scale;
pub mod schedule;
pub mod store;
pub mod trace;
pub mod world;

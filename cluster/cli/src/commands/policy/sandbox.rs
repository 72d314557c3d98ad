//! The `orama policy` commands that start a sandbox on this machine. They need x86-64 Linux; `no_sandbox.rs` takes this
//! module's place elsewhere.

mod bounded_patch;
mod cgroup;
mod course;
mod learn;
mod outside;
mod place;
mod readiness;
mod recording;
mod refusals;
mod relay;
mod run;
mod session;
mod test;
mod user;

pub use cgroup::reap;
pub use learn::{LearnArgs, execute as learn};
pub use run::{RunArgs, execute as run};
pub use test::{TestArgs, execute as test};

use super::{SetsFrom, read};

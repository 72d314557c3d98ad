//! The agent's actors, their messages, and the pure state machines that make their decisions. System calls
//! and wire formats are in `crates/`, behind the traits of [`ports`]. The agent binary starts the actors and
//! connects them to each other.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub use compat::{retire, revisions};
pub use orama_failure::chain as describe;

pub mod admission;
pub mod boot;
mod compat;
pub mod custody;
pub mod enroll;
pub mod facts;
pub mod finalize;
pub mod health;
pub mod held;
pub mod keyring;
pub mod lifecycle;
pub mod logs;
pub mod membership;
mod peers;
pub mod ports;
pub mod power_button;
mod record_problem;
pub mod refusals;
pub mod registry;
pub mod roles;
mod run;
pub mod secrets;
pub mod seed;
pub mod service;
pub mod services;
pub mod settings;
pub mod shares;
pub mod socket;
mod state_file;
pub mod statements;
pub mod supervise;
pub mod trials;
pub mod unlock;
pub mod update;
pub mod wg;

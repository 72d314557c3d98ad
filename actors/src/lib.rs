//! The agent's actors, their messages, and the pure state machines that make their decisions. System calls
//! and wire formats are in `crates/`, behind the traits of [`shared::ports`]. The agent binary starts the
//! actors and connects them to each other.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

// One module per actor.
pub mod boot;
pub mod custody;
pub mod enroll;
pub mod health;
pub mod membership;
pub mod secrets;
pub mod service;
pub mod services;
pub mod settings;
pub mod statements;
pub mod trials;
pub mod unlock;
pub mod update;
pub mod wg;

// The loops that keep the guardian's shares, this node's copies of unshared data, deployed images, the number of a
// service's instances, and the nodes that serve that data. They own state as an actor does, but have no mailbox.
pub mod held;
pub mod homes;
pub mod images;
pub mod scheduler;
pub mod serving;

// The links to all actors, and what they share.
pub mod registry;
pub mod shared;

#[cfg(feature = "stand-in")]
pub mod stand_in;

use orama_failure::chain as describe;

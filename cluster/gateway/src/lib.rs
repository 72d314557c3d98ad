//! The gateway: the operator API over HTTPS, enrollment, and access to the agents over WireGuard.
//! Imports point down this list, and `tests/layers.rs` in the repository's root enforces it.
//!
//! ```text
//! server, wiring    the composition root
//! api               HTTP in, wire types out; the page is one more view
//! controllers       decisions and in-memory state
//! registry          typed reads and writes, schema migrations
//! clients           SQL store, agents, guardians, mesh, mail, webhooks
//! the rest          leaves: configuration and plain types
//! ```

#![deny(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

mod server;
mod wiring;

pub mod api;

mod controllers;

pub mod registry;

mod clients;

mod authority;
mod clock;
pub mod config;
mod data_folder;
pub mod listener;
mod node;
mod overlay;
pub mod token;

pub use clients::mesh;
pub use config::Config;
pub use controllers::admin_key;
pub use controllers::enrollment::GUARDIANS_NEEDED;
pub use controllers::membership::room;
pub use node::{mesh_peer, well_formed_public_key};
pub use server::{Running, StartError, open_registry, start};

/// The SQL stores.
pub mod store {
    pub use crate::clients::sql::{Row, Sql, SqlError, Statement, Value, rqlite, sqlite};
    pub use crate::registry::copy::copy;
    pub use crate::registry::migrate::migrate;
}

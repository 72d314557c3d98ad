//! The parts of the agent. `main.rs` assembles them into PID 1, and `dev/` into a node on a developer's
//! machine.

#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod agent_log;
mod api;
mod clock;
pub mod console;
pub mod diagnosis;
mod directory;
mod facts;
pub mod firewall;
pub mod image;
mod names;
mod own_networks;
pub mod pid1;
pub mod platform;
pub mod ports;
mod roster;
mod seed;
mod settings;
pub mod shipping;
pub mod slots;
#[cfg(test)]
mod test_disk;
pub mod timings;
mod trial;
mod update_path;
pub mod wiring;

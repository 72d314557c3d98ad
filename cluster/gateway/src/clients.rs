//! Clients for everything outside this process. They bound time and size, and decide nothing.

pub mod agents;
pub mod backup;
pub mod guardians;
pub mod internet;
pub mod mail;
pub mod mesh;
pub mod sql;
pub mod status;
pub mod transport;
pub mod webhook;

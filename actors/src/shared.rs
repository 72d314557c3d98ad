//! What the actors share. Nothing here is an actor or imports one.

// Running actors, and reaching the machine.
pub mod lifecycle;
pub mod ports;
pub mod socket;
pub(crate) mod state_file;
pub mod supervise;

// State that outlives an actor.
pub mod facts;
pub mod finalize;
pub mod logs;
pub(crate) mod record_problem;
pub mod refusals;
pub(crate) mod regressions;
pub(crate) mod run;
pub mod unlisted_ports;

// Who belongs to the cluster, and with which secrets.
pub(crate) mod admission;
pub mod keyring;
pub mod roles;
pub mod seed;

// Clients of other nodes and of their guardians.
pub(crate) mod peers;
pub mod shares;

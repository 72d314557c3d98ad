//! Splitting the volume key into shares, and the client for the guardians' API. Both `unlock` and `custody`
//! use this module. It imports no actor, and decides neither on retries nor when to reshare.

mod client;
mod connections;
mod deal;
mod http;
mod proof;
mod session;
pub(crate) mod spare;

pub(crate) use client::{Asks, Identities, Listing, ask_all};
pub use client::{GUARDIAN_TIMEOUT, GuardianClient};
#[cfg(feature = "loopback")]
pub use connections::CALLS_FROM;
pub(crate) use deal::{DealError, Encoded, SplitFor, deal};

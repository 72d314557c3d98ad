//! Key shares on their way to and from guardians: dealing them, and the client of the guardians' API.
//! Used by both `unlock` and `custody`. Imports no actor, and decides neither retries nor when to reshare.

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

//! The actors together as a node, without root: a directory volume and real guardians on loopback addresses.

mod addresses;
mod bounds;
mod custody;
mod enrollment;
mod held;
mod leaving;
mod lost_shares;
mod newcomers;
mod owner_opens;
mod recovery_key;
mod rekey;
mod removed;
mod sealed_push;
mod secrets;
mod succession;
mod supervision;
mod support;
mod unlocking;
mod upstream;
mod upstream_client;

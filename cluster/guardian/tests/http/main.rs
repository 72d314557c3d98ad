//! The guardian over real HTTP on 127.0.0.1, spoken byte by byte so that nothing hides what is on the wire.

mod agent;
mod client;
mod compatibility;
mod crashes;
mod limits;
mod manual;
mod neighbours;
mod program;
mod release;
mod secrets;
mod sessions;
mod shares;
mod stores;

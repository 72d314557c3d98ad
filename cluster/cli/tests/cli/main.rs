//! The built `orama` binary against a fake gateway on loopback: what it sends, what it prints, how it exits.

mod adopt;
mod compatibility;
mod connection;
mod diagnosis;
mod enroll;
mod environments;
mod genesis;
mod manage;
mod mesh;
mod policy;
#[path = "../../../../tests/compatibility/mod.rs"]
mod previous;
mod proxy;
mod recovery;
mod release;
mod scripting;
mod support;
mod tls;
mod update;

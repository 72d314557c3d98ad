//! The built `orama` binary against a gateway played on 127.0.0.1: what it sends, what it prints, how it exits.

mod adopt;
mod compatibility;
mod connection;
mod enroll;
mod genesis;
mod manage;
mod mesh;
mod policy;
#[path = "../../../../tests/compatibility/mod.rs"]
mod previous;
mod recovery;
mod release;
mod support;
mod update;

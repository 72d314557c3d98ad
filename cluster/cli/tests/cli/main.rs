//! The built `orama` binary against a fake gateway on loopback: what it sends, what it prints, how it exits.

mod adopt;
mod compatibility;
mod config;
mod connection;
mod diagnosis;
mod elections;
mod enroll;
mod enroll_resumed;
mod environments;
mod failover;
mod genesis;
mod invites;
mod manage;
mod mesh;
mod policy;
#[path = "../../../../tests/compatibility/mod.rs"]
mod previous;
mod proxy;
mod reconnect;
mod recovery;
mod release;
mod release_checks;
mod replicas;
mod scripting;
mod sealing;
mod service;
mod support;
mod tls;
mod update;
mod wallets;

//! The gateway from outside, in this process and as a program. The host tests share the harness.

mod adoption;
mod alarms;
mod budget;
mod cluster;
mod compatibility;
mod crowd;
mod elections;
mod enrollment;
mod enrollment_resumed;
#[path = "../harness/mod.rs"]
mod harness;
mod hosts;
mod interface;
mod invites;
mod killed;
mod manual;
mod membership;
mod mesh_socket;
mod node_keys;
mod openapi;
mod operators;
mod program;
mod public_name;
mod recovery_copies;
mod renewal;
mod replicas;
mod requests;
mod services;
mod statements;
mod strangers;
mod succession;
mod updates;

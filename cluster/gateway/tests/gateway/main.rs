//! The gateway from outside, in this process and as a program. The host tests share the harness.

mod adoption;
mod alarms;
mod crowd;
mod enrollment;
#[path = "../harness/mod.rs"]
mod harness;
mod hosts;
mod interface;
mod killed;
mod membership;
mod mesh_socket;
mod operators;
mod program;
mod public_name;
mod strangers;
mod updates;

//! One module for each command: its flags, its steps and what it prints. Nothing below this layer imports one.

pub mod alarms;
pub mod audit;
pub mod backup;
pub mod bundle;
pub mod certificate;
pub mod cluster;
pub mod config;
pub mod connect;
pub mod dev;
pub mod env;
pub mod finalize;
pub mod help;
pub mod image;
pub mod login;
pub mod logs;
pub mod mesh;
pub mod monitor;
pub mod node;
pub mod operator;
pub mod owner;
pub mod platform;
pub mod policy;
pub mod ps;
#[cfg(all(test, target_os = "linux", target_arch = "x86_64", feature = "dev"))]
mod reference;
pub mod release;
pub mod secret;
pub mod service;
pub mod status;
pub mod task;
pub mod unpack;
pub mod wallet;

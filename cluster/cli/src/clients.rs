//! The clients of gateways and agents, and the node file and tunnel with which an agent is reached.

pub mod agent;
pub mod gateway;
pub mod node_file;
pub mod tunnel;

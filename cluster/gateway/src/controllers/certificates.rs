//! The gateway's TLS certificates: its own, and one for a public name that an operator provides or ACME issues.

pub mod acme;
pub mod resolver;
pub mod tls;

pub use tls::Identity;

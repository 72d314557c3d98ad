//! The gateway's TLS certificates: its own, and those for public names, which an operator provides or ACME issues.

pub mod acme;
#[cfg(test)]
mod compatibility_tests;
pub mod resolver;
pub mod tls;

pub use tls::Identity;

/// P-256 is the only curve for signatures that every TLS 1.3 client must support. rcgen's default is P-384.
fn new_key() -> Result<rcgen::KeyPair, rcgen::Error> {
    rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

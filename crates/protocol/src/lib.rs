//! Wire types shared by the agent, the gateway, the guardian and the CLI: field names, limits, and the rules that both
//! ends must interpret alike. No I/O and no keys. Never used as actix messages.

#![forbid(unsafe_code)]

pub mod age;
pub mod agent;
pub mod alarms;
pub mod audit;
pub mod backup;
pub mod checkpoint;
pub mod claim;
pub mod cluster;
pub mod delta;
pub mod diagnosis;
pub mod duration;
pub mod enroll;
pub mod errors;
pub mod finalize;
pub mod fleet;
pub mod gateway;
pub mod genesis;
pub mod guardian;
pub mod guardian_store;
pub mod images;
pub mod invite;
pub mod keys;
pub mod logs;
pub mod mesh_control;
pub mod metrics;
pub mod node_key;
pub mod owner;
pub mod peers;
pub mod previous_release;
pub mod profiles;
pub mod quorum;
pub mod recovery;
mod redacted;
pub mod refusals;
pub mod replicas;
pub mod retry;
pub mod role_change;
pub mod roles;
pub mod rotate;
pub mod rotation;
pub mod routes;
pub mod service_data;
pub mod services;
pub mod sites;
pub mod statement;
pub mod states;
pub mod tasks;
pub mod trials;
pub mod troubles;
pub mod update;
pub mod window;
mod words;

pub use redacted::Redacted;
pub use words::empty_is_absent;

/// TCP port of the agent's API on the node's WireGuard address.
pub const AGENT_PORT: u16 = 9998;
/// TCP port of the registration-code server, open only until enrollment completes.
pub const ENROLL_PORT: u16 = 9999;
/// Default TCP port of a vault-guardian on its peer's WireGuard address.
pub const GUARDIAN_PORT: u16 = 7500;
/// Default UDP port of WireGuard.
pub const WIREGUARD_PORT: u16 = 51820;
/// Largest request or response body that any of our HTTP endpoints takes, in bytes.
pub const BODY_LIMIT_BYTES: usize = 1 << 20;

/// Lowercase hexadecimal.
pub fn hex(bytes: &[u8]) -> String {
    base16ct::lower::encode_string(bytes)
}

/// A node's ID is derived from its mesh address: `node-10.0.0.2`.
pub fn node_id(wg_ip: std::net::Ipv4Addr) -> String {
    format!("node-{wg_ip}")
}

/// Parses an address with a prefix length into `Ipv4Net` or `IpNet`. The crate ipnet refuses leading zeros, but our
/// releases accept them, so this function removes them first: `010.0.0.1/24` means `10.0.0.1/24`.
pub fn with_prefix<Network: std::str::FromStr>(text: &str) -> Result<Network, Network::Err> {
    let octets = text.split('.').map(|mut octet| {
        while let [b'0', b'0'..=b'9', ..] = octet.as_bytes() {
            octet = &octet[1..];
        }
        octet
    });
    Vec::from_iter(octets).join(".").parse()
}

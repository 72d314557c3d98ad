//! Validates the enrollment request for a cluster's genesis node. The owner must have signed the statement,
//! the statement must name this node and this configuration, and the configuration must be sound. This module
//! does no I/O: the time and the keys are passed in.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use orama_keyshare::printable;
use orama_mesh::{PeerConfig, PublicKey as WireguardPublic};
use orama_protocol::genesis::{GENESIS_CONFIGURATION_LIMIT_BYTES, GenesisConfiguration, GenesisRequest};
use orama_wallet::statement::{Genesis, OneTimeKey, StatementError, UtcSeconds, WireguardKey};
use orama_wallet::{
    Address, PublicKey, PublicKeyError, RecoverError, Signature, SignatureError, VerifyError, sealing,
};
use sha2::{Digest, Sha256};

/// How far in the future a statement may expire. A day allows for the wrong clocks of new machines, while a
/// leaked statement does not stay usable for long.
pub(super) const VALIDITY_LIMIT_SECONDS: u64 = 24 * 3600;
/// The WireGuard keepalive interval, which keeps the path from the operator's machine open.
const KEEPALIVE_SECONDS: u16 = 25;

/// The node's own values, against which a request is checked.
pub struct Expected<'a> {
    pub owner: Address,
    pub one_time_key: &'a OneTimeKey,
    pub wireguard: WireguardPublic,
    pub overlay: Ipv4Net,
    pub now_unix_seconds: u64,
}

/// A complete configuration whose signature has been verified.
#[derive(Debug)]
pub struct Accepted {
    pub node_id: String,
    pub address: Ipv4Net,
    pub listen_port: u16,
    pub operator: PeerConfig,
    /// The key to which the volume key is sealed: the sealing key that the statement names, or else the
    /// signer's.
    pub owner: PublicKey,
    pub token_key: PublicKey,
}

#[derive(Debug, thiserror::Error)]
pub enum GenesisProblem {
    #[error("signature")]
    Signature(#[source] SignatureError),
    #[error("signature")]
    Recover(#[source] RecoverError),
    #[error("signature: {0}")]
    Signer(VerifyError),
    #[error("statement")]
    Statement(#[source] StatementError),
    #[error("the statement is for another one-time key than this node shows now")]
    OneTimeKey,
    #[error("the statement is for WireGuard key {0}, which is not this node's")]
    WireguardKey(WireguardKey),
    #[error("the statement was valid until {until}, and this node's clock says {now}")]
    Expired { until: UtcSeconds, now: String },
    #[error("the statement is valid until {until}, more than a day from now: this node's clock says {now}")]
    TooLong { until: UtcSeconds, now: String },
    #[error("the configuration is not the one that the statement names by its SHA-256")]
    Hash,
    #[error("configuration has {0} bytes, at most {GENESIS_CONFIGURATION_LIMIT_BYTES} are allowed")]
    Length(usize),
    #[error("configuration: invalid JSON (line {line}, column {column})")]
    Json { line: usize, column: usize },
    #[error("configuration: {field} `{text}`: {why}")]
    Field { field: &'static str, text: String, why: String },
    #[error("configuration: token_key")]
    TokenKey(#[source] PublicKeyError),
    #[error("the statement is about `{statement}`, the configuration about `{configuration}`")]
    OtherNode { statement: String, configuration: String },
}

impl GenesisProblem {
    /// Returns whether the request lacks valid authorization by the owner, as opposed to being malformed.
    pub(crate) fn is_unauthorized(&self) -> bool {
        match self {
            Self::Signature(_)
            | Self::Recover(_)
            | Self::Signer(_)
            | Self::OneTimeKey
            | Self::WireguardKey(_)
            | Self::Expired { .. }
            | Self::TooLong { .. }
            | Self::Hash => true,
            Self::Statement(_)
            | Self::Length(_)
            | Self::Json { .. }
            | Self::Field { .. }
            | Self::TokenKey(_)
            | Self::OtherNode { .. } => false,
        }
    }
}

/// Validates a genesis request. The signature is verified first, so that nothing unsigned is parsed.
pub fn judge(request: &GenesisRequest, expected: &Expected) -> Result<Accepted, GenesisProblem> {
    let signature: Signature = request.signature.parse().map_err(GenesisProblem::Signature)?;
    let owner = signature.recover(&request.statement).map_err(GenesisProblem::Recover)?;
    signature.verify(&request.statement, &expected.owner).map_err(GenesisProblem::Signer)?;
    let (statement, sealing_key) = sealing::named_in(&request.statement);
    let statement: Genesis = statement.parse().map_err(GenesisProblem::Statement)?;
    judge_statement(&statement, expected)?;
    let text = &request.configuration;
    if text.len() > GENESIS_CONFIGURATION_LIMIT_BYTES {
        return Err(GenesisProblem::Length(text.len()));
    }
    if <[u8; 32]>::from(Sha256::digest(text)) != statement.configuration {
        return Err(GenesisProblem::Hash);
    }
    let configuration: GenesisConfiguration = serde_json::from_str(text)
        .map_err(|error| GenesisProblem::Json { line: error.line(), column: error.column() })?;
    if configuration.node_id != statement.node.as_str() {
        return Err(GenesisProblem::OtherNode {
            statement: statement.node.to_string(),
            configuration: printable(&configuration.node_id),
        });
    }
    accept(configuration, sealing_key.unwrap_or(owner), expected)
}

fn judge_statement(statement: &Genesis, expected: &Expected) -> Result<(), GenesisProblem> {
    if statement.one_time_key != *expected.one_time_key {
        return Err(GenesisProblem::OneTimeKey);
    }
    if statement.wireguard.as_bytes() != expected.wireguard.as_bytes() {
        return Err(GenesisProblem::WireguardKey(statement.wireguard));
    }
    let until = statement.valid_until;
    let now = || clock(expected.now_unix_seconds);
    if until.unix_seconds() <= expected.now_unix_seconds {
        return Err(GenesisProblem::Expired { until, now: now() });
    }
    if !is_valid(until, expected.now_unix_seconds) {
        return Err(GenesisProblem::TooLong { until, now: now() });
    }
    Ok(())
}

/// Returns whether `until` is in the future, but no more than [`VALIDITY_LIMIT_SECONDS`] away.
pub(super) fn is_valid(until: UtcSeconds, now: u64) -> bool {
    (1..=VALIDITY_LIMIT_SECONDS).contains(&until.unix_seconds().saturating_sub(now))
}

/// Formats the node's time for an error message.
pub(super) fn clock(unix_seconds: u64) -> String {
    match UtcSeconds::from_unix_seconds(unix_seconds) {
        Some(now) => now.to_string(),
        None => "a time beyond the year 9999".to_owned(),
    }
}

fn accept(
    configuration: GenesisConfiguration,
    owner: PublicKey,
    expected: &Expected,
) -> Result<Accepted, GenesisProblem> {
    let wrong = |field: &'static str, text: &str, why: &dyn std::fmt::Display| GenesisProblem::Field {
        field,
        text: printable(text),
        why: why.to_string(),
    };
    let text = &configuration.wireguard_address;
    let address: Ipv4Net =
        orama_protocol::with_prefix(text).map_err(|error| wrong("wireguard_address", text, &error))?;
    let overlay = expected.overlay;
    let inside = |ip: Ipv4Addr| overlay.contains(&ip) && ip != overlay.network();
    if !inside(address.addr()) || address.prefix_len() < overlay.prefix_len() {
        return Err(wrong("wireguard_address", text, &format!("not inside the mesh {overlay}")));
    }
    let node_ip = address.addr();
    let node_id = orama_protocol::node_id(node_ip);
    if configuration.node_id != node_id {
        return Err(wrong("node_id", &configuration.node_id, &format!("for {node_ip} it must be {node_id}")));
    }
    if configuration.listen_port == 0 {
        return Err(wrong("listen_port", "0", &"a port is 1 to 65535"));
    }
    let text = &configuration.operator_address;
    let operator_ip: Ipv4Addr = text.parse().map_err(|error| wrong("operator_address", text, &error))?;
    if operator_ip == node_ip || !inside(operator_ip) {
        return Err(wrong("operator_address", text, &format!("no other address of the mesh {overlay}")));
    }
    let text = &configuration.operator_public_key;
    let operator_key: WireguardPublic =
        text.parse().map_err(|error| wrong("operator_public_key", text, &error))?;
    if operator_key == expected.wireguard {
        return Err(wrong("operator_public_key", text, &"it is this node's own"));
    }
    Ok(Accepted {
        node_id,
        address,
        listen_port: configuration.listen_port,
        operator: PeerConfig {
            public_key: operator_key,
            // The operator's machine starts the handshake, from an address that is not known in advance.
            endpoint: None,
            allowed_ips: vec![Ipv4Net::from(operator_ip)],
            keepalive_seconds: KEEPALIVE_SECONDS,
        },
        owner,
        token_key: configuration.token_key.parse().map_err(GenesisProblem::TokenKey)?,
    })
}

#[cfg(test)]
#[path = "genesis_check_tests.rs"]
mod tests;

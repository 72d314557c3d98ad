//! The owner's request for a recovery key during an enrollment through a gateway. The request is validated
//! before anything is formatted. The reply goes through the gateway, encrypted between this node's WireGuard
//! key and the operator's.

use std::net::Ipv4Addr;
use std::time::Duration;

use ipnet::Ipv4Net;
use orama_mesh::{PeerConfig, PrivateKey, PublicKey as WireguardPublic};
use orama_protocol::Redacted;
use orama_protocol::enroll::{Admission, NodeMessage};
use orama_protocol::recovery::{RECOVERY_ANSWER_INFO, RecoveryAnswer, RecoveryRequest};
use orama_volume::uuid_text;
use orama_wallet::invite::InviteSignature;
use orama_wallet::statement::{Recovery, StatementError, UtcSeconds, WireguardKey};
use orama_wallet::{Address, PublicKey, RecoverError, Signature, SignatureError, VerifyError, seal_between};
use tokio::sync::{mpsc, oneshot};
use zeroize::Zeroizing;

use super::AcceptedConfig;
use super::check::Checked;
use super::genesis_check::{clock, is_valid};
use crate::shared::admission::following;
use crate::unlock::{Keeper, Recovered};

/// The WireGuard keepalive interval, which keeps the path from the operator's machine open.
const KEEPALIVE_SECONDS: u16 = 25;
/// How long the gateway may take to confirm that it has stored the reply. Its registry may have one outage
/// while it stores an earlier step, and another for the reply. A dead gateway is noticed sooner, because its
/// socket closes.
const KEPT_LIMIT: Duration = orama_protocol::retry::OUTAGE_LIMIT.saturating_mul(3);

#[derive(Debug, thiserror::Error)]
pub enum RecoveryProblem {
    #[error(
        "a recovery key was requested, but this node's image names no owner: [owner] wallet in agent.toml"
    )]
    NoOwner,
    #[error("the recovery statement's signature")]
    Signature(#[source] SignatureError),
    #[error("the recovery statement's signature")]
    Recover(#[source] RecoverError),
    #[error("a recovery key was requested, but not by the owner of this node's image: {0}")]
    Signer(VerifyError),
    #[error("the recovery statement")]
    Statement(#[source] StatementError),
    #[error("the recovery statement is for WireGuard key {0}, which is not this node's")]
    WireguardKey(WireguardKey),
    #[error(
        "the recovery statement is valid until {until}, but this node's clock says {now}: set the machine's hardware \
         clock"
    )]
    Time { until: UtcSeconds, now: String },
    #[error("the operator's WireGuard key {0} is this node's own, another peer's, or none")]
    OperatorKey(WireguardPublic),
    #[error("the mesh {0} has no address for the operator's machine")]
    NoAddress(Ipv4Net),
    #[error("the operator's machine would have the mesh address {0}, which another host has")]
    AddressTaken(Ipv4Addr),
}

/// A validated request for a recovery key.
pub(super) struct ValidRecoveryRequest {
    /// The key to seal the volume key to: the sealing key that the statement names, or else its first
    /// signer's.
    pub owner: PublicKey,
    operator: WireguardPublic,
    operator_address: Ipv4Addr,
    shared: Zeroizing<[u8; 32]>,
}

pub(super) struct Expected {
    pub owner: Option<Address>,
    pub overlay: Ipv4Net,
    pub now_unix_seconds: u64,
    /// The owner's successions from the configuration, already verified.
    pub successions: Option<String>,
}

impl Expected {
    pub fn now(owner: Option<Address>, overlay: Ipv4Net) -> Self {
        Self { owner, overlay, now_unix_seconds: orama_runtime::unix_seconds(), successions: None }
    }
}

/// Returns the recovery request that applies to this enrollment, if any. An invite always implies one, so a
/// gateway cannot omit it. The admission must already have been verified, which `checked` attests.
pub(super) fn wish(
    admission: Option<&Admission>,
    request: Option<&RecoveryRequest>,
    expected: &Expected,
    checked: &mut Checked,
) -> Result<Option<ValidRecoveryRequest>, RecoveryProblem> {
    match admission.and_then(|admission| admission.signature.parse::<InviteSignature>().ok()) {
        Some(chain) => grant(chain.invite().operator, chain.invite().seal_to, expected, checked).map(Some),
        None => request.map(|request| judge(request, expected, checked)).transpose(),
    }
}

/// Validates a recovery request and adds the operator's machine as a peer. The signature is verified first,
/// so that no unsigned statement is parsed.
pub(super) fn judge(
    request: &RecoveryRequest,
    expected: &Expected,
    checked: &mut Checked,
) -> Result<ValidRecoveryRequest, RecoveryProblem> {
    let owner = following(expected.owner.ok_or(RecoveryProblem::NoOwner)?, expected.successions.as_deref());
    let first = request.signature.split(orama_wallet::owner::SEPARATOR).next().unwrap_or_default();
    let signature: Signature = first.parse().map_err(RecoveryProblem::Signature)?;
    let signer = signature.recover(&request.statement).map_err(RecoveryProblem::Recover)?;
    owner.verify(&request.statement, &request.signature).map_err(RecoveryProblem::Signer)?;
    let (statement, sealing_key) = orama_wallet::sealing::named_in(&request.statement);
    let statement: Recovery = statement.parse().map_err(RecoveryProblem::Statement)?;
    let (until, now) = (statement.valid_until, expected.now_unix_seconds);
    if !is_valid(until, now) {
        return Err(RecoveryProblem::Time { until, now: clock(now) });
    }
    let key = checked.wireguard.private_key.as_ref();
    if key.is_none_or(|key| key.public().as_bytes() != statement.wireguard.as_bytes()) {
        return Err(RecoveryProblem::WireguardKey(statement.wireguard));
    }
    grant(statement.operator, sealing_key.unwrap_or(signer), expected, checked)
}

/// Adds the operator's machine as a peer, and arranges for the volume key to be sealed to `owner`.
fn grant(
    operator: WireguardKey,
    owner: PublicKey,
    expected: &Expected,
    checked: &mut Checked,
) -> Result<ValidRecoveryRequest, RecoveryProblem> {
    let operator = WireguardPublic::from_bytes(*operator.as_bytes());
    let known = checked.wireguard.peers.iter().any(|peer| peer.public_key == operator);
    let key = checked.wireguard.private_key.as_ref().filter(|key| !known && operator != key.public());
    let shared = key.and_then(|key| key.agree(&operator));
    let shared = shared.ok_or(RecoveryProblem::OperatorKey(operator))?;
    let operator_address = free_address(checked, expected.overlay)?;
    checked.wireguard.peers.push(PeerConfig {
        public_key: operator,
        // The operator's machine starts the handshake, from an address that is not known in advance.
        endpoint: None,
        allowed_ips: vec![Ipv4Net::from(operator_address)],
        keepalive_seconds: KEEPALIVE_SECONDS,
    });
    // Replace the wallet's key that the gateway named, since that wallet may be unable to decrypt.
    if let Keeper::Wallet(keeper) = &mut checked.keeper {
        *keeper = owner;
    }
    Ok(ValidRecoveryRequest { owner, operator, operator_address, shared })
}

/// Returns the mesh address for the operator's machine: the last one, which gateways never give to a node.
fn free_address(checked: &Checked, overlay: Ipv4Net) -> Result<Ipv4Addr, RecoveryProblem> {
    if overlay.prefix_len() > 30 {
        return Err(RecoveryProblem::NoAddress(overlay));
    }
    let last = Ipv4Addr::from_bits(overlay.broadcast().to_bits() - 1);
    let host = Ipv4Net::from(last);
    let mut claimed = checked.wireguard.peers.iter().flat_map(|peer| &peer.allowed_ips);
    // A peer may claim a network that contains the address, since the longer prefix wins.
    if checked.address.addr() == last || claimed.any(|prefix| *prefix == host) {
        return Err(RecoveryProblem::AddressTaken(last));
    }
    Ok(last)
}

/// Sends the sealed volume key to the operator through the gateway, with the details needed to reach the
/// node.
pub(super) struct RecoveryKeySender {
    wish: ValidRecoveryRequest,
    node: WireguardPublic,
    answer: RecoveryAnswer,
    outgoing: Option<mpsc::Sender<NodeMessage>>,
    kept: oneshot::Receiver<()>,
}

impl RecoveryKeySender {
    /// `kept` fires when the gateway confirms that it has stored the reply.
    pub fn new(
        wish: ValidRecoveryRequest,
        own: &PrivateKey,
        answer: RecoveryAnswer,
        outgoing: Option<mpsc::Sender<NodeMessage>>,
        kept: oneshot::Receiver<()>,
    ) -> Self {
        Self { wish, node: own.public(), answer, outgoing, kept }
    }

    /// Waits for the sealed key, sends it to the gateway, and reports to provisioning whether it was stored.
    pub async fn hand_out(self, mut keys: mpsc::Receiver<Recovered>) {
        if let Some(Recovered { sealed_key, volume, taken }) = keys.recv().await {
            // The receiver is gone if provisioning has already ended.
            let _ = taken.send(self.send(sealed_key, volume).await);
        }
    }

    async fn send(mut self, sealed_key: String, volume: [u8; 16]) -> Result<(), String> {
        (self.answer.sealed_key, self.answer.volume) = (sealed_key, uuid_text(volume));
        self.answer.operator_address = self.wish.operator_address.to_string();
        let text = serde_json::to_vec(&self.answer).map(Zeroizing::new).map_err(|error| error.to_string())?;
        let info = [RECOVERY_ANSWER_INFO, self.node.as_bytes(), self.wish.operator.as_bytes()].concat();
        let answer = seal_between(&self.wish.shared, &info, &text).map_err(|error| error.to_string())?;
        let lost = || "the connection to the gateway is lost".to_owned();
        let outgoing = self.outgoing.take().ok_or_else(lost)?;
        outgoing.try_send(NodeMessage::Recovery { answer }).map_err(|_| lost())?;
        match tokio::time::timeout(KEPT_LIMIT, self.kept).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(lost()),
            Err(_) => Err(format!("the gateway did not acknowledge it within {} s", KEPT_LIMIT.as_secs())),
        }
    }
}

/// Builds the recovery reply. The volume UUID, sealed key and operator's address are filled in when it is
/// sent.
pub(super) fn answer(agreed: &AcceptedConfig) -> RecoveryAnswer {
    RecoveryAnswer {
        node_id: agreed.node.node_id.clone(),
        volume: String::new(),
        sealed_key: String::new(),
        wireguard_address: agreed.node.address.to_string(),
        wireguard_port: agreed.node.wireguard.listen_port.unwrap_or(orama_protocol::WIREGUARD_PORT),
        operator_address: String::new(),
        agent_token: Redacted::new(agreed.agent_token.expose().to_owned()),
    }
}

#[cfg(test)]
#[path = "recovery_tests.rs"]
mod tests;

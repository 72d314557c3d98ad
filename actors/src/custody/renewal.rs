//! Makes the recovery file for a replaced volume key. The file is made on request and never stored. All of it
//! is bound to the volume key, so a gateway can neither alter it nor forge the receipt that retires the
//! former file.

use std::net::Ipv4Addr;

use actix::{ActorFutureExt, Handler, Message, ResponseActFuture, WrapFuture, fut};
use ipnet::Ipv4Net;
use orama_keyshare::VolumeKey;
use orama_mesh::PrivateKey;
use orama_protocol::Redacted;
use orama_protocol::keys::{RENEWED_FILE_INFO, RenewalRequest, RenewedRecovery};
use orama_protocol::recovery::RecoveryAnswer;
use orama_volume::vault::Vault;
use orama_volume::{EarlyState, PeerState, uuid_text};
use orama_wallet::{Derived, seal_between};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use super::record::rekey::{RekeyProblem, is_operator, seal};
use super::{CustodyActor, KeySource, PeersProblem, Record, RecordProblem};

/// The WireGuard keepalive interval, which keeps the path from the operator's machine open.
const KEEPALIVE_SECONDS: u16 = 25;

#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<RenewedRecovery, RenewalProblem>")]
pub struct RenewRecovery(pub RenewalRequest);

#[derive(Debug, thiserror::Error)]
pub enum RenewalProblem {
    #[error("the node has no key for owner {0} yet")]
    NotYet(u64),
    #[error("the receipt is not for this node's current key")]
    Receipt,
    #[error("the mesh has no free address for a recovery file")]
    NoAddress,
    #[error("cannot make the recovery file")]
    Key(#[from] RekeyProblem),
    #[error("cannot admit the recovery file to the mesh")]
    Peers(#[from] PeersProblem),
}

impl RenewalProblem {
    /// Returns the HTTP status code for this error.
    pub fn status(&self) -> u16 {
        match self {
            // These are worth a retry. `NoKey`, for example, can mean that a reshare has just replaced the
            // shares.
            Self::NotYet(_) | Self::Key(RekeyProblem::NoKey) | Self::Peers(PeersProblem::NotOpen) => 503,
            Self::Receipt | Self::NoAddress | Self::Key(RekeyProblem::NoSuccession) => 409,
            Self::Key(_) | Self::Peers(_) => 500,
        }
    }
}

impl Handler<RenewRecovery> for CustodyActor {
    type Result = ResponseActFuture<Self, Result<RenewedRecovery, RenewalProblem>>;

    fn handle(&mut self, RenewRecovery(request): RenewRecovery, context: &mut Self::Context) -> Self::Result {
        self.rekey(context);
        let source = self.open.as_ref().map(|open| open.key_source());
        let made = async move { make(&source.ok_or(PeersProblem::NotOpen)?, &request).await };
        Box::pin(made.into_actor(self).then(|made, actor, _| -> Self::Result {
            let (renewed, operator) = match made {
                Ok((renewed, Some(operator))) => (renewed, operator),
                other => return Box::pin(fut::ready(other.map(|(renewed, _)| renewed))),
            };
            let taken = actor.take(async move |record: &Record| {
                record.write_operator(operator).await.map(Some).map_err(PeersProblem::Record)
            });
            Box::pin(taken.map(move |taken, actor: &mut Self, context| {
                taken?;
                actor.rekey(context);
                Ok(RenewedRecovery { exported: true, ..renewed })
            }))
        }))
    }
}

fn operator_key(key: &VolumeKey) -> String {
    PrivateKey::from_bytes(Derived::OperatorKey.of(key.expose())).public().to_string()
}

/// Returns whether the recovery file for `key` was exported. Its peer in the header is the only record of
/// that.
pub(super) async fn is_exported(record: &Record, key: &VolumeKey) -> Result<bool, RecordProblem> {
    let operator = operator_key(key);
    record
        .look(move |state| {
            state.wireguard.peers.iter().any(|peer| is_operator(peer) && peer.public_key == operator)
        })
        .await
}

/// Returns the mesh address for the recovery file's peer: that of the former file, or else the mesh's last
/// address, which gateways never give to a node.
fn operator_address(state: &EarlyState) -> Option<Ipv4Addr> {
    let peers = &state.wireguard.peers;
    if let Some(former) = peers.iter().find(|peer| is_operator(peer)) {
        return former.allowed_ips[0].strip_suffix("/32")?.parse().ok();
    }
    let own: Ipv4Net = state.wireguard.address.parse().ok()?;
    let last = Ipv4Addr::from_bits(own.broadcast().to_bits().checked_sub(1)?);
    let is_taken = peers.iter().any(|peer| peer.allowed_ips.contains(&format!("{last}/32")));
    (!is_taken && last != own.addr()).then_some(last)
}

/// Makes the recovery file. If the request carries a valid receipt, it also returns the file's peer.
async fn make(
    source: &KeySource,
    request: &RenewalRequest,
) -> Result<(RenewedRecovery, Option<PeerState>), RenewalProblem> {
    let record = &source.record;
    let (owner, note) = (record.owner().await.map_err(RekeyProblem::Record)?, record.note().await?);
    let not_yet = || RenewalProblem::NotYet(request.owner);
    let owner = owner.filter(|owner| owner.number() >= request.owner && owner.number() == note.owner);
    let owner = owner.ok_or_else(not_yet)?;
    let key = match note.key {
        Some(_) => record.next_key().await?.ok_or_else(not_yet)?,
        None if note.owner == 0 => return Err(RekeyProblem::NoSuccession.into()),
        None => source.current().await.ok_or(RekeyProblem::NoKey)?,
    };
    let sealed_key = seal(&owner, key.expose())?;
    let answer = record.with_state({
        let sealed_key = sealed_key.clone();
        move |volume, state| {
            let token = Vault::at(volume.root()).agent_token().map_err(RekeyProblem::Files)?;
            Ok::<_, RenewalProblem>(RecoveryAnswer {
                node_id: state.node_id.clone(),
                volume: uuid_text(state.volume_uuid),
                sealed_key,
                wireguard_address: state.wireguard.address.clone(),
                wireguard_port: state.wireguard.listen_port,
                operator_address: operator_address(state).ok_or(RenewalProblem::NoAddress)?.to_string(),
                agent_token: Redacted::new(token.expose().to_owned()),
            })
        }
    });
    let answer = answer.await.map_err(RekeyProblem::Record)??;
    let (node, operator) = (source.owner.private_key.public(), operator_key(&key));
    let text = Zeroizing::new(serde_json::to_vec(&answer).unwrap_or_default());
    let info = [RENEWED_FILE_INFO, node.as_bytes()].concat();
    let id = Sha256::new().chain_update(&operator).chain_update(answer.agent_token.expose()).finalize();
    let renewed = RenewedRecovery {
        public_key: node.to_string(),
        id: orama_protocol::hex(&id[..8]),
        sealed_key,
        file: seal_between(&Derived::FileKey.of(key.expose()), &info, &text).map_err(RekeyProblem::Seal)?,
        exported: is_exported(record, &key).await.map_err(RekeyProblem::Record)?,
    };
    let Some(receipt) = &request.receipt else { return Ok((renewed, None)) };
    if !bool::from(receipt.as_bytes().ct_eq(Derived::Receipt.text_of(key.expose()).as_bytes())) {
        return Err(RenewalProblem::Receipt);
    }
    let peer = PeerState {
        public_key: operator,
        endpoint: None,
        allowed_ips: vec![format!("{}/32", answer.operator_address)],
        keepalive_seconds: KEEPALIVE_SECONDS,
        node_id: None,
        guardian: false,
        leaving: false,
        node: false,
    };
    Ok((renewed, Some(peer)))
}

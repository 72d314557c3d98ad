//! Why an enrollment attempt fails, and the limits that its messages quote.

use std::time::Duration;

use orama_protocol::errors::ErrorCode;

use crate::clients::mesh::MeshError;
use crate::clients::sql::SqlError;
use crate::registry::invite::Unusable;
use crate::token;

/// Fewest guardians that a key can be split over: K is at least 3.
pub const GUARDIANS_NEEDED: usize = 3;
/// How long the node may think about its configuration; it only parses it.
pub const ANSWER_LIMIT: Duration = Duration::from_secs(20);
/// After this the node is not registered any more: the operator's client gives up after 60 s, and an attempt that
/// it took for failed must not succeed behind its back. A client that repeats its request also gets the time of an outage.
pub const ATTEMPT_LIMIT: Duration = Duration::from_secs(40);

#[derive(Debug, thiserror::Error)]
pub enum AttemptError {
    #[error(transparent)]
    Invite(#[from] Unusable),
    #[error(
        "this gateway has no mesh control socket: enroll through a gateway that owns a WireGuard interface"
    )]
    NoMesh,
    #[error("this gateway does not know its own node yet: adopt it with orama node adopt")]
    NotAdopted,
    #[error(
        "the cluster's secret is being rotated: wait for `orama cluster rotate`, then create a new invite"
    )]
    Rotating,
    #[error("no node is waiting with this code")]
    UnknownCode,
    #[error("another operator is enrolling the node with this code right now")]
    Busy,
    #[error(
        "a new node's key needs {GUARDIANS_NEEDED} guardians and this gateway has {have}: add them with orama-gateway \
         peer add, or adopt the cluster's first node with orama node adopt"
    )]
    TooFewGuardians { have: usize },
    #[error(
        "too few guardians for the new node's key ({have} of {GUARDIANS_NEEDED}), so only the owner's wallet opens the \
         new node after a reboot: run the command again with --recovery FILE and the wallet (--keystore FILE or \
         --rw)"
    )]
    NoRecoveryFile { have: usize },
    #[error(
        "the node waiting with this code has a different WireGuard key than the one at the address you gave: an attacker \
         may be posing as it; restart the node for a new code"
    )]
    OtherKey,
    #[error("the node's WireGuard key already belongs to {0}")]
    KeyTaken(String),
    #[error(
        "this cluster takes only nodes that its owner's wallet admits: enroll the node with orama node enroll, where its port \
         9999 can be reached, and a signed invite or the wallet (--keystore FILE or --rw)"
    )]
    NoAdmission,
    #[error("the owner's wallet did not admit this node as {0}: run the command again")]
    OtherPlace(String),
    #[error("this cluster has no owner who admits its nodes, so a plain invite is enough")]
    NoOwner,
    /// The enrolling machine runs an older release than the one that the cluster has finalized.
    #[error("{0}")]
    NotFinalized(String),
    #[error("the owner did not sign this invite for this cluster, or it does not belong to this token")]
    ForeignInvite,
    #[error("the invite's key did not admit the node that is waiting with this code: run the command again")]
    OtherMachine,
    #[error("{0} is no longer reserved for this invite: create a new one")]
    NotReserved(String),
    #[error("no address is free in the mesh network {0}")]
    Exhausted(String),
    #[error(transparent)]
    Mesh(#[from] MeshError),
    #[error("the node refused the configuration: {1}")]
    Refused(ErrorCode, String),
    #[error("the node's connection ended before the enrollment was complete")]
    NodeLeft,
    #[error("the node did not answer in {} s", ANSWER_LIMIT.as_secs())]
    NoAnswer,
    #[error("the registry was too slow for the enrollment; try again")]
    TooSlow,
    #[error("the node id or address was taken by another enrollment meanwhile: try again")]
    Conflict,
    #[error(transparent)]
    Store(SqlError),
    #[error(transparent)]
    Random(#[from] token::NoRandom),
    #[error("the enrollment task ended unexpectedly")]
    Lost(#[from] tokio::task::JoinError),
}

impl From<SqlError> for AttemptError {
    fn from(error: SqlError) -> Self {
        match error {
            SqlError::Constraint(_) => Self::Conflict,
            SqlError::Failed(_) | SqlError::Unavailable { .. } => Self::Store(error),
        }
    }
}

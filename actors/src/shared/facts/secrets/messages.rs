//! The messages of the secrets actor. They are defined in a lower layer than the actor, so that `Facts` can
//! hold a link to it without an import cycle.

use actix::Message;
use orama_config::grant::GrantError;
use orama_mesh::PublicKey;
use orama_protocol::rotation::{Grant, GrantRequest, HeldSecret};
use orama_volume::vault::VaultError;
use zeroize::Zeroizing;

use crate::shared::record_problem::RecordProblem;
use crate::shared::supervise::Takes;

/// Builds a grant request, which authenticates the node's key to the holder of this X25519 key.
#[derive(Message)]
#[rtype(result = "Result<GrantRequest, SecretsError>")]
pub(crate) struct Apply(pub PublicKey);

/// Issues a grant in reply to a peer's request.
#[derive(Message)]
#[rtype(result = "Result<Grant, SecretsError>")]
pub(crate) struct Issue(pub GrantRequest);

/// Applies a grant, and replies with whether the keyring changed. `peer` is the sender's WireGuard key.
#[derive(Message)]
#[rtype(result = "Result<bool, SecretsError>")]
pub(crate) struct Take {
    pub grant: Grant,
    pub peer: Option<PublicKey>,
}

#[derive(Message)]
#[rtype(result = "Result<(), SecretsError>")]
pub(crate) struct Commit(pub u64);

/// Completes the steps that follow a keyring write, in case a power cut interrupted them. The reply says what
/// the keyring still lacks.
#[derive(Message)]
#[rtype(result = "Result<Need, SecretsError>")]
pub(crate) struct Settle;

#[derive(Message)]
#[rtype(result = "Result<HeldSecret, SecretsError>")]
pub(crate) struct GetClusterSecret;

/// Prompts the other nodes to request their secrets from this one.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct WakePeers;

/// Returns the key that this node shares with the member of this id.
#[derive(Message)]
#[rtype(result = "Result<Zeroizing<[u8; 32]>, SecretsError>")]
pub(crate) struct SharedKey(pub String);

/// A link to an actor that handles all the messages above.
pub(crate) trait SecretsLink:
    Takes<Apply>
    + Takes<Issue>
    + Takes<Take>
    + Takes<Commit>
    + Takes<Settle>
    + Takes<GetClusterSecret>
    + Takes<WakePeers>
    + Takes<SharedKey>
    + Send
    + Sync
{
}

/// What a keyring lacks.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Need {
    Nothing,
    /// The node needs a grant. The text describes the missing secrets for the alarm.
    Grant(String),
    Commit,
    /// The rotation to this epoch does not match the node's secret, so the owner must sign a new one.
    Rotation(u64),
}

#[derive(Debug, thiserror::Error)]
pub enum SecretsError {
    #[error("the grant is refused")]
    Refused(#[from] GrantError),
    #[error("cannot use the node's secrets: the volume is not open; unlock the node first")]
    Locked,
    #[error("cannot switch to secret epoch {0}: this node has no grant for it")]
    NotPrepared(u64),
    #[error("cannot issue grants until the owner's {0} statement has arrived")]
    Behind(String),
    #[error("{0} is not a member here")]
    Stranger(String),
    #[error("cannot read or store the node's secrets")]
    Store(#[from] VaultError),
    #[error(transparent)]
    Header(#[from] RecordProblem),
}

impl SecretsError {
    /// Returns the HTTP status code for this error.
    pub fn status(&self) -> u16 {
        match self {
            Self::Refused(GrantError::Malformed) => 400,
            Self::Refused(GrantError::LowerEpoch { .. }) | Self::NotPrepared(_) => 409,
            Self::Refused(_) | Self::Stranger(_) => 403,
            Self::Locked | Self::Behind(_) => 503,
            Self::Store(_) | Self::Header(_) => 500,
        }
    }
}

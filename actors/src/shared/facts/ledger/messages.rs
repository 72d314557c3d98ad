//! The messages of the statements actor. They are defined in a lower layer than the actor, so that any reader
//! of the ledger can send them without an import cycle.

use actix::Message;
use orama_config::statement::{Refusal, Taken};
use orama_protocol::finalize::{FinalizeCommand, NodeRelease};
use orama_protocol::statement::{Body, NodeStatements, OwnerStatement};
use orama_volume::vault::VaultError;

use super::Statements;
use crate::shared::ports::SlotFailure;
use crate::shared::supervise::{Takes, Unavailable};

#[derive(Message)]
#[rtype(result = "Result<Taken, AcceptError>")]
pub(crate) struct Accept(pub OwnerStatement);

#[derive(Message)]
#[rtype(result = "Result<(), AcceptError>")]
pub(crate) struct MarkDone {
    pub kind: &'static str,
    pub sequence: u64,
}

#[derive(Message)]
#[rtype(result = "Result<(), AcceptError>")]
pub(crate) struct DropSecrets;

#[derive(Message)]
#[rtype(result = "Result<NodeStatements, AcceptError>")]
pub(crate) struct GetReport {
    pub full: bool,
}

#[derive(Message)]
#[rtype(result = "Result<NodeRelease, FinalizeError>")]
pub(crate) struct GetRelease;

#[derive(Message)]
#[rtype(result = "Result<(), FinalizeError>")]
pub(crate) struct ObeyFinalize(pub FinalizeCommand);

/// A link to an actor that handles all the messages above.
pub(crate) trait StatementsLink:
    Takes<Accept>
    + Takes<MarkDone>
    + Takes<DropSecrets>
    + Takes<GetReport>
    + Takes<GetRelease>
    + Takes<ObeyFinalize>
    + Send
    + Sync
{
}

#[derive(Debug, thiserror::Error)]
pub enum AcceptError {
    #[error("cannot accept the statement")]
    Refused(#[from] Refusal),
    #[error("cannot accept the statement: the volume is not open; unlock the node first")]
    Locked,
    #[error("cannot read who owns this node: {0}")]
    Authority(String),
    #[error("cannot store the statement")]
    Store(#[from] VaultError),
    #[error("cannot store the statement: a blocking call panicked")]
    Panicked,
    #[error("cannot record the new owner in the header: {0}")]
    Header(String),
}

impl AcceptError {
    /// Returns the HTTP status code for this error.
    pub fn status(&self) -> u16 {
        match self {
            Self::Refused(refusal) => refusal.status(),
            Self::Locked | Self::Authority(_) => 503,
            Self::Store(_) | Self::Header(_) | Self::Panicked => 500,
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum FinalizeError {
    #[error("cannot finalize: the volume is not open; unlock the node first")]
    Locked,
    #[error("cannot finalize release {asked}: this node runs {running}")]
    OtherRelease { asked: String, running: String },
    #[error(
        "cannot finalize the release: it is on trial or soaking; the owner can run `orama release finalize`"
    )]
    NotDue,
    #[error("cannot finalize the release: an older one still has a boot entry")]
    Armed,
    #[error("cannot read or remove the boot entries of older releases")]
    Slots(#[from] SlotFailure),
    #[error("cannot record that the release is final")]
    Store(#[from] VaultError),
}

impl FinalizeError {
    /// Returns the HTTP status code for this error.
    pub fn status(&self) -> u16 {
        match self {
            Self::Locked => 503,
            Self::OtherRelease { .. } | Self::NotDue | Self::Armed => 409,
            Self::Slots(_) | Self::Store(_) => 500,
        }
    }
}

impl Statements {
    async fn ask<M: Message>(&self, message: M) -> Result<M::Result, Unavailable>
    where
        dyn StatementsLink: Takes<M>,
    {
        Takes::<M>::ask(&**self.0.link.get().ok_or(Unavailable::Absent)?, message).await
    }

    /// Verifies and stores a statement that came with the agent token.
    pub async fn accept(&self, statement: OwnerStatement) -> Result<Taken, AcceptError> {
        self.ask(Accept(statement)).await.map_err(unavailable)?
    }

    /// Records durably that the statement was carried out. Does nothing if a later one has replaced it.
    pub(crate) async fn mark_done<B: Body>(&self, sequence: u64) -> Result<(), AcceptError> {
        self.ask(MarkDone { kind: B::KIND, sequence }).await.map_err(unavailable)?
    }

    /// Removes the secrets from the stored statements, after this node was demoted to a worker.
    pub(crate) async fn drop_secrets(&self) -> Result<(), AcceptError> {
        self.ask(DropSecrets).await.map_err(unavailable)?
    }

    /// Reports which statements this node holds. `full` adds the statements themselves, with their secrets.
    pub async fn report(&self, full: bool) -> Result<NodeStatements, AcceptError> {
        self.ask(GetReport { full }).await.map_err(unavailable)?
    }

    /// Reports the state of the running release. The caller must fill in `healthy`.
    pub async fn release(&self) -> Result<Result<NodeRelease, FinalizeError>, Unavailable> {
        self.ask(GetRelease).await
    }

    /// Finalizes the running release. Repeating a command is harmless.
    pub async fn finalize(&self, command: FinalizeCommand) -> Result<Result<(), FinalizeError>, Unavailable> {
        self.ask(ObeyFinalize(command)).await
    }
}

fn unavailable(why: Unavailable) -> AcceptError {
    if why == Unavailable::Closed { AcceptError::Panicked } else { AcceptError::Locked }
}

//! StatementsActor: verifies the owner's statements and stores them in the ledger, one at a time. They arrive from a
//! gateway, the CLI or a peer. It also finalizes the release, and acts on no other statement.

mod machine;
mod peers;

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use actix::fut::wrap_future;
use actix::{Actor, AsyncContext, AtomicResponse, Context, Handler, Message};
use futures_util::future::LocalBoxFuture;
pub use orama_config::statement::Taken;
use orama_config::statement::{Authority, Refusal};
use orama_protocol::finalize::{FinalizeCommand, NodeRelease};
use orama_protocol::statement::{Body, NodeStatements, OwnerStatement};
use orama_volume::vault::VaultError;
use orama_wallet::Address;
pub use peers::ask_peers;
pub(crate) use peers::for_peers;

use crate::custody::Record;
use crate::describe;
use crate::facts::Facts;
use crate::finalize::{FinalizeError, Finalizer};
use crate::ledger::Ledger;
use crate::ledger::store::Stored;
pub use crate::ledger::{Accepted, Statements};
use crate::ports::SlotFailure;
use crate::supervise::{Link, Unavailable};

#[derive(Message)]
#[rtype(result = "Result<Taken, AcceptError>")]
struct Accept(OwnerStatement);

#[derive(Message)]
#[rtype(result = "Result<(), AcceptError>")]
struct MarkDone {
    kind: &'static str,
    sequence: u64,
}

#[derive(Message)]
#[rtype(result = "Result<(), AcceptError>")]
struct DropSecrets;

#[derive(Message)]
#[rtype(result = "Result<NodeStatements, AcceptError>")]
struct GetReport {
    full: bool,
}

/// `healthy` is left for the caller.
#[derive(Message)]
#[rtype(result = "Result<NodeRelease, FinalizeError>")]
pub struct GetRelease;

/// Repeating a command is harmless.
#[derive(Message)]
#[rtype(result = "Result<(), FinalizeError>")]
pub struct ObeyFinalize(pub FinalizeCommand);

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
    /// For an HTTP response.
    pub fn status(&self) -> u16 {
        match self {
            Self::Refused(refusal) => refusal.status(),
            Self::Locked | Self::Authority(_) => 503,
            Self::Store(_) | Self::Header(_) | Self::Panicked => 500,
        }
    }
}

impl Statements {
    pub fn link(&self) -> &Link<StatementsActor> {
        self.0.link.get()
    }

    /// Verifies and stores a statement that came with the agent token.
    pub async fn accept(&self, statement: OwnerStatement) -> Result<Taken, AcceptError> {
        self.link().ask(Accept(statement)).await.map_err(unavailable)?
    }

    /// Records durably that the statement was carried out. Does nothing if a later one has replaced it.
    pub async fn mark_done<B: Body>(&self, sequence: u64) -> Result<(), AcceptError> {
        self.link().ask(MarkDone { kind: B::KIND, sequence }).await.map_err(unavailable)?
    }

    /// After a demotion.
    pub(crate) async fn drop_secrets(&self) -> Result<(), AcceptError> {
        self.link().ask(DropSecrets).await.map_err(unavailable)?
    }

    /// What is held; `full` adds the statements with their secrets.
    pub async fn report(&self, full: bool) -> Result<NodeStatements, AcceptError> {
        self.link().ask(GetReport { full }).await.map_err(unavailable)?
    }
}

fn unavailable(why: Unavailable) -> AcceptError {
    if why == Unavailable::Closed { AcceptError::Panicked } else { AcceptError::Locked }
}

/// Where the node records who owns it.
pub(crate) trait Header {
    /// Read for each statement: a node learns its cluster id late.
    fn authority(&self) -> LocalBoxFuture<'_, Result<Authority, String>>;
    /// Makes verified successions the authority.
    fn keep_successions(&self, text: String) -> LocalBoxFuture<'_, Result<(), AcceptError>>;
}

struct VolumeHeader {
    record: Record,
    facts: Facts,
    /// The wallet that the image names.
    wallet: Option<Address>,
}

impl Header for VolumeHeader {
    fn authority(&self) -> LocalBoxFuture<'_, Result<Authority, String>> {
        Box::pin(async {
            let door = self.record.door().await.map_err(|error| describe(&error))?;
            Ok(door.map_or_else(|| Authority::of_node(self.wallet, None), |door| door.authority().clone()))
        })
    }

    fn keep_successions(&self, text: String) -> LocalBoxFuture<'_, Result<(), AcceptError>> {
        Box::pin(async move {
            let written = self.record.write_successions(text.clone()).await;
            written.map_err(|error| AcceptError::Header(describe(&error)))?.map_err(Refusal::from)?;
            self.facts.set_successions(Some(text));
            Ok(())
        })
    }
}

#[derive(Clone)]
pub struct StatementsActor {
    pub(crate) statements: Statements,
    pub(crate) header: Rc<dyn Header>,
    pub(crate) facts: Facts,
    pub(crate) finalizer: Finalizer,
    pub(crate) ask_every: Duration,
}

impl StatementsActor {
    /// Call it before the volume is ready. `wallet` is the one that the image names.
    pub fn new(
        facts: Facts,
        (record, wallet): (Record, Option<Address>),
        volume_root: &Path,
        finalizer: Finalizer,
        ask_every: Duration,
    ) -> Self {
        let statements = facts.statements().clone();
        statements.0.volume_root.get_or_init(|| volume_root.into());
        // After a panic.
        if facts.node().volume_ready {
            statements.load();
            finalizer.load(&facts);
        }
        let header = Rc::new(VolumeHeader { record, facts: facts.clone(), wallet });
        Self { statements, header, facts, finalizer, ask_every }
    }

    /// The actor takes no other message until `work` has ended, even if the sender is gone.
    fn in_turn<T: 'static>(&self, work: impl AsyncFnOnce(Self) -> T + 'static) -> AtomicResponse<Self, T> {
        let this = self.clone();
        AtomicResponse::new(Box::pin(wrap_future(async move { work(this).await })))
    }

    async fn authority(&self) -> Result<Authority, AcceptError> {
        self.statements.open_volume().ok_or(AcceptError::Locked)?;
        self.header.authority().await.map_err(AcceptError::Authority)
    }

    /// Stores what `decide` returns. A panic here is only an error, or a peer could exhaust the actor's restarts.
    async fn write<T: Send + 'static, S: IntoIterator<Item = Stored>>(
        self,
        decide: impl FnOnce(&Ledger) -> Result<(T, S), Refusal> + Send + 'static,
    ) -> Result<T, AcceptError> {
        let statements = self.statements;
        let written = orama_runtime::blocking(move || {
            let volume_root = statements.open_volume().ok_or(AcceptError::Locked)?;
            let (result, changed) = decide(&statements.ledger())?;
            changed.into_iter().try_for_each(|stored| statements.put(volume_root, stored))?;
            Ok(result)
        });
        written.await.unwrap_or(Err(AcceptError::Panicked))
    }

    /// A panic is only an error: gateways poll this, and a damaged boot partition must not keep statements out.
    fn finalizing<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Finalizer, &Facts) -> Result<T, FinalizeError> + Send + 'static,
    ) -> AtomicResponse<Self, Result<T, FinalizeError>> {
        self.in_turn(async move |Self { finalizer, facts, .. }| {
            let done = orama_runtime::blocking(move || work(&finalizer, &facts)).await;
            done.unwrap_or_else(|error| Err(SlotFailure(describe(&error)).into()))
        })
    }
}

impl Actor for StatementsActor {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Self::Context) {
        let facts = self.facts.clone();
        let nodes = move || facts.node().members.iter().filter(|it| it.is_node).map(|it| it.wg_ip).collect();
        context.spawn(wrap_future(ask_peers(self.statements.clone(), nodes, self.ask_every)));
        context.spawn(wrap_future(self.finalizer.clone().soak(self.facts.clone())));
    }
}

impl Handler<Accept> for StatementsActor {
    type Result = AtomicResponse<Self, Result<Taken, AcceptError>>;

    fn handle(&mut self, Accept(statement): Accept, _: &mut Self::Context) -> Self::Result {
        self.in_turn(async move |this| {
            let authority = this.authority().await?;
            // The header first: after a power cut between the two, the node obeys the new owner and asks again.
            if statement.kind == orama_wallet::owner::KIND {
                authority.verify(&statement)?;
                this.header.keep_successions(statement.body.clone()).await?;
            }
            let (kind, sequence) = (statement.kind.clone(), statement.sequence);
            let taken = this.write(move |ledger| machine::accept(ledger, &authority, statement)).await?;
            if taken == Taken::New {
                tracing::info!("accepted {kind} statement {sequence}");
            }
            Ok(taken)
        })
    }
}

impl Handler<MarkDone> for StatementsActor {
    type Result = AtomicResponse<Self, Result<(), AcceptError>>;

    fn handle(&mut self, MarkDone { kind, sequence }: MarkDone, _: &mut Self::Context) -> Self::Result {
        self.in_turn(async move |this| {
            this.write(move |it| Ok(((), machine::mark_done(it, kind, sequence)))).await
        })
    }
}

impl Handler<DropSecrets> for StatementsActor {
    type Result = AtomicResponse<Self, Result<(), AcceptError>>;

    fn handle(&mut self, _: DropSecrets, _: &mut Self::Context) -> Self::Result {
        self.in_turn(async |this| this.write(|ledger| Ok(((), machine::drop_secrets(ledger)))).await)
    }
}

impl Handler<GetReport> for StatementsActor {
    type Result = AtomicResponse<Self, Result<NodeStatements, AcceptError>>;

    fn handle(&mut self, GetReport { full }: GetReport, _: &mut Self::Context) -> Self::Result {
        self.in_turn(async move |this| {
            let authority = this.authority().await?;
            Ok(machine::report(&this.statements.ledger(), &authority, full))
        })
    }
}

impl Handler<GetRelease> for StatementsActor {
    type Result = AtomicResponse<Self, Result<NodeRelease, FinalizeError>>;

    fn handle(&mut self, _: GetRelease, _: &mut Self::Context) -> Self::Result {
        self.finalizing(Finalizer::release)
    }
}

impl Handler<ObeyFinalize> for StatementsActor {
    type Result = AtomicResponse<Self, Result<(), FinalizeError>>;

    fn handle(&mut self, ObeyFinalize(command): ObeyFinalize, _: &mut Self::Context) -> Self::Result {
        self.finalizing(move |finalizer, facts| finalizer.obey(facts, &command))
    }
}

#[cfg(test)]
mod tests;

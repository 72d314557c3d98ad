//! StatementsActor verifies the owner's statements and stores them in the ledger, one at a time. They arrive
//! from a gateway, the CLI or a peer. It also finalizes the release, but leaves acting on all other
//! statements to other actors.

mod digests;
mod machine;
mod peers;

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use actix::fut::wrap_future;
use actix::{Actor, AsyncContext, AtomicResponse, Context, Handler};
use futures_util::future::LocalBoxFuture;
use orama_config::statement::Taken;
use orama_config::statement::{Authority, Refusal};
use orama_protocol::finalize::NodeRelease;
use orama_protocol::statement::NodeStatements;
use orama_wallet::Address;
pub use peers::ask_peers;
pub(crate) use peers::for_peers;

use crate::custody::Record;
use crate::describe;
use crate::shared::facts::ledger::Ledger;
use crate::shared::facts::ledger::Statements;
use crate::shared::facts::ledger::messages::AcceptError;
use crate::shared::facts::ledger::messages::FinalizeError;
use crate::shared::facts::ledger::messages::{
    Accept, DropSecrets, GetRelease, GetReport, MarkDone, ObeyFinalize, StatementsLink,
};
use crate::shared::facts::ledger::store::Stored;
use crate::shared::facts::{Facts, LocalNode};
use crate::shared::finalize::{Finalizer, Inputs};
use crate::shared::lifecycle::Load;
use crate::shared::ports::SlotFailure;
use crate::shared::supervise::{Link, RestartBook, in_turn, supervise_forever};

crate::shared::facts::claim_publisher!(Statements);

/// Access to the header, where the node records its owner.
pub(crate) trait Header {
    /// Returns who may sign statements. It is read for each one, since a node may learn its cluster ID only
    /// later.
    fn authority(&self) -> LocalBoxFuture<'_, Result<Authority, String>>;
    /// Stores verified successions, which change who may sign from then on.
    fn keep_successions(&self, text: String) -> LocalBoxFuture<'_, Result<(), AcceptError>>;
}

struct VolumeHeader {
    record: Record,
    node: LocalNode,
    /// The owner's wallet, from the image, a seed or a claim.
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
            self.node.publish_successions(PUBLISHER, text);
            Ok(())
        })
    }
}

#[derive(Clone)]
pub struct StatementsActor {
    pub(crate) statements: Statements,
    pub(crate) header: Rc<dyn Header>,
    pub(crate) inputs: Inputs,
    pub(crate) finalizer: Finalizer,
    pub(crate) ask_every: Duration,
}

impl StatementsLink for Link<StatementsActor> {}

/// Starts the actor, which reads the volume on [`Load`]. `wallet` is the founder's wallet.
pub fn start(
    link: &Link<StatementsActor>,
    facts: &Facts,
    (record, wallet): (Record, Option<Address>),
    volume_root: &Path,
    finalizer: Finalizer,
    ask_every: Duration,
    book: &RestartBook,
) {
    let (statements, inputs) = (facts.statements.clone(), facts.into());
    statements.0.volume_root.get_or_init(|| volume_root.into());
    let header = Rc::new(VolumeHeader { record, node: facts.node.clone(), wallet });
    StatementsActor { statements, header, inputs, finalizer, ask_every }.supervise(link, book);
}

impl StatementsActor {
    pub(crate) fn supervise(self, link: &Link<Self>, book: &RestartBook) {
        self.statements.0.link.get_or_init(|| Box::new(link.clone()));
        supervise_forever("statements", link, book, move || {
            // After a panic the disk may hold statements that were never published, so load them again.
            if self.inputs.node.get().volume_ready {
                self.load();
            }
            self.clone()
        });
    }

    fn load(&self) {
        self.statements.load(PUBLISHER);
        self.finalizer.load(&self.inputs);
    }

    async fn authority(&self) -> Result<Authority, AcceptError> {
        self.statements.open_volume().ok_or(AcceptError::Locked)?;
        self.header.authority().await.map_err(AcceptError::Authority)
    }

    /// Stores the statements that `decide` returns. A panic becomes an error, since otherwise a peer could
    /// exhaust the actor's restarts.
    async fn write<T: Send + 'static, S: IntoIterator<Item = Stored>>(
        self,
        decide: impl FnOnce(&Ledger) -> Result<(T, S), Refusal> + Send + 'static,
    ) -> Result<T, AcceptError> {
        let statements = self.statements;
        let written = orama_runtime::blocking(move || {
            let volume_root = statements.open_volume().ok_or(AcceptError::Locked)?;
            statements.ensure_listed(PUBLISHER, volume_root)?;
            let (result, changed) = decide(&statements.ledger())?;
            changed.into_iter().try_for_each(|stored| statements.put(PUBLISHER, volume_root, stored))?;
            Ok(result)
        });
        written.await.unwrap_or(Err(AcceptError::Panicked))
    }

    /// Runs `work` on a blocking thread. A panic becomes an error: gateways poll this, and a damaged boot
    /// partition must not stop the actor from accepting statements.
    fn finalizing<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Finalizer, &Inputs) -> Result<T, FinalizeError> + Send + 'static,
    ) -> AtomicResponse<Self, Result<T, FinalizeError>> {
        in_turn(self, async move |Self { finalizer, inputs, .. }| {
            let done = orama_runtime::blocking(move || work(&finalizer, &inputs)).await;
            done.unwrap_or_else(|error| Err(SlotFailure(describe(&error)).into()))
        })
    }
}

impl Actor for StatementsActor {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Self::Context) {
        let inputs = self.inputs.clone();
        let nodes =
            move || inputs.node.get().members.iter().filter(|it| it.is_node).map(|it| it.wg_ip).collect();
        context.spawn(wrap_future(ask_peers(self.statements.clone(), nodes, self.ask_every)));
        context.spawn(wrap_future(self.finalizer.clone().count_soak(self.inputs.clone())));
    }
}

impl Handler<Load> for StatementsActor {
    type Result = ();

    fn handle(&mut self, _: Load, _: &mut Self::Context) {
        self.load();
    }
}

impl Handler<Accept> for StatementsActor {
    type Result = AtomicResponse<Self, Result<Taken, AcceptError>>;

    fn handle(&mut self, Accept(statement): Accept, _: &mut Self::Context) -> Self::Result {
        in_turn(self, async move |this| {
            let authority = this.authority().await?;
            // Write a succession to the header before the ledger. After a power cut between the two, the node
            // obeys the new owner and fetches the statement again.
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
        in_turn(self, async move |this| {
            this.write(move |it| Ok(((), machine::mark_done(it, kind, sequence)))).await
        })
    }
}

impl Handler<DropSecrets> for StatementsActor {
    type Result = AtomicResponse<Self, Result<(), AcceptError>>;

    fn handle(&mut self, _: DropSecrets, _: &mut Self::Context) -> Self::Result {
        in_turn(self, async |this| this.write(|ledger| Ok(((), machine::drop_secrets(ledger)))).await)
    }
}

impl Handler<GetReport> for StatementsActor {
    type Result = AtomicResponse<Self, Result<NodeStatements, AcceptError>>;

    fn handle(&mut self, GetReport { full }: GetReport, _: &mut Self::Context) -> Self::Result {
        in_turn(self, async move |this| {
            let authority = this.authority().await?;
            Ok(machine::report(&this.statements.ledger(), &authority, full))
        })
    }
}

impl Handler<GetRelease> for StatementsActor {
    type Result = AtomicResponse<Self, Result<NodeRelease, FinalizeError>>;

    fn handle(&mut self, _: GetRelease, _: &mut Self::Context) -> Self::Result {
        self.finalizing(Finalizer::status)
    }
}

impl Handler<ObeyFinalize> for StatementsActor {
    type Result = AtomicResponse<Self, Result<(), FinalizeError>>;

    fn handle(&mut self, ObeyFinalize(command): ObeyFinalize, _: &mut Self::Context) -> Self::Result {
        self.finalizing(move |finalizer, inputs| finalizer.carry_out(inputs, &command))
    }
}

#[cfg(test)]
mod tests;

//! What each node last said that it alone has. The registry keeps it, since a locked node no longer says so, and the
//! leader may change meanwhile. `Registry::remove_leaving` deletes these records with the node.

use std::collections::BTreeSet;
use std::sync::Arc;

use orama_config::settings::{Document, Settings};
use orama_protocol::agent::Status;
use orama_protocol::states::NodePhase;

use super::Membership;
use super::own_data::{self, Loss};
use crate::clients::sql::{SqlError, default_if_damaged};
use crate::registry::{Blocking as _, Node, only_data_record};

#[derive(Clone, Copy)]
pub(super) enum Kind {
    /// As of the last visit.
    Fork,
    /// As of the last time that the node was asked to leave.
    OwnData,
}

impl Kind {
    const ALL: [Self; 2] = [Self::Fork, Self::OwnData];

    fn record(self, node: &Node) -> String {
        match self {
            Self::Fork => format!("only-writes:{}", node.public_key),
            Self::OwnData => only_data_record(node),
        }
    }
}

fn last_votes_record(node: &Node) -> String {
    format!("last-votes:{}", node.public_key)
}

fn answer_record(node: &Node) -> String {
    format!("answered-at:{}", node.public_key)
}

fn last_node_record(node: &Node) -> String {
    format!("last-node:{}", node.public_key)
}

impl Membership {
    /// Records whether the node is the last, unless its leave has begun. Whoever removes the last node gives its data up.
    pub(super) async fn note_if_last(self: &Arc<Self>, node: &Node) -> Result<(), SqlError> {
        let (nodes, leaving) = self.enrolled_and_leaving().await?;
        let is_last = matches!(&nodes[..], [only] if only.node_id == node.node_id);
        if leaving.contains_key(&node.node_id) || is_last == self.began_as_last(node).await? {
            return Ok(());
        }
        let record = last_node_record(node);
        self.store(move |this| this.registry.set_record(&record, &is_last)).await
    }

    pub(super) async fn began_as_last(self: &Arc<Self>, node: &Node) -> Result<bool, SqlError> {
        let record = last_node_record(node);
        self.store(move |this| Ok(default_if_damaged(this.registry.record(&record))? == Some(true))).await
    }

    /// Returns the sequence number that the settings had when the node last reported its data to a leave.
    pub(super) async fn last_answer(self: &Arc<Self>, node: &Node) -> Result<Option<u64>, SqlError> {
        let record = answer_record(node);
        self.store(move |this| default_if_damaged(this.registry.record(&record))).await
    }

    pub(super) async fn note_answer(self: &Arc<Self>, node: &Node, sequence: u64) -> Result<(), SqlError> {
        if self.last_answer(node).await? == Some(sequence) {
            return Ok(());
        }
        let record = answer_record(node);
        self.store(move |this| this.registry.set_record(&record, &sequence)).await
    }

    /// Returns the current settings, and the earlier ones that have been in force since this sequence number.
    pub(super) async fn settings_since(self: &Arc<Self>, since: u64) -> Result<Vec<Settings>, SqlError> {
        self.store(move |this| {
            let revisions = default_if_damaged(this.registry.revisions())?;
            let earlier = revisions.iter().filter(|it| it.statement.sequence >= since);
            let earlier = earlier.filter_map(|it| Some(Document::of(&it.statement).ok()?.lenient().0));
            Ok(earlier.chain([default_if_damaged(this.registry.settings())?]).collect())
        })
        .await
    }

    /// Adds `services` to those whose last voter this node has been since its leave began, and returns them all.
    pub(super) async fn note_last_votes(
        self: &Arc<Self>,
        node: &Node,
        services: BTreeSet<&str>,
    ) -> Result<BTreeSet<String>, SqlError> {
        let (record, found) =
            (last_votes_record(node), BTreeSet::from_iter(services.into_iter().map(str::to_owned)));
        self.store(move |this| {
            let known: BTreeSet<String> =
                default_if_damaged(this.registry.record(&record))?.unwrap_or_default();
            let all = &known | &found;
            if all != known {
                this.registry.set_record(&record, &all)?;
            }
            Ok(all)
        })
        .await
    }

    pub(super) async fn reported_loss(self: &Arc<Self>, node: &Node) -> Result<Option<Loss>, SqlError> {
        let [fork, data] = Kind::ALL.map(|kind| kind.record(node));
        self.store(move |this| Ok(this.stored_loss(&fork)?.or(this.stored_loss(&data)?))).await
    }

    fn stored_loss(&self, record: &str) -> Result<Option<Loss>, SqlError> {
        default_if_damaged(self.registry.record(record))
    }

    pub(super) async fn note_loss(
        self: &Arc<Self>,
        node: &Node,
        kind: Kind,
        loss: Option<Loss>,
    ) -> Result<(), SqlError> {
        let record = kind.record(node);
        self.store(move |this| match &loss {
            _ if this.stored_loss(&record)? == loss => Ok(()),
            Some(loss) => this.registry.set_record(&record, loss),
            None => this.registry.remove_record(&record),
        })
        .await
    }

    /// Records a fork when a visit first shows it, and its end. A node that is not running may not know of one yet.
    pub(super) async fn note_fork(self: &Arc<Self>, node: &Node, status: &Status) -> Result<(), SqlError> {
        let fork = own_data::fork(status);
        let is_noted = self.forks_noted.lock().await.get(&node.public_key) == Some(&fork);
        if is_noted || (fork.is_none() && status.phase != NodePhase::Running) {
            return Ok(());
        }
        self.note_loss(node, Kind::Fork, fork.clone()).await?;
        self.forks_noted.lock().await.insert(node.public_key.clone(), fork);
        Ok(())
    }
}

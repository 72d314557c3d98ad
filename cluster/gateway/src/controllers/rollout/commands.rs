//! An operator's commands that reboot one node into another release: apply and rollback. Both take the disruption budget.

use std::sync::Arc;

use orama_protocol::update::{AGENT_ROLLBACK_PATH, Release};

use super::{ORDERED, Rollouts, View, staying};
use crate::clients::agents::{Agents, Ask, AskError, Reply};
use crate::clients::sql::SqlError;
use crate::clock::now;
use crate::controllers::budget::{BudgetError, Disruption};
use crate::registry::{Blocking as _, Node};

/// Why a node may not boot a release without force.
pub enum Obstacle {
    Stopped(String),
    /// A node that runs it is not healthy.
    Doubt(String),
}

impl Rollouts {
    /// Polls the nodes that run the release first.
    pub async fn obstacle(
        self: &Arc<Self>,
        agents: &Agents,
        release: &Release,
    ) -> Result<Option<Obstacle>, SqlError> {
        self.poll_updated(agents, [release.version.clone()].into()).await?;
        let release = release.clone();
        let found = self.store(move |this| {
            // A node may just have shown that it rolled back.
            this.refresh()?;
            let (nodes, rollout) = (staying(&this.registry)?, this.registry.rollout()?);
            let sights = this.lock().sights.clone();
            let view =
                View { now: now(), nodes: &nodes, sights: &sights, rollout: &rollout, rules: &this.rules };
            let stopped = rollout.stop_of(&release).map(|why| Obstacle::Stopped(why.to_owned()));
            Ok(stopped.or_else(|| view.doubt(&release).map(Obstacle::Doubt)))
        });
        found.await
    }

    /// Sends the command that reboots the node into `release`. It counts as down until its trial is over.
    pub async fn take_down(
        self: &Arc<Self>,
        agents: &Agents,
        node: &Node,
        ask: Ask<'_>,
        force: bool,
        release: Option<Release>,
    ) -> Result<Result<Reply, AskError>, BudgetError> {
        let mut budget = self.budget.take(agents, node, Disruption::Reboot, force).await?;
        let (node_id, at) = (node.node_id.clone(), now());
        // False for a node that is on its way already.
        let is_taken = match release.filter(|_| self.is_enabled()) {
            Some(release) => {
                self.store(move |this| this.registry.take_lease(&node_id, &release, None, at)).await?
            }
            None => false,
        };
        if budget.is_stale() {
            self.budget.release(budget.clone()).await;
            match self.budget.take(agents, node, Disruption::Reboot, force).await {
                Ok(fresh) => budget = fresh,
                Err(error) => {
                    self.stays(node, budget, is_taken.then_some(at)).await?;
                    return Err(error);
                }
            }
        }
        let reply = agents.ask(node, ask, None).await;
        if stays_up(&reply) {
            self.stays(node, budget, is_taken.then_some(at)).await?;
        }
        Ok(reply)
    }

    /// Unless the node refuses, no further node gets the release that it leaves.
    pub async fn roll_back(
        self: &Arc<Self>,
        agents: &Agents,
        node: &Node,
        force: bool,
    ) -> Result<Result<Reply, AskError>, BudgetError> {
        let ask = Ask::Post(AGENT_ROLLBACK_PATH, "{}".into());
        let runs = self.lock().sights.shown.get(&node.node_id).map(|sight| sight.version.clone());
        let sent = self.budget.send(agents, node, Disruption::Reboot, force, ask).await;
        // Also while the rollback waits for the budget, which the rollout would otherwise keep using.
        if !sent.as_ref().is_ok_and(stays_up) && self.is_enabled() {
            let node_id = node.node_id.clone();
            // This gateway may be on the node that reboots. The next leader then sees the rollback as a failure.
            if let Err(error) = self.store(move |this| this.stop_release_of(&node_id, runs)).await {
                tracing::warn!(%error, "cannot stop the release that was rolled back");
            }
        }
        sent
    }

    /// A release that is stopped already keeps its reason.
    fn stop_release_of(&self, node_id: &str, runs: Option<String>) -> Result<(), SqlError> {
        let rollout = self.registry.rollout()?;
        let (releases, version) = match (rollout.leases.iter().find(|lease| lease.node_id == node_id), runs) {
            (Some(lease), _) => ([lease.release.clone()].into(), lease.version.clone()),
            // A restore deletes the leases, and a node may have got the release without this gateway.
            (None, Some(version)) => (self.lock().sights.releases(&version), version),
            (None, None) => return Ok(()),
        };
        for release in
            releases.iter().filter(|it| rollout.stops.get(*it).is_none_or(|stop| stop.why.is_none()))
        {
            self.registry.stop_release(release, &version, ORDERED, now())?;
        }
        self.decided()
    }
}

/// After a timeout or a broken connection the node may still be going down.
pub(super) fn stays_up(reply: &Result<Reply, AskError>) -> bool {
    match reply {
        Ok(reply) => !reply.status.is_success(),
        Err(AskError::NoAgent { .. }) => true,
        Err(AskError::Unreachable { .. } | AskError::Timeout { .. } | AskError::Answer { .. }) => false,
    }
}

//! Reboots nodes into the releases they have staged. Each node that is down has a lease in the registry,
//! which other gateways respect. `machine` and the disruption budget decide which node may go, and when.

mod behind;
mod commands;
mod health;
#[cfg(test)]
mod health_tests;
mod machine;
#[cfg(test)]
mod machine_tests;
mod postdated;
#[cfg(test)]
mod scale_tests;
mod spread;
mod updated;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use actix_web::http::StatusCode;
use futures_util::future::join_all;
use orama_protocol::agent::Status;
use orama_protocol::alarms::AlarmName;
use orama_protocol::gateway::{Alarm, RolloutReport};
use orama_protocol::states::AlarmKind;
use orama_protocol::update::{Release, UpdateOrder, UpdateRequest};
use tokio::sync::Notify;

use super::audit::AuditLog;
use super::backup::Backups;
use super::budget::{self, Budget, BudgetError, Disruption, Survey};
use super::named_alarms::NamedAlarms;
use crate::clients::agents::{Agents, Ask};
use crate::clients::sql::SqlError;
use crate::clients::status;
use crate::clock::now;
use crate::config::{ControlPlane, Rules};
use crate::registry::prefetch::ReadSet;
use crate::registry::{Blocking as _, Node, Outcome, Registry, Role, grant};
use behind::Backlog;
pub use commands::Obstacle;
use machine::{Plan, Sights, View};
use postdated::{Postdated, is_postdated};
use spread::{FEW, Pins, Spread};

grant!(Tables: Labels, Membership, Nodes, Records, Restored, Updates);

/// Between two rounds, when no node shows anything new.
const INTERVAL: Duration = Duration::from_secs(15);
/// Nodes show things one after another: a round is for all of them.
const PAUSE: Duration = Duration::from_secs(1);
/// How long a plan is good: this machine may have slept over it.
const PLAN_SECONDS: i64 = 30;
/// How long an updated node may take to report its health.
const LOOK_LIMIT: Duration = Duration::from_secs(3);
const BACKLOG_RECORD: &str = "update-backlog";
/// The registry's mark for a release that an operator has stopped, which raises no alarm. It is stored data
/// that every release compares, so its wording is fixed.
const ORDERED: &str = "an operator ordered it";

#[derive(Default)]
struct Seen {
    sights: Sights,
    waiting: BTreeMap<String, String>,
    report: RolloutReport,
    postdated: Postdated,
}

pub struct Rollouts {
    registry: Arc<Registry<Tables>>,
    rules: Rules,
    control_plane: ControlPlane,
    /// This gateway's mesh address, for the audit log.
    own: Ipv4Addr,
    budget: Arc<Budget>,
    alarms: Arc<NamedAlarms>,
    backups: Arc<Backups>,
    audit: Arc<AuditLog>,
    /// What the nodes last reported. After a restart they are asked again.
    seen: Mutex<Seen>,
    news: Notify,
    reads: ReadSet,
}

impl Rollouts {
    pub fn new(
        registry: Arc<Registry<Tables>>,
        rules: Rules,
        control_plane: ControlPlane,
        own: Ipv4Addr,
        budget: Arc<Budget>,
        backups: Arc<Backups>,
        audit: Arc<AuditLog>,
    ) -> Self {
        Self {
            registry,
            rules,
            control_plane,
            own,
            budget,
            alarms: Arc::default(),
            backups,
            audit,
            seen: Mutex::default(),
            news: Notify::default(),
            reads: ReadSet::default(),
        }
    }

    pub fn with_alarms(self, alarms: Arc<NamedAlarms>) -> Self {
        Self { alarms, ..self }
    }

    /// A detached gateway reboots no nodes on its own.
    pub fn is_enabled(&self) -> bool {
        self.control_plane != ControlPlane::Detached
    }

    fn lock(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the status of a node, or with `None` that the node does not answer.
    pub fn see(&self, node_id: &str, status: Option<&Status>) {
        if self.lock().sights.see_status(node_id, status, now()) {
            self.news.notify_one();
        }
    }

    pub fn keep_only(&self, nodes: &[Node]) {
        self.lock().sights.keep_only(&nodes.iter().map(|node| node.node_id.as_str()).collect());
    }

    /// Whether a node has reported a release of this version.
    pub fn has_seen(&self, version: &str) -> bool {
        !self.lock().sights.releases(version).is_empty()
    }

    /// The release that the node would boot next.
    pub fn ready(&self, node_id: &str) -> Option<Release> {
        self.lock().sights.shown.get(node_id)?.ready().cloned()
    }

    /// Why a node that is ready is not rebooted.
    pub fn waiting(&self) -> BTreeMap<String, String> {
        self.lock().waiting.clone()
    }

    pub fn report(&self) -> RolloutReport {
        self.lock().report.clone()
    }

    pub fn alarms(&self) -> Vec<Alarm> {
        let stopped = self.report().releases.into_iter().filter_map(|release| {
            let why = release.stopped.filter(|why| why != ORDERED)?;
            Some(Alarm {
                node_id: format!("release {}", release.version),
                wg_ip: String::new(),
                kind: AlarmKind::UpdateStopped,
                address: None,
                usual_address: None,
                since: release.stopped_at.unwrap_or_default(),
                until: None,
                guardians: 0,
                of_guardians: 0,
                text: format!(
                    "no more nodes get release {0}: {why}; `orama node update --allow {0}` resumes it",
                    release.version
                ),
            })
        });
        stopped.collect()
    }
}

impl Rollouts {
    /// Runs as long as the gateway does, where there is a mesh.
    pub async fn run(self: Arc<Self>, agents: Agents) {
        loop {
            let _ = tokio::time::timeout(INTERVAL, self.news.notified()).await;
            tokio::time::sleep(PAUSE).await;
            if let Err(error) = self.round(&agents).await {
                tracing::warn!(%error, "cannot continue the rollout");
            }
        }
    }

    async fn round(self: &Arc<Self>, agents: &Agents) -> Result<(), SqlError> {
        let (plan, _) = self.store(Self::refresh).await?;
        if plan.candidates.is_empty() || plan.free == 0 {
            return Ok(());
        }
        // First, as it takes longest, and the rest must be fresh.
        let room: usize = plan.room.values().sum();
        let is_wide = room > 0 && plan.down + plan.free.min(room).min(plan.candidates.len()) > FEW;
        let pins = if is_wide { self.store(Self::list_pins).await? } else { Pins::new() };
        let versions = plan.candidates.into_iter().map(|(_, release)| release.version).collect();
        self.poll_updated(agents, versions).await?;
        let mut survey = self.budget.survey(agents).await?;
        let taken = self.store(move |this| {
            let (plan, revision) = this.refresh()?;
            let Some((_, first)) = plan.candidates.first() else { return Ok((vec![], survey)) };
            if this.registry.restored()?.is_none() {
                this.backups.before_update(first)?;
            }
            let runs = this.lock().sights.runs.clone();
            let spread = Spread::read(&this.registry, &runs, pins)?;
            let (taken, waiting) = take(&this.registry, plan, revision, (&mut survey, spread), now())?;
            this.lock().waiting.extend(waiting);
            Ok((taken, survey))
        });
        let (taken, survey) = taken.await?;
        // This gateway's own node goes last, or the other commands would end with it.
        let (own, others): (Vec<_>, Vec<_>) = taken.into_iter().partition(|step| step.node.wg_ip == self.own);
        let mut sent = join_all(others.into_iter().map(|step| self.order(agents, &survey, step))).await;
        sent.extend(join_all(own.into_iter().map(|step| self.order(agents, &survey, step))).await);
        sent.into_iter().collect()
    }

    fn list_pins(&self) -> Result<Pins, SqlError> {
        let runs = self.lock().sights.runs.clone();
        let stores = self.registry.nodes()?.into_iter().filter_map(|node| {
            let port = runs.get(&node.node_id)?.pins_port?;
            Some((node.node_id, SocketAddrV4::new(node.wg_ip, port)))
        });
        Ok(spread::list_pins(self.own, &Vec::from_iter(stores)))
    }

    /// A step rests on what the nodes that run these versions report now. A new leader has not seen them at all.
    async fn poll_updated(
        self: &Arc<Self>,
        agents: &Agents,
        versions: BTreeSet<String>,
    ) -> Result<(), SqlError> {
        let read = self.store(|this| Ok((this.registry.nodes()?, this.registry.rollout()?.leases)));
        let (mut nodes, mut leases) = read.await?;
        leases.retain(|lease| lease.outcome == Some(Outcome::Updated) && versions.contains(&lease.version));
        nodes.retain(|node| leases.iter().any(|lease| lease.node_id == node.node_id));
        let looks = nodes.iter().map(async |node| {
            self.see(&node.node_id, status::agent(agents, node, LOOK_LIMIT).await.ok().as_ref());
        });
        join_all(looks).await;
        Ok(())
    }

    /// Looks at the store and at what the nodes showed; after an operator's decision as well.
    fn refresh(&self) -> Result<(Plan, i64), SqlError> {
        let sights = self.lock().sights.clone();
        // Between continents, reading one query at a time would outlast the poll that a step rests on.
        let decided = self
            .registry
            .read_together(&self.reads, |registry| decide(registry, &sights, &self.rules, now()))?;
        if self.lock().postdated.has_lasted(decided.is_postdated, orama_runtime::now()) {
            tracing::warn!(
                "the rollout has times in the future, so its waits begin again; check the nodes' clocks"
            );
            self.registry.cap_rollout_times(now())?;
        }
        match &decided.server_alarm {
            Some(text) => self.alarms.set(AlarmName::UPDATE_SERVER, text),
            None => self.alarms.clear(AlarmName::UPDATE_SERVER),
        }
        let mut seen = self.lock();
        // What the budget said of a candidate holds until it is asked again.
        let candidates = decided.plan.candidates.iter();
        let mut waiting = decided.plan.waiting.clone();
        waiting.extend(candidates.filter_map(|(node_id, _)| seen.waiting.remove_entry(node_id)));
        match behind::alarm(&decided.overdue, &sights, &waiting) {
            Some(text) => self.alarms.set(AlarmName::UPDATE_BEHIND, &text),
            None => self.alarms.clear(AlarmName::UPDATE_BEHIND),
        }
        (seen.waiting, seen.report) = (waiting, decided.report);
        Ok((decided.plan, decided.revision))
    }

    async fn order(self: &Arc<Self>, agents: &Agents, survey: &Survey, step: Step) -> Result<(), SqlError> {
        let Step { node, version, taken_at, budget } = step;
        let node_id = node.node_id.clone();
        if let Err(refusal) = survey.confirm(agents, &node, &Disruption::Reboot).await {
            tracing::warn!(node_id, %refusal, "an update is postponed");
            return self.stays(&node, budget, Some(taken_at)).await;
        }
        let what = format!("/v1/node/update node_id={node_id} order=\"apply\" version={version:?}");
        let request = UpdateRequest { order: UpdateOrder::Apply, version: Some(version), signature: None };
        let body = serde_json::to_vec(&request).map_err(|error| SqlError::Failed(error.to_string()))?.into();
        let Ok(noted) = self.audit.begin("the rollout".into(), self.own.to_string(), what).await else {
            return self.stays(&node, budget, Some(taken_at)).await;
        };
        if budget.is_stale() {
            noted
                .end(StatusCode::SERVICE_UNAVAILABLE, Some("postponed after a registry outage".into()))
                .await;
            return self.stays(&node, budget, Some(taken_at)).await;
        }
        let reply = agents.ask(&node, Ask::Post("/v1/agent/update", body), None).await;
        noted.end(reply.as_ref().map_or(StatusCode::BAD_GATEWAY, |reply| reply.status), None).await;
        match &reply {
            Ok(reply) if reply.status.is_success() => {
                tracing::info!(node_id, "the node reboots into its update")
            }
            Ok(reply) => {
                tracing::warn!(node_id, status = %reply.status, "a node refuses to reboot into its update")
            }
            Err(error) => {
                tracing::warn!(node_id, %error, "cannot confirm that a node reboots into its update")
            }
        }
        if commands::stays_up(&reply) { self.stays(&node, budget, Some(taken_at)).await } else { Ok(()) }
    }

    /// It stays up after all.
    async fn stays(
        self: &Arc<Self>,
        node: &Node,
        budget: budget::Lease,
        lease: Option<i64>,
    ) -> Result<(), SqlError> {
        self.budget.release(budget).await;
        let Some(taken_at) = lease else { return Ok(()) };
        let node_id = node.node_id.clone();
        let ended =
            self.store(move |this| this.registry.end_lease(&node_id, taken_at, Outcome::Stayed, now()));
        ended.await
    }

    /// An operator pauses all of it, or ends the pause.
    pub fn pause(&self, paused: bool) -> Result<(), SqlError> {
        if paused {
            self.registry.pause_rollout()?
        } else {
            self.registry.resume_rollout()?
        }
        self.decided()
    }

    /// An operator gives up a release for all nodes. False: nobody knows one with this version.
    pub fn stop(&self, version: &str) -> Result<bool, SqlError> {
        let mut releases = self.lock().sights.releases(version);
        // Just after the start no node has shown anything yet.
        let rollout = self.registry.rollout()?;
        let known = rollout.releases().into_iter().filter(|(_, named)| *named == version);
        releases.extend(known.map(|(release, _)| release.to_owned()));
        let is_done = |release: &String| {
            rollout.stops.get(release).is_some_and(|it| it.why.as_deref() == Some(ORDERED))
        };
        for release in releases.iter().filter(|release| !is_done(release)) {
            self.registry.stop_release(release, version, ORDERED, now())?;
        }
        self.decided()?;
        Ok(!releases.is_empty())
    }

    /// An operator goes on with a release that was stopped. False: none of this version was.
    pub fn allow(&self, version: &str) -> Result<bool, SqlError> {
        let known = self.registry.allow_release(version)?;
        self.decided()?;
        Ok(known)
    }

    /// What follows is shown, and done, at once.
    fn decided(&self) -> Result<(), SqlError> {
        self.refresh()?;
        self.news.notify_one();
        Ok(())
    }
}

struct Decided {
    plan: Plan,
    report: RolloutReport,
    server_alarm: Option<String>,
    overdue: Backlog,
    is_postdated: bool,
    /// Of the leases that the plan was made by.
    revision: i64,
}

/// Writes down what became of nodes that were down, and which releases are stopped; then plans.
fn decide(
    registry: &Registry<Tables>,
    sights: &Sights,
    rules: &Rules,
    now: i64,
) -> Result<Decided, SqlError> {
    let mut rollout = registry.rollout()?;
    for lease in rollout.leases.iter_mut().filter(|lease| lease.ended_at.is_none()) {
        let outcome = sights.shown.get(&lease.node_id).and_then(|sight| machine::outcome(lease, sight));
        if let Some(outcome) = outcome {
            tracing::info!(
                node_id = lease.node_id,
                version = lease.version,
                ?outcome,
                "a node is back from its update"
            );
            registry.end_lease(&lease.node_id, lease.taken_at, outcome, now)?;
            (lease.ended_at, lease.outcome) = (Some(now), Some(outcome));
        } else if lease.outcome.is_none() && sights.is_lost(lease, now) {
            // In the store: a gateway that starts anew would need to see it for long again.
            registry.lose_lease(&lease.node_id, lease.taken_at)?;
            lease.outcome = Some(Outcome::Lost);
        }
    }
    let nodes = staying(registry)?;
    for (node_id, release) in
        sights.shown.iter().filter_map(|(node_id, sight)| Some((node_id, sight.ready()?)))
    {
        let known = rollout.heard.get(node_id).is_some_and(|(heard, _)| *heard == release.sha256);
        if !known && nodes.contains(node_id) {
            registry.hear_of_release(node_id, &release.sha256, now)?;
            rollout.heard.insert(node_id.clone(), (release.sha256.clone(), now));
        }
    }
    let view = View { now, nodes: &nodes, sights, rollout: &rollout, rules };
    let revised: Vec<_> = rollout.leases.iter().map(|lease| view.revised(lease)).collect();
    for (lease, outcome) in
        rollout.leases.iter_mut().zip(revised).filter_map(|(lease, to)| Some((lease, to?)))
    {
        tracing::info!(
            node_id = lease.node_id,
            version = lease.version,
            ?outcome,
            "an updated node has changed"
        );
        registry.revise_lease(lease, outcome)?;
        lease.outcome = Some(outcome);
    }
    for halt in (View { now, nodes: &nodes, sights, rollout: &rollout, rules }).halts() {
        tracing::error!("ALARM: no more nodes get release {}: {}", halt.version, halt.why);
        registry.stop_release(&halt.release, &halt.version, &halt.why, now)?;
        // The plan is for what is there now: stopping counts as a decision.
        rollout = registry.rollout()?;
    }
    let view = View { now, nodes: &nodes, sights, rollout: &rollout, rules };
    let (report, server_alarm) = (view.report(), view.server_alarm());
    let overdue = view.overdue(update_backlog(registry, &view)?);
    let is_postdated = is_postdated(&rollout, now);
    Ok(Decided { plan: view.plan(), report, server_alarm, overdue, is_postdated, revision: rollout.revision })
}

/// Updates the stored list of nodes that are behind. A damaged record only restarts their timers.
fn update_backlog(registry: &Registry<Tables>, view: &View<'_>) -> Result<Backlog, SqlError> {
    let stored = registry.record_text(BACKLOG_RECORD)?;
    let before = stored.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default();
    let backlog = view.backlog(&before);
    if backlog != before {
        registry.set_record(BACKLOG_RECORD, &backlog)?;
    }
    Ok(backlog)
}

/// Enrolled nodes that nobody asked to leave.
fn staying(registry: &Registry<Tables>) -> Result<BTreeSet<String>, SqlError> {
    let leaving = registry.leaving()?;
    let nodes = registry.nodes()?.into_iter().filter(|node| {
        node.role == Role::Agent && node.confirmed_at.is_some() && !leaving.contains_key(&node.node_id)
    });
    Ok(nodes.map(|node| node.node_id).collect())
}

/// A node that may reboot now, with its two leases.
struct Step {
    node: Node,
    version: String,
    taken_at: i64,
    budget: budget::Lease,
}

/// Takes the leases of each node that may go now, and says why others may not.
fn take(
    registry: &Registry<Tables>,
    mut plan: Plan,
    mut revision: i64,
    (survey, mut spread): (&mut Survey, Spread),
    now: i64,
) -> Result<(Vec<Step>, BTreeMap<String, String>), SqlError> {
    let nodes: BTreeMap<String, Node> =
        registry.nodes()?.into_iter().map(|node| (node.node_id.clone(), node)).collect();
    let (mut taken, mut waiting) = (vec![], BTreeMap::new());
    if now > plan.made_at + PLAN_SECONDS {
        return Ok((taken, waiting));
    }
    for (node_id, release) in plan.candidates {
        let Some(node) = nodes.get(&node_id) else { continue };
        let room = plan.room.entry(release.sha256.clone()).or_default();
        if plan.free == 0 || *room == 0 {
            waiting.insert(node_id, "others go first".to_owned());
            continue;
        }
        if plan.down + taken.len() >= FEW
            && let Some(why) = spread.obstacle(&node_id, plan.under_way)
        {
            waiting.insert(node_id, why);
            continue;
        }
        let budget = match survey.take(registry, node, &Disruption::Reboot, false) {
            Ok(lease) => lease,
            Err(refusal @ BudgetError::Exceeded(_)) => {
                waiting.insert(node_id, refusal.to_string());
                continue;
            }
            Err(BudgetError::Busy) => break,
            Err(BudgetError::Store(error)) => return Err(error),
        };
        if !registry.take_lease(&node_id, &release, Some(revision), now)? {
            // Another gateway or an operator was quicker: all of this was decided without knowing of it.
            budget.release(registry)?;
            break;
        }
        (plan.free, *room, revision) = (plan.free - 1, *room - 1, revision + 1);
        spread.take(&node_id);
        taken.push(Step { node: node.clone(), version: release.version, taken_at: now, budget });
    }
    Ok((taken, waiting))
}

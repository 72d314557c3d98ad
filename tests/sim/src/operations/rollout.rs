//! The operator follows a release, and steps in as an alarm, docs/operate/updates.md or
//! docs/runbooks/failed-update.md says. The run fails if a good release fails without a fault, if a rollout
//! stalls without an alarm, or if the alarm's next step does not help.

use std::collections::BTreeSet;
use std::time::Duration;

use orama_protocol::gateway::{FleetReport, NodeReport};
use orama_protocol::states::Keeper;
use orama_protocol::update::{UpdateState, UpdateStatus};

use super::WAIT;
use crate::checks::CALM;
use crate::coverage::Kind;
use crate::ledger::Request;
use crate::operator::{Command, Operator, advice, node_id};

const ALLOW: &str = "operator allows a release that a fault has stopped";
const REINSTALL: &str = "operator installs a release that a fault has rolled back";
const BY_HAND: &str = "operator updates a node whose key the wallet keeps";
const ALARMED: &str = "operator follows the alarm of a stalled update";
pub(super) const PATHS: [&str; 4] = [ALLOW, REINSTALL, BY_HAND, ALARMED];

const LOOK_EVERY: Duration = Duration::from_secs(30);
/// How long a rollout may take after the faults have healed. A bad release takes three failed trials.
const ROLLOUT_LIMIT: Duration = Duration::from_secs(90 * 60);
/// A rollout has stalled when a quiet cluster has done nothing for this long.
const IDLE: Duration = Duration::from_secs(60);
/// The manual promises an alarm after two hours. The clocks skip them, as running them would take minutes.
const STALL_SECONDS: i64 = 2 * 3600;
/// How long the alarm may take to appear in the report after the clocks have skipped ahead.
const ALARM_LIMIT: Duration = Duration::from_secs(180);
/// How long a rollout may be idle in a quiet cluster. A node that waits for guardians is skipped for 15
/// minutes after its boot.
const IDLE_LIMIT: Duration = Duration::from_secs(16 * 60);
const STALL_ALARMS: [&str; 2] = ["update-behind", "update-server"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    /// So many nodes, or all, have passed the trial of a good release.
    Updated(usize),
    /// The gateway has stopped a bad release.
    Stopped,
    /// An alarm reports a release that no node can install.
    Alarm,
}

impl Goal {
    pub(super) const ALL: Self = Self::Updated(usize::MAX);
}

pub(super) struct Rollout<'a> {
    operator: &'a Operator,
    version: &'a str,
    goal: Goal,
    /// The operator updates the nodes that need the wallet without waiting for an alarm.
    is_attended: bool,
    /// When the cluster was last seen doing something.
    active: Duration,
    /// When the clocks skipped ahead, if nothing has happened since.
    skipped: Option<Duration>,
}

/// The name of a check, and how it failed.
type Failed = (&'static str, String);

impl<'a> Rollout<'a> {
    pub(super) fn new(operator: &'a Operator, version: &'a str, goal: Goal, is_attended: bool) -> Self {
        let active = operator.world.sim().now();
        Self { operator, version, goal, is_attended, active, skipped: None }
    }

    /// Follows the rollout until it reaches its goal. Returns `None` if the run has failed.
    pub(super) async fn follow(mut self) -> Option<()> {
        let Err((check, text)) = self.reach_goal().await else { return Some(()) };
        self.operator.fail(check, format!("release {}: {text}", self.version));
        None
    }

    async fn reach_goal(&mut self) -> Result<(), Failed> {
        let sim = self.operator.world.sim();
        let end = sim.now() + self.operator.world.until_healing(Duration::MAX) + ROLLOUT_LIMIT;
        let mut waiting = String::from("no gateway answers");
        while sim.now() < end && sim.now() < self.active + IDLE_LIMIT {
            if !self.operator.is_quiet() {
                (self.active, self.skipped) = (sim.now(), None);
            }
            if let Some(mut report) = self.operator.report().await {
                let members = Vec::from_iter(self.operator.to_update().iter().filter_map(node_id));
                report.nodes.retain(|node| members.contains(&node.node_id));
                let (updated, behind): (Vec<_>, Vec<_>) =
                    report.nodes.iter().partition(|it| self.has_passed(it));
                let is_reached = match self.goal {
                    Goal::Updated(wanted) => updated.len() >= wanted.min(members.len()),
                    Goal::Stopped => self.why_stopped(&report).is_some(),
                    Goal::Alarm => stall_alarms(&report).next().is_some(),
                };
                if is_reached {
                    return Ok(());
                }
                let why = |node: &&NodeReport| {
                    node.os_update.as_ref().map(|it| format!("{}: {} {:?}", node.node_id, it.state, it.why))
                };
                waiting = Vec::from_iter(behind.iter().filter_map(why)).join("; ");
                // `--check` would accept an expired release, so the nodes must find that one by themselves.
                if self.goal == Goal::Alarm
                    && !behind.iter().flat_map(|it| &it.os_update).any(|it| self.is_offered(it))
                {
                    self.active = sim.now();
                }
                if self.is_alarm_due() && stall_alarms(&report).next().is_none() {
                    return Err(("an update stalls without an alarm", waiting));
                }
                self.answer_alarms(&report).await;
                self.retry_after_faults(&report).await?;
                if self.goal != Goal::Alarm {
                    self.offer(&report).await;
                }
            }
            sim.sleep(LOOK_EVERY).await;
        }
        Err(("a rollout does not end", waiting))
    }

    /// Skips the hours until the alarm once the rollout has stalled.
    fn is_alarm_due(&mut self) -> bool {
        let (world, now) = (&self.operator.world, self.operator.world.sim().now());
        if self.skipped.is_none() && now >= self.active + IDLE {
            world.trace().step("two hours pass");
            world.advance_calendar(STALL_SECONDS);
            self.skipped = Some(now);
        }
        self.skipped.is_some_and(|skipped| now >= skipped + ALARM_LIMIT)
    }

    async fn answer_alarms(&mut self, report: &FleetReport) {
        let steps = stall_alarms(report).flat_map(advice::commands);
        // An alarm may also offer to give the release up.
        for words in BTreeSet::from_iter(steps.filter(|words| !words.contains("--stop"))) {
            if words.contains("--unlock") {
                // That needs the CLI's own tunnel, so the operator updates and unlocks with two commands.
                self.is_attended = true;
                self.operator.world.trace().coverage().reach(Kind::Recovery, ALARMED);
            } else {
                self.run(words, ALARMED).await;
            }
        }
    }

    /// The runbook allows a release again only if it was not at fault.
    async fn retry_after_faults(&self, report: &FleetReport) -> Result<(), Failed> {
        let Self { version, goal: Goal::Updated(_), .. } = self else { return Ok(()) };
        let mut steps = Vec::new();
        for node in report.nodes.iter().filter(|node| self.has_rolled_back(node)) {
            let id = &node.node_id;
            steps.push((
                format!("{id} has rolled back"),
                format!("node update {id} --to {version}"),
                REINSTALL,
            ));
        }
        let allow = |why: &String| (why.clone(), format!("node update --allow {version}"), ALLOW);
        steps.extend(self.why_stopped(report).map(allow));
        for (what, words, path) in steps {
            if !self.has_met_a_fault() {
                return Err(("a good release fails without a fault", what));
            }
            self.run(words, path).await;
        }
        Ok(())
    }

    fn has_met_a_fault(&self) -> bool {
        let ledger = &self.operator.world.ledger;
        let request = Request::Update { version: self.version.into(), is_good: true };
        let published = ledger.entries().into_iter().find(|entry| entry.request == request);
        published.is_some_and(|entry| ledger.has_fault_since(entry.began.saturating_sub(CALM)))
    }

    /// Makes nodes look for the release, as they would within the hour, and updates one that needs the wallet.
    async fn offer(&self, report: &FleetReport) {
        let nodes = || report.nodes.iter().filter_map(|node| Some((node, node.os_update.as_ref()?)));
        let behind = || nodes().filter(|(node, _)| node.reachable && node.version != self.version);
        let unaware = behind().filter(|(_, it)| {
            matches!(it.state, UpdateState::Idle | UpdateState::Ready) && !self.is_offered(it)
        });
        let unaware = Vec::from_iter(unaware.map(|(node, _)| node.node_id.as_str()));
        if !unaware.is_empty() {
            self.operator.run(&Command::new(format!("node update --check {}", unaware.join(" ")))).await;
        }
        let is_one_down = report.nodes.iter().any(|node| !node.healthy)
            || nodes().any(|(_, it)| it.state == UpdateState::Trial);
        let needs_wallet =
            |node: &NodeReport| node.custody.as_ref().is_some_and(|key| key.keeper == Keeper::Wallet);
        let next = behind()
            .find(|(node, it)| it.state == UpdateState::Ready && self.is_offered(it) && needs_wallet(node));
        if let Some((node, _)) = next.filter(|_| self.is_attended && !is_one_down) {
            self.run(format!("node update {} --now {WAIT}", node.node_id), BY_HAND).await;
        }
    }

    async fn run(&self, words: String, path: &str) {
        if self.operator.run(&Command::new(words)).await.is_ok() {
            self.operator.world.trace().coverage().reach(Kind::Recovery, path);
        }
    }

    fn is_offered(&self, update: &UpdateStatus) -> bool {
        update.newest.as_ref().is_some_and(|newest| newest.version == self.version)
    }

    fn has_passed(&self, node: &NodeReport) -> bool {
        node.healthy
            && node.version == self.version
            && node.os_update.as_ref().is_some_and(|it| it.state != UpdateState::Trial)
    }

    fn has_rolled_back(&self, node: &NodeReport) -> bool {
        let idle = node.os_update.as_ref().filter(|it| it.state == UpdateState::Idle);
        let failed = idle.and_then(|update| update.rolled_back.as_ref());
        node.reachable
            && node.version != self.version
            && failed.is_some_and(|it| it.release.version == self.version)
    }

    fn why_stopped<'r>(&self, report: &'r FleetReport) -> Option<&'r String> {
        report.rollout.as_ref()?.releases.iter().find(|it| it.version == self.version)?.stopped.as_ref()
    }
}

fn stall_alarms(report: &FleetReport) -> impl Iterator<Item = &str> {
    let alarms = report.cluster_alarms.iter().filter(|alarm| STALL_ALARMS.contains(&alarm.name.as_str()));
    alarms.map(|alarm| alarm.text.as_str())
}

//! Follows nodes until each runs the release or has failed. With `--now`, also reboots them one at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use orama_protocol::gateway::{FleetReport, NodeReport, RolloutReport};
use orama_protocol::states::NodePhase;
use orama_protocol::update::{UpdateOrder, UpdateRequest, UpdateState, UpdateStatus};
use orama_release::version::compare;
use serde_json::json;

use super::{Fleet, tell, words};
use crate::clients::gateway::{CallError, Gateway};
use crate::commands::node::genesis::Unlocker;
use crate::commands::node::several::current_report;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::wait::Wait;
use crate::{suggest, text};

/// Between two polls of the fleet report.
const PAUSE: Duration = Duration::from_secs(2);
/// Before retrying a reboot that the gateway refused; each check polls the whole cluster.
const GUARD_PAUSE: Duration = Duration::from_secs(15);

/// Nodes that are followed until each runs the release, or cannot.
pub struct Follow {
    nodes: BTreeSet<String>,
    to: Option<String>,
    /// `to`, or the newest version seen so far: a node that has just booted knows none.
    wanted: Option<String>,
    /// Taken before the nodes were asked to check for the release.
    since: Instant,
    /// Each node's version at the start.
    ran: BTreeMap<String, String>,
    apply: Option<Apply>,
    /// One message per node that was not updated.
    failed: Vec<String>,
    last: BTreeSet<String>,
}

/// The state of `--now`, which reboots one node at a time.
struct Apply {
    force: bool,
    /// The node that is rebooting, and since when.
    rebooting: Option<(String, Instant)>,
    /// The nodes that this run has rebooted or found on trial, and still follows. A release that fails boots
    /// several times.
    rebooted: BTreeSet<String>,
    /// Nodes that must wait: when the reboot was refused, and why.
    refused: BTreeMap<String, (Instant, String)>,
}

/// The release that a node should end up running.
#[derive(Clone, Copy, Default)]
struct Aim<'a> {
    wanted: Option<&'a str>,
    /// The operator named it with `--to`.
    is_named: bool,
    /// Seconds since the node was asked to check for it. `None`: it checks on its own schedule.
    told: Option<u64>,
    /// The node's version has changed since the start.
    is_changed: bool,
}

/// A node's outcome.
#[derive(Debug, PartialEq)]
enum End {
    Updated(String),
    RolledBack(String),
    Failed(String),
}

impl Follow {
    /// `now`: also reboot the nodes; its value is `--force`.
    pub fn new(names: Vec<String>, to: Option<String>, now: Option<bool>, since: Instant) -> Self {
        let apply = now.map(|force| Apply {
            force,
            rebooting: None,
            rebooted: BTreeSet::new(),
            refused: BTreeMap::new(),
        });
        let nodes = names.into_iter().collect();
        Self {
            nodes,
            to,
            wanted: None,
            since,
            ran: BTreeMap::new(),
            apply,
            failed: vec![],
            last: BTreeSet::new(),
        }
    }

    pub fn run(
        mut self,
        wait: Duration,
        unlocker: Option<&Unlocker<'_>>,
        gateway: &Gateway,
        output: &Output,
    ) -> Result<(), Failure> {
        let followed = self.follow(wait, unlocker, gateway, output);
        if let Some(apply) = self.apply.filter(|apply| unlocker.is_some() && !apply.rebooted.is_empty()) {
            let ids = text::printable(&Vec::from_iter(apply.rebooted).join(", "), 300);
            output.warning(&format!("{ids} may wait for the wallet: run `orama node unlock --all`"));
        }
        followed
    }

    fn follow(
        &mut self,
        wait: Duration,
        unlocker: Option<&Unlocker<'_>>,
        gateway: &Gateway,
        output: &Output,
    ) -> Result<(), Failure> {
        let (waiting, all) = (Wait::up_to(wait).every(PAUSE), self.nodes.len());
        loop {
            let report = current_report(gateway);
            if let (Some(apply), Some(unlocker)) = (&self.apply, unlocker) {
                apply.down(report.as_ref().ok()).try_for_each(|id| unlocker.attend(id, output))?;
            }
            match report {
                Ok(report) => self.step(report, gateway, output)?,
                // The gateway may be restarting.
                Err(error) if error.is_transient() => {
                    self.say(
                        output,
                        BTreeSet::from([Failure::because(Exit::Unreachable, &error).what().to_owned()]),
                    );
                }
                Err(error) => return Err(error.into_failure("cannot follow the update")),
            }
            if self.nodes.is_empty() {
                return match self.failed.as_slice() {
                    [] => Ok(()),
                    failed => Err(Failure::new(Exit::Failed, failed.join("; "))
                        .next("`orama node update` shows the state of each node")),
                };
            }
            output.bar(all - self.nodes.len(), all, "nodes");
            if !waiting.again_quietly() {
                let mut again =
                    vec!["node", "update", if self.apply.is_some() { "--now" } else { "--watch" }];
                again.extend(self.to.iter().filter(|_| self.apply.is_some()).flat_map(|to| ["--to", to]));
                again.extend(unlocker.map(|_| "--unlock"));
                let open: Vec<String> = self.nodes.iter().cloned().collect();
                let watch = suggest::command(
                    &[&again[..], &open.iter().map(String::as_str).collect::<Vec<_>>()].concat(),
                );
                let what = format!("not updated after {}: {}", text::span(wait.as_secs()), open.join(", "));
                return Err(Failure::new(Exit::Unfinished, what).next(format!("resume with `{watch}`")));
            }
        }
    }

    fn step(&mut self, report: FleetReport, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
        let names: Vec<String> = self.nodes.iter().cloned().collect();
        let fleet = Fleet::of(&names, report)?;
        let newest = self.wanted.take().into_iter().chain(fleet.newest);
        self.wanted = self.to.clone().or_else(|| newest.max_by(|one, other| compare(one, other)));
        let aim = Aim {
            wanted: self.wanted.as_deref(),
            is_named: self.to.is_some(),
            told: self.apply.as_ref().map(|_| self.since.elapsed().as_secs()),
            is_changed: false,
        };
        let forced = self.apply.as_ref().is_some_and(|apply| apply.force);
        let rollout = fleet.rollout.as_ref().filter(|_| !forced);
        let (mut steps, mut open, mut is_bad) = (BTreeSet::new(), vec![], false);
        for node in &fleet.nodes {
            let id = text::printable(&node.node_id, 64);
            let to = self.to.as_deref();
            let other = || another(node, to?);
            let ran = self.ran.entry(node.node_id.clone()).or_insert_with(|| node.version.clone());
            let aim = Aim { is_changed: *ran != node.version, ..aim };
            match end(node, aim).or_else(other).or_else(|| stopped(node, rollout?)) {
                None => {
                    steps.insert(format!("{id}: {}", words::step(node)));
                    open.push(node);
                }
                Some(end) => {
                    self.nodes.retain(|name| !node.is_called(name));
                    if let Some(apply) = &mut self.apply {
                        apply.rebooting.take_if(|(other, _)| *other == node.node_id);
                        apply.rebooted.remove(&node.node_id);
                    }
                    is_bad |= matches!(end, End::RolledBack(_));
                    let (done, text) = match end {
                        End::Updated(version) => (true, format!("{id} runs {version}")),
                        End::RolledBack(why) | End::Failed(why) => (false, format!("{id} {why}")),
                    };
                    report_end(&id, done, &text, output);
                    if !done {
                        self.failed.push(text);
                    }
                }
            }
        }
        if let Some(apply) = &mut self.apply {
            if is_bad && !open.is_empty() {
                // Leave the remaining nodes on the release that works.
                self.nodes.clear();
                self.failed.push("the remaining nodes were not rebooted".to_owned());
                return Ok(());
            }
            let on_trial = open.iter().filter(|node| is_on_trial(node));
            apply.rebooted.extend(on_trial.map(|node| node.node_id.clone()));
            apply.next(&open, self.to.as_ref(), gateway)?;
            steps.extend(apply.refused.values().map(|(_, why)| why.clone()));
        }
        self.say(output, steps);
        Ok(())
    }

    /// Prints only the steps that have changed.
    fn say(&mut self, output: &Output, steps: BTreeSet<String>) {
        steps.difference(&self.last).for_each(|step| output.progress(step));
        self.last = steps;
    }
}

impl Apply {
    /// The rebooted nodes that may be locked. A cluster of one or two nodes has no `report` meanwhile. A node
    /// that is leaving, or that the report lacks, may be revoked, and must not get its key.
    fn down<'a>(&'a self, report: Option<&'a FleetReport>) -> impl Iterator<Item = &'a String> {
        let is_down =
            |node: &NodeReport| !node.leaving && (!node.reachable || node.phase != NodePhase::Running);
        self.rebooted.iter().filter(move |id| {
            report.is_none_or(|report| report.nodes.iter().any(|node| node.node_id == **id && is_down(node)))
        })
    }

    /// Reboots the next node, unless one is rebooting. `to`: only into this release.
    fn next(&mut self, nodes: &[&NodeReport], to: Option<&String>, gateway: &Gateway) -> Result<(), Failure> {
        let is_healthy = |id: &String| nodes.iter().any(|node| node.node_id == *id && node.healthy);
        let ready: BTreeSet<&String> =
            nodes.iter().filter(|node| ready(node).is_some()).map(|node| &node.node_id).collect();
        // A node that is still ready this long after the command did not reboot.
        self.rebooting.take_if(|(id, at)| at.elapsed() >= GUARD_PAUSE && ready.contains(id));
        self.refused.retain(|id, _| ready.contains(id));
        if self.rebooting.is_some() {
            return Ok(());
        }
        // A refused node must not block the others: take untried nodes first, unhealthy before healthy, then the least recently tried.
        let asked = |id: &String| self.refused.get(id).map(|(at, _)| *at);
        let next = ready.into_iter().min_by_key(|id| (asked(id), is_healthy(id)));
        let Some(id) = next.filter(|id| asked(id).is_none_or(|at| at.elapsed() >= GUARD_PAUSE)) else {
            return Ok(());
        };
        match tell(
            id,
            UpdateRequest { order: UpdateOrder::Apply, version: to.cloned(), signature: None },
            self.force,
            gateway,
        ) {
            // Over budget, or an updated node is unhealthy: it is retried.
            Err(CallError::Status { status: 409, error, .. }) => {
                let why = format!("{} must wait: {error}", text::printable(id, 64));
                self.refused.insert(id.clone(), (Instant::now(), why));
            }
            // It may reboot even though no response arrived.
            Ok(_)
            | Err(CallError::Lost(_) | CallError::Timeout(_) | CallError::Status { status: 502 | 503, .. }) =>
            {
                self.refused.remove(id);
                self.rebooted.insert(id.clone());
                self.rebooting = Some((id.clone(), Instant::now()));
            }
            Err(error) => return Err(error.into_failure(&format!("cannot reboot {id}"))),
        }
        Ok(())
    }
}

fn report_end(id: &str, is_updated: bool, text: &str, output: &Output) {
    let result = json!({ "node": id, "updated": is_updated, "status": text });
    if output.lines() {
        let failure = (!is_updated).then(|| Failure::new(Exit::Failed, text));
        output.record(id, Some(&result), failure.as_ref());
    } else {
        output.answer_line(&result, text);
    }
}

/// The release that the node waits to boot.
fn ready(node: &NodeReport) -> Option<&UpdateStatus> {
    node.os_update.as_ref().filter(|update| node.reachable && update.state == UpdateState::Ready)
}

fn is_on_trial(node: &NodeReport) -> bool {
    node.reachable
        && node.phase == NodePhase::Running
        && node.os_update.as_ref().is_some_and(|update| update.state == UpdateState::Trial)
}

/// The node has a different release ready than `to`.
fn another(node: &NodeReport, to: &str) -> Option<End> {
    let target = ready(node)?.target.as_ref().filter(|target| target.version != to)?;
    Some(End::Failed(format!("has {} ready, not {to}", text::printable(&target.version, 32))))
}

/// The release that the node has ready is stopped.
fn stopped(node: &NodeReport, rollout: &RolloutReport) -> Option<End> {
    let target = ready(node)?.target.as_ref()?;
    let mut releases =
        rollout.releases.iter().filter(|it| it.sha256 == target.sha256 || it.version == target.version);
    let why = text::printable(releases.find_map(|release| release.stopped.as_ref())?, 600);
    Some(End::Failed(format!(
        "cannot install {}: the release is stopped: {why}",
        text::printable(&target.version, 32)
    )))
}

/// The node's outcome, or `None` while the update is in progress.
fn end(node: &NodeReport, aim: Aim<'_>) -> Option<End> {
    let update = node.os_update.as_ref()?;
    let version = text::printable(&node.version, 32);
    let wanted = text::printable(aim.wanted.unwrap_or("a release"), 32);
    let gave_up = update.rolled_back.as_ref().map(|back| back.release.version.as_str());
    let looked = update.checked_seconds_ago.is_some_and(|ago| aim.told.is_none_or(|told| ago <= told));
    // The node has written a release to its standby slot, but holds it back. If the request arrived during
    // that download, the node makes no new check, so `looked` may stay false.
    let is_held = update.why.is_some()
        && update.target.as_ref().is_some_and(|it| aim.told.is_some() || Some(&*it.version) == aim.wanted);
    match update.state {
        UpdateState::Paused => Some(End::Failed("is paused".into())),
        // Its volume is still locked.
        UpdateState::Idle if node.phase != NodePhase::Running => None,
        UpdateState::Idle if Some(node.version.as_str()) == aim.wanted => {
            // Until the node has checked, a newer release may exist than the other nodes know.
            let is_sure = looked || aim.is_changed || aim.is_named || aim.told.is_none();
            is_sure.then_some(End::Updated(version))
        }
        UpdateState::Idle if gave_up.is_some() && gave_up == aim.wanted => {
            Some(End::RolledBack(format!("rolled back from {wanted} to {version}")))
        }
        UpdateState::Idle if is_held || looked && (aim.told.is_some() || aim.wanted.is_none()) => {
            let why = update.why.as_ref().map(|why| format!(": {}", text::printable(why, 300)));
            let is_found = update.newest.as_ref().is_some_and(|it| Some(&*it.version) == aim.wanted);
            let verb = if is_found { "install" } else { "find" };
            Some(End::Failed(format!("cannot {verb} {wanted}{}", why.unwrap_or_default())))
        }
        UpdateState::Idle
        | UpdateState::Checking
        | UpdateState::Fetching
        | UpdateState::Verifying
        | UpdateState::Ready
        | UpdateState::Trial
        | UpdateState::Unknown => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(version: &str, update: &str) -> NodeReport {
        serde_json::from_value(json!({ "node_id": "n", "wg_ip": "10.0.0.4", "public_ip": "", "role": "agent",
            "reachable": true, "healthy": true, "phase": "running", "version": version, "uptime_seconds": 1,
            "unhealthy_services": [], "detail": "",
            "os_update": serde_json::from_str::<serde_json::Value>(update).unwrap() }))
        .unwrap()
    }

    #[test]
    fn only_the_release_past_its_trial_is_done() {
        let back = r#"{"state":"idle","rolled_back":{"release":{"version":"2","sequence":2,"sha256":"a"},"boots":[]}}"#;
        for (version, update, expected) in [
            ("2", r#"{"state":"idle"}"#, Some(End::Updated("2".into()))),
            ("2", r#"{"state":"trial"}"#, None),
            ("1", r#"{"state":"idle"}"#, None),
            ("1", r#"{"state":"dreaming"}"#, None),
            ("1", r#"{"state":"paused"}"#, Some(End::Failed("is paused".into()))),
            ("1", back, Some(End::RolledBack("rolled back from 2 to 1".into()))),
            ("1", "null", None),
        ] {
            let aim = Aim { wanted: Some("2"), ..Aim::default() };
            assert_eq!(end(&node(version, update), aim), expected, "{version} {update}");
        }
        let aim = Aim { wanted: Some("3"), ..Aim::default() };
        assert_eq!(end(&node("1", back), aim), None, "that was another release");
        let looked = node("1", r#"{"state":"idle","checked_seconds_ago":1}"#);
        assert_eq!(end(&looked, Aim::default()), Some(End::Failed("cannot find a release".into())));
    }

    #[test]
    fn a_release_that_the_node_holds_back_ends_the_wait_without_a_new_check() {
        let release = json!({ "version": "2", "sequence": 2, "sha256": "a" });
        let update = json!({ "state": "idle", "target": release, "newest": release, "why": "2 lacks app",
            "checked_seconds_ago": 90 });
        let held = node("1", &update.to_string());
        for told in [Some(5), None] {
            let aim = Aim { wanted: Some("2"), told, ..Aim::default() };
            assert_eq!(end(&held, aim), Some(End::Failed("cannot install 2: 2 lacks app".into())));
        }
        assert_eq!(end(&held, Aim { wanted: Some("3"), ..Aim::default() }), None, "it will fetch the next");
    }

    #[test]
    fn only_a_rebooted_member_that_is_not_running_is_unlocked() {
        let mut apply = Follow::new(vec![], None, Some(false), Instant::now()).apply.unwrap();
        let report = |nodes: &[NodeReport]| -> FleetReport {
            serde_json::from_value(json!({ "at": "", "nodes": nodes })).unwrap()
        };
        let running = report(&[node("1", "null")]);
        let locked = report(&[NodeReport { phase: NodePhase::WaitingForOwner, ..node("1", "null") }]);
        assert_eq!(apply.down(Some(&locked)).count(), 0);
        apply.rebooted.insert("n".into());
        let revoked = report(&[]);
        let leaving = report(&[NodeReport { leaving: true, ..locked.nodes[0].clone() }]);
        let reports = [Some(&locked), None, Some(&running), Some(&revoked), Some(&leaving)];
        assert_eq!(reports.map(|report| apply.down(report).count()), [1, 1, 0, 0, 0]);
    }

    #[test]
    fn a_node_that_was_told_to_look_is_believed_when_it_has() {
        let (before, since) = [9, 3]
            .map(|ago| {
                node(
                    "1",
                    &format!(r#"{{"state":"idle","why":"1 is the newest","checked_seconds_ago":{ago}}}"#),
                )
            })
            .into();
        let aim = |wanted| Aim { wanted: Some(wanted), told: Some(5), ..Aim::default() };
        assert_eq!(end(&before, aim("1")), None, "it may hear of a newer one");
        assert_eq!(end(&since, aim("1")), Some(End::Updated("1".into())));
        assert_eq!(end(&before, Aim { is_changed: true, ..aim("1") }), Some(End::Updated("1".into())));
        // Mistyped, for instance.
        assert_eq!(end(&before, aim("2")), None);
        assert_eq!(end(&since, aim("2")), Some(End::Failed("cannot find 2: 1 is the newest".into())));
        // A service that was unhealthy before the update does not fail the trial.
        let sick = NodeReport { healthy: false, ..since };
        assert_eq!(end(&sick, aim("1")), Some(End::Updated("1".into())));
    }
}

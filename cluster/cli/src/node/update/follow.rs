//! Follows nodes until each runs the release, or cannot; orders their reboots when it is asked to.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::{Duration, Instant};

use orama_protocol::gateway::{FleetReport, NodeReport, RolloutReport};
use orama_protocol::update::{UpdateOrder, UpdateRequest, UpdateState, UpdateStatus};
use orama_release::version::compare;
use serde_json::json;

use super::{Fleet, tell, words};
use crate::failure::{Exit, Failure};
use crate::gateway::{CallError, Gateway};
use crate::monitor;
use crate::output::Output;
use crate::text;

/// Between two looks at the fleet.
const PAUSE: Duration = Duration::from_secs(2);
/// Until a reboot that the guard refused is asked for again: it asks the whole cluster each time.
const GUARD_PAUSE: Duration = Duration::from_secs(15);

/// Nodes that are followed until each runs the release, or cannot.
pub struct Follow {
    nodes: BTreeSet<String>,
    to: Option<String>,
    /// That, or the newest that was ever seen: a node that has just booted knows none.
    wanted: Option<String>,
    /// From before the nodes were told to look for it.
    since: Instant,
    /// What each ran at first.
    ran: BTreeMap<String, String>,
    apply: Option<Apply>,
    /// What is wrong with nodes that ended otherwise.
    failed: Vec<String>,
    last: BTreeSet<String>,
}

/// Reboots are ordered as well, one node after another.
struct Apply {
    force: bool,
    /// Since when.
    on_its_way: Option<(String, Instant)>,
    /// Nodes that must wait: when that was said, and why.
    refused: BTreeMap<String, (Instant, String)>,
}

/// What a node is to come to.
#[derive(Clone, Copy, Default)]
struct Aim<'a> {
    wanted: Option<&'a str>,
    /// Somebody named it.
    is_named: bool,
    /// Seconds since the node was told to look for it. None: it looks when it is time.
    told: Option<u64>,
    /// The node runs something else than at first.
    is_changed: bool,
}

/// How a node that is followed ended.
#[derive(Debug, PartialEq)]
enum End {
    Updated(String),
    FellBack(String),
    Failed(String),
}

impl Follow {
    /// `now`: also order the reboots, by force or not.
    pub fn new(names: Vec<String>, to: Option<String>, now: Option<bool>, since: Instant) -> Self {
        let apply = now.map(|force| Apply { force, on_its_way: None, refused: BTreeMap::new() });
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

    pub fn run(mut self, wait: Duration, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
        let (end, all) = (Instant::now() + wait, self.nodes.len());
        loop {
            match monitor::fetch(gateway) {
                Ok((_, report)) => self.step(report, gateway, output)?,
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
                        .next("see `orama node update NODE` for the reason")),
                };
            }
            if Instant::now() + PAUSE > end {
                let open: Vec<String> = self.nodes.into_iter().collect();
                let what = format!("not updated after {}: {}", text::span(wait.as_secs()), open.join(", "));
                return Err(Failure::new(Exit::Unfinished, what).next("nothing is lost; look again later"));
            }
            output.bar(all - self.nodes.len(), all, "nodes");
            thread::sleep(PAUSE);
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
                        apply.on_its_way.take_if(|(other, _)| *other == node.node_id);
                    }
                    is_bad |= matches!(end, End::FellBack(_));
                    let (done, text) = match end {
                        End::Updated(version) => (true, format!("{id} runs {version}")),
                        End::FellBack(why) | End::Failed(why) => (false, format!("{id} {why}")),
                    };
                    output.answer_line(&json!({ "node": id, "updated": done, "status": text }), &text);
                    if !done {
                        self.failed.push(text);
                    }
                }
            }
        }
        if let Some(apply) = &mut self.apply {
            if is_bad && !open.is_empty() {
                // They run a release that works.
                self.nodes.clear();
                self.failed.push("no other node is told to reboot".to_owned());
                return Ok(());
            }
            apply.next(&open, self.to.as_ref(), gateway)?;
            steps.extend(apply.refused.values().map(|(_, why)| why.clone()));
        }
        self.say(output, steps);
        Ok(())
    }

    /// Only what is new.
    fn say(&mut self, output: &Output, steps: BTreeSet<String>) {
        steps.difference(&self.last).for_each(|step| output.progress(step));
        self.last = steps;
    }
}

impl Apply {
    /// Orders the next reboot, when no other is on its way. `to`: only into this release.
    fn next(&mut self, nodes: &[&NodeReport], to: Option<&String>, gateway: &Gateway) -> Result<(), Failure> {
        let ready: BTreeSet<&String> =
            nodes.iter().filter(|node| ready(node).is_some()).map(|node| &node.node_id).collect();
        // One that is still ready so long after the order did not go down.
        self.on_its_way.take_if(|(id, at)| at.elapsed() >= GUARD_PAUSE && ready.contains(id));
        self.refused.retain(|id, _| ready.contains(id));
        if self.on_its_way.is_some() {
            return Ok(());
        }
        // One that must wait is in nobody's way: who was not asked yet comes first, then who was asked longest ago.
        let asked = |id: &String| self.refused.get(id).map(|(at, _)| *at);
        let next = ready.into_iter().min_by_key(|id| asked(id));
        let Some(id) = next.filter(|id| asked(id).is_none_or(|at| at.elapsed() >= GUARD_PAUSE)) else {
            return Ok(());
        };
        match tell(
            id,
            UpdateRequest { order: UpdateOrder::Apply, version: to.cloned(), signature: None },
            self.force,
            gateway,
        ) {
            // The guard: its turn comes when the others are back.
            Err(CallError::Status { status: 409, error, .. }) => {
                let why = format!("{} must wait: {error}", text::printable(id, 64));
                self.refused.insert(id.clone(), (Instant::now(), why));
            }
            // Without an answer it may go down all the same.
            Ok(_) | Err(CallError::Timeout(_) | CallError::Status { status: 502 | 503, .. }) => {
                self.refused.remove(id);
                self.on_its_way = Some((id.clone(), Instant::now()));
            }
            Err(error) => return Err(error.into_failure(&format!("cannot reboot {id}"))),
        }
        Ok(())
    }
}

/// The release that the node waits to boot.
fn ready(node: &NodeReport) -> Option<&UpdateStatus> {
    node.os_update.as_ref().filter(|update| node.reachable && update.state == UpdateState::Ready)
}

/// The node has looked for this release and did not take it.
fn another(node: &NodeReport, to: &str) -> Option<End> {
    let target = ready(node)?.target.as_ref().filter(|target| target.version != to)?;
    Some(End::Failed(format!("has {} ready, not {to}", text::printable(&target.version, 32))))
}

/// Nobody gets the release that the node has ready.
fn stopped(node: &NodeReport, rollout: &RolloutReport) -> Option<End> {
    let target = ready(node)?.target.as_ref()?;
    let release = rollout.releases.iter().find(|release| release.sha256 == target.sha256)?;
    let why = text::printable(release.stopped.as_ref()?, 600);
    Some(End::Failed(format!("does not get {}: it is stopped: {why}", text::printable(&target.version, 32))))
}

/// Whether nothing more is to come of it.
fn end(node: &NodeReport, aim: Aim<'_>) -> Option<End> {
    let update = match &node.os_update {
        Some(update) => update,
        None if node.reachable && node.healthy => {
            return Some(End::Failed("knows nothing of updates: its agent is older than them".into()));
        }
        None => return None,
    };
    let version = text::printable(&node.version, 32);
    let wanted = text::printable(aim.wanted.unwrap_or("release"), 32);
    let gave_up = update.rolled_back.as_ref().map(|back| back.release.version.as_str());
    let looked = update.checked_seconds_ago.is_some_and(|ago| aim.told.is_none_or(|told| ago <= told));
    match update.state {
        UpdateState::Paused => Some(End::Failed("is paused".into())),
        // Its volume is not open yet.
        UpdateState::Idle if node.phase != "running" => None,
        UpdateState::Idle if Some(node.version.as_str()) == aim.wanted => {
            // The newest that others know of may not be all that there is.
            let is_sure = looked || aim.is_changed || aim.is_named || aim.told.is_none();
            is_sure.then_some(End::Updated(version))
        }
        UpdateState::Idle if gave_up.is_some() && gave_up == aim.wanted => {
            Some(End::FellBack(format!("fell back from {wanted} to {version}")))
        }
        UpdateState::Idle if looked && (aim.told.is_some() || aim.wanted.is_none()) => {
            let why = update.why.as_ref().map(|why| format!(": {}", text::printable(why, 300)));
            Some(End::Failed(format!("finds no {wanted}{}", why.unwrap_or_default())))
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
            ("1", back, Some(End::FellBack("fell back from 2 to 1".into()))),
            ("1", "null", Some(End::Failed("knows nothing of updates: its agent is older than them".into()))),
        ] {
            let aim = Aim { wanted: Some("2"), ..Aim::default() };
            assert_eq!(end(&node(version, update), aim), expected, "{version} {update}");
        }
        let aim = Aim { wanted: Some("3"), ..Aim::default() };
        assert_eq!(end(&node("1", back), aim), None, "that was another release");
        let looked = node("1", r#"{"state":"idle","checked_seconds_ago":1}"#);
        assert_eq!(end(&looked, Aim::default()), Some(End::Failed("finds no release".into())));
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
        assert_eq!(end(&since, aim("2")), Some(End::Failed("finds no 2: 1 is the newest".into())));
        // One service is sick, as it was before: the trial asked for no more.
        let sick = NodeReport { healthy: false, ..since };
        assert_eq!(end(&sick, aim("1")), Some(End::Updated("1".into())));
    }
}

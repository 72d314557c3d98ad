//! Checks that every alarm clears when its cause ends. A fault counts as a cause of any alarm, as it can
//! delay status updates. An alarm that this file does not know may be caused only by a fault, a command or a
//! locked node.

use std::collections::BTreeMap;
use std::time::Duration;

use orama_protocol::gateway::FleetReport;

use super::healed::members;
use super::world::{Node, World};
use super::{Verdict, Violation, keys, require};
use crate::ledger::{Outcome, Request};

/// How long an alarm may outlive its cause.
pub const CLEARS: Duration = Duration::from_secs(5 * 60);
/// The name prefixes of alarms about events, each with the extra minutes for which it stays raised.
const EVENTS: [(&str, u64); 10] = [
    ("held", 10),
    ("returned", 10),
    ("released", 25),
    ("restarts-", 15),
    ("set-aside-", 10),
    ("task-", 10),
    ("recovered-", 60),
    ("recovery-", 60),
    ("rebuild-", 60),
    ("update-failed", 24 * 60),
];

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Alarm {
    name: String,
    /// A node id, a release, or "the cluster".
    subject: String,
}

impl Alarm {
    /// Returns every alarm in the report, with its text.
    fn all(report: &FleetReport) -> BTreeMap<Self, &str> {
        let new = |name: &str, subject: &str| Self { name: name.into(), subject: subject.into() };
        let of_keys = report.alarms.iter().map(|it| (new(it.kind.as_str(), &it.node_id), &*it.text));
        let of_cluster = report.cluster_alarms.iter().map(|it| (new(&it.name, "the cluster"), &*it.text));
        let of_nodes = report
            .nodes
            .iter()
            .flat_map(|node| node.alarms.iter().map(move |it| (new(&it.name, &node.node_id), &*it.text)));
        of_keys.chain(of_cluster).chain(of_nodes).collect()
    }

    fn stands_for(&self) -> Duration {
        let event = EVENTS.iter().find(|(start, _)| self.name.starts_with(start));
        Duration::from_secs(event.map_or(0, |(_, minutes)| minutes * 60))
    }

    /// Whether the alarm has a lasting cause that the operator accepts.
    fn is_accepted(&self, world: &World) -> bool {
        let members = members(world);
        let is_bad = |request: &Request| {
            matches!(request, Request::Update { is_good: false, .. } | Request::Rollback { .. })
        };
        let mut releases = world
            .entries
            .iter()
            .map(|entry| &entry.request)
            .filter(|it| matches!(it, Request::Update { .. } | Request::Rollback { .. }));
        match self.name.as_str() {
            "control-plane" => {
                members.len() >= 3 && members.iter().filter(|it| it.secrets.has_cluster_secret).count() < 3
            }
            "update-stopped" => releases.next_back().is_some_and(is_bad),
            "update-behind" => members.iter().any(|it| it.live.version != members[0].live.version),
            _ => false,
        }
    }

    fn has_cause(&self, world: &World) -> bool {
        let is_locked = |node: &Node| node.live.is_on && !node.live.is_unlocked;
        let has_own_cause = match self.name.as_str() {
            "old-header" | "unlock" => {
                return world.has_fault_since(world.now) || world.node(&self.subject).is_some_and(is_locked);
            }
            // A hold can delay the reshare. The final checks require it.
            "shares" => world.node(&self.subject).is_some_and(|node| {
                node.holders().any(|holder| keys::share(node, holder, world.node(&holder.node_id)).is_err())
            }),
            "rotation" => is_rotation_due(world),
            // The operator answers these once the cluster has settled.
            "recovery-file" | "backup-recovery" => {
                world.entries.iter().any(|it| it.request == Request::Succession)
            }
            _ => self.is_accepted(world),
        };
        has_own_cause || world.is_disturbed_since(world.now) || world.enrolled().any(is_locked)
    }
}

/// Whether something that may expose or undo a secret has ended since the last rotation began.
fn is_rotation_due(world: &World) -> bool {
    let rotated =
        world.entries.iter().rfind(|it| it.request == Request::Rotate && it.outcome == Outcome::Accepted);
    world.entries.iter().filter(|entry| entry.ended > rotated.map(|it| it.began)).any(|entry| {
        matches!(
            entry.request,
            // The operator removes the entry of an enrollment that was broken off.
            Request::Enroll { .. }
                | Request::Leave { .. }
                | Request::Revoke { .. }
                | Request::Role { .. }
                | Request::Recover { .. }
                | Request::Restore
        )
    })
}

/// The alarms of the last report, each with the time when it appeared or last had a cause.
#[derive(Default)]
pub struct Alarms(BTreeMap<Alarm, Duration>);

impl Alarms {
    pub fn sample(&mut self, world: &World) {
        for (_, caused) in self.0.iter_mut().filter(|(alarm, _)| alarm.has_cause(world)) {
            *caused = world.now;
        }
    }

    /// Fails if an alarm has outlived its cause. Returns which alarms appeared and cleared, for the trace.
    pub fn check(
        &mut self,
        world: &World,
        report: &FleetReport,
        asked: Duration,
    ) -> Result<Vec<String>, Violation> {
        let (mut before, mut changes) = (std::mem::take(&mut self.0), Vec::new());
        for (alarm, text) in Alarm::all(report) {
            let Alarm { name, subject } = &alarm;
            let caused = before.remove(&alarm).unwrap_or_else(|| {
                changes.push(format!("alarm {name} of {subject}: {text:.300}"));
                world.now
            });
            let late = asked.saturating_sub(caused);
            require!(
                late <= CLEARS + alarm.stands_for(),
                "an alarm outlives its cause",
                world.node(subject),
                "{name} of {subject} has had no cause for {} s: {text}",
                late.as_secs()
            );
            self.0.insert(alarm, caused);
        }
        changes.extend(before.keys().map(|it| format!("alarm {} of {} has cleared", it.name, it.subject)));
        Ok(changes)
    }
}

/// A run does not end before its alarms have cleared, except those about events.
pub fn check_settled(world: &World, report: &FleetReport) -> Verdict {
    for (alarm, text) in Alarm::all(report) {
        let may_stay = alarm.is_accepted(world) || !alarm.stands_for().is_zero();
        let Alarm { name, subject } = &alarm;
        require!(
            may_stay,
            "an alarm outlives its cause",
            world.node(subject),
            "{name} of {subject} stands: {text}"
        );
    }
    Ok(())
}

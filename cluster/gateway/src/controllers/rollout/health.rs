//! How each node does on the release that it runs, after its trial. Pure: it takes statuses and the time.
//! Any doubt holds the rollout back. Only trouble that lasts, and that other nodes do not explain, fails the release.

use std::collections::{BTreeMap, BTreeSet};

use orama_protocol::agent::{ServiceState, Status};
use orama_protocol::states::NodePhase;
use orama_protocol::update::{Serving, UpdateState, is_cluster_wide};

/// A node that is unhealthy for this long in total has failed, seconds.
const UNHEALTHY_LIMIT: i64 = 3 * 60;
/// The same for one that is unreachable: longer than a reboot.
const UNREACHABLE_LIMIT: i64 = 5 * 60;
/// What a crash of a service counts as. A crash loop can look healthy at every poll.
const CRASH: i64 = 60;
/// Trouble is forgotten after this long without any.
const CALM: i64 = 5 * 60;
/// Less trouble than this does not hold the rollout back once it is over: a leader election, for example.
const BRIEF: i64 = 30;
/// Between two polls.
const POLL: i64 = 15;
/// Services named in a reason.
const NAMED: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Healthy,
    /// Completes "the node ...".
    Doubtful(String),
    Failed(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Unhealthy,
    Unreachable,
    /// It is locked or going down, or the whole cluster has this trouble.
    Blameless,
}

#[derive(Clone, Debug, Default)]
struct Watched {
    at: i64,
    /// The last that it reported.
    version: Option<String>,
    /// `None`: it is locked or unreachable.
    services: Option<BTreeMap<String, Serving>>,
    is_unreachable: bool,
    restarts: BTreeMap<String, u32>,
    now: Option<Kind>,
    /// The latest trouble, and when it was seen.
    last: Option<(String, i64)>,
    /// Seconds since it was last calm.
    unhealthy: i64,
    unreachable: i64,
}

#[derive(Clone, Debug, Default)]
pub struct Health(BTreeMap<String, Watched>);

impl Health {
    /// `status`: none when the node does not answer.
    pub fn see(&mut self, node_id: &str, status: Option<&Status>, now: i64) {
        let mut node = self.0.remove(node_id).unwrap_or_else(|| Watched { at: now, ..Watched::default() });
        let elapsed = (now - std::mem::replace(&mut node.at, now)).max(0);
        node.last = node.last.map(|(text, at)| (text, at.min(now)));
        let mut crashed = vec![];
        if let Some(status) = status {
            let on_trial = status.os_update.as_ref().is_some_and(|update| update.state == UpdateState::Trial);
            // The trial is judged by its lease.
            if on_trial || node.version.as_ref() != Some(&status.version) {
                node = Watched { at: now, version: Some(status.version.clone()), ..Watched::default() };
            }
            for (name, service) in status.services.iter().filter(|(name, _)| !was_unhealthy(status, name)) {
                let was_asked = service.last_restart.as_ref().is_some_and(|last| last.requested);
                if !was_asked && node.restarts.get(name).is_some_and(|before| service.restarts > *before) {
                    crashed.push(name.as_str());
                }
            }
            node.restarts = status.services.iter().map(|(name, it)| (name.clone(), it.restarts)).collect();
        }
        node.is_unreachable = status.is_none();
        node.services = status.filter(|status| !status.is_locked()).map(|status| {
            status.services.iter().map(|(name, service)| (name.clone(), Serving::of(service))).collect()
        });
        if node.last.as_ref().is_some_and(|(_, at)| node.now.is_none() && now - at >= CALM) {
            (node.last, node.unhealthy, node.unreachable) = (None, 0, 0);
        }
        let trouble = self.trouble(&node, status);
        let kind = trouble.as_ref().map(|(kind, _)| *kind);
        let lasted = if kind == node.now { elapsed } else { elapsed.min(POLL) };
        match kind {
            Some(Kind::Unhealthy) => node.unhealthy += lasted,
            Some(Kind::Unreachable) => node.unreachable += lasted,
            Some(Kind::Blameless) | None => {}
        }
        if !crashed.is_empty() {
            node.unhealthy += CRASH;
            node.last = Some((format!("keeps restarting {}", names(&crashed)), now));
        }
        node.last = trouble.map(|(_, text)| (text, now)).or(node.last);
        node.now = kind;
        self.0.insert(node_id.to_owned(), node);
    }

    /// Call it while `node` is not among the watched.
    fn trouble(&self, node: &Watched, status: Option<&Status>) -> Option<(Kind, String)> {
        let Some(status) = status else {
            // Then this gateway may be the one that is cut off.
            let most =
                2 * (self.0.values().filter(|other| other.is_unreachable).count() + 1) > self.0.len() + 1;
            let others_too =
                self.0.values().any(|other| other.is_unreachable && other.version != node.version);
            return Some((
                if most && others_too { Kind::Blameless } else { Kind::Unreachable },
                "is unreachable".into(),
            ));
        };
        if status.is_locked() {
            return Some((Kind::Blameless, "is locked".into()));
        }
        if matches!(status.phase, NodePhase::Rebooting | NodePhase::PoweringOff | NodePhase::Leaving) {
            return Some((Kind::Blameless, format!("is in phase {}", status.phase)));
        }
        if status.healthy {
            return None;
        }
        let mut unhealthy = status.services.iter().filter(|(_, service)| !service.healthy).peekable();
        if status.phase != NodePhase::Running || unhealthy.peek().is_none() {
            return Some((
                Kind::Unhealthy,
                format!("is unhealthy in phase {}", names(&[status.phase.as_str()])),
            ));
        }
        // An operator stopped it.
        let new =
            unhealthy.filter(|(name, it)| it.state != ServiceState::Stopped && !was_unhealthy(status, name));
        let (shared, own): (Vec<_>, Vec<_>) =
            new.partition(|(name, it)| Serving::of(it) == Serving::Unready && self.is_shared(node, name));
        let (kind, failing) = if own.is_empty() { (Kind::Blameless, shared) } else { (Kind::Unhealthy, own) };
        let failing: Vec<&str> = failing.into_iter().map(|(name, _)| name.as_str()).collect();
        (!failing.is_empty()).then(|| (kind, format!("has unhealthy {}", names(&failing))))
    }

    /// Whether nodes on other releases explain why the service is not ready on this one.
    fn is_shared(&self, node: &Watched, service: &str) -> bool {
        let serving = |other: &Watched| match &other.services {
            Some(services) => services.get(service).copied(),
            None => Some(Serving::Down),
        };
        let (same, others): (Vec<_>, Vec<_>) =
            self.0.values().partition(|other| other.version == node.version);
        let others: Vec<Serving> = others.into_iter().filter_map(serving).collect();
        let same: Vec<Serving> = same.into_iter().filter_map(serving).collect();
        // Nodes of the same release that are down answer for that themselves.
        !same.contains(&Serving::Ready)
            && (same.contains(&Serving::Down) || is_cluster_wide(&others, same.len() + 1))
    }

    /// The version that the node reported last.
    pub fn version(&self, node_id: &str) -> Option<&str> {
        self.0.get(node_id)?.version.as_deref()
    }

    /// Whether the node was polled, and did not answer the last time.
    pub fn is_unreachable(&self, node_id: &str) -> bool {
        self.0.get(node_id).is_some_and(|node| node.is_unreachable)
    }

    pub fn keep_only(&mut self, known: &BTreeSet<&str>) {
        self.0.retain(|node_id, _| known.contains(node_id.as_str()));
    }

    /// `None`: the node was not seen, or runs another version.
    pub fn verdict(&self, node_id: &str, version: &str) -> Option<Verdict> {
        let node =
            self.0.get(node_id).filter(|node| node.version.as_ref().is_none_or(|runs| runs == version))?;
        let Some((text, _)) = node.last.clone() else { return Some(Verdict::Healthy) };
        Some(if node.unhealthy >= UNHEALTHY_LIMIT || node.unreachable >= UNREACHABLE_LIMIT {
            Verdict::Failed(text)
        } else if node.now.is_some() {
            Verdict::Doubtful(text)
        } else if node.unhealthy >= BRIEF {
            Verdict::Doubtful(format!("{text} (seen within the last {} minutes)", CALM / 60))
        } else {
            Verdict::Healthy
        })
    }
}

fn was_unhealthy(status: &Status, service: &str) -> bool {
    status.os_update.as_ref().is_some_and(|update| update.unhealthy_before.iter().any(|name| name == service))
}

/// A node chooses these words, and they end up in alarms.
fn names(names: &[&str]) -> String {
    let plain =
        |name: &&str| name.chars().filter(|c| c.is_ascii_alphanumeric() || *c == '-').take(32).collect();
    names.iter().take(NAMED).map(plain).collect::<Vec<String>>().join(", ")
}

//! Which nodes may reboot for their update now. Pure: it takes the registry's rows, the nodes' last reports and the time.
//! The disruption budget then decides whether the cluster can spare each candidate.
//!
//! A release goes to one node, then to a tenth, half, and all, with a pause between these waves.
//! Within a wave, as many go at once as run it already, up to a share of the cluster.
//! Unhealthy nodes go first. Too many failures, during a trial or after it, stop a release until an operator resumes it.

use std::collections::{BTreeMap, BTreeSet};

use orama_protocol::agent::Status;
use orama_protocol::gateway::{RolloutRelease, RolloutReport};
use orama_protocol::states::{CustodyState, Keeper, NodePhase};
use orama_protocol::update::{Release, UpdateState, UpdateStatus};
use orama_protocol::window::Window;

use super::health::Health;
use super::spread::{FEW, Runs};
use crate::config::Rules;
use crate::registry::{Lease, Outcome, Rollout};

/// A node must look the same for so long, seconds: one that rolled back is healthy up to 2 s before its update actor has read
/// why, and would be judged without the phase and the last line of the boot that failed.
const STEADY: i64 = 3;
/// A node that is up so long after the order has not gone down, seconds.
const STAYED: i64 = 3 * 60;
/// Until a node that did not go down is told again, seconds.
const AGAIN: i64 = 5 * 60;
/// What a node showed longer ago says nothing, seconds: nodes are looked at every 15.
const FRESH: i64 = 60;
/// A node that was to be well long ago has failed when it is seen so for this time, seconds: the gateway, or everybody, may
/// just have come up.
const UNWELL: i64 = 5 * 60;
/// A reshare or sweep that still waits for guardians this long after a boot may never end, seconds. It is longer than the
/// node's own wait for unreachable holders.
const SETTLE: i64 = 15 * 60;
/// Nodes named in the reason of a stop.
const NAMED: usize = 4;

/// What speaks against the release of a node that was sent down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// It is silent, not healthy, or still on trial.
    Unwell,
    /// It waits for its key: its guardians may be the reason.
    Locked,
}

impl Trouble {
    /// `status`: none when the node does not answer.
    pub fn of(status: Option<&Status>) -> Option<Self> {
        let state = status.and_then(|status| Some(status.os_update.as_ref()?.state));
        match status {
            // One that never gets past its trial would keep the others waiting for ever.
            Some(status) if status.healthy => (state == Some(UpdateState::Trial)).then_some(Self::Unwell),
            Some(status) if status.is_locked() => Some(Self::Locked),
            Some(_) | None => Some(Self::Unwell),
        }
    }

    /// Who is so this long after the order has failed on the release, seconds.
    const fn limit(self) -> i64 {
        match self {
            // A release has three boots.
            Self::Unwell => 30 * 60,
            // Nobody would hear of it otherwise, and others wait for the node.
            Self::Locked => 60 * 60,
        }
    }
}

/// What a node showed last.
#[derive(Clone, Debug)]
pub struct Sight {
    pub at: i64,
    pub version: String,
    pub phase: NodePhase,
    pub healthy: bool,
    pub uptime: i64,
    /// Who keeps its key, and what the node does with it.
    pub custody: Option<(Keeper, CustodyState)>,
    pub update: UpdateStatus,
    /// The age that the newest release must reach before the node fetches it, while the node waits for that.
    pub minimum_age_hours: Option<u16>,
    /// When it showed the same version, health and state first; [`Sights::see`] knows.
    pub since: i64,
}

impl Sight {
    fn is_steady(&self) -> bool {
        self.at - self.since >= STEADY
    }

    fn is_like(&self, other: &Self) -> bool {
        let key = |sight: &Self| (sight.healthy, sight.update.state);
        key(self) == key(other) && self.version == other.version
    }

    fn is_resharing(&self) -> bool {
        use CustodyState::{Settled, Sweeping, Waiting};
        self.custody.as_ref().is_some_and(|(_, state)| {
            let is_stuck = matches!(state, Sweeping | Waiting) && self.uptime >= SETTLE;
            *state != Settled && !is_stuck
        })
    }

    pub fn ready(&self) -> Option<&Release> {
        self.update.target.as_ref().filter(|_| self.update.state == UpdateState::Ready)
    }

    pub fn named(&self) -> impl Iterator<Item = &Release> {
        self.update.target.iter().chain(&self.update.newest)
    }
}

/// What all nodes showed.
#[derive(Clone, Debug, Default)]
pub struct Sights {
    /// Of nodes that answered, and that tell of their updates.
    pub shown: BTreeMap<String, Sight>,
    pub health: Health,
    /// Of nodes that answered.
    pub runs: BTreeMap<String, Runs>,
    /// Since when nodes have this trouble, and when that was seen last.
    troubles: BTreeMap<String, (Trouble, i64, i64)>,
}

impl Sights {
    /// [`Self::see`] from a status, or from none when the node does not answer.
    pub fn see_status(&mut self, node_id: &str, status: Option<&Status>, now: i64) -> bool {
        let sight = status.and_then(|status| {
            let update = status.os_update.clone()?;
            Some(Sight {
                at: now,
                version: status.version.clone(),
                phase: status.phase.clone(),
                healthy: status.healthy,
                uptime: i64::try_from(status.uptime_seconds).unwrap_or(i64::MAX),
                custody: status.custody.as_ref().map(|it| (it.keeper.clone(), it.state.clone())),
                minimum_age_hours: status.minimum_age_hours,
                update,
                since: now,
            })
        });
        self.health.see(node_id, status, now);
        self.runs.remove(node_id);
        self.runs.extend(status.map(|status| (node_id.to_owned(), Runs::of(status))));
        self.see(node_id, Trouble::of(status), sight, now)
    }

    /// True when it shows something new, or has for a while.
    pub fn see(&mut self, node_id: &str, trouble: Option<Trouble>, sight: Option<Sight>, now: i64) -> bool {
        let before = self.troubles.remove(node_id);
        if let Some(trouble) = trouble {
            let since = before.filter(|(before, ..)| *before == trouble).map_or(now, |(_, since, _)| since);
            self.troubles.insert(node_id.to_owned(), (trouble, since.min(now), now));
        }
        let before = self.shown.remove(node_id);
        let Some(mut sight) = sight else { return false };
        let same = before.filter(|before| before.is_like(&sight));
        sight.since = same.as_ref().map_or(sight.at, |before| before.since.min(sight.at));
        let news = same.is_none_or(|before| before.is_steady() != sight.is_steady());
        self.shown.insert(node_id.to_owned(), sight);
        news
    }

    pub fn keep_only(&mut self, known: &BTreeSet<&str>) {
        self.shown.retain(|node_id, _| known.contains(node_id.as_str()));
        self.health.keep_only(known);
        self.runs.retain(|node_id, _| known.contains(node_id.as_str()));
        self.troubles.retain(|node_id, _| known.contains(node_id.as_str()));
    }

    /// Whether the node should have been well long ago.
    pub fn is_lost(&self, lease: &Lease, now: i64) -> bool {
        self.troubles.get(&lease.node_id).is_some_and(|(trouble, since, last)| {
            lease.taken_at + trouble.limit() <= now && last - since >= UNWELL
        })
    }

    /// Releases of this version that nodes tell of, by their SHA-256.
    pub fn releases(&self, version: &str) -> BTreeSet<String> {
        let named = self.shown.values().flat_map(Sight::named);
        named.filter(|named| named.version == version).map(|named| named.sha256.clone()).collect()
    }
}

pub struct View<'a> {
    pub now: i64,
    /// That have an agent, are enrolled and stay.
    pub nodes: &'a BTreeSet<String>,
    pub sights: &'a Sights,
    pub rollout: &'a Rollout,
    pub rules: &'a Rules,
}

#[derive(Debug, Default, PartialEq)]
pub struct Plan {
    pub made_at: i64,
    /// In the order in which the budget is asked.
    pub candidates: Vec<(String, Release)>,
    /// How many may go down now, of all, and for each release.
    pub free: usize,
    pub room: BTreeMap<String, usize>,
    /// Nodes that are down for an update, and those of them that are still expected back.
    pub down: usize,
    pub under_way: usize,
    /// Why nodes that are ready must wait.
    pub waiting: BTreeMap<String, String>,
}

/// A release that is not given to more nodes.
#[derive(Debug, PartialEq)]
pub struct Halt {
    pub release: String,
    pub version: String,
    pub why: String,
}

/// How a node that was sent down came back; none: it is not well again yet.
pub fn outcome(lease: &Lease, sight: &Sight) -> Option<Outcome> {
    let since = sight.at - lease.taken_at;
    let is_up = matches!(sight.phase, NodePhase::Running | NodePhase::Degraded);
    let trial = sight.update.state == UpdateState::Trial || !sight.is_steady();
    // An operator who knew that it is lost has nothing new to decide.
    let back = lease.outcome.filter(|known| *known == Outcome::Forgiven).unwrap_or(Outcome::RolledBack);
    let gave_up = sight.update.rolled_back.as_ref().filter(|back| back.release.sha256 == lease.release);
    // Uptime alone misleads after a quick reboot, if the lease was taken by a gateway whose clock is ahead.
    let has_rebooted = sight.ready().is_none() && (sight.version == lease.version || gave_up.is_some());
    if since <= 0 {
        None
    } else if sight.uptime >= since && !(has_rebooted && since >= STAYED) {
        (since >= STAYED && is_up).then_some(Outcome::Stayed)
    } else if is_up && gave_up.is_some() {
        // Whether its services are well again or not: a better release may help them.
        Some(back)
    } else if trial {
        None
    } else if sight.version == lease.version && is_up {
        // It has passed its trial: what is not healthy was not before either.
        Some(Outcome::Updated)
    } else if !sight.healthy && sight.ready().is_none() {
        None
    } else {
        Some(back)
    }
}

impl View<'_> {
    fn leases<'a>(&'a self, release: &'a str) -> impl Iterator<Item = &'a Lease> {
        self.rollout.leases.iter().filter(move |lease| lease.release == release)
    }

    pub fn down(&self) -> impl Iterator<Item = &Lease> {
        self.rollout.leases.iter().filter(|lease| lease.ended_at.is_none())
    }

    /// How many nodes may be down at once for a release. It doubles with each round that succeeds.
    fn places(&self, release: &str) -> usize {
        let share = self.nodes.len() * self.rules.parallel / 100;
        share.min(self.updated(release).count()).max((self.nodes.len() / 10).clamp(1, FEW))
    }

    /// Nodes that failed on it since an operator had it go on.
    fn failed<'a>(&'a self, release: &'a str) -> impl Iterator<Item = &'a Lease> {
        let failed = |lease: &&Lease| matches!(lease.outcome, Some(Outcome::RolledBack | Outcome::Lost));
        self.leases(release).filter(failed)
    }

    fn forgiven<'a>(&'a self, release: &'a str) -> impl Iterator<Item = &'a Lease> {
        self.leases(release).filter(|lease| lease.outcome == Some(Outcome::Forgiven))
    }

    /// When each node that runs the release well was seen so first.
    fn updated<'a>(&'a self, release: &'a str) -> impl Iterator<Item = i64> {
        let updated = |lease: &&Lease| lease.outcome == Some(Outcome::Updated);
        self.leases(release).filter(updated).filter_map(|lease| lease.ended_at)
    }

    /// Releases that must be stopped now.
    pub fn halts(&self) -> Vec<Halt> {
        let halt = |(release, version): (&str, &str)| {
            if self.rollout.stops.get(release).is_some_and(|stop| stop.why.is_some()) {
                return None;
            }
            let allowed = match self.updated(release).next() {
                None => 0,
                Some(_) => self.nodes.len() * self.rules.failures / 100,
            };
            // Those keep others from going down: more failures may be allowed, but nothing would move.
            let lost = self.failed(release).filter(|lease| lease.ended_at.is_none()).count();
            (self.failed(release).count() > allowed || lost >= self.places(release)).then(|| Halt {
                release: release.to_owned(),
                version: version.to_owned(),
                why: self.reason(release),
            })
        };
        self.rollout.releases().into_iter().filter_map(halt).collect()
    }

    fn reason(&self, release: &str) -> String {
        let why = |lease: &Lease| {
            if let Some(why) = self.failure(lease) {
                return why;
            }
            let back =
                self.sights.shown.get(&lease.node_id).and_then(|sight| sight.update.rolled_back.as_ref());
            let boot = back.filter(|back| back.release.sha256 == release).and_then(|back| back.boots.last());
            let (node, trouble) = (&lease.node_id, self.sights.troubles.get(&lease.node_id));
            match (boot, lease.ended_at, trouble) {
                (Some(boot), ..) => {
                    let line = boot.last_lines.last().map(|line| format!(" ({line})")).unwrap_or_default();
                    format!("{node} rolled back, its last boot ended in phase {}{line}", boot.phase)
                }
                (None, Some(_), _) if lease.outcome == Some(Outcome::Lost) => {
                    format!("{node} was unhealthy after its trial")
                }
                (None, Some(_), _) => format!("{node} rolled back"),
                (None, None, Some((Trouble::Locked, ..))) => {
                    format!("{node} waits for its key since its reboot")
                }
                (None, None, _) => format!("{node} did not come back healthy"),
            }
        };
        let mut said: Vec<String> = self.failed(release).map(why).collect();
        let more = said.len().saturating_sub(NAMED);
        said.truncate(NAMED);
        if more > 0 {
            said.push(format!("and {more} more nodes"));
        }
        said.join("; ")
    }

    pub fn plan(&self) -> Plan {
        let mut plan = Plan {
            made_at: self.now,
            down: self.down().count(),
            under_way: self.down().filter(|lease| lease.outcome.is_none()).count(),
            ..Plan::default()
        };
        let last = |node: &String| self.rollout.leases.iter().find(|lease| lease.node_id == *node);
        let ready = self.nodes.iter().filter_map(|node| {
            let sight = self.sights.shown.get(node)?;
            Some((node, sight, sight.ready()?, last(node)))
        });
        let mut ready: Vec<_> =
            ready.filter(|(.., lease)| lease.is_none_or(|lease| lease.ended_at.is_some())).collect();
        // One that does not go, or that the budget holds back, is in nobody's way. The release may cure an unhealthy one.
        ready.sort_by_key(|(node, sight, _, lease)| {
            let begins = self.rollout.begins.as_ref() == Some(*node);
            (sight.healthy, !begins, lease.map(|lease| lease.taken_at), *node)
        });
        for (node, sight, release, lease) in ready {
            if let Some(why) = self.obstacle(sight, release, lease) {
                plan.waiting.insert(node.clone(), why);
                continue;
            }
            plan.room.entry(release.sha256.clone()).or_insert_with(|| self.room(&release.sha256));
            plan.candidates.push((node.clone(), release.clone()));
        }
        // A round ends before the next begins: its failures count first, and nodes that are down cannot say what they run.
        if plan.under_way < FEW {
            let places = plan.room.keys().map(|release| self.places(release)).min();
            plan.free = places.unwrap_or_default().saturating_sub(plan.down);
        }
        if plan.free == 0 {
            let down: Vec<&str> = self.down().take(NAMED).map(|lease| lease.node_id.as_str()).collect();
            let others = |(node, _)| (node, format!("waits until {} is healthy again", down.join(", ")));
            plan.waiting.extend(std::mem::take(&mut plan.candidates).into_iter().map(others));
        }
        plan
    }

    /// Why the node does not get its release now, however many others do.
    fn obstacle(&self, sight: &Sight, release: &Release, lease: Option<&Lease>) -> Option<String> {
        // A backtick would make the node's text look like a suggested command.
        let version = release.version.replace('`', "'");
        match &sight.custody {
            None => return Some("the node does not report its guardians".into()),
            Some((keeper, _)) if *keeper != Keeper::Guardians => {
                return Some(
                    "its owner must unlock it after the reboot: `orama node update --all --now --unlock`"
                        .into(),
                );
            }
            Some(_) => {}
        }
        if self.rollout.paused {
            return Some("updates are paused; `orama node update --all --resume` resumes them".into());
        }
        if let Some(why) = self.rollout.stop_of(release) {
            return Some(format!("{version} is stopped: {why}"));
        }
        if let Some(why) = self.doubt(release) {
            return Some(why);
        }
        let heard =
            self.rollout.heard.values().filter(|(heard, _)| *heard == release.sha256).map(|(_, at)| at);
        let old_at = heard.min().unwrap_or(&self.now) + self.rules.minimum_age;
        if old_at > self.now {
            return Some(format!("no node gets {version} before {}", crate::clock::rfc3339(old_at)));
        }
        if !self.rules.window.is_open(self.now) {
            let window = &self.rules.window;
            return Some(format!(
                "nodes reboot for updates at {window} UTC only; `--now` does not wait for it"
            ));
        }
        // Of a window that only a newer gateway can read, nobody knows that it is open.
        if let Some(window) = &sight.update.window
            && !window.parse().is_ok_and(|window: Window| window.is_open(self.now))
        {
            let window = window.replace('`', "'");
            return Some(format!(
                "its image lets it reboot at {window} UTC only; `--now` does not wait for it"
            ));
        }
        if sight.phase != NodePhase::Running {
            return Some(format!("the node is in phase {}", sight.phase));
        }
        if sight.at + FRESH < self.now {
            return Some("the node is unreachable".into());
        }
        if sight.is_resharing() {
            return Some("its key is being reshared".into());
        }
        let stayed = lease.filter(|lease| lease.outcome == Some(Outcome::Stayed));
        let again = stayed.and_then(|lease| lease.ended_at).is_some_and(|at| at + AGAIN > self.now);
        again.then(|| "it did not reboot on command; retrying in a few minutes".into())
    }

    /// How many more nodes this wave has room for.
    fn room(&self, release: &str) -> usize {
        let (updated, last) =
            self.updated(release).fold((0, 0), |(count, last), at| (count + 1, at.max(last)));
        let under_way = self.leases(release).filter(|lease| lease.outcome.is_none()).count();
        let total = self.nodes.len();
        let waves = [1, total.div_ceil(10), total.div_ceil(2), total];
        if waves.contains(&updated) && last + self.rules.wave_pause > self.now {
            return 0;
        }
        let wave = waves.into_iter().find(|wave| *wave > updated).unwrap_or(updated + 1);
        wave.saturating_sub(updated + under_way)
    }

    /// Of releases that matter to somebody still.
    pub fn report(&self) -> RolloutReport {
        let mut releases = self.rollout.releases();
        releases.extend(
            self.sights
                .shown
                .values()
                .filter_map(Sight::ready)
                .map(|ready| (&*ready.sha256, &*ready.version)),
        );
        let named: BTreeSet<&str> =
            self.sights.shown.values().flat_map(Sight::named).map(|named| &*named.sha256).collect();
        // Who is down for one may have been the last to name it.
        releases.retain(|release, version| {
            let is_stopped = self.rollout.stops.get(*release).is_some_and(|stop| stop.why.is_some());
            let still_runs = is_stopped && self.sights.shown.values().any(|sight| sight.version == *version);
            still_runs || named.contains(release) || self.down().any(|lease| lease.release == *release)
        });
        let releases = releases.into_iter().map(|(release, version)| RolloutRelease {
            version: version.to_owned(),
            sha256: release.to_owned(),
            updated: self.updated(release).count(),
            failed: self.failed(release).chain(self.forgiven(release)).count(),
            down: self.leases(release).filter(|lease| lease.ended_at.is_none()).count(),
            of: self.nodes.len(),
            stopped: self.rollout.stops.get(release).and_then(|stop| stop.why.clone()),
            stopped_at: self.rollout.stops.get(release).map(|stop| crate::clock::rfc3339(stop.stopped_at)),
        });
        RolloutReport { paused: self.rollout.paused, releases: releases.collect() }
    }
}

//! What never goes back on a node's disk, and what a removed node or a worker never gets. Comparing each state with the
//! one before also tells the story of the run, and which recovery paths it took.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::world::{Disk, GUARDIAN, Node, Secrets, World};
use super::{Violation, require};
use crate::ledger::{Entry, Harm, Outcome, Request};

const RESHARE: &str = "reshare";
const HANDED_OVER: &str = "key moved from the wallet to guardians";
const HANDED_BACK: &str = "key moved from guardians to the wallet";
const UNLOCK: &str = "unlock";
const ROLLBACK: &str = "boot of the previous release";
const RESUMED_ROTATION: &str = "rotation resumed after a boot";
const LATE_EPOCH: &str = "unlock with an old secret epoch";
const LATE_DISMISSAL: &str = "unlock with a removed peer";
const LEFT: &str = "leave judged";
const EXPELLED: &str = "expulsion judged";
pub const PATHS: [&str; 10] = [
    RESHARE,
    HANDED_OVER,
    HANDED_BACK,
    UNLOCK,
    ROLLBACK,
    RESUMED_ROTATION,
    LATE_EPOCH,
    LATE_DISMISSAL,
    LEFT,
    EXPELLED,
];

pub struct Event {
    pub path: Option<&'static str>,
    /// Completes "the node ...".
    pub text: String,
    pub is_story: bool,
}

fn story(path: Option<&'static str>, text: String) -> Event {
    Event { path, text, is_story: true }
}

fn detail(path: &'static str, text: String) -> Event {
    Event { path: Some(path), text, is_story: false }
}

/// By volume.
#[derive(Default)]
pub struct History(BTreeMap<[u8; 16], Seen>);

#[derive(Default)]
struct Seen {
    disk: Disk,
    /// How often the disk was restored from a snapshot.
    rewinds: usize,
    is_split: bool,
    /// The highest generation seen so far. A key that has returned to the wallet has no current one.
    generation: u64,
    secrets: Secrets,
    successions: Vec<String>,
    statements: BTreeMap<String, (u64, String)>,
    finalized: Option<String>,
    /// Keys whose dismissal it has stored, and which it has dropped as peers.
    banned: BTreeSet<String>,
    /// Once it is removed, the highest secret epoch that it may come to hold.
    epoch_limit: Option<u64>,
    is_unlocked: bool,
    /// The releases that it has run, the current one last.
    versions: Vec<String>,
}

impl History {
    /// After the node's disk was read.
    pub fn check(&mut self, world: &World, node: &Node) -> Result<Vec<Event>, Violation> {
        let mut events = Vec::new();
        let seen = self.0.entry(node.volume).or_insert_with(|| {
            events.push(story(None, "is enrolled".into()));
            Seen { generation: node.generation(), secrets: node.secrets, ..Seen::default() }
        });
        let rewinds =
            world.faults.iter().filter(|it| it.harm == Harm::Rewind && it.machines == [node.machine]).count();
        if rewinds > seen.rewinds {
            *seen = Seen { rewinds, generation: node.generation(), secrets: node.secrets, ..Seen::default() };
        }
        if node.disk != std::mem::replace(&mut seen.disk, node.disk.clone()) {
            let is_expected = world.suffers(node, Harm::Loss) || world.removals(node).next().is_some();
            let text = match &node.disk {
                Disk::Enrolled => "is enrolled again".into(),
                Disk::Leaving => "is marked as leaving".into(),
                Disk::Erased => "is erased".into(),
                Disk::Damaged(why) => format!("has a damaged header ({why})"),
            };
            require!(is_expected, "data", [node], "{node} {text}, and nobody asked for its removal");
            require!(node.disk != Disk::Enrolled, "removed", [node], "{node} {text} after it had left");
            events.push(story(None, text));
        }
        seen.goes_forward(node)?;
        seen.keeps_out(world, node)?;

        let (generation, Secrets { epoch, .. }) = (node.generation(), node.secrets);
        if generation > seen.generation {
            let path = if seen.generation == 0 { HANDED_OVER } else { RESHARE };
            events.push(detail(path, format!("has committed generation {generation}")));
        }
        if std::mem::replace(&mut seen.is_split, node.shares.is_some()) && node.shares.is_none() {
            events.push(story(Some(HANDED_BACK), "returns its key to the wallet".into()));
        }
        if epoch > seen.secrets.epoch {
            events.push(story(None, format!("is in secret epoch {epoch}")));
        }
        (seen.generation, seen.secrets, seen.finalized) =
            (generation.max(seen.generation), node.secrets, node.finalized.clone());
        (seen.successions, seen.statements) = (node.successions.clone(), node.statements.clone());
        Ok(events)
    }

    /// After the machines were sampled.
    pub fn sample(&mut self, world: &World, node: &Node) -> Vec<Event> {
        let Some(seen) = self.0.get_mut(&node.volume) else { return vec![] };
        if seen.epoch_limit.is_none() {
            seen.epoch_limit = removed_at(world, node).map(|removed| epoch_limit(world, removed));
        }
        let (mut events, version) = (Vec::new(), &node.live.version);
        if node.live.is_on && seen.versions.last() != Some(version) {
            if !seen.versions.is_empty() {
                let is_back = seen.versions.first() == Some(version) || Some(version) < seen.versions.last();
                events.push(story(is_back.then_some(ROLLBACK), format!("runs release {version}")));
            }
            seen.versions.push(version.clone());
        }
        if !std::mem::replace(&mut seen.is_unlocked, node.live.is_unlocked) && node.live.is_unlocked {
            let is_behind = world.enrolled().any(|other| other.secrets.epoch > node.secrets.epoch);
            let is_unaware = world.nodes.iter().any(|other| {
                node.peer(other).is_some()
                    && !node.dismissed.contains(&other.public_key)
                    && world.is_removed(other)
            });
            let paths = [
                (true, UNLOCK),
                (node.secrets.prepared.is_some(), RESUMED_ROTATION),
                (is_behind, LATE_EPOCH),
                (is_unaware, LATE_DISMISSAL),
            ];
            events.extend(paths.into_iter().filter(|it| it.0).map(|(_, path)| detail(path, path.into())));
        }
        events
    }
}

impl Seen {
    fn goes_forward(&self, node: &Node) -> Result<(), Violation> {
        let counters = [
            (
                "key generation",
                self.generation,
                node.shares.as_ref().map_or(self.generation, |it| it.generation()),
            ),
            ("secret epoch", self.secrets.epoch, node.secrets.epoch),
        ];
        for (what, before, now) in counters {
            require!(now >= before, "backwards", [node], "{node} went back from {what} {before} to {now}");
        }
        require!(
            node.successions.starts_with(&self.successions),
            "backwards",
            [node],
            "{node} replaced its chain of {} successions with another of {}",
            self.successions.len(),
            node.successions.len()
        );
        for (kind, before) in &self.statements {
            require!(
                node.statements.get(kind).is_some_and(|now| now.0 > before.0 || now == before),
                "backwards",
                [node],
                "{node} lost {kind} statement {}, and has no later one",
                before.0
            );
        }
        let is_kept = self.finalized.is_none() || node.finalized.is_some();
        require!(is_kept, "backwards", [node], "{node} forgot that it has finalized a release");
        Ok(())
    }

    fn keeps_out(&mut self, world: &World, node: &Node) -> Result<(), Violation> {
        if let Some(peer) = node.peers.iter().find(|peer| self.banned.contains(&peer.public_key)) {
            let id = peer.node_id.as_deref().unwrap_or(&peer.public_key);
            return Err(Violation::new(
                "removed",
                [node],
                format!("{node} has admitted the dismissed {id} again"),
            ));
        }
        let is_dropped = |key: &&String| node.peers.iter().all(|peer| peer.public_key != **key);
        self.banned.extend(node.dismissed.iter().filter(is_dropped).cloned());
        for other in world.nodes.iter().filter(|other| node.dismissed.contains(&other.public_key)) {
            let is_asked = world.removals(other).next().is_some() || world.suffers(other, Harm::Loss);
            require!(
                is_asked,
                "data",
                [node, other],
                "{node} has dismissed {other}, and nobody asked for that"
            );
        }

        let epoch = node.secrets.prepared.unwrap_or(node.secrets.epoch);
        require!(
            self.epoch_limit.is_none_or(|limit| epoch <= limit),
            "removed",
            [node],
            "{node} got secret epoch {epoch}, whose rotation began after its removal"
        );
        let roles = world.entries.iter().filter_map(|entry| match entry.request {
            Request::Enroll { machine, is_worker } | Request::Role { machine, is_worker } => {
                (machine == node.machine).then_some(is_worker)
            }
            _ => None,
        });
        let is_only_a_worker = roles.reduce(|a, b| a && b) == Some(true);
        let is_leak = is_only_a_worker && node.secrets.has_cluster_secret;
        require!(
            !is_leak,
            "secret",
            [node],
            "{node} has the cluster secret, and was never more than a worker"
        );
        Ok(())
    }
}

/// When a removal returns and nothing has disturbed it, a leaving node has marked its disk, and the guardians have deleted
/// the shares of an expelled one. Returns which of the two was judged, for the coverage.
pub fn check_removal(world: &World, entry: &Entry) -> Result<Option<&'static str>, Violation> {
    let (Request::Revoke { machine } | Request::Leave { machine }) = entry.request else { return Ok(None) };
    let is_it = |node: &&Node| entry.outcome == Outcome::Accepted && node.is_meant(machine, entry.began);
    let Some(node) = world.nodes.iter().find(is_it) else { return Ok(None) };
    if !entry.is_forced && matches!(entry.request, Request::Leave { .. }) {
        // A node that is off, locked or cut off is not told, and the gateway may have tried at any time since.
        let is_judged = world.is_calm(entry, entry.began, None) && node.live.is_on && node.live.is_unlocked;
        let is_stranded = is_judged && node.disk == Disk::Enrolled;
        require!(
            !is_stranded,
            "operation",
            [node],
            "{node} is reported as removed, and has not begun to erase itself"
        );
        return Ok(is_judged.then_some(LEFT));
    }
    // Each run of the command tells the guardians again.
    if !world.is_calm(entry, world.now, Some(machine)) {
        return Ok(None);
    }
    for guardian in
        world.enrolled().filter(|it| it.live.is_unlocked && !it.live.is_isolated && !world.is_removed(it))
    {
        let is_due = guardian.live.services.contains_key(GUARDIAN)
            && super::keys::has_usable_share(world, guardian, node);
        require!(
            !is_due,
            "removed",
            [guardian],
            "{node} is reported as removed, and {guardian} still has its share"
        );
    }
    Ok(Some(EXPELLED))
}

/// When the operator was told that the node is out. A leave without `--force` may go on after its command.
fn removed_at(world: &World, node: &Node) -> Option<Duration> {
    let accepted =
        world.removals(node).filter(|(entry, is_forced)| *is_forced && entry.outcome == Outcome::Accepted);
    accepted.filter_map(|(entry, _)| entry.ended).min()
}

/// A rotation that began before the removal may list the node, and may not have reached any disk yet.
fn epoch_limit(world: &World, removed: Duration) -> u64 {
    let rotations = world.entries.iter().filter(|entry| {
        matches!(entry.request, Request::Rotate | Request::Role { is_worker: true, .. })
            && entry.began <= removed
    });
    let last_done = rotations.clone().filter(|it| it.outcome == Outcome::Accepted).map(|it| it.began).max();
    let is_open =
        rotations.into_iter().any(|it| it.outcome != Outcome::Accepted && Some(it.began) >= last_done);
    let highest = world.nodes.iter().map(|node| node.secrets.prepared.unwrap_or(node.secrets.epoch)).max();
    highest.unwrap_or(0) + u64::from(is_open)
}

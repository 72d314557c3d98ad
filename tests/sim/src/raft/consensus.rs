//! The rules of HashiCorp's Raft, with pre-vote and rqlite's timeouts. An election, or a round of replication, is one step.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddrV4;
use std::rc::Rc;
use std::time::Duration;

use orama_protocol::replicas::Position;
use orama_sim_kernel::{Host, Sim};

use super::LEADER_CHANGE;
use super::folder::{Directive, Options, Stored, Users};
use super::log::{Command, Entry, EntryId, Log, ROOT, Servers};
use crate::coverage::Kind;
use crate::trace::Trace;

/// A leader steps down after this long without a majority.
const LEASE: Duration = Duration::from_millis(2500);
/// A follower forgets its leader after this and up to one heartbeat timeout, as in lease.patch.
const SILENCE_MS: u64 = 3000;
/// A replica without a leader campaigns after one to two times this.
const HEARTBEAT_TIMEOUT_MS: u64 = 1000;
/// The longest that a replica with a full disk lives on its reserve.
const RESERVE_LASTS_MS: u64 = 30_000;
const CHECKS_KEPT: usize = 3;

/// One run of one process.
pub type Key = u64;

pub struct Replica {
    pub host: Host,
    pub options: Options,
    pub users: Users,
    certificate: Vec<u8>,
    /// Its place in [`State::stored`], once the store is open.
    pub stored: Option<usize>,
    pub directive: Directive,
    pub aside: Option<Position>,
    pub leads: bool,
    /// Whether it reached a majority when it last led a round.
    pub commits: bool,
    /// Node id and Raft address.
    pub leader: Option<(String, SocketAddrV4)>,
    /// From a leader or, if it leads, from a majority.
    pub heard: Option<Duration>,
    election_at: Duration,
    /// When its reserve is used up; set while its disk is full.
    pub full_at: Option<Duration>,
    /// The latest marker that it has hashed, or had in its log when it started.
    pub checked: EntryId,
    pub checks: Vec<(EntryId, Duration)>,
}

impl Replica {
    pub fn is_disk_full(&self) -> bool {
        self.host.is_full(&self.options.folder)
    }
}

pub enum Link {
    Up(Key),
    Refused,
    /// The certificates differ.
    Untrusted,
    Down,
}

pub struct State {
    sim: Sim,
    trace: Trace,
    pub log: Log,
    pub stored: Vec<Stored>,
    /// The host of each of `stored`.
    pub stored_on: Vec<Host>,
    pub replicas: BTreeMap<Key, Replica>,
    /// By host name and Raft port.
    listeners: BTreeMap<(String, u16), Key>,
    started: Key,
    /// The last committed entry, by service and origin.
    pub committed: BTreeMap<String, BTreeMap<EntryId, EntryId>>,
    pub failures: BTreeMap<Key, String>,
    pub overwrites: Vec<String>,
    /// A disk was restored from a snapshot. Without that, a fork is a defect and counts as an overwrite.
    pub may_fork: bool,
    pub outages: BTreeSet<String>,
    pub replies_to_lose: BTreeMap<String, u32>,
}

fn is_majority(servers: &Servers, count: usize) -> bool {
    count > servers.values().filter(|it| it.is_voter).count() / 2
}

fn votes(servers: &Servers, id: &str) -> bool {
    servers.get(id).is_some_and(|it| it.is_voter)
}

impl State {
    pub fn new(sim: Sim, trace: Trace) -> Self {
        Self {
            sim,
            trace,
            log: Log::new(),
            stored: Vec::new(),
            stored_on: Vec::new(),
            replicas: BTreeMap::new(),
            listeners: BTreeMap::new(),
            started: 0,
            committed: BTreeMap::new(),
            failures: BTreeMap::new(),
            overwrites: Vec::new(),
            may_fork: false,
            outages: BTreeSet::new(),
            replies_to_lose: BTreeMap::new(),
        }
    }

    pub fn start(&mut self, host: &Host, options: Options) -> Key {
        self.started += 1;
        let users = host.read(&options.auth).and_then(|text| serde_json::from_slice(&text).ok());
        let certificate = host.read(&options.certificate);
        let is_complete = users.is_some() && certificate.is_some();
        self.listeners.insert((host.name(), options.raft.port()), self.started);
        let replica = Replica {
            host: host.clone(),
            options,
            users: users.unwrap_or_default(),
            certificate: certificate.unwrap_or_default(),
            stored: None,
            directive: Directive::default(),
            aside: None,
            leads: false,
            leader: None,
            commits: false,
            heard: None,
            election_at: Duration::MAX,
            full_at: None,
            checked: ROOT,
            checks: Vec::new(),
        };
        self.replicas.insert(self.started, replica);
        if !is_complete {
            self.fail(self.started, "cannot read the credentials or the certificate".into());
        }
        self.started
    }

    /// A leader that is asked to stop hands over first.
    pub fn stop(&mut self, key: Key, is_graceful: bool) {
        if is_graceful && self.leads(key) {
            self.hand_over(key);
        }
        self.replicas.remove(&key);
    }

    pub fn fail(&mut self, key: Key, why: String) {
        self.replicas.remove(&key);
        self.failures.insert(key, why);
    }

    pub fn runs(&self, key: Key) -> bool {
        self.replicas.contains_key(&key)
    }

    pub fn leads(&self, key: Key) -> bool {
        self.replicas.get(&key).is_some_and(|it| it.leads)
    }

    pub fn leaders(&self, service: &str) -> Vec<Key> {
        let leaders = self.replicas.iter().filter(|(_, it)| it.leads && it.options.service == service);
        leaders.map(|(key, _)| *key).collect()
    }

    pub fn replica(&mut self, key: Key) -> &mut Replica {
        self.replicas.get_mut(&key).expect("it runs")
    }

    pub fn disk(&self, key: Key) -> Stored {
        self.replicas[&key].stored.map(|at| self.stored[at]).unwrap_or_default()
    }

    fn disk_mut(&mut self, key: Key) -> &mut Stored {
        &mut self.stored[self.replicas[&key].stored.expect("it is open")]
    }

    pub fn last(&self, key: Key) -> &Entry {
        &self.log[self.disk(key).last]
    }

    pub fn note(&self, key: Key, path: Option<&'static str>, text: &str) {
        let Replica { host, options, .. } = &self.replicas[&key];
        self.trace.log(&host.name(), &options.service, text);
        path.inspect(|path| self.trace.coverage().reach(Kind::Recovery, path));
    }

    pub fn link(&self, key: Key, to: SocketAddrV4) -> Link {
        let Some(from) = self.replicas.get(&key) else { return Link::Refused };
        if to == from.options.raft {
            return Link::Up(key);
        }
        let host = self.sim.reaches(&from.host, to);
        let Some(host) = host.filter(|_| !self.outages.contains(&from.options.service)) else {
            return Link::Down;
        };
        let listener = self.listeners.get(&(host.name(), to.port()));
        match listener.and_then(|key| self.replicas.get_key_value(key)) {
            Some((_, it)) if it.stored.is_none() || it.options.raft != to => Link::Refused,
            Some((_, it)) if it.certificate != from.certificate => Link::Untrusted,
            Some((key, _)) => Link::Up(*key),
            None => Link::Refused,
        }
    }

    /// Those of the servers that `key` reaches, itself included, and whether each votes.
    fn reached(&self, key: Key, servers: &Servers) -> Vec<(Key, bool)> {
        let reached = servers.values().filter_map(|server| match self.link(key, server.address) {
            Link::Up(other) => Some((other, server.is_voter)),
            Link::Refused | Link::Untrusted | Link::Down => None,
        });
        reached.collect()
    }

    pub fn is_synced(&self, key: Key) -> bool {
        let leader = self.replicas.get(&key).and_then(|it| it.leader.as_ref());
        leader.is_some_and(|(_, address)| matches!(self.link(key, *address), Link::Up(_)))
    }

    pub fn round(&mut self) {
        let (now, open) = (self.sim.now(), self.replicas.iter().filter(|(_, it)| it.stored.is_some()));
        for key in open.map(|(key, _)| *key).collect::<Vec<_>>() {
            let replica = self.replica(key);
            replica.full_at = replica.full_at.filter(|_| replica.is_disk_full());
            if replica.full_at.is_some_and(|at| at <= now) {
                self.fail(key, "cannot apply a log entry: no space left on device".into());
            } else if replica.leads {
                self.replicate(key);
            } else if replica.election_at <= now {
                replica.leader = None;
                self.restart_timer(key);
                self.campaign(key, false);
            }
        }
    }

    pub fn restart_timer(&mut self, key: Key) {
        let least = if self.replicas[&key].leader.is_some() { SILENCE_MS } else { HEARTBEAT_TIMEOUT_MS };
        let wait = least + self.sim.random(HEARTBEAT_TIMEOUT_MS);
        self.replica(key).election_at = self.sim.now() + Duration::from_millis(wait);
    }

    pub fn step_down(&mut self, key: Key) {
        let replica = self.replica(key);
        (replica.leads, replica.leader) = (false, None);
        self.restart_timer(key);
    }

    /// The other voters that the leader reaches, and that have room on their disks.
    pub fn successors(&self, leader: Key) -> Vec<Key> {
        let reached = self.reached(leader, &self.last(leader).servers).into_iter();
        let fits = |key: Key| key != leader && self.replicas[&key].full_at.is_none();
        reached.filter(|(key, is_voter)| *is_voter && fits(*key)).map(|(key, _)| key).collect()
    }

    pub fn hand_over(&mut self, leader: Key) {
        self.replicate(leader);
        let successors = self.successors(leader);
        if self.leads(leader) && !successors.is_empty() {
            self.campaign(successors[self.sim.random(successors.len() as u64) as usize], true);
        }
    }

    /// Whether each replica has applied an entry that the other lacks. This models rqlite's witness.patch.
    fn conflict(&self, one: Key, other: Key) -> bool {
        let (one, other) = (self.disk(one).applied, self.disk(other).applied);
        self.may_fork && !self.log.contains(one, other) && !self.log.contains(other, one)
    }

    /// Whether `GET /replica` reports this replica as forked.
    pub fn is_forked(&self, key: Key) -> bool {
        let disputes = |(other, _): (Key, bool)| self.conflict(key, other);
        self.disk(key).is_forked
            || self.may_fork
                && self.replicas[&key].leader.is_none()
                && self.reached(key, &self.last(key).servers).into_iter().any(disputes)
    }

    fn campaign(&mut self, key: Key, is_transfer: bool) {
        let (options, servers) = (self.replicas[&key].options.clone(), Rc::clone(&self.last(key).servers));
        if !votes(&servers, &options.id)
            || self.outages.contains(&options.service)
            || self.disk(key).is_forked
        {
            return;
        }
        let voters = self.reached(key, &servers).into_iter().filter(|(_, is_voter)| *is_voter);
        let agrees = |voter: &Key| !self.disk(*voter).is_forked && !self.conflict(key, *voter);
        let voters: Vec<Key> = voters.map(|(voter, _)| voter).filter(agrees).collect();
        let is_ahead = |voter: &Key| !self.log.contains(self.disk(key).last, self.disk(*voter).applied);
        if self.may_fork && voters.iter().any(is_ahead) {
            return;
        }
        let term = voters.iter().map(|voter| self.disk(*voter).term).max().unwrap_or_default();
        let grants = |voter: &&Key| {
            let (own, theirs, leader) = (self.last(key), self.last(**voter), &self.replicas[*voter].leader);
            (is_transfer || leader.as_ref().is_none_or(|(id, _)| *id == options.id))
                && (theirs.servers.is_empty() || votes(&theirs.servers, &options.id))
                && (own.term, own.index) >= (theirs.term, theirs.index)
        };
        if !is_majority(&servers, voters.iter().filter(grants).count()) {
            return;
        }
        for voter in voters {
            self.disk_mut(voter).term = term + 1;
            self.step_down(voter);
        }
        let now = self.sim.now();
        let replica = self.replica(key);
        (replica.leads, replica.leader, replica.heard) = (true, Some((options.id, options.raft)), Some(now));
        let is_change = self.committed.contains_key(&options.service);
        self.note(key, is_change.then_some(LEADER_CHANGE), &format!("leads in term {}", term + 1));
        self.append(key, Command::Nothing);
        self.replicate(key);
    }

    /// Raft makes one such change at a time.
    pub fn is_changing_servers(&self, key: Key) -> bool {
        self.leads(key) && !Rc::ptr_eq(&self.last(key).servers, &self.log[self.disk(key).applied].servers)
    }

    pub fn propose(&mut self, key: Key, command: Command) -> Result<EntryId, &'static str> {
        if !self.leads(key) {
            return Err("not leader");
        }
        let has_other = |id| self.last(key).servers.iter().any(|(other, it)| it.is_voter && other != id);
        match &command {
            Command::Remove(id) if !has_other(id) => Err("need at least one voter in configuration"),
            _ => Ok(self.append(key, command)),
        }
    }

    fn append(&mut self, key: Key, command: Command) -> EntryId {
        let Stored { term, last, .. } = self.disk(key);
        let entry = self.log.append(last, term, self.replicas[&key].host.wall_clock(), command);
        self.store(key, entry);
        entry
    }

    fn store(&mut self, key: Key, last: EntryId) {
        self.disk_mut(key).last = last;
        if self.replicas[&key].full_at.is_none() && self.replicas[&key].is_disk_full() {
            let lasts = Duration::from_millis(self.sim.random(RESERVE_LASTS_MS));
            self.replica(key).full_at = Some(self.sim.now() + lasts);
        }
        self.drop_aside(key);
    }

    /// Whether the entry is committed; none while its leader still tries.
    pub fn outcome(&self, leader: Key, entry: EntryId) -> Option<bool> {
        if self.runs(leader) && self.log.contains(self.disk(leader).applied, entry) {
            return Some(true);
        }
        (!self.leads(leader) || self.disk(leader).term != self.log[entry].term).then_some(false)
    }

    /// Followers learn of a commit one round later.
    pub fn replicate(&mut self, key: Key) {
        if !self.leads(key) {
            return;
        }
        let (own, now, options) = (self.disk(key), self.sim.now(), self.replicas[&key].options.clone());
        let servers = Rc::clone(&self.log[own.last].servers);
        let mut reached = self.reached(key, &servers);
        if self.is_changing_servers(key) {
            // A server gets the entry that removes it, if it can be reached then.
            let mut removed = Servers::clone(&self.log[own.applied].servers);
            removed.retain(|id, _| !servers.contains_key(id));
            reached.extend(self.reached(key, &removed).into_iter().map(|(other, _)| (other, false)));
        }
        reached.retain(|(other, _)| !self.disk(*other).is_forked);
        let term = reached.iter().map(|(other, _)| self.disk(*other).term).fold(own.term, u64::max);
        if term > own.term || self.outages.contains(&options.service) {
            self.disk_mut(key).term = term;
            return self.step_down(key);
        }
        let forks = |other: Key| self.may_fork && !self.log.contains(own.last, self.disk(other).applied);
        for (other, _) in Vec::from_iter(reached.extract_if(.., |(other, _)| forks(*other))) {
            self.disk_mut(other).is_forked = true;
            self.step_down(other);
            self.note(other, None, "keeps its data, and leaves the group");
        }
        for (follower, _) in reached.iter().filter(|(other, _)| *other != key) {
            self.follow(*follower, &options, own);
        }
        let commits = is_majority(&servers, reached.iter().filter(|(_, is_voter)| *is_voter).count());
        self.replica(key).commits = commits;
        if commits {
            self.replica(key).heard = Some(now);
            self.apply(key, own.last);
            self.committed.entry(options.service).or_default().insert(self.log[own.last].origin, own.last);
            if !votes(&servers, &options.id) {
                self.step_down(key);
            }
        } else if self.replicas[&key].heard.is_none_or(|heard| now - heard >= LEASE) {
            self.note(key, None, "has lost its majority");
            self.step_down(key);
        }
    }

    fn follow(&mut self, key: Key, leader: &Options, theirs: Stored) {
        let (own, now) = (self.disk(key), self.sim.now());
        let replica = self.replica(key);
        (replica.leads, replica.leader, replica.heard) =
            (false, Some((leader.id.clone(), leader.raft)), Some(now));
        self.restart_timer(key);
        self.disk_mut(key).term = theirs.term;
        if own.last != theirs.last {
            self.store(key, theirs.last);
        }
        if !self.log.contains(theirs.last, own.applied) {
            // Survivors that got the same peers file have each made a snapshot of their own.
            if self.log[own.applied].origin != own.applied {
                let Options { id, service, .. } = &self.replicas[&key].options;
                self.overwrites
                    .push(format!("{} replaced committed entries of {service} on {id}", leader.id));
            }
            self.disk_mut(key).applied = ROOT;
        }
        self.apply(key, theirs.applied.max(self.disk(key).applied));
    }

    fn apply(&mut self, key: Key, entry: EntryId) {
        self.disk_mut(key).applied = entry;
        let (check, now) = (self.log[entry].check, self.sim.now());
        let replica = self.replica(key);
        if check > replica.checked {
            replica.checked = check;
            replica.checks.push((check, now));
            replica.checks.drain(..replica.checks.len().saturating_sub(CHECKS_KEPT));
        }
    }
}

//! The model behind every simulated rqlited: Raft in atomic rounds, SQLite, and the HTTP API that the agent and the gateway use.
//! It follows rqlite 8.36.0 with services/rqlite/*.patch. Each replica has its own term and log, so groups fork and merge as real
//! ones do. Left out: Raft's messages and their delay, snapshots, damaged files, and the routes that back up the users' database.

mod api;
mod consensus;
mod folder;
mod log;
mod sql;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddrV4;
use std::rc::Rc;
use std::time::Duration;

use orama_protocol::quorum::Quorum;
use orama_sim_kernel::{Call, Exit, Host, Sim};
use serde_json::{Value, json};

pub use self::api::header;
use self::consensus::{Key, Link, State};
pub use self::folder::Options;
use self::log::{Command, EntryId, Server};
use crate::coverage::Kind;
use crate::trace::Trace;

/// Starts each hypercall of a stand-in. A [`Verb`] follows.
pub const CALL: &[u8] = b"rqlited";
pub const REGISTRY: &str = "registry";
/// Written by the agent.
pub const HOSTS: &str = "/run/orama/names/hosts";
/// Between two heartbeats.
const ROUND: Duration = Duration::from_millis(200);
/// `-cluster-connect-timeout` in the profiles.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);

const LEADER_CHANGE: &str = "raft leader change";
const RECOVERY: &str = "raft recovery";
const REBUILT: &str = "replica rebuilt";
const LOST_REPLY: &str = "write committed without a reply";

#[derive(Clone, Copy)]
pub enum Verb {
    /// With the arguments, separated by NUL.
    Start,
    /// Returns why the process must exit.
    WaitForFailure,
    /// With a request. Returns the response, or nothing if it is lost.
    Http,
}

/// The replicas that stem from one bootstrap or recovery, by node id and as last committed.
#[derive(Clone, Debug, Default)]
pub struct Group {
    pub voters: BTreeSet<String>,
    pub members: BTreeSet<String>,
    /// Members whose process runs.
    pub running: BTreeSet<String>,
    pub leader: Option<String>,
    /// Whether its leader reaches a majority. One that does not still leads until its lease ends.
    pub commits: bool,
}

impl Group {
    /// Whether most voters run. They may still be unable to reach each other.
    pub fn has_quorum(&self) -> bool {
        Quorum::new(&self.voters, |voter| self.running.contains(voter)).has_quorum()
    }
}

/// The terms and logs on one host's disk, which the model keeps outside its files.
pub struct Logs(Vec<(usize, folder::Stored)>);

#[derive(Clone)]
pub struct Raft {
    sim: Sim,
    state: Rc<RefCell<State>>,
    /// The replica of each stand-in that runs.
    guests: Rc<RefCell<BTreeMap<orama_sim_kernel::Pid, Key>>>,
}

impl Raft {
    pub fn new(sim: &Sim, trace: &Trace) -> Self {
        trace.coverage().declare(Kind::Recovery, [LEADER_CHANGE, RECOVERY, REBUILT, LOST_REPLY]);
        let state = Rc::new(RefCell::new(State::new(sim.clone(), trace.clone())));
        let raft = Self { sim: sim.clone(), state, guests: Rc::default() };
        let clock = raft.clone();
        sim.spawn(async move {
            loop {
                clock.sim.sleep(ROUND).await;
                clock.state.borrow_mut().round();
            }
        });
        raft
    }

    /// Takes a hypercall that starts with [`CALL`], and answers it in its own time.
    pub fn serve(&self, call: Call) {
        let raft = self.clone();
        self.sim.spawn(async move {
            let (verb, body) = (call.request[CALL.len()], &call.request[CALL.len() + 1..]);
            let (process, pid) = (call.process.clone(), call.process.pid());
            let key = raft.guests.borrow().get(&pid).copied();
            match key {
                None if verb == Verb::Start as u8 => {
                    let args: Vec<_> = String::from_utf8_lossy(body).split('\0').map(String::from).collect();
                    let key =
                        raft.start(&call.host, Options::parse(&args).expect("the guest has parsed them"));
                    raft.guests.borrow_mut().insert(pid, key);
                    call.reply(Vec::new());
                    let exit = process.wait().await;
                    raft.guests.borrow_mut().remove(&pid);
                    raft.state.borrow_mut().stop(key, matches!(exit, Exit::Signal(nix::libc::SIGTERM)));
                }
                None => {}
                Some(key) if verb == Verb::Http as u8 => {
                    let response = raft.http(key, body).await;
                    call.reply(response);
                }
                Some(key) => {
                    while raft.state.borrow().runs(key) && process.exit().is_none() {
                        raft.sim.sleep(Duration::from_secs(1)).await;
                    }
                    let why = raft.state.borrow_mut().failures.remove(&key);
                    call.reply(why.unwrap_or_default().into_bytes());
                }
            }
        });
    }

    /// While it is on, the service's replicas cannot reach each other, and none leads.
    pub fn set_outage(&self, service: &str, on: bool) {
        let outages = &mut self.state.borrow_mut().outages;
        let _changed = if on { outages.insert(service.into()) } else { outages.remove(service) };
    }

    /// Its leader steps down, as one does that was starved of CPU.
    pub fn force_election(&self, service: &str) {
        let mut state = self.state.borrow_mut();
        for key in state.leaders(service) {
            state.step_down(key);
        }
    }

    /// So many of the next writes commit without a reply. 0 ends that.
    pub fn lose_replies(&self, service: &str, count: u32) {
        self.state.borrow_mut().replies_to_lose.insert(service.into(), count);
    }

    /// The group that began last, and then earlier ones that still have a leader.
    pub fn groups(&self, service: &str) -> Vec<Group> {
        let state = self.state.borrow();
        let groups = state.committed.get(service).into_iter().flatten().rev().map(|(origin, last)| {
            let (servers, mut group) = (&state.log[*last].servers, Group::default());
            group.members.extend(servers.keys().cloned());
            group.voters.extend(servers.iter().filter(|(_, it)| it.is_voter).map(|(id, _)| id.clone()));
            for (key, replica) in state.replicas.iter().filter(|(_, it)| it.options.service == service) {
                let id = &replica.options.id;
                group.running.extend(group.members.get(id).cloned());
                if replica.leads && state.last(*key).origin == *origin {
                    group.leader = Some(id.clone());
                    group.commits |= replica.commits;
                }
            }
            group
        });
        groups.enumerate().filter(|(at, it)| *at == 0 || it.leader.is_some()).map(|(_, it)| it).collect()
    }

    /// Rows of what the latest group has committed, whether or not it runs.
    pub fn query(&self, service: &str, sql: &str) -> Result<Vec<Vec<Value>>, String> {
        let mut state = self.state.borrow_mut();
        let last = state.committed.get(service).and_then(|groups| groups.values().next_back()).copied();
        let last = last.ok_or_else(|| format!("{service} has no group"))?;
        let mut result = state.log.read(last, &[vec![json!(sql)]], std::time::UNIX_EPOCH).remove(0);
        match result["error"].as_str() {
            Some(why) => Err(why.to_owned()),
            None => Ok(serde_json::from_value(result["values"].take()).unwrap_or_default()),
        }
    }

    /// Whether the host's replica follows a leader that it reaches.
    pub fn is_ready(&self, host: &Host, service: &str) -> bool {
        let state = self.state.borrow();
        let mut replicas = state.replicas.iter();
        let own = replicas.find(|(_, it)| it.host == *host && it.options.service == service);
        own.is_some_and(|(key, _)| state.is_synced(*key))
    }

    /// Whether the host's replica has left its group, because the leader lacks its entries.
    pub fn has_forked(&self, host: &Host, service: &str) -> bool {
        let state = self.state.borrow();
        let mut replicas = state.replicas.iter();
        replicas
            .any(|(key, it)| it.host == *host && it.options.service == service && state.disk(*key).is_forked)
    }

    /// Each time that a leader replaced committed entries without a recovery. Real replicas would diverge or crash.
    pub fn overwrites(&self) -> Vec<String> {
        self.state.borrow().overwrites.clone()
    }

    pub fn snapshot(&self, host: &Host) -> Logs {
        let state = self.state.borrow();
        Logs(
            state
                .stored
                .iter()
                .copied()
                .enumerate()
                .filter(|(at, _)| state.stored_on[*at] == *host)
                .collect(),
        )
    }

    /// Restores a host's terms and logs from a snapshot. The host must be off.
    pub fn restore(&self, logs: Logs) {
        self.state.borrow_mut().may_fork = true;
        for (at, stored) in logs.0 {
            self.state.borrow_mut().stored[at] = stored;
        }
    }

    fn start(&self, host: &Host, options: Options) -> Key {
        let (key, raft) = (self.state.borrow_mut().start(host, options.clone()), self.clone());
        self.sim.spawn(async move {
            raft.pause(50, 500).await;
            let opened = raft.state.borrow_mut().open(key);
            if let Err(why) = opened {
                return raft.state.borrow_mut().fail(key, why);
            }
            if let Some(name) = &options.discover {
                raft.discover(key, name, &options).await;
            }
        });
        key
    }

    async fn pause(&self, least_ms: u64, most_ms: u64) {
        self.sim.sleep(Duration::from_millis(least_ms + self.sim.random(most_ms - least_ms))).await;
    }

    /// Asks every address of that name to let the replica join, until one does or a leader makes itself known.
    async fn discover(&self, key: Key, name: &str, options: &Options) {
        let seeking = || {
            let state = self.state.borrow();
            state.replicas.get(&key).filter(|it| it.leader.is_none()).map(|it| it.host.clone())
        };
        while let Some(host) = seeking() {
            let hosts = String::from_utf8(host.read(HOSTS).unwrap_or_default()).unwrap_or_default();
            for line in hosts.lines().filter(|line| line.split(' ').any(|word| word == name)) {
                let Some(ip) = line.split(' ').next().and_then(|ip| ip.parse().ok()) else { continue };
                if self.join(key, SocketAddrV4::new(ip, options.raft.port()), options).await.is_some() {
                    return;
                }
            }
            self.pause(2000, 4000).await;
        }
    }

    async fn join(&self, key: Key, address: SocketAddrV4, options: &Options) -> Option<()> {
        let asked = self.connect(key, address).await.ok()?;
        let (_, address) = self.state.borrow().replicas.get(&asked)?.leader.clone()?;
        let leader = self.connect(key, address).await.ok()?;
        {
            let state = self.state.borrow();
            let login = state.replicas.get(&key)?.users.login(&options.join_as);
            let admits = |key| state.replicas.get(key).is_some_and(|it| it.users.allow(&login, "join"));
            (admits(&asked) && admits(&leader) && state.replicas[&leader].leads).then_some(())?;
            // It keeps its suffrage, whatever it asks for.
            if state.last(leader).servers.contains_key(&options.id) {
                return Some(());
            }
        }
        let server = Server { address: options.raft, is_voter: options.is_voter };
        self.commit(leader, Command::Add(options.id.clone(), server)).await.ok().map(drop)
    }

    /// To a Raft port. The errors are Go's.
    async fn connect(&self, from: Key, to: SocketAddrV4) -> Result<Key, &'static str> {
        let link = self.state.borrow().link(from, to);
        match link {
            Link::Up(key) => Ok(key),
            Link::Refused => Err("connect: connection refused"),
            Link::Untrusted => Err("tls: failed to verify certificate"),
            Link::Down => {
                self.sim.sleep(CONNECT_LIMIT).await;
                Err("i/o timeout")
            }
        }
    }

    /// An entry whose leader is lost stays in its log, and may still commit.
    async fn commit(&self, leader: Key, command: Command) -> Result<EntryId, &'static str> {
        while command.changes_servers() && self.state.borrow().is_changing_servers(leader) {
            self.sim.sleep(ROUND).await;
        }
        let entry = self.state.borrow_mut().propose(leader, command)?;
        self.pause(2, 10).await;
        self.state.borrow_mut().replicate(leader);
        loop {
            let outcome = self.state.borrow().outcome(leader, entry);
            match outcome {
                Some(true) => return Ok(entry),
                Some(false) => return Err("leadership lost while committing log"),
                None => self.sim.sleep(ROUND).await,
            }
        }
    }
}

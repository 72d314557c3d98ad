//! What a replica takes from its arguments and its data folder when it starts; reset.go in replicas.patch is the original.
//! `raft.db` holds only the number of a [`Stored`] in the model, so a replica's log goes wherever that file goes.

use std::net::SocketAddrV4;

use orama_protocol::replicas::Position;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::consensus::{Key, State};
use super::log::{Command, EntryId, ROOT, Server, Servers};
use super::{REBUILT, RECOVERY};

const LOG: &str = "raft.db";
const PEERS: &str = "raft/peers.json";
const DONE: &str = "raft/reset.json";
const ASIDE: &str = "raft/aside";
const ASIDE_LOG: &str = "raft/aside/raft.db";
const ASIDE_POSITION: &str = "raft/aside/position.json";

#[derive(Clone)]
pub struct Options {
    pub http: SocketAddrV4,
    pub raft: SocketAddrV4,
    pub(super) service: String,
    pub(super) id: String,
    pub(super) folder: String,
    pub(super) auth: String,
    pub(super) certificate: String,
    pub(super) join_as: String,
    /// The DNS name of the group to join.
    pub(super) discover: Option<String>,
    pub(super) is_voter: bool,
}

impl Options {
    pub fn parse(args: &[String]) -> Result<Self, String> {
        let value = |flag: &str| {
            let value = args.iter().skip_while(|arg| *arg != flag).nth(1);
            value.cloned().ok_or_else(|| format!("{flag} is missing"))
        };
        let address = |flag| value(flag)?.parse().map_err(|error| format!("cannot read {flag}: {error}"));
        let discovery = value("-disco-config").ok().and_then(|it| serde_json::from_str::<Value>(&it).ok());
        Ok(Self {
            http: address("-http-addr")?,
            raft: address("-raft-addr")?,
            service: value("-node-verify-server-name")?.replace(".orama.internal", ""),
            id: value("-node-id")?,
            folder: args
                .last()
                .filter(|it| it.starts_with('/'))
                .ok_or("the data folder must be last")?
                .clone(),
            auth: value("-auth")?,
            certificate: value("-node-cert")?,
            join_as: value("-join-as")?,
            discover: discovery.and_then(|config| Some(config["name"].as_str()?.to_owned())),
            is_voter: !args.iter().any(|arg| arg == "-raft-non-voter"),
        })
    }
}

/// What Raft syncs before it acts.
#[derive(Clone, Copy, Default)]
pub struct Stored {
    pub term: u64,
    pub last: EntryId,
    pub applied: EntryId,
    /// The replica has seen a leader that lacks entries which the replica has applied.
    pub is_forked: bool,
}

/// The agent's `replica.json`.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub struct Directive {
    pub id: Option<String>,
    pub epoch: u64,
    pub recovery: Value,
    peers: Option<Value>,
    forked: bool,
}

/// auth.json.
#[derive(Default, Deserialize)]
pub struct Users(Vec<User>);

#[derive(Deserialize)]
struct User {
    username: String,
    #[serde(default)]
    password: String,
    perms: Vec<String>,
}

impl Users {
    /// `name:password`
    pub fn login(&self, name: &str) -> String {
        let user = self.0.iter().find(|user| user.username == name);
        user.map(|user| format!("{name}:{}", user.password)).unwrap_or_default()
    }

    pub fn allow(&self, login: &str, permission: &str) -> bool {
        self.0.iter().any(|user| {
            (user.username == "*" || login.split_once(':') == Some((&user.username, &user.password)))
                && user.perms.iter().any(|it| it == "all" || it == permission)
        })
    }
}

struct Folder(orama_sim_kernel::Host, String);

impl Folder {
    fn path(&self, name: &str) -> String {
        match name.strip_prefix("../") {
            Some(name) => format!("{}/{name}", self.1.rsplit_once('/').unwrap_or_default().0),
            None => format!("{}/{name}", self.1),
        }
    }

    fn read<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, String> {
        let value = self.0.read(&self.path(name)).map(|text| serde_json::from_slice(&text));
        value.transpose().map_err(|error| format!("cannot read {name}: {error}"))
    }

    fn write(&self, name: &str, value: &Value) {
        self.0.write(&self.path(name), value.to_string().as_bytes());
    }

    fn remove(&self, name: &str) {
        self.0.remove(&self.path(name));
    }
}

impl State {
    fn folder(&self, key: Key) -> Folder {
        Folder(self.replicas[&key].host.clone(), self.replicas[&key].options.folder.clone())
    }

    pub fn position(&self, epoch: u64, last: EntryId) -> Position {
        let entry = &self.log[last];
        if last == ROOT {
            Position::default()
        } else {
            Position { epoch, term: entry.term, index: entry.index }
        }
    }

    /// Opens the store. The process exits with the error.
    pub fn open(&mut self, key: Key) -> Result<(), String> {
        let Some(replica) = self.replicas.get(&key).filter(|it| it.host.is_on()) else { return Ok(()) };
        if replica.is_disk_full() {
            return Err("failed to open store: no space left on device".into());
        }
        let (folder, options) = (self.folder(key), replica.options.clone());
        let directive: Option<Directive> = folder.read("replica.json")?.or(folder.read("../replica.json")?);
        let directive = directive.unwrap_or_default();
        self.reset(key, &directive)?;
        let stored = folder.read(LOG)?.unwrap_or_else(|| {
            self.stored.push(Stored::default());
            self.stored_on.push(folder.0.clone());
            folder.write(LOG, &json!(self.stored.len() - 1));
            self.stored.len() - 1
        });
        let Stored { term, last, .. } = self.stored[stored];
        let mut first = None;
        if let Some(peers) = folder.read(PEERS)? {
            first = Some(servers(peers).ok_or("failed to recover node: invalid peers file")?);
            folder.remove(PEERS);
            self.note(key, Some(RECOVERY), "recovers the group from its own log");
        } else if last == ROOT && options.discover.is_none() && directive.id.is_none() {
            first = Some([(options.id, Server { address: options.raft, is_voter: true })].into());
            self.note(key, None, "bootstraps a group");
        }
        if let Some(servers) = first {
            let (at, last_term) = (folder.0.wall_clock(), self.log[last].term.max(1));
            let last = self.log.append(last, last_term, at, Command::Begin(servers));
            self.stored[stored] = Stored { term: term.max(last_term), last, applied: last, is_forked: false };
        }
        let (aside, last) = (folder.read(ASIDE_POSITION)?, self.stored[stored].last);
        let checked = self.log[last].check;
        let replica = self.replica(key);
        (replica.stored, replica.directive, replica.aside) = (Some(stored), directive, aside);
        replica.checked = checked;
        self.restart_timer(key);
        Ok(())
    }

    /// Carries out a new directive: recovers from this replica's data, or sets it aside.
    fn reset(&mut self, key: Key, wanted: &Directive) -> Result<(), String> {
        let folder = self.folder(key);
        let done: Directive = folder.read(DONE)?.unwrap_or_default();
        if wanted.id.is_none() || wanted.id == done.id {
            return Ok(());
        }
        let log: Option<usize> = folder.read(LOG)?;
        let own = self.position(done.epoch, log.map_or(ROOT, |log| self.stored[log].last));
        let aside: Position = folder.read(ASIDE_POSITION)?.unwrap_or_default();
        if let Some(peers) = &wanted.peers {
            if own < aside {
                folder.write(LOG, &folder.read(ASIDE_LOG)?.unwrap_or_default());
                folder.remove(ASIDE);
            }
            if own.max(aside).index > 0 {
                folder.write(PEERS, peers);
            }
        } else {
            let own = if wanted.forked { Position { epoch: own.epoch, term: 0, index: 1 } } else { own };
            if aside < own {
                folder.write(ASIDE_LOG, &json!(log));
                folder.write(ASIDE_POSITION, &json!(own));
            }
            folder.remove(PEERS);
            folder.remove(LOG);
            self.note(key, None, "sets its data aside");
        }
        folder.write(DONE, &json!({ "id": wanted.id, "epoch": wanted.epoch }));
        Ok(())
    }

    /// Once the replica's own log has come as far.
    pub fn drop_aside(&mut self, key: Key) {
        let replica = &self.replicas[&key];
        if replica.aside.is_some_and(|it| it <= self.position(replica.directive.epoch, self.disk(key).last)) {
            self.folder(key).remove(ASIDE);
            self.replica(key).aside = None;
            self.note(key, Some(REBUILT), "has the leader's data, and drops what it set aside");
        }
    }
}

/// None unless there is a voter.
fn servers(peers: Vec<Value>) -> Option<Servers> {
    let server = |peer: &Value| {
        let (address, is_voter) = (peer["address"].as_str()?.parse().ok()?, peer["non_voter"] != true);
        Some((peer["id"].as_str()?.to_owned(), Server { address, is_voter }))
    };
    peers.iter().map(server).collect::<Option<Servers>>().filter(|all| all.values().any(|it| it.is_voter))
}

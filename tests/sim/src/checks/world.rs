//! The ground truth as plain data, and how it is read. Of a disk only what is synced counts.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use orama_config::grant::Keyring;
use orama_config::settings::merged::Merged;
use orama_keyshare::{Envelope, Holder, ShareSeal, ShareSet};
use orama_mesh::{PrivateKey, PublicKey};
use orama_protocol::AGENT_PORT;
use orama_protocol::statement::{OwnerStatement, record_kind};
use orama_sim_kernel::Pid;
use orama_volume::{EarlyState, Held, PeerState};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::cluster::Cluster;
use crate::image::DATA;
use crate::ledger::{Entry, Harm, Injected, Ledger, Outcome, Request};
use crate::machine::{Header, Machine};
use crate::operations::{BAD, BLOG, EXTRA, SHOP};
use crate::store::STORE;

pub const GUARDIAN: &str = "vault-guardian";
pub const GATEWAY: &str = "gateway";
pub const REGISTRY: &str = "registry";
pub const SERVICES: [&str; 3] = [GUARDIAN, GATEWAY, REGISTRY];
/// After a fault or a command, the time that the nodes need to find each other again.
pub const CALM: Duration = Duration::from_secs(45);

#[derive(Default)]
pub struct World {
    pub now: Duration,
    /// Every volume that was ever enrolled, oldest first.
    pub nodes: Vec<Node>,
    /// Its newest Raft group, the only one that is simulated.
    pub registry: Group,
    pub entries: Vec<Entry>,
    pub faults: Vec<Injected>,
    /// By machine: whether it is on, and its number of boots.
    power: BTreeMap<usize, (bool, u64)>,
    /// By machine: the files of its header as they were last parsed.
    headers: BTreeMap<usize, [Option<Vec<u8>>; 4]>,
}

#[derive(Clone, Default)]
pub struct Group {
    pub voters: BTreeSet<String>,
    pub members: BTreeSet<String>,
    pub has_leader: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Disk {
    #[default]
    Enrolled,
    Leaving,
    /// Blank, or with another volume.
    Erased,
    Damaged(String),
}

/// One enrollment of a machine. Once the disk is erased, it keeps the last state that was seen.
#[derive(Default)]
pub struct Node {
    pub machine: usize,
    pub host: String,
    /// Requests and faults that name the machine concern this node if they begin in this time.
    pub since: Duration,
    pub until: Option<Duration>,
    pub disk: Disk,
    pub id: String,
    pub address: Option<Ipv4Addr>,
    pub volume: [u8; 16],
    pub private_key: [u8; 32],
    pub public_key: String,
    /// At its guardians.
    pub identity: [u8; 32],
    pub shares: Option<ShareSet>,
    /// When `shares` last changed.
    pub split_at: Duration,
    /// The ids of the guardians that its key is with, or that an unfinished reshare may have given a share.
    pub guardians: BTreeSet<String>,
    pub sealed_key: Option<String>,
    pub peers: Vec<PeerState>,
    /// WireGuard keys.
    pub dismissed: BTreeSet<String>,
    pub successions: Vec<String>,
    pub held: Option<Held>,
    pub secrets: Secrets,
    /// By kind: sequence number and body.
    pub statements: BTreeMap<String, (u64, String)>,
    pub finalized: Option<String>,
    /// The image of `shop` that its settings name last, and the one that it has stored as in use.
    pub images: [Option<String>; 2],
    /// Whether it has stored a bad version of `blog` as in use.
    pub has_bad_version: bool,
    pub live: Live,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Secrets {
    pub epoch: u64,
    pub prepared: Option<u64>,
    pub has_cluster_secret: bool,
}

/// The last sample of the running machine.
#[derive(Default)]
pub struct Live {
    pub is_on: bool,
    pub is_unlocked: bool,
    /// It reaches no other node through the mesh.
    pub is_isolated: bool,
    pub version: String,
    /// The process id of each running service.
    pub services: BTreeMap<&'static str, Pid>,
    pub runs_store: bool,
    pub runs_extra: bool,
    pub runs_shop: bool,
    pub runs_echo: bool,
    /// The keys of the peers on its interface.
    pub mesh: BTreeSet<[u8; 32]>,
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.host, self.id)
    }
}

impl Node {
    pub fn holders(&self) -> impl Iterator<Item = &Holder> {
        self.shares.iter().flat_map(ShareSet::holders)
    }

    pub fn generation(&self) -> u64 {
        self.shares.as_ref().map_or(0, ShareSet::generation)
    }

    pub fn peer(&self, other: &Self) -> Option<&PeerState> {
        self.peers.iter().find(|peer| peer.public_key == other.public_key)
    }

    /// The number of that node's shares that this one holds.
    /// Only shares that the owner has dealt: a lying peer may store anything under its identity.
    pub fn holds_of(&self, owner: &Self) -> usize {
        self.generations_of(owner).len()
    }

    /// Lists the generation of each share that this guardian holds for the owner.
    pub(super) fn generations_of(&self, owner: &Self) -> Vec<u64> {
        let seal = ShareSeal::new(&owner.private_key, owner.volume);
        let secrets = self.held.iter().flat_map(|held| held.secrets_of(&owner.identity));
        let shares = secrets.filter_map(|(_, secret)| Envelope::decode_sealed(&secret.share, &seal).ok());
        shares.map(|share| share.generation).collect()
    }

    pub fn mesh_keys(&self) -> BTreeSet<String> {
        self.live.mesh.iter().map(|key| PublicKey::from_bytes(*key).to_string()).collect()
    }

    /// Whether something that was done to this machine at this time was done to this node.
    pub fn is_meant(&self, machine: usize, began: Duration) -> bool {
        machine == self.machine && began >= self.since && self.until.is_none_or(|until| began < until)
    }

    fn read_header(&mut self, state: EarlyState, now: Duration) {
        let custody = &state.custody;
        if self.shares.as_ref() != custody.shares() {
            self.split_at = now;
        }
        let unfinished = custody.stale().iter().filter(|_| custody.begun() > custody.generation()).cloned();
        self.guardians = custody.guardians().into_iter().chain(unfinished).map(|it| it.node_id).collect();
        self.shares = custody.shares().cloned();
        (self.sealed_key, self.peers) = (state.sealed_key, state.wireguard.peers);
        self.dismissed = state.dismissed.into_iter().map(|it| it.public_key).collect();
        let chain: Value =
            state.successions.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default();
        self.successions = chain["links"].as_array().into_iter().flatten().map(Value::to_string).collect();
    }

    fn read_volume(&mut self, machine: &Machine) {
        let file =
            |name: &str| machine.host().read_synced(&format!("{}/agent/{name}", machine.volume_root()));
        let json = |name: &str| file(name).and_then(|bytes| serde_json::from_slice::<Value>(&bytes).ok());
        let keyring = json("credentials.json").and_then(|json| serde_json::from_value::<Keyring>(json).ok());
        self.secrets = match keyring {
            Some(Keyring { current, next }) => Secrets {
                epoch: current.epoch(),
                prepared: next.map(|next| next.epoch()),
                has_cluster_secret: current.cluster_secret().is_some(),
            },
            None => {
                let secret = file("cluster.secret").map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
                let epoch =
                    secret.as_ref().and_then(|it| it.strip_prefix("epoch:")?.split(':').next()?.parse().ok());
                Secrets { epoch: epoch.unwrap_or(0), prepared: None, has_cluster_secret: secret.is_some() }
            }
        };
        let statement = |name: String| {
            let mut stored = json(&format!("statements/{}.json", name.strip_suffix(".json")?))?;
            let it: OwnerStatement = serde_json::from_value(stored["statement"].take()).ok()?;
            Some((it.kind, (it.sequence, it.body)))
        };
        let held = ["settings".into(), record_kind(SHOP)].map(|kind| {
            serde_json::from_value(json(&format!("statements/{kind}.json"))?["statement"].take()).ok()
        });
        let deployed = Merged::of(held.iter().flatten()).ok().and_then(|it| it.document.deployments().ok());
        let named = deployed.and_then(|all| Some(all.get(SHOP)?.last()?.image.to_string()));
        let in_use =
            json(&format!("profile-{SHOP}.json")).and_then(|it| Some(it["image"].as_str()?.to_owned()));
        self.images = [named, in_use];
        let page = json(&format!("profile-{BLOG}.json")).and_then(|stored| {
            let image = stored["image"].as_str()?;
            machine.host().read_synced(&format!("{}/images/{BLOG}/roots/{image}/page", machine.volume_root()))
        });
        self.has_bad_version = page.is_some_and(|page| page.starts_with(BAD.as_bytes()));
        self.statements = machine.volume_list("agent/statements").into_iter().filter_map(statement).collect();
        self.finalized = json("finalize.json").and_then(|json| Some(json["finalized"].as_str()?.to_owned()));
    }
}

/// Whether a change at this path can matter to a check.
pub fn is_watched(path: &str) -> bool {
    path.starts_with(DATA) || path.contains("/agent")
}

impl World {
    /// The nodes whose disks are enrolled now.
    pub fn enrolled(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.disk == Disk::Enrolled)
    }

    pub fn node_on(&self, machine: usize) -> Option<&Node> {
        self.enrolled().find(|node| node.machine == machine)
    }

    /// The latest node with this id.
    pub fn node(&self, id: &str) -> Option<&Node> {
        self.nodes.iter().rfind(|node| node.id == id)
    }

    /// The requests to remove this node, each with whether it waits for nobody.
    pub fn removals(&self, node: &Node) -> impl Iterator<Item = (&Entry, bool)> {
        self.entries.iter().filter_map(move |entry| {
            let is_meant = |machine: &usize| node.is_meant(*machine, entry.began);
            match &entry.request {
                Request::Leave { machine } if is_meant(machine) => Some((entry, entry.is_forced)),
                Request::Revoke { machine } if is_meant(machine) => Some((entry, true)),
                Request::Recover { lost } if lost.iter().any(is_meant) => Some((entry, true)),
                _ => None,
            }
        })
    }

    /// Its removal was accepted, or has shown an effect.
    pub fn is_removed(&self, node: &Node) -> bool {
        let knows = |other: &Node| {
            other.dismissed.contains(&node.public_key) || other.peer(node).is_some_and(|peer| peer.leaving)
        };
        self.removals(node).any(|(entry, _)| {
            entry.outcome == Outcome::Accepted || node.disk != Disk::Enrolled || self.nodes.iter().any(knows)
        })
    }

    /// A fault or `--force` may have taken it away, with the shares that it held.
    pub fn is_given_up(&self, node: &Node) -> bool {
        self.suffers(node, Harm::Loss)
            || self.suffers(node, Harm::Lying)
            || self.removals(node).any(|it| it.1)
    }

    /// Whether a snapshot of `restored` may have replaced its part of the present split of `owner`'s key.
    pub fn has_rewound(&self, restored: &Node, owner: &Node) -> bool {
        let mut rewinds =
            self.faults.iter().filter(|it| it.harm == Harm::Rewind && it.machines == [restored.machine]);
        // A reshare that commits just after the restore may have delivered its shares before.
        rewinds.any(|fault| fault.ended.is_none_or(|ended| owner.split_at <= ended + CALM))
    }

    /// Now or earlier.
    pub fn suffers(&self, node: &Node, harm: Harm) -> bool {
        let hits =
            |fault: &Injected| fault.machines.iter().any(|machine| node.is_meant(*machine, fault.began));
        self.faults.iter().any(|fault| fault.harm == harm && hits(fault))
    }

    /// Whether nothing but this request has happened since `CALM` before that time, apart from faults of one machine.
    pub fn is_calm(&self, entry: &Entry, since: Duration, apart_from: Option<usize>) -> bool {
        let is_recent = |ended: Option<Duration>| ended.is_none_or(|ended| ended + CALM > since);
        let counts = |fault: &&Injected| apart_from.is_none_or(|machine| fault.machines != [machine]);
        let disturbs = |it: &&Entry| {
            it.request != entry.request
                && !matches!(it.request, Request::Succession | Request::Checkpoint | Request::Finalize { .. })
        };
        !self.faults.iter().filter(counts).any(|fault| is_recent(fault.ended))
            && !self.entries.iter().filter(disturbs).any(|it| is_recent(it.ended))
    }

    /// Whether a fault was in effect at that time or later.
    pub fn has_fault_since(&self, time: Duration) -> bool {
        self.faults.iter().any(|fault| fault.ended.is_none_or(|ended| ended >= time))
    }

    /// Whether a fault or an operator's request was in progress at that time or later.
    pub fn is_disturbed_since(&self, time: Duration) -> bool {
        self.has_fault_since(time) || self.entries.iter().any(|it| it.ended.is_none_or(|ended| ended >= time))
    }

    pub fn read_ledger(&mut self, ledger: &Ledger, now: Duration) {
        (self.now, self.entries, self.faults) = (now, ledger.entries(), ledger.faults());
    }

    /// Returns whether the header has changed.
    pub fn read_disk(&mut self, machine: &Machine) -> bool {
        let files = ["header.json", "token.json", "held.json", "leaving"];
        let files = files.map(|name| machine.host().read_synced(&format!("{DATA}/{name}")));
        let has_changed = self.headers.get(&machine.index()) != Some(&files);
        if has_changed {
            self.headers.insert(machine.index(), files);
            self.read_header(machine);
        }
        let is_on_it = |node: &&mut Node| node.machine == machine.index() && node.disk == Disk::Enrolled;
        self.nodes.iter_mut().filter(is_on_it).for_each(|node| node.read_volume(machine));
        has_changed
    }

    fn read_header(&mut self, machine: &Machine) {
        let (index, header) = (machine.index(), machine.synced_header());
        let mut known = self.nodes.iter().rposition(|node| node.machine == index);
        if let Header::Enrolled(state) = &header
            && known.is_none_or(|at| self.nodes[at].volume != state.volume_uuid)
        {
            let node = self.newcomer(machine, state);
            if let Some(at) = known.replace(self.nodes.len()) {
                (self.nodes[at].disk, self.nodes[at].until) = (Disk::Erased, Some(node.since));
                self.nodes[at].held = None;
            }
            self.nodes.push(node);
        }
        let Some(node) = known.map(|at| &mut self.nodes[at]) else { return };
        node.disk = match header {
            Header::Enrolled(state) => {
                node.read_header(*state, self.now);
                Disk::Enrolled
            }
            Header::Leaving => Disk::Leaving,
            Header::Blank | Header::Unfinished => Disk::Erased,
            Header::Damaged(why) => Disk::Damaged(why),
        };
        node.held = machine.synced_held().filter(|_| node.disk == Disk::Enrolled);
    }

    fn newcomer(&self, machine: &Machine, state: &EarlyState) -> Node {
        let enrolls = |entry: &&Entry| matches!(entry.request, Request::Enroll { machine: it, .. } if it == machine.index());
        let text = state.wireguard.private_key.expose();
        let key = PrivateKey::from_base64(text).expect("the header's parser has checked it");
        Node {
            machine: machine.index(),
            host: machine.name(),
            since: self.entries.iter().rfind(enrolls).map_or(self.now, |entry| entry.began),
            id: state.node_id.clone(),
            address: state.wireguard.address.split('/').next().and_then(|address| address.parse().ok()),
            volume: state.volume_uuid,
            private_key: *key.expose(),
            public_key: key.public().to_string(),
            identity: Sha256::digest(text).into(),
            ..Node::default()
        }
    }

    /// Reads what is not on a disk. Returns the machines that have lost power or booted since the last call.
    pub fn sample(&mut self, cluster: &Cluster) -> Vec<Machine> {
        let (sim, mut machines) = (cluster.sim(), cluster.machines());
        let agents: Vec<_> =
            self.enrolled().filter_map(|node| Some(SocketAddrV4::new(node.address?, AGENT_PORT))).collect();
        for node in &mut self.nodes {
            let (machine, host) = (&machines[node.machine], machines[node.machine].host());
            let services = machine.services();
            let running = |name: &'static str| Some((name, services.get(name)?.pid()));
            let mut others = agents.iter().filter(|agent| Some(*agent.ip()) != node.address);
            node.live = match node.disk {
                Disk::Enrolled | Disk::Leaving => Live {
                    is_on: machine.agent().is_some(),
                    is_unlocked: machine.is_unlocked(),
                    is_isolated: agents.len() > 1
                        && !others.any(|agent| sim.would_reach(&host, *agent).is_some()),
                    version: machine.version(),
                    services: SERVICES.into_iter().filter_map(running).collect(),
                    runs_store: services.contains_key(STORE),
                    runs_extra: services.contains_key(EXTRA),
                    runs_echo: services.contains_key("echo"),
                    runs_shop: services.contains_key(SHOP),
                    mesh: host.mesh(|mesh| mesh.iter().flat_map(|mesh| mesh.peers.keys().copied()).collect()),
                },
                Disk::Erased | Disk::Damaged(_) => Live::default(),
            };
        }
        let newest = cluster.raft().groups(REGISTRY).into_iter().next();
        let group = newest.map(|it| Group {
            has_leader: it.leader.is_some(),
            voters: it.voters,
            members: it.members,
        });
        self.registry = group.unwrap_or_default();
        machines.retain(|machine| {
            let power = (machine.is_on(), machine.host().boots());
            self.power.insert(machine.index(), power) != Some(power)
        });
        machines
    }
}

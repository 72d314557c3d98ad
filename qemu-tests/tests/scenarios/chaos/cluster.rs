//! The cluster of a chaos run: who is a member, who was removed, and what is printed when a check fails.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_protocol::update::UpdateState;
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::fleet::Fleet;
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::process::{TAIL_LINES, tail};
use qemu_tests::publisher::Publisher;
use qemu_tests::scenario::PROVISION_LIMIT;
use serde_json::Value;

use super::clients::{CREATE, Client, Ledger, Replica};
use super::home::Home;
use super::page::Page;
use super::store::{STORE, StoreClient};
use super::tally::Tally;

/// Machines beyond the members: one for the next to join, and one for a dismissed node that keeps calling.
const SPARE: usize = 2;
const NEXT_VERSION: &str = "0.2.0";
/// A rollout pauses for this long after a fault has made an updated node unhealthy.
const ROLLOUT_CALM: Duration = Duration::from_secs(300);

pub struct Member {
    pub machine: usize,
    pub id: String,
    pub replica: Replica,
    pub client: Client,
}

pub struct Removed {
    pub machine: usize,
    pub wireguard_key: String,
    /// How far its console was when it was removed.
    pub position: u64,
}

pub struct Cluster {
    // Dropped in this order: the clients before their nodes.
    pub members: Vec<Member>,
    /// None unless the image has the service `store`.
    pub home: Option<Home>,
    /// None until it is deployed.
    pub page: Option<Page>,
    /// Oldest first; their machines stay on until one is needed again.
    pub removed: VecDeque<Removed>,
    unused: Vec<usize>,
    pub ledger: Arc<Ledger>,
    /// Names of API keys whose creation the registry acknowledged.
    pub keys: BTreeSet<String>,
    /// Count and last cause for each service of a node that was restarted, as of the last check.
    pub restarts: BTreeMap<String, (u32, String)>,
    pub tally: Tally,
    history: Vec<String>,
    publisher: Option<Publisher>,
    artifacts: Artifacts,
    image: Image,
    pub owned: OwnedCluster,
}

impl Cluster {
    /// Healthy, with every key at its guardians, and after the first snapshot of every replica.
    pub fn start(name: &str, nodes: usize) -> Self {
        let mut cluster = Self::start_with(Image::Chaos, name, nodes, |_| ());
        cluster.deploy_first_page();
        cluster.owned.with_wallet(&["backup", "init"]).or_fail();
        cluster
    }

    /// `prepare` changes the network before any machine is switched on.
    pub fn start_with(image: Image, name: &str, nodes: usize, prepare: impl FnOnce(&mut Fleet)) -> Self {
        assert!(nodes >= 6, "fewer than six nodes do not unlock each other after a power cut");
        let artifacts = Artifacts::from_environment().or_fail();
        let machines = u8::try_from(nodes + SPARE).or_fail();
        let mut owned = OwnedCluster::prepare(&artifacts, name, image, machines).or_fail();
        prepare(&mut owned.fleet);
        let began = Instant::now();
        owned.fleet.start_enrolling(0..nodes).or_fail();
        owned.begins().or_fail();
        let mut ids = vec!["node-10.0.0.1".to_owned()];
        ids.extend((1..nodes).map(|machine| owned.joins(machine).or_fail()));
        owned.told(&format!("{nodes} nodes were enrolled in {:.1} s", began.elapsed().as_secs_f64()));
        let mut cluster = Self {
            members: Vec::new(),
            home: (image == Image::Chaos).then(|| Home { id: ids[0].clone(), client: StoreClient::start() }),
            page: None,
            removed: VecDeque::new(),
            unused: (nodes..nodes + SPARE).collect(),
            ledger: Arc::default(),
            keys: BTreeSet::new(),
            restarts: BTreeMap::new(),
            tally: Tally::default(),
            history: Vec::new(),
            publisher: None,
            artifacts,
            image,
            owned,
        };
        ids.into_iter().enumerate().for_each(|(machine, id)| cluster.add(machine, id));
        let first = &cluster.members[0].replica;
        for sql in CREATE {
            cluster.owned.wait("a table", || first.ask(|database, address| database.execute(address, sql)));
        }
        for member in &cluster.members {
            let has_one = |index: u64| if index > 0 { Ok(()) } else { Err("none yet".to_owned()) };
            cluster.owned.wait("a snapshot", || member.replica.snapshot().and_then(has_one));
        }
        cluster.check();
        cluster
    }

    fn add(&mut self, machine: usize, id: String) {
        let replica = Replica {
            inside: self.owned.fleet.machine(machine).inside(),
            address: id.trim_start_matches("node-").parse().or_fail(),
        };
        let client = Client::start(replica.clone(), Arc::clone(&self.ledger));
        self.members.push(Member { machine, id, replica, client });
        self.ask_all_gateways();
    }

    /// Also tells the store's client who the members are.
    pub fn ask_all_gateways(&mut self) {
        self.owned.lead_through(self.members.iter().map(|member| member.machine));
        if let Some(home) = &self.home {
            let visit = |member: &Member| (member.replica.inside.clone(), Err("none yet".to_owned()));
            home.client.record().visits = self.members.iter().map(visit).collect();
        }
    }

    pub fn note(&mut self, what: String) {
        self.owned.told(&what);
        self.history.push(what);
    }

    /// Just before a fault, so that the registry has something to lose too.
    pub fn write_to_registry(&mut self) {
        let name = format!("key-{}", self.keys.len());
        self.owned.orama::<Value>(&["operator", "key", "create", &name, "--role", "read"]).or_fail();
        self.keys.insert(name);
    }

    /// A blank machine joins, and then the member at this place leaves. The store is moved off a live one, and its
    /// data is given up with a dead one.
    pub fn replace(&mut self, place: usize, dead: bool) {
        let machine = self.blank_machine();
        let id = self.owned.joins(machine).or_fail();
        self.admit(machine, id);
        self.check();

        if !dead && self.is_home(&self.members[place].id) {
            self.move_before_leave();
        }
        let (id, mut removed) = self.take_out(place);
        if dead {
            self.owned.fleet.machine(removed.machine).power_cut().or_fail();
            self.owned.with_wallet(&["node", "leave", &id, "--yes", "--force"]).or_fail();
            self.bring_back(removed);
            if self.is_home(&id) {
                self.accept_loss("copies-store", 0);
            }
        } else {
            self.owned.with_wallet(&["node", "leave", &id, "--yes"]).or_fail();
            removed.position = self.owned.fleet.machine(removed.machine).console().to_end().or_fail();
            self.removed.push_back(removed);
        }
    }

    /// Returns a machine that waits to be enrolled.
    pub fn blank_machine(&mut self) -> usize {
        let machine = self.unused.pop().unwrap_or_else(|| {
            let machine = self.removed.pop_front().expect("a spare machine").machine;
            self.owned.fleet.machine(machine).power_cut().or_fail();
            machine
        });
        // A cluster refuses a machine that is older than its finalized release.
        let finalization = self.owned.report().or_fail().finalization;
        let needs_next = self.publisher.is_some() && finalization.is_some_and(|release| release.finalized);
        let image = self.artifacts.image(if needs_next { self.next_image() } else { self.image }).or_fail();
        self.owned.fleet.machine(machine).reflash(&image).or_fail();
        self.owned.fleet.start_enrolling(machine..machine + 1).or_fail();
        machine
    }

    /// Makes an enrolled machine a member, and waits until it runs the others' release.
    pub fn admit(&mut self, machine: usize, id: String) {
        self.add(machine, id);
        if self.publisher.is_some() {
            self.wait_updated();
        }
    }

    /// Stops using the member at this place, before its removal. Returns its id.
    pub fn take_out(&mut self, place: usize) -> (String, Removed) {
        let Member { machine, id, .. } = self.members.remove(place);
        self.ask_all_gateways();
        let wireguard_key = self.owned.status(&id).or_fail().wireguard.expect("WireGuard").public_key;
        (id, Removed { machine, wireguard_key, position: 0 })
    }

    /// Switches on a node that was dismissed while it was off.
    pub fn bring_back(&mut self, removed: Removed) {
        let machine = self.owned.fleet.machine(removed.machine);
        machine.power_on().or_fail();
        let position = machine.console().position();
        machine.wait_for("orama: phase waiting-for-peers", PROVISION_LIMIT).or_fail();
        self.removed.push_back(Removed { position, ..removed });
    }

    fn next_image(&self) -> Image {
        if self.image == Image::Chaos { Image::ChaosNext } else { Image::DatabaseNext }
    }

    /// Publishes the next release; the cluster does the rest.
    pub fn update(&mut self) {
        self.members.iter().for_each(|member| self.owned.wait_past_trial(&member.id));
        let fleet = &self.owned.fleet;
        let publisher = Publisher::start(fleet.network(), &self.artifacts, fleet.folder()).or_fail();
        publisher.publish(self.image).or_fail();
        publisher.publish(self.next_image()).or_fail();
        self.publisher = Some(publisher);
        for member in &self.members {
            self.owned.orama::<Value>(&["node", "update", &member.id, "--check"]).or_fail();
        }
        self.wait_updated();
    }

    fn wait_updated(&self) {
        let is_updated = |member: &&Member| {
            self.owned.status(&member.id).is_ok_and(|status| {
                let idle = status.os_update.is_some_and(|update| update.state == UpdateState::Idle);
                status.version == NEXT_VERSION && idle
            })
        };
        // Each node has the whole limit.
        for wanted in 1..=self.members.len() {
            self.owned.wait_after(ROLLOUT_CALM, "one more updated node", || {
                match self.members.iter().filter(is_updated).count() {
                    count if count >= wanted => Ok(()),
                    _ => Err(format!("{:?}", self.owned.report())),
                }
            });
        }
    }

    pub fn summarize(&self) {
        let stored = self.home().client.record().acknowledged.len();
        println!("{}", self.tally.line(self.ledger.acknowledged().len(), stored));
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for member in &self.members {
            let console = self.owned.fleet.machine(member.machine).serial_log().to_owned();
            println!("\n---- {}: {}\n{}", member.id, console.display(), tail(&console, TAIL_LINES));
            // The volume goes with the machine.
            for service in ["rqlite", "registry", "gateway", STORE] {
                let (name, logs) = (format!("{service}.log"), member.replica.inside.logs());
                let kept = console.with_file_name(&name);
                if std::fs::copy(logs.join(name), &kept).is_ok() {
                    println!("---- {}\n{}", kept.display(), tail(&kept, TAIL_LINES / 4));
                }
            }
        }
        println!("\nthe run failed in the last of these rounds:\n{}", self.history.join("\n"));
    }
}

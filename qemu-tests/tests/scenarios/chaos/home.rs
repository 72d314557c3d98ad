//! What the operator does about the node that has the data of `store`, as docs/operate/own-data.md says: moves the
//! service, restores it from a backup, or signs that its data is lost.

use std::time::{Duration, Instant};

use qemu_tests::outcome::OrFail;
use serde_json::Value;

use super::cluster::Cluster;
use super::store::{PACE, STORE, StoreClient};
use crate::examples::kit;

/// A restored disk may go unnoticed if it lacks only the writes of the first 5 s after its snapshot.
const NOTICED_AFTER: Duration = Duration::from_secs(8);
const OUTAGE: Duration = Duration::from_secs(4);
/// For a move whose node has lost power.
const MOVE_LIMIT: Duration = Duration::from_secs(900);

pub struct Home {
    pub id: String,
    pub client: StoreClient,
}

impl Cluster {
    /// Panics if the image has no store.
    pub fn home(&self) -> &Home {
        self.home.as_ref().expect("the image has the store")
    }

    pub fn place_of_home(&self) -> usize {
        self.members.iter().position(|member| member.id == self.home().id).expect("the home is a member")
    }

    pub fn is_home(&self, id: &str) -> bool {
        self.home.as_ref().is_some_and(|home| home.id == id)
    }

    fn set_home(&mut self, id: String) {
        self.home.as_mut().expect("the image has the store").id = id;
    }

    /// Every member's connections reach the home, which has all acknowledged rows. No other node runs the store.
    pub fn store_serves(&self, healed: Instant) {
        let Some(Home { id: home, client }) = &self.home else { return };
        self.owned.wait(&format!("a write to the store on {home} from every member"), || {
            let record = client.record();
            assert_eq!(record.loss, None, "the store has lost acknowledged writes");
            record.visits.iter().try_for_each(|(_, visit)| match visit {
                Ok((sent, node)) if *sent > healed && orama_protocol::node_id(*node) == *home => Ok(()),
                other => Err(format!("{other:?}")),
            })
        });
        for member in self.members.iter().filter(|member| member.id != *home) {
            let status = self.owned.wait("a status", || self.owned.status(&member.id));
            assert!(!status.services.contains_key(STORE), "{} runs the store too", member.id);
        }
        self.owned.wait_report("the end of the store's alarms", |report| {
            let mut alarms = report.nodes.iter().flat_map(|node| &node.alarms);
            alarms.all(|alarm| !["home-store", "copies-store", "left-store"].contains(&&*alarm.name))
        });
    }

    /// The source or the target loses power so long after the command has started. The command is then run again.
    pub fn move_through_power_cut(&mut self, step: usize, cuts_target: bool, after: Duration) {
        let from = self.place_of_home();
        let to = (from + step) % self.members.len();
        let (target, cut) = (self.members[to].id.clone(), &self.members[if cuts_target { to } else { from }]);
        let (machine, id) = (cut.machine, cut.id.clone());
        let words = ["service", "move", STORE, "--to", &target, "--yes"];
        let mut command = self.owned.start_with_wallet(&words, &self.owned.fleet.folder().join("move.log"));
        std::thread::sleep(after);
        self.owned.fleet.machine(machine).power_cut().or_fail();
        std::thread::sleep(OUTAGE);
        self.owned.fleet.machine(machine).power_on().or_fail();
        if !command.wait(MOVE_LIMIT).or_fail().success() {
            self.owned.told(&qemu_tests::process::tail(command.log(), 1));
            self.owned.wait_report(&format!("{id} running again"), |report| {
                report.degraded.is_none()
                    && report.nodes.iter().all(|it| it.reachable && it.phase == "running")
            });
            self.owned.with_wallet(&words).or_fail();
        }
        self.finish_move(target);
    }

    /// The home may not leave, and the refusal says how to move the store.
    pub fn move_before_leave(&mut self) {
        let refused = self.owned.with_wallet(&["node", "leave", &self.home().id, "--yes"]).unwrap_err();
        assert!(refused.message().contains("service move store"), "{refused}");
        let target = self.members[(self.place_of_home() + 1) % self.members.len()].id.clone();
        self.owned.with_wallet(&["service", "move", STORE, "--to", &target, "--yes"]).or_fail();
        self.finish_move(target);
    }

    /// Checks the new home, and then deletes the copy that the former one has set aside.
    fn finish_move(&mut self, target: String) {
        let former = self.home().id.clone();
        self.set_home(target);
        self.store_serves(Instant::now());
        let text = self.wait_alarm("aside-store");
        let mut words = text.split(|it: char| !it.is_alphanumeric() && it != '-');
        let copy = words.find(|word| word.starts_with("aside-moved-")).expect("the alarm names the copy");
        let delete = ["service", "set-aside", STORE, "--node", &former, "--delete", copy, "--yes"];
        self.owned.with_wallet(&delete).or_fail();
    }

    /// The home dies after a backup, and `node replace` brings back the rows that were written before that.
    pub fn replace_home_from_backup(&mut self) {
        let (first_lost, folder) = (self.home().client.record().next, self.owned.fleet.folder());
        let backup = kit::path(folder, &format!("before-row-{first_lost}.tar"));
        self.owned.orama::<Value>(&["backup", "create", "--output", &backup]).or_fail();
        self.store_serves(Instant::now());
        let machine = self.blank_machine();
        let (id, dead) = self.take_out(self.place_of_home());
        self.owned.fleet.machine(dead.machine).power_cut().or_fail();
        self.owned.wait_report("a dead node", |report| {
            report.degraded.is_none() && report.nodes.iter().any(|it| it.node_id == id && !it.reachable)
        });
        self.home().client.record().give_up_from(first_lost);
        let address = self.owned.fleet.public_address(machine).to_string();
        let replace = ["node", "replace", &id, "--node-ip", &address, "--backup-file", &backup, "--yes"];
        let new = self.owned.with_wallet(&replace).or_fail()["node_id"].as_str().expect("an id").to_owned();
        self.set_home(new.clone());
        self.admit(machine, new);
        self.bring_back(dead);
    }

    /// Returns when the store has taken writes for long enough that their loss must be noticed.
    pub fn write_beyond_the_limit(&self) {
        std::thread::sleep(NOTICED_AFTER);
        self.store_serves(Instant::now());
    }

    /// The store must stay closed until the owner runs the command in this alarm. The rows from `first_lost` on may
    /// then be missing.
    pub fn accept_loss(&mut self, alarm: &str, first_lost: u64) {
        let text = self.wait_alarm(alarm);
        // Each member gets its turn to find an older copy.
        std::thread::sleep(2 * PACE * self.members.len() as u32);
        let command = text.split('`').find(|part| part.starts_with("orama service accept "));
        let command = command.unwrap_or_else(|| panic!("the alarm names no `service accept`: {text}"));
        let words = Vec::from_iter(command.split(' ').skip(1).chain(["--yes"]));
        let node = words.iter().find(|word| word.starts_with("node-")).expect("it names a node");
        self.home().client.record().give_up_from(first_lost);
        self.owned.with_wallet(&words).or_fail();
        self.set_home((*node).to_owned());
    }

    /// Returns its text.
    fn wait_alarm(&self, name: &str) -> String {
        self.owned.wait(&format!("the alarm {name}"), || {
            let report = self.owned.report().map_err(|error| error.to_string())?;
            let mut alarms = report.nodes.iter().flat_map(|node| &node.alarms);
            alarms
                .find(|alarm| alarm.name == name)
                .map(|alarm| alarm.text.clone())
                .ok_or_else(|| format!("{report:?}"))
        })
    }
}

//! The machines, and what is waited for again and again. Names are asked for through the owner's WireGuard, node by node.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use orama_protocol::agent::Status;
use orama_protocol::gateway::{CustodyReport, KeyList};
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::dns::{self, Over};
use qemu_tests::node::PATIENCE;
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::scenario::{BOOT_LIMIT, PROVISION_LIMIT};
use serde_json::Value;

pub struct Six {
    pub owned: OwnedCluster,
    /// Node ids by machine.
    pub ids: Vec<String>,
    /// In the cluster's database.
    rows: BTreeSet<String>,
}

impl Six {
    pub fn prepare(name: &str, machines: u8) -> Self {
        Self::prepare_from(Image::Cluster, name, machines)
    }

    pub fn prepare_from(image: Image, name: &str, machines: u8) -> Self {
        let artifacts = Artifacts::from_environment().or_fail();
        let mut owned = OwnedCluster::prepare(&artifacts, name, image, machines).or_fail();
        owned.fleet.slow_clocks();
        Self { owned, ids: Vec::new(), rows: BTreeSet::new() }
    }

    fn address(&self, machine: usize) -> Ipv4Addr {
        self.ids[machine].trim_start_matches("node-").parse().or_fail()
    }

    /// When it is healthy.
    pub fn status(&self, machine: usize) -> Status {
        let id = &self.ids[machine];
        self.owned.wait(&format!("a healthy {id}"), || self.owned.orama(&["node", "status", id]))
    }

    /// Enrolls a machine that shows its code, through the gateway of the one before it.
    pub fn join(&mut self, machine: usize) {
        assert_eq!(self.ids.len(), machine);
        self.owned.lead_through([machine - 1]);
        self.ids.push(self.owned.joins(machine).or_fail());
        self.owned.told(&format!("{} has joined", self.ids[machine]));
    }

    pub fn leave(&self, machine: usize, more: &[&str]) {
        let order = [&["node", "leave", "--yes", &self.ids[machine]], more].concat();
        self.owned.with_wallet(&order).or_fail();
    }

    /// From the power switch to healthy services, without anybody's help.
    pub fn come_back(&mut self, machines: &[usize]) {
        for machine in machines {
            self.owned.fleet.machine(*machine).power_on().or_fail();
        }
        for machine in machines {
            let console = self.owned.fleet.machine(*machine);
            console.wait_for("orama: volume open", BOOT_LIMIT + PROVISION_LIMIT).or_fail();
        }
        for machine in machines {
            assert_eq!(self.status(*machine).alarms, [""; 0]);
        }
    }

    /// The cluster has one database: through each of these machines a row is written, and all are read that ever were.
    pub fn share_a_database(&mut self, machines: &[usize]) {
        let access = self.owned.access.clone();
        for machine in machines {
            self.owned.lead_through([*machine]);
            // Its gateway may still be starting.
            self.owned.wait_report("a gateway with a leader", |report| report.degraded.is_none());
            let name = format!("key-{}", self.rows.len());
            self.owned.orama::<Value>(&["operator", "key", "create", &name, "--role", "read"]).or_fail();
            self.rows.insert(name);
            let list: KeyList =
                self.owned.wait("the keys", || self.owned.orama(&["operator", "key", "list"]));
            let found = list.keys.into_iter().map(|key| key.name).collect();
            assert!(self.rows.is_subset(&found), "{:?} were acknowledged, {found:?} are there", self.rows);
        }
        self.owned.access = access;
    }

    /// Each of these machines is asked for the addresses of the others, and of a service that all have.
    pub fn know_each_others_names(&self, machines: &[usize]) {
        for asked in machines {
            let overlay = self.owned.overlay(&self.ids[*asked]).or_fail();
            let resolves = |name: &str, machines: &[usize]| {
                let wanted: BTreeSet<_> = machines.iter().map(|machine| self.address(*machine)).collect();
                self.owned.wait(&format!("{name} at {}", self.ids[*asked]), || {
                    let answer = dns::resolve(
                        overlay.network(),
                        (overlay.file.wg_ip, 53).into(),
                        Over::Udp,
                        name,
                        PATIENCE,
                    );
                    match answer.map(|answer| BTreeSet::from_iter(answer.addresses)) {
                        Ok(found) if found == wanted => Ok(()),
                        other => Err(other),
                    }
                });
            };
            for other in machines {
                resolves(&format!("{}.nodes.orama.internal", self.ids[*other]), &[*other]);
            }
            resolves("registry.orama.internal", machines);
        }
    }

    /// Waits until the key of each of these is split as wanted, at rest, and every guardian answers.
    pub fn wait_split(&self, machines: &[usize], k: u8, n: u8) {
        let wanted = |custody: &CustodyReport| {
            (custody.k, custody.n, custody.reachable) == (k, n, n)
                && custody.keeper == "guardians"
                && custody.seen.is_none()
                && matches!(custody.state.as_str(), "settled" | "sweeping")
        };
        self.owned.wait_report(&format!("keys split {k} of {n}"), |report| {
            machines.iter().all(|machine| {
                let row = report.nodes.iter().find(|row| row.node_id == self.ids[*machine]);
                row.and_then(|row| row.custody.as_ref()).is_some_and(wanted)
            })
        });
    }
}

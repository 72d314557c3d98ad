//! Does to the machines what a round's faults say, and undoes it.

use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use qemu_tests::outcome::OrFail;
use qemu_tests::segment::drop_packets;
use qemu_tests::vm::Inside;

use super::cluster::Cluster;
use super::schedule::Fault;

/// A starved node runs for the first and waits for the second.
const RUNS: Duration = Duration::from_millis(25);
const WAITS: Duration = Duration::from_millis(475);
/// A failed check must not leave the starving thread behind for ever.
const STARVE_LIMIT: Duration = Duration::from_secs(300);

impl Cluster {
    pub fn suffer(&mut self, faults: &[Fault], duration: Duration) {
        let healed = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let mut dropped = Vec::new();
            for fault in faults {
                match fault {
                    Fault::PowerCut(nodes) => self.owned.fleet.power_cut_of(&self.machines(nodes)).or_fail(),
                    Fault::Partition(side) | Fault::OneWayPartition(side) => {
                        dropped.extend(self.crossing(side, matches!(fault, Fault::Partition(_))));
                        drop_packets(self.owned.fleet.network(), &dropped).or_fail();
                    }
                    Fault::FullDisk(node) => self.inside(*node).fill_disk().or_fail(),
                    Fault::Pause(node) => self.inside(*node).set_frozen(true).or_fail(),
                    Fault::Starve(node) => {
                        let (inside, healed) = (self.inside(*node).clone(), &healed);
                        scope.spawn(move || starve(&inside, healed));
                    }
                }
            }
            let began = Instant::now();
            // Nothing happens in a cluster that is off.
            if self.members.iter().any(|member| self.owned.fleet.machine(member.machine).is_on()) {
                sleep(duration);
            }
            self.compare_health(faults, began);
            healed.store(true, Ordering::Relaxed);
        });
        drop_packets(self.owned.fleet.network(), &[]).or_fail();
        for fault in faults {
            match fault {
                Fault::PowerCut(nodes) => {
                    for machine in self.machines(nodes) {
                        self.owned.fleet.machine(machine).power_on().or_fail();
                    }
                }
                Fault::FullDisk(node) => self.inside(*node).free_disk().or_fail(),
                Fault::Pause(node) => self.inside(*node).set_frozen(false).or_fail(),
                Fault::Partition(_) | Fault::OneWayPartition(_) | Fault::Starve(_) => {}
            }
        }
    }

    /// The snapshot has the node's current key shares, so the node unlocks by itself.
    pub fn restore_snapshot(&mut self, node: usize) {
        let (machine, id) = (self.members[node].machine, self.members[node].id.clone());
        let first_lost = self.is_home(&id).then(|| self.home().client.record().next);
        let snapshot = self.owned.fleet.machine(machine).snapshot().or_fail();
        self.check();
        if first_lost.is_some() {
            self.write_beyond_the_limit();
        }
        let machine = self.owned.fleet.machine(machine);
        machine.power_cut().or_fail();
        machine.reflash(snapshot.path()).or_fail();
        machine.power_on().or_fail();
        self.owned.wait(&format!("an alarm that {id} went back in time"), || {
            let alarms = self.owned.status(&id).map_err(|error| vec![error.to_string()])?.alarms;
            alarms.iter().any(|alarm| alarm.contains("went back in time")).then_some(()).ok_or(alarms)
        });
        if let Some(first_lost) = first_lost {
            self.accept_loss("home-store", first_lost);
        }
    }

    fn machines(&self, nodes: &[usize]) -> Vec<usize> {
        nodes.iter().map(|node| self.members[*node].machine).collect()
    }

    fn inside(&self, node: usize) -> &Inside {
        &self.members[node].replica.inside
    }

    /// Pairs of public addresses from this side to the other, and back if `both_ways`.
    fn crossing(&self, side: &[usize], both_ways: bool) -> Vec<(Ipv4Addr, Ipv4Addr)> {
        let address = |node: usize| self.owned.fleet.public_address(self.members[node].machine);
        let mut pairs = Vec::new();
        for from in side.iter().map(|node| address(*node)) {
            for to in (0..self.members.len()).filter(|node| !side.contains(node)).map(address) {
                pairs.push((from, to));
                pairs.extend(both_ways.then_some((to, from)));
            }
        }
        pairs
    }
}

fn starve(node: &Inside, healed: &AtomicBool) {
    let began = Instant::now();
    while !healed.load(Ordering::Relaxed) && began.elapsed() < STARVE_LIMIT {
        node.set_frozen(true).or_fail();
        sleep(WAITS);
        node.set_frozen(false).or_fail();
        sleep(RUNS);
    }
}

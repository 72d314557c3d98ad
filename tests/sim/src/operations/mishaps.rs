//! What happens to machines in an ordinary year: a disk is restored from a snapshot, public addresses change,
//! and the operator's laptop is lost. `operator/attend.rs` unlocks the nodes afterwards.

use std::net::Ipv4Addr;
use std::slice::from_ref;
use std::time::Duration;

use orama_protocol::gateway::NodeReport;

use super::{Operation, Operations, Subject, WAIT};
use crate::checks::{CALM, SETTLE_LIMIT};
use crate::coverage::Kind;
use crate::ledger::{Harm, Request};
use crate::machine::Machine;
use crate::operator::{Command, ENVIRONMENT, node_id};
use crate::raft::REGISTRY;
use crate::schedule::Dice;
use crate::world::names;

const KEEPS_LEADER: &str = "operator rebuilds a forked replica";
const KEEPS_FORK: &str = "operator recovers from a forked replica";
/// The two ways in which the operator ends a fork.
pub const FORK_PATHS: [&str; 2] = [KEEPS_LEADER, KEEPS_FORK];

/// The wait after a boot that covers a reshare, and the two minutes until the old shares are deleted.
const SHARES_DELETED: Duration = Duration::from_secs(150);
const OUTAGE: Duration = Duration::from_secs(5);
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The first three bytes of the address of a machine that has moved.
const NEW_NETWORK: [u8; 3] = [198, 51, 100];

impl Operations {
    /// Restores a node's disk from a recent snapshot, whose shares still exist, or an old one, whose shares
    /// are deleted. The cluster has quorum without that node, so every write to the registry has another copy.
    pub(super) async fn restore_snapshot(&self, operation: Operation, dice: &mut Dice) -> Option<()> {
        // A new owner replaces the recovery file, which then opens no earlier snapshot.
        let _owner = self.claim(Subject::Owner).await?;
        let _members = self.claim(Subject::Membership).await?;
        let mut members = dice.several(self.operator.members(), usize::MAX);
        let is_before_boot = operation == Operation::SnapshotBeforeBoot;
        let home = self.operator.store_home().filter(|_| is_before_boot || dice.one_in(3));
        members.sort_by_key(|it| home.as_ref().is_none_or(|home| home.index() != it.index()));
        let machine = members.remove(members.iter().position(|it| self.can_lose(it))?);
        let (sim, raft) = (self.world.sim(), self.world.cluster.raft());
        self.world.trace().step(format_args!("snapshot of {}", machine.name()));
        let (snapshot, taken) = (machine.snapshot(raft), sim.now());
        if operation == Operation::OldSnapshot {
            self.outage(from_ref(&machine), OUTAGE).await;
            self.until_unlocked(from_ref(&machine)).await;
            sim.sleep(SHARES_DELETED).await;
        }
        // In an outage, a minority misses some writes. It then boots together with the restored node, before
        // the nodes that have those writes (the witnesses).
        members.retain(|it| operation == Operation::SnapshotInOutage && !self.is_worker(it));
        let (behind, witnesses) = members.split_at(members.len() / 2);
        if is_before_boot {
            self.reboot_until_first_write(&machine).await;
        } else {
            self.outage(behind, dice.span(20, 60)).await;
        }
        let rewind = self.world.ledger.inject(Harm::Rewind, &[machine.index()]);
        self.world.trace().step(format_args!("{} is restored from its snapshot", machine.name()));
        self.faults.switch_off(from_ref(&machine));
        machine.restore(snapshot, raft);
        self.operator.note_restore(&machine, taken);
        self.faults.switch_on(from_ref(&machine));
        if !witnesses.is_empty() {
            self.outage(witnesses, dice.span(60, 120)).await;
        }
        self.until_unlocked(from_ref(&machine)).await;
        self.end_forks(dice).await;
        self.world.ledger.heal(rewind);
        self.reach(operation);
        Some(())
    }

    /// docs/runbooks/restored-disk.md: an alarm names each forked replica, and the operator keeps either side.
    async fn end_forks(&self, dice: &mut Dice) -> Option<()> {
        let (sim, raft) = (self.world.sim(), self.world.cluster.raft());
        let mut replicas = self.operator.members();
        replicas.retain(|it| !self.is_worker(it));
        let has_forked = |it: &Machine| raft.has_forked(&it.host(), REGISTRY);
        let has_met_the_leader = |it: &Machine| has_forked(it) || raft.is_ready(&it.host(), REGISTRY);
        let end = sim.now() + self.world.until_healing(Duration::MAX) + SETTLE_LIMIT;
        loop {
            let limit = end.saturating_sub(sim.now());
            self.world.wait(limit, LOOK_EVERY, || replicas.iter().all(has_met_the_leader)).await;
            let machine = replicas.iter().find(|it| has_forked(it))?;
            let id = node_id(machine)?;
            let is_alarmed =
                |it: &NodeReport| it.node_id == id && it.alarms.iter().any(|it| it.name == "fork-registry");
            while !self.operator.report().await.is_some_and(|report| report.nodes.iter().any(is_alarmed)) {
                if sim.now() >= end {
                    self.operator.fail("a fork raises no alarm", format!("on {id}"));
                    return None;
                }
                sim.sleep(OUTAGE).await;
            }
            let options = format!("{id} --service {REGISTRY} --yes {WAIT}");
            let (command, path) = match dice.one_in(2) {
                true => (Command::new(format!("cluster rebuild {options}")), KEEPS_LEADER),
                false => {
                    let direct = Some(machine.clone());
                    let words = format!("cluster recover --at FILE --from {options}");
                    (Command { direct, ..Command::new(words) }, KEEPS_FORK)
                }
            };
            let (raft, host) = (raft.clone(), machine.host());
            let command = command.unless(move |_| raft.is_ready(&host, REGISTRY));
            self.operator.request(Request::Disrupt { machine: machine.index() }, &command, dice).await;
            self.operator.failure().is_none().then_some(())?;
            self.world.trace().coverage().reach(Kind::Recovery, path);
        }
    }

    /// docs/operate/addresses.md: one machine or all boot with a new address.
    pub(super) async fn change_addresses(&self, dice: &mut Dice) -> Option<()> {
        let _claim = self.claim(Subject::Membership).await?;
        let count = if dice.one_in(2) { 1 } else { usize::MAX };
        let moved = dice.several(self.operator.members(), count);
        let fault = self.world.ledger.inject(Harm::Other, &Vec::from_iter(moved.iter().map(Machine::index)));
        self.world.trace().step(format_args!("new addresses: {}", names(&moved)));
        for machine in &moved {
            let [a, b, c] = NEW_NETWORK;
            let is_free = |address: &Ipv4Addr| {
                self.world.cluster.machines().iter().all(|it| it.host().address() != *address)
            };
            let address = (1..u8::MAX).map(|last| Ipv4Addr::new(a, b, c, last)).rfind(is_free)?;
            machine.host().set_address(address);
        }
        self.outage(&moved, OUTAGE).await;
        if self.has_gateway_at_old_address() {
            let (this, mut dice) = (self.clone(), Dice::new(dice.seed()));
            self.world.sim().spawn(async move { this.reconnect_when_cut_off(&mut dice).await });
        } else {
            self.reconnect(&moved, dice).await;
        }
        self.until_unlocked(&moved).await;
        self.world.ledger.heal(fault);
        self.reach(Operation::Move);
        Some(())
    }

    /// The nodes find each other if one has kept its address, but the CLI needs that to be a gateway.
    fn has_gateway_at_old_address(&self) -> bool {
        let has_moved = |it: &Machine| it.host().address().octets().starts_with(&NEW_NETWORK);
        self.operator.members().iter().any(|it| !self.is_worker(it) && !has_moved(it))
    }

    /// docs/runbooks/node-unreachable.md: the last such gateway leaves before the CLI has learned a new address.
    async fn reconnect_when_cut_off(&self, dice: &mut Dice) {
        let is_due = || self.world.is_healed() && !self.has_gateway_at_old_address();
        self.world.wait(Duration::MAX, LOOK_EVERY, is_due).await;
        self.world.sim().sleep(2 * CALM).await;
        if is_due() && self.operator.read("monitor report").await.is_err() {
            self.reconnect(&self.operator.members(), dice).await;
        }
    }

    /// Repeats the command after each power cut that strikes before the nodes have recorded the addresses.
    async fn reconnect(&self, moved: &[Machine], dice: &mut Dice) {
        let members = self.operator.members();
        let moves = moved.iter().filter_map(|it| Some(format!(" {}={}", node_id(it)?, it.host().address())));
        let words = format!("cluster reconnect --tunnel never {WAIT}{}", String::from_iter(moves));
        let direct = members.iter().find(|it| self.operator.file_of(it).is_some()).cloned();
        let command = &Command { direct, ..Command::new(words) };
        let boots = || members.iter().map(|it| it.host().boots()).sum::<u64>();
        loop {
            let (before, was_healed) = (boots(), self.world.is_healed());
            self.operator.complete(command, dice).await;
            let is_over = || boots() != before || members.iter().all(Machine::is_unlocked);
            self.world.wait(self.world.until_healing(Duration::MAX), LOOK_EVERY, is_over).await;
            self.world.sim().sleep(CALM).await;
            if was_healed || boots() == before && members.iter().all(Machine::is_on) {
                return;
            }
        }
    }

    /// The operator signs in on a new laptop that has only the wallet, and then the cluster loses power. The
    /// other operations end first, as the manual wants an interrupted command repeated on the same machine.
    pub(super) async fn lose_laptop(&self, dice: &mut Dice) -> Option<()> {
        let _claim = self.claim_now(Subject::Laptop)?;
        self.world.wait(Duration::MAX, LOOK_EVERY, || self.world.is_healed() && self.active.get() == 1).await;
        let members = self.operator.members();
        self.until_unlocked(&members).await;
        self.world.sim().sleep(CALM).await;
        self.answer_alarms(&self.operator.report().await?, dice).await;

        let home = format!("/home/laptop-{}", self.next_number());
        self.world.trace().step("the laptop is lost");
        self.world.cluster.laptop().make_directory(&home);
        let gateway = members.iter().find(|it| !self.is_worker(it))?.host().address();
        let login = Command::new(format!("login --env {ENVIRONMENT} --gateway {gateway}"));
        self.operator.complete(&Command { home: Some(home.clone()), ..login }, dice).await;
        self.operator.home.replace(home);
        self.answer_alarms(&self.operator.report().await?, dice).await;
        if let Some(machine) = members.iter().find(|it| self.operator.file_of(it).is_none()) {
            let text = format!("a new laptop gets no file that unlocks {}", machine.name());
            self.operator.fail("the wallet is not enough", text);
        }
        self.outage(&members, OUTAGE).await;
        self.until_unlocked(&members).await;
        self.reach(Operation::LostLaptop);
        Some(())
    }

    async fn reboot_until_first_write(&self, home: &Machine) {
        // Longer than the time after a snapshot in which a write may be lost without notice.
        self.outage(from_ref(home), 2 * OUTAGE).await;
        let booted = Some(self.world.sim().now());
        self.world.wait(SETTLE_LIMIT, LOOK_EVERY / 10, || self.operator.last_write_sent() > booted).await;
    }

    /// Switches the machines off for `length`. Unlike a scheduled fault, this does not end when faults heal.
    async fn outage(&self, machines: &[Machine], length: Duration) {
        let fault =
            self.world.ledger.inject(Harm::Other, &Vec::from_iter(machines.iter().map(Machine::index)));
        if !machines.is_empty() {
            self.world.trace().step(format_args!("off: {} for {length:.1?}", names(machines)));
        }
        self.faults.switch_off(machines);
        self.world.sim().sleep(length).await;
        self.faults.switch_on(machines);
        self.world.ledger.heal(fault);
    }

    async fn until_unlocked(&self, machines: &[Machine]) {
        let locked = || machines.iter().find(|machine| !machine.is_unlocked());
        let limit = self.world.until_healing(Duration::MAX) + SETTLE_LIMIT;
        self.world.wait(limit, LOOK_EVERY, || locked().is_none()).await;
        if let Some(machine) = locked() {
            self.operator
                .fail("unlock", format!("{} stays in {}", machine.name(), self.world.phase(machine)));
        }
    }
}

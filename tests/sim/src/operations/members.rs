//! Operations that change who is in the cluster, and in which role: docs/operate/add-node.md, remove-node.md
//! and roles.md.

use std::time::Duration;

use orama_protocol::peers::VOTERS;

use super::{Claim, Operation, Operations, Subject, WAIT};
use crate::checks::SETTLE_LIMIT;
use crate::coverage::Kind;
use crate::ledger::{Entry, FaultId, Harm, Outcome, Request};
use crate::liar::{self, LYING};
use crate::machine::Machine;
use crate::operator::{Attempts, Command, ENVIRONMENT, node_id};
use crate::raft::REGISTRY;
use crate::schedule::{Dice, NODES_MAX};
use crate::world::names;

const NEW_INVITE: &str = "operator enrolls again with a new invite";
const STALE_ENTRY: &str = "operator removes the entry of a broken enrollment";
const NEW_IMAGE: &str = "operator flashes the finalized release";
pub(super) const PATHS: [&str; 3] = [NEW_IMAGE, NEW_INVITE, STALE_ENTRY];

/// A cluster that starts large may still grow by so many nodes.
const SPREAD: usize = 2;
const ERASE_LIMIT: Duration = Duration::from_secs(60);
const BOOT_LIMIT: Duration = Duration::from_secs(120);

impl Operations {
    /// docs/install/first-cluster.md. The last nodes are the workers.
    pub async fn set_up(&self, workers: usize, dice: &mut Dice) {
        let first = self.world.add_machine();
        self.until_enrolling(&first).await;
        let words = format!(
            "node enroll --genesis --node-ip {} --env {ENVIRONMENT} --tunnel never",
            first.host().address()
        );
        let request = Request::Enroll { machine: first.index(), is_worker: false };
        let command = Command { direct: Some(first.clone()), ..Command::new(words) };
        let ended = self.operator.request(request, &command.once(), dice).await;
        if !ended.is_ok() {
            return self.operator.fail("a command does not finish", format!("genesis: {}", ended.error));
        }
        self.operator.members.borrow_mut().insert(first.index());
        let store_comes_at = (!self.world.cluster.ships_store()).then(|| 1 + dice.below(self.nodes));
        for number in 1..=self.nodes {
            if store_comes_at == Some(number) {
                self.add_store(dice).await;
            }
            if number == self.nodes {
                return;
            }
            let is_worker = number >= self.nodes.saturating_sub(workers).max(3);
            if self.enroll(&self.world.add_machine(), is_worker, dice).await.is_none() {
                return;
            }
        }
    }

    async fn until_enrolling(&self, machine: &Machine) {
        self.world
            .wait(BOOT_LIMIT, Duration::from_secs(1), || self.world.phase(machine).starts_with("enrolling"))
            .await;
    }

    pub(super) async fn grow(&self, dice: &mut Dice) -> Option<()> {
        let next = || Subject::Machine(self.world.cluster.machines().len());
        self.while_faults_last(|| {
            self.is_free(next()) && self.world.in_use().len() < NODES_MAX.max(self.nodes + SPREAD)
        })
        .await?;
        let _claim = self.claim_now(next())?;
        self.enroll(&self.world.add_machine(), dice.one_in(3), dice).await?;
        self.reach(Operation::Enroll);
        Some(())
    }

    /// An interrupted command is run again, and one that has failed gets a new invite.
    pub(crate) async fn enroll(&self, machine: &Machine, is_worker: bool, dice: &mut Dice) -> Option<()> {
        let id = self.world.ledger.ask(Request::Enroll { machine: machine.index(), is_worker }, false);
        let (invite, role) = match (is_worker, dice.below(3)) {
            (true, _) => ("--signed", "--worker"),
            (false, 0) => ("--plain", ""),
            (false, 1) => ("--control-plane", ""),
            (false, _) => ("", ""),
        };
        let words =
            format!("node enroll --node-ip {} --token-file - {role} {WAIT}", machine.host().address());
        let (mut command, mut is_repeated) = (Command::new(words), false);
        let mut attempts = Attempts::new(&self.operator);
        let mut invited_at = self.world.sim().now();
        self.until_enrolling(machine).await;
        loop {
            if command.input.is_empty() {
                let invited =
                    self.operator.complete(&Command::new(format!("node invite {invite}")), dice).await;
                (command.input, invited_at) = (invited.json["token"].as_str()?.to_owned(), invited.began);
            }
            let ended = self.operator.attempt(&command, dice).await;
            if ended.is_ok() {
                break;
            }
            is_repeated = true;
            if ended.error.contains("reboot this one") && machine.is_on() {
                machine.power_cut();
                machine.power_on();
            }
            if let Some(version) =
                ended.error.split("flash it with ").nth(1).and_then(|it| it.split(' ').next())
            {
                self.world.trace().step(format_args!("{} is flashed with {version}", machine.name()));
                self.world.trace().coverage().reach(Kind::Recovery, NEW_IMAGE);
                self.faults.switch_off(std::slice::from_ref(machine));
                machine.reflash(version);
                self.faults.switch_on(std::slice::from_ref(machine));
            }
            if !attempts.prepare_next(&command, &ended, dice).await {
                self.world.ledger.end(id, Outcome::Unknown);
                return None;
            }
            // A rotation withdraws the invite, which does not show while its first gateway is off.
            let rotates = |it: &Entry| {
                matches!(it.request, Request::Rotate | Request::Role { is_worker: true, .. })
                    && it.ended.is_none_or(|ended| ended >= invited_at)
            };
            let is_withdrawn = !matches!(ended.code, None | Some(3 | 6))
                || ended.error.contains("certificate")
                || (self.world.is_healed() && self.world.ledger.entries().iter().any(rotates));
            if is_withdrawn {
                command.input.clear();
                self.world.trace().coverage().reach(Kind::Recovery, NEW_INVITE);
                self.remove_stale_entries(machine).await;
            }
        }
        self.world.ledger.end(id, Outcome::Accepted);
        self.operator.members.borrow_mut().insert(machine.index());
        self.workers.borrow_mut().extend(is_worker.then_some(machine.index()));
        let sim = self.world.sim();
        let end = sim.now() + self.world.until_healing(Duration::MAX) + SETTLE_LIMIT;
        // The final checks report an entry that stays.
        while is_repeated
            && !self.remove_stale_entries(machine).await
            && !self.operator.is_quiet()
            && sim.now() < end
        {
            sim.sleep(dice.span(5, 60)).await;
        }
        Some(())
    }

    /// A node that lost power while provisioning has a new key, and its entry stays. Returns whether none is left.
    async fn remove_stale_entries(&self, machine: &Machine) -> bool {
        let Some(report) = self.operator.report().await else { return false };
        let (own, address) = (node_id(machine), machine.host().address().to_string());
        if own.is_none() && !self.world.phase(machine).starts_with("enrolling") {
            return false;
        }
        for node in report
            .nodes
            .iter()
            .filter(|node| node.public_ip == address && Some(&node.node_id) != own.as_ref())
        {
            if !self
                .operator
                .run(&Command::new(format!("node leave {} --force --yes", node.node_id)))
                .await
                .is_ok()
            {
                return false;
            }
            self.world.trace().coverage().reach(Kind::Recovery, STALE_ENTRY);
        }
        true
    }

    /// Waits for a member that no other operation deals with.
    async fn claim_member(
        &self,
        is_wanted: impl Fn(&Machine) -> bool,
        dice: &mut Dice,
    ) -> Option<(Machine, Claim)> {
        let free = || {
            let is_free =
                |machine: &Machine| self.is_free(Subject::Machine(machine.index())) && is_wanted(machine);
            Vec::from_iter(self.operator.members().into_iter().filter(is_free))
        };
        self.while_faults_last(|| !free().is_empty()).await?;
        let machine = dice.pick(&free())?;
        let claim = self.claim_now(Subject::Machine(machine.index()))?;
        Some((machine, claim))
    }

    pub(super) fn is_worker(&self, machine: &Machine) -> bool {
        self.workers.borrow().contains(&machine.index())
    }

    /// Whether a control-plane node would remain without this machine.
    fn can_spare(&self, machine: &Machine) -> bool {
        self.operator.members().iter().any(|it| !self.is_worker(it) && it.index() != machine.index())
    }

    /// Whether the registry keeps its quorum if the machine fails now. Nodes that are leaving do not count.
    pub(super) fn can_lose(&self, machine: &Machine) -> bool {
        let Some(group) = self.world.cluster.raft().groups(REGISTRY).into_iter().next() else { return false };
        let mut others = self.operator.members();
        others.retain(|it| !self.is_worker(it) && it.index() != machine.index());
        let staying = others.iter().filter_map(node_id).filter(|id| group.voters.contains(id)).count();
        // A replica may be about to become a voter.
        staying > group.members.len().min(VOTERS).max(group.voters.len()) / 2
    }

    /// Removes or adds nodes one at a time, until the cluster has a randomly chosen size.
    pub(super) async fn resize(&self, dice: &mut Dice) -> Option<()> {
        let (size, wanted) = (self.operator.members().len(), 1 + dice.below(NODES_MAX));
        self.world.trace().step(format_args!("from {size} to {wanted} nodes"));
        for _ in wanted..size {
            self.remove(Operation::Leave, dice).await?;
        }
        for _ in size..wanted {
            self.grow(dice).await?;
        }
        (size != wanted).then(|| self.reach(Operation::Resize))
    }

    pub(super) async fn remove(&self, operation: Operation, dice: &mut Dice) -> Option<()> {
        let is_orderly = operation == Operation::Leave;
        let is_wanted = |it: &Machine| if is_orderly { self.can_spare(it) } else { self.can_lose(it) };
        let (machine, claim) = self.claim_member(is_wanted, dice).await?;
        let (id, index) = (node_id(&machine)?, machine.index());
        // From now on it does not count as control plane.
        self.workers.borrow_mut().insert(index);
        if operation == Operation::Revoke && !dice.one_in(3) && !self.world.is_healed() {
            self.let_lie(&machine, dice).await;
        }
        self.operator.members.borrow_mut().remove(&index);
        let leave = Request::Leave { machine: index };
        let ended = match operation {
            Operation::Revoke => {
                self.finish(Request::Revoke { machine: index }, format!("node revoke {id} --yes"), dice).await
            }
            // docs/runbooks/node-unreachable.md, which the operator may follow at once or much later.
            Operation::DeadNode => {
                let loss = self.lose(std::slice::from_ref(&machine));
                if !dice.one_in(3) {
                    self.world.sim().sleep(dice.span(90, 1200)).await;
                }
                let ended = self.finish(leave, format!("node leave {id} --yes --force"), dice).await;
                self.world.ledger.heal(loss);
                ended
            }
            _ => {
                let command = Command::new(format!("node leave {id} --yes {WAIT}"));
                let first = command.clone().unless(|ended| ended.error.contains("waiting for a new node"));
                let mut ended = self.request_without_store(&machine, (leave.clone(), first), dice).await;
                if !ended.is_ok() {
                    self.grow(dice).await;
                    ended = self.request_without_store(&machine, (leave, command), dice).await;
                }
                ended
            }
        };
        self.count(operation, &ended)?;
        drop(claim);
        if operation == Operation::Revoke {
            self.rotate(dice).await;
        }
        if is_orderly {
            let limit = self.world.until_healing(Duration::MAX) + ERASE_LIMIT;
            self.world
                .wait(limit, Duration::from_secs(5), || self.world.phase(&machine).starts_with("enrolling"))
                .await;
        }
        // It has time to ask for what it must not get.
        self.world.sim().sleep(dice.span(15, 60)).await;
        self.world.discard(&machine);
        Some(())
    }

    /// One node in a run lies. Returns when the operator notices, which may be before it stops.
    async fn let_lie(&self, machine: &Machine, dice: &mut Dice) {
        if self.world.ledger.faults().iter().any(|fault| fault.harm == Harm::Lying) {
            return;
        }
        let (operator, machine) = (self.operator.clone(), machine.clone());
        let (length, id) = (
            self.world.until_healing(dice.span(60, 480)),
            self.world.ledger.inject(Harm::Lying, &[machine.index()]),
        );
        self.world.trace().step(format_args!("{LYING}: {} for {length:.1?}", machine.name()));
        self.world.sim().spawn(async move {
            match liar::lie(&operator.world.cluster, &machine, length).await {
                Ok(true) => operator.world.trace().coverage().reach(Kind::Fault, LYING),
                Ok(false) => {}
                Err(accepted) => operator.fail("a forgery is accepted", accepted),
            }
            operator.world.ledger.heal(id);
        });
        self.world.sim().sleep(length.min(dice.span(30, 240))).await;
    }

    pub(super) fn lose(&self, machines: &[Machine]) -> FaultId {
        self.world.trace().step(format_args!("lost permanently: {}", names(machines)));
        let id = self.world.ledger.inject(Harm::Loss, &Vec::from_iter(machines.iter().map(Machine::index)));
        machines.iter().for_each(|machine| self.world.discard(machine));
        id
    }

    /// A checkpoint lists removed machines, so one leaves first if none has.
    pub(super) async fn checkpoint(&self, dice: &mut Dice) -> Option<()> {
        if self.world.in_use().len() == self.world.cluster.machines().len() {
            self.remove(Operation::Leave, dice).await?;
        }
        let ended = self.finish(Request::Checkpoint, "cluster checkpoint --yes".into(), dice).await;
        (ended.json["added"] != 0).then(|| self.count(Operation::Checkpoint, &ended))?
    }

    pub(super) async fn change_role(&self, operation: Operation, dice: &mut Dice) -> Option<()> {
        let is_worker = operation == Operation::Demote;
        let _rotation = if is_worker { Some(self.claim(Subject::Rotation).await?) } else { None };
        let is_wanted = |it: &Machine| self.is_worker(it) != is_worker && self.can_spare(it);
        self.operator.members().iter().any(is_wanted).then_some(())?;
        let (machine, _claim) = self.claim_member(is_wanted, dice).await?;
        let (index, words) =
            (machine.index(), format!("node {} {} --yes {WAIT}", operation.name(), node_id(&machine)?));
        // Until it is known, the node does not count as control plane.
        self.workers.borrow_mut().insert(index);
        let request = (Request::Role { machine: index, is_worker }, Command::new(words));
        let ended = self.request_without_store(&machine, request, dice).await;
        if ended.is_ok() != is_worker {
            self.workers.borrow_mut().remove(&index);
        }
        self.count(operation, &ended)
    }
}

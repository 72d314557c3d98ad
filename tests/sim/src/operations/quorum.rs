//! docs/runbooks/quorum-lost.md: a majority of the registry's voters is lost permanently, the survivors are recovered, and new
//! nodes replace the lost.

use std::time::Duration;

use super::{Operation, Operations, Subject, WAIT};
use crate::coverage::Kind;
use crate::ledger::{Outcome, Request};
use crate::machine::Machine;
use crate::operator::{Command, Resolve, node_id};
use crate::raft::REGISTRY;
use crate::schedule::Dice;

const REBOOT: &str = "operator reboots a node whose guardians are gone";
pub(super) const PATHS: [&str; 1] = [REBOOT];

const UNLOCK_LIMIT: Duration = Duration::from_secs(300);

impl Operations {
    pub(super) async fn lose_quorum(&self, dice: &mut Dice) -> Option<()> {
        let claim = self.claim(Subject::Membership).await?;
        let members = self.operator.members();
        let group = self.world.cluster.raft().groups(REGISTRY).into_iter().next()?;
        let is_voter = |machine: &Machine| node_id(machine).is_some_and(|id| group.voters.contains(&id));
        let voters = Vec::from_iter(members.iter().filter(|it| is_voter(it)).cloned());
        (voters.len() == group.voters.len() && voters.len() >= 3 && members.len() >= self.nodes)
            .then_some(())?;
        let lost = dice.several(voters, group.voters.len().div_ceil(2));
        let indices = Vec::from_iter(lost.iter().map(Machine::index));
        let survivors = Vec::from_iter(members.into_iter().filter(|it| !indices.contains(&it.index())));
        let entry = dice.pick(&Vec::from_iter(survivors.iter().filter(|it| is_voter(it)).cloned()))?;
        // Without their files, survivors that lose too many guardians could never be unlocked.
        survivors.iter().all(|it| self.operator.file_of(it).is_some()).then_some(())?;
        let mut words = format!("cluster recover --yes {WAIT} --at FILE");
        for (flag, machines) in [("--lost", &lost), ("--keep", &survivors)] {
            words.extend(machines.iter().filter_map(node_id).map(|id| format!(" {flag} {id}")));
        }
        self.lose(&lost);
        self.world.sim().sleep(dice.span(5, 60)).await;
        let command = Command { direct: Some(entry), ..Command::new(words) };
        let ended =
            self.operator.request(Request::Recover { lost: indices }, &command, Resolve::Insist, dice).await;
        if self.count(Operation::Recover, &ended).is_none() {
            // An earlier run has brought quorum back, and the lost nodes may still be listed.
            for machine in &lost {
                let leave = Command::new(format!("node leave {} --yes --force", node_id(machine)?));
                self.operator
                    .request(Request::Leave { machine: machine.index() }, &leave, Resolve::Insist, dice)
                    .await;
            }
        }
        drop(claim);
        for _ in &lost {
            self.grow(dice).await;
        }
        self.renew_lost_shares(dice).await;
        Some(())
    }

    /// After nodes were removed by force.
    pub async fn renew_lost_shares(&self, dice: &mut Dice) {
        for machine in self.operator.members() {
            self.renew_shares(&machine, dice).await;
        }
    }

    /// A running node does not have its key. [`crate::operator::Operator::attend`] unlocks it after the reboot.
    async fn renew_shares(&self, machine: &Machine, dice: &mut Dice) -> Option<()> {
        while !self.world.is_discarded(machine) && self.operator.has_lost_guardians(machine) {
            let id = self.world.ledger.ask(Request::Disrupt { machine: machine.index() }, true);
            let reboot = Command::new(format!("node command reboot {} --yes --force", node_id(machine)?));
            let is_calm = self.world.is_healed();
            if self.operator.run(&reboot).await.is_ok() {
                self.world.trace().coverage().reach(Kind::Recovery, REBOOT);
            }
            self.world.ledger.end(id, Outcome::Unknown);
            let is_done = || !self.operator.has_lost_guardians(machine);
            self.world.wait(UNLOCK_LIMIT, Duration::from_secs(5), is_done).await;
            // The final checks report a key that still has no guardians.
            (!is_calm).then_some(())?;
            self.operator.pause(dice).await;
        }
        Some(())
    }
}

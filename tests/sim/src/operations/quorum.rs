//! docs/runbooks/quorum-lost.md: a majority of the registry's voters is lost permanently, the survivors are recovered, and new
//! nodes replace the lost.

use super::{Operation, Operations, Subject, WAIT};
use crate::ledger::Request;
use crate::machine::Machine;
use crate::operator::{Command, node_id};
use crate::raft::REGISTRY;
use crate::schedule::Dice;

impl Operations {
    pub(super) async fn lose_quorum(&self, dice: &mut Dice) -> Option<()> {
        let claim = self.claim(Subject::Membership).await?;
        let members = self.operator.members();
        let group = self.world.cluster.raft().groups(REGISTRY).into_iter().next()?;
        let is_voter = |machine: &Machine| node_id(machine).is_some_and(|id| group.voters.contains(&id));
        let voters = Vec::from_iter(members.iter().filter(|it| is_voter(it)).cloned());
        (voters.len() == group.voters.len() && voters.len() >= 3).then_some(())?;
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
        let loss = self.lose(&lost);
        self.world.sim().sleep(dice.span(5, 60)).await;
        let raft = self.world.cluster.raft().clone();
        let command = Command { direct: Some(entry), ..Command::new(words) }.unless(move |ended| {
            matches!(ended.code, Some(1 | 5))
                && raft.groups(REGISTRY).first().is_some_and(|it| it.leader.is_some())
        });
        let ended = self.operator.request(Request::Recover { lost: indices }, &command, dice).await;
        if self.count(Operation::Recover, &ended).is_none() {
            // An earlier run has brought quorum back, and the lost nodes may still be listed.
            for machine in &lost {
                let leave = Command::new(format!("node leave {} --yes --force", node_id(machine)?));
                self.operator.request(Request::Leave { machine: machine.index() }, &leave, dice).await;
            }
        }
        self.world.ledger.heal(loss);
        drop(claim);
        for _ in &lost {
            self.grow(dice).await;
        }
        Some(())
    }
}

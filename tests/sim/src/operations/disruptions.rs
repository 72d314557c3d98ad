//! A careless operator takes nodes and services down, several at once, and relies on the disruption budget.

use super::{Operation, Operations, WAIT};
use crate::ledger::Request;
use crate::machine::Machine;
use crate::operator::{CALM_ATTEMPTS, Command, Ended, Resolve, node_id};
use crate::schedule::Dice;

impl Operations {
    pub(super) async fn reboot_several(&self, dice: &mut Dice) -> Option<()> {
        let count = if dice.one_in(2) { 1 } else { 2 + dice.below(3) };
        let tasks = dice.several(self.operator.members(), count).into_iter().map(|machine| {
            let (this, mut dice) = (self.clone(), Dice::new(dice.seed()));
            self.world.sim().spawn(async move { this.reboot(&machine, &mut dice).await })
        });
        for task in Vec::from_iter(tasks) {
            task.await;
        }
        Some(())
    }

    async fn reboot(&self, machine: &Machine, dice: &mut Dice) -> Option<()> {
        let (id, force) = (node_id(machine)?, if dice.one_in(8) { "--force" } else { "" });
        let words = match dice.below(4) {
            0 => format!("node restart {id} --service {}", any_service(machine, dice)?),
            1 => format!("node command reboot {id} --yes"),
            _ => format!("node reboot {id} {WAIT}"),
        };
        self.count(Operation::Reboot, &self.disrupt(machine, format!("{words} {force}"), dice).await)
    }

    /// Stops one service on as many nodes as the budget allows, and starts it again.
    pub(super) async fn stop(&self, dice: &mut Dice) -> Option<()> {
        let machines = dice.several(self.operator.members(), usize::MAX);
        let service = any_service(machines.first()?, dice)?;
        let mut stopped = Vec::new();
        for machine in machines.into_iter().filter(|machine| machine.services().contains_key(&service)) {
            let Some(id) = node_id(&machine).filter(|_| !self.world.is_healed()) else { continue };
            let ended = self
                .disrupt(&machine, format!("node command stop {id} --service {service} --yes"), dice)
                .await;
            self.count(Operation::Stop, &ended);
            stopped.push((machine, format!("node command start {id} --service {service}")));
        }
        self.world.sim().sleep(dice.span(1, 30)).await;
        // The final checks report a service that stays stopped.
        let mut calm = 0;
        while !stopped.is_empty() && calm < CALM_ATTEMPTS {
            calm += usize::from(self.world.is_healed());
            for (machine, start) in std::mem::take(&mut stopped) {
                if !self.world.is_discarded(&machine)
                    && !self.operator.run(&Command::new(&start)).await.is_ok()
                {
                    stopped.push((machine, start));
                }
            }
            self.operator.pause(dice).await;
        }
        Some(())
    }

    async fn disrupt(&self, machine: &Machine, words: String, dice: &mut Dice) -> Ended {
        let request = Request::Disrupt { machine: machine.index() };
        self.operator.request(request, &Command::new(words), Resolve::Once, dice).await
    }
}

fn any_service(machine: &Machine, dice: &mut Dice) -> Option<String> {
    dice.pick(&Vec::from_iter(machine.services().into_keys()))
}

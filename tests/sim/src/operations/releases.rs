//! A release is published, and then kept, rolled back or finalized. `rollout` follows it to the nodes.

use super::rollout::{Goal, Rollout};
use super::{Operation, Operations, Subject, WAIT};
use crate::ledger::{Harm, Outcome, Request};
use crate::machine::Machine;
use crate::operator::Command;
use crate::schedule::Dice;

impl Operations {
    pub(super) async fn release(&self, operation: Operation, dice: &mut Dice) -> Option<()> {
        let _claim = self.claim(Subject::Release).await?;
        let before = self.operator.members().iter().map(Machine::version).min()?;
        match operation {
            Operation::ForgottenPause => {
                self.operator.complete(&Command::new("node update --all --pause"), dice).await;
            }
            Operation::ExpiredRelease => self.publish(&self.next_version(), Goal::Alarm, false).await?,
            _ => {}
        }
        let goal = match operation {
            Operation::Update if dice.one_in(4) => Goal::Stopped,
            Operation::Rollback => Goal::Updated(1 + dice.below(3)),
            _ => Goal::ALL,
        };
        let is_attended = !matches!(operation, Operation::UnattendedUpdate | Operation::ForgottenPause);
        let version = self.next_version();
        self.publish(&version, goal, is_attended).await?;
        self.reach(Operation::Update);
        match operation {
            Operation::Rollback => self.roll_back(version, before, dice).await?,
            Operation::Finalize => self.finalize(version, dice).await?,
            Operation::Update => {}
            _ => self.reach(operation),
        }
        Some(())
    }

    /// Every version has the same number of digits, so that versions compare as text.
    pub(super) fn next_version(&self) -> String {
        format!("1.{}.0", 100 + self.next_number())
    }

    pub(super) async fn publish(&self, version: &str, goal: Goal, is_attended: bool) -> Option<()> {
        let (cluster, is_good) = (&self.world.cluster, matches!(goal, Goal::Updated(_)));
        let id = self.world.ledger.ask(Request::Update { version: version.into(), is_good }, false);
        if goal == Goal::Alarm {
            self.world.trace().step(format_args!("expired release {version}"));
            cluster.publish_expired(version).await;
        } else {
            self.world
                .trace()
                .step(format_args!("{} release {version}", if is_good { "good" } else { "bad" }));
            cluster.publish(version, is_good).await;
        }
        let reached = Rollout::new(&self.operator, version, goal, is_attended).follow().await;
        self.world.ledger.end(id, reached.map_or(Outcome::Unknown, |()| Outcome::Accepted));
        reached
    }

    /// Brings the last release to nodes that have joined or were restored since its rollout.
    pub async fn update_latecomers(&self) -> Option<()> {
        let mut requests = self.world.ledger.entries().into_iter().map(|entry| entry.request);
        let last = requests.rfind(|it| matches!(it, Request::Update { .. } | Request::Rollback { .. }))?;
        let Request::Update { version, is_good: true } = last else { return None };
        Rollout::new(&self.operator, &version, Goal::ALL, true).follow().await
    }

    /// Repeats the last rollback if a snapshot has since brought a node back to the release that it left.
    pub async fn roll_back_restored(&self, dice: &mut Dice) -> Option<()> {
        let entries = self.world.ledger.entries();
        let mut releases = entries
            .iter()
            .rev()
            .filter(|it| matches!(it.request, Request::Update { .. } | Request::Rollback { .. }));
        let last = releases.next()?;
        let Request::Rollback { version: to } = last.request.clone() else { return None };
        let from = releases.find_map(|it| match &it.request {
            Request::Update { version, .. } => Some(version.clone()),
            _ => None,
        })?;
        let mut restores = self.world.ledger.faults();
        restores.retain(|it| it.harm == Harm::Rewind && it.ended.is_none_or(|ended| ended >= last.began));
        let mut members = self.operator.members().into_iter();
        members
            .find(|it| it.version() == from && restores.iter().any(|fault| fault.machines == [it.index()]))?;
        self.roll_back(from, to, dice).await
    }

    async fn roll_back(&self, from: String, to: String, dice: &mut Dice) -> Option<()> {
        let operator = self.operator.clone();
        // An interrupted run may have done all the work.
        let command =
            Command::new(format!("node rollback --all --from {from} --yes {WAIT}")).unless(move |ended| {
                ended.code == Some(5) && operator.members().iter().all(|it| it.version() != from)
            });
        let ended = self.operator.request(Request::Rollback { version: to }, &command, dice).await;
        self.count(Operation::Rollback, &ended)
    }

    /// Finalizes the release. That is refused until every node runs it, so the operator updates new nodes.
    async fn finalize(&self, version: String, dice: &mut Dice) -> Option<()> {
        let (operator, request) = (self.operator.clone(), Request::Finalize { version: version.clone() });
        let command = Command::new(format!("release finalize {version} --yes"))
            .unless(move |_| operator.to_update().iter().any(|it| it.version() != version));
        while !self.operator.request(request.clone(), &command, dice).await.is_ok() {
            self.update_latecomers().await?;
        }
        self.reach(Operation::Finalize);
        Some(())
    }
}

//! docs/operate/own-data.md: the service `store` moves to another node, and the operator follows the refusals and
//! alarms that are about its data.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use orama_protocol::alarms::NamedAlarm;
use orama_protocol::gateway::FleetReport;

use super::rollout::Goal;
use super::{Operation, Operations, Subject, WAIT};
use crate::coverage::Kind;
use crate::ledger::Request;
use crate::machine::Machine;
use crate::operator::{Command, Ended, advice, node_id};
use crate::schedule::Dice;
use crate::store::STORE;

const MOVES_FIRST: &str = "operator moves the store off a node that refuses";
const DELETES_COPY: &str = "operator deletes a copy that was set aside";
pub(super) const PATHS: [&str; 2] = [MOVES_FIRST, DELETES_COPY];

const ALARMS: [&str; 4] = ["home-", "copies-", "left-", "aside-"];
const DELETE: &str = "--delete";
/// About as many writes as a move makes on either node.
const WRITES_MAX: usize = 60;
const LOOK_EVERY: Duration = Duration::from_secs(1);

pub(super) fn is_about_store(alarm: &str) -> bool {
    alarm.strip_suffix(STORE).is_some_and(|kind| ALARMS.contains(&kind))
}

impl Operations {
    pub(super) async fn move_store(&self, dice: &mut Dice) -> Option<()> {
        let _claim = self.claim(Subject::Home).await?;
        self.relocate(dice).await
    }

    /// A move is killed while the store is stopped, and its target is updated before the operator runs it again.
    pub(super) async fn move_into_update(&self, dice: &mut Dice) -> Option<()> {
        let _claims = (self.claim(Subject::Release).await?, self.claim(Subject::Home).await?);
        let home = self.operator.store_home()?;
        let target = self.operator.members().into_iter().find(|it| it.index() != home.index())?;
        let id = node_id(&target)?;
        let (request, words) =
            (Request::Home { machine: target.index() }, format!("service move {STORE} --to {id} --yes"));
        let is_stopped = move || !home.services().contains_key(STORE);
        let killed = Command { is_killed: Some(Rc::new(is_stopped)), ..Command::new(&words).once() };
        self.operator.request(request.clone(), &killed, dice).await;
        let version = self.next_version();
        self.publish(&version, Goal::Updated(0), true).await?;
        self.operator.complete(&Command::new(format!("node update --check {id}")), dice).await;
        // The target's trial waits for the end of the move, and so would this command.
        let has_booted =
            Rc::new(move || target.version() == version && target.services().contains_key("gateway"));
        let update = Command::new(format!("node update {id} --now {WAIT}")).once();
        self.operator.run(&Command { is_killed: Some(has_booted), ..update }).await;
        let refused = self.operator.run(&Command::new(&words)).await;
        self.operator.complete(&Command::new(advice::commands(&refused.next).next()?), dice).await;
        self.update_latecomers().await?;
        self.count(
            Operation::MoveIntoUpdate,
            &self.operator.request(request, &Command::new(words), dice).await,
        )
    }

    /// Runs a leave or a demotion. Each time that it is refused for the store's sake, the operator moves the store.
    pub(super) async fn request_without_store(
        &self,
        machine: &Machine,
        (request, command): (Request, Command),
        dice: &mut Dice,
    ) -> Ended {
        let asks =
            |it: &Ended| format!("{} {}", it.error, it.next).contains(&format!("service move {STORE}"));
        let (operator, index) = (self.operator.clone(), machine.index());
        let is_home = move || operator.store_home().is_some_and(|home| home.index() == index);
        let (is_over, was_home) = (command.is_over.clone(), is_home.clone());
        let is_over = move |ended: &Ended| is_over.as_ref().is_some_and(|is_over| is_over(ended));
        let (is_done, command) =
            (is_over.clone(), command.unless(move |it| is_over(it) || asks(it) && was_home()));
        loop {
            let ended = self.operator.request(request.clone(), &command, dice).await;
            if ended.is_ok() || is_done(&ended) || self.operator.failure().is_some() {
                return ended;
            }
            self.world.wait(Duration::MAX, LOOK_EVERY, || self.is_free(Subject::Home)).await;
            let _claim = self.claim_now(Subject::Home);
            self.operator.vacating.set(Some(index));
            if is_home() && self.relocate(dice).await.is_some() {
                self.world.trace().coverage().reach(Kind::Recovery, MOVES_FIRST);
            }
            self.operator.vacating.set(None);
            self.world.sim().sleep(dice.span(1, 10)).await;
        }
    }

    /// A file of settings is refused if it would turn the store off on its home, as on a worker that it does not name.
    /// The operator then adds that line.
    pub(super) async fn apply_beside_store(
        &self,
        request: Request,
        command: Command,
        dice: &mut Dice,
    ) -> Ended {
        let strands = |ended: &Ended| ended.error.contains(&format!("cannot place {STORE} on"));
        let (file, mut command) = (command.input.clone(), command.unless(strands));
        loop {
            let ended = self.operator.request(request.clone(), &command, dice).await;
            let home = self.operator.store_home().and_then(|home| node_id(&home));
            let Some(home) = home.filter(|_| strands(&ended)) else { return ended };
            let input = format!("{file}[node.'{home}'.services.{STORE}]\nrun = true\n");
            if input == command.input {
                // A move has named a home on which the store has not started yet.
                return ended;
            }
            command.input = input;
        }
    }

    /// If the target is removed meanwhile, the operator chooses another, or else cancels the move. They also cancel it
    /// if a refusal says so.
    async fn relocate(&self, dice: &mut Dice) -> Option<()> {
        let others = |home: &Machine| {
            Vec::from_iter(self.operator.members().into_iter().filter(|it| it.index() != home.index()))
        };
        let home = self.operator.store_home()?;
        let mut target = dice.pick(&others(&home))?;
        self.endanger([&home, &target], dice);
        loop {
            let words = format!("service move {STORE} --to {} --yes", node_id(&target)?);
            let request = Request::Home { machine: target.index() };
            let must_cancel = |ended: &Ended| ended.next.starts_with("cancel the interrupted move");
            let command = self.while_member(&target, words);
            let is_gone = command.is_over.clone();
            let command = command
                .unless(move |it| must_cancel(it) || is_gone.as_ref().is_some_and(|is_gone| is_gone(it)));
            let ended = self.operator.request(request, &command, dice).await;
            if ended.is_ok() || self.operator.failure().is_some() {
                return self.count(Operation::MoveService, &ended);
            }
            let home = self.operator.store_home()?;
            target = if must_cancel(&ended) { home } else { dice.pick(&others(&home)).unwrap_or(home) };
        }
    }

    /// A move is short, so the schedule's faults seldom meet it. Half of the moves get a fault of their own.
    fn endanger(&self, nodes: [&Machine; 2], dice: &mut Dice) {
        let (kind, machine, faults) = (dice.below(8), nodes[dice.below(2)].clone(), self.faults.clone());
        let (write, delay, length) = (1 + dice.below(WRITES_MAX) as u64, dice.span(0, 4), dice.span(1, 20));
        let world = self.world.clone();
        self.world.sim().spawn(async move {
            world.sim().sleep(delay).await;
            match kind {
                _ if world.is_healed() => {}
                0..3 => faults.cut_at_write(vec![machine], (write, &[]), length).await,
                3 => faults.full_disk(&machine, length).await,
                _ => {}
            }
        });
    }

    /// The first command that each alarm about the store names. `aside-store` ends with the names of the copies instead.
    pub fn steps_for_store(&self, report: &FleetReport) -> BTreeSet<String> {
        let alarms =
            report.nodes.iter().flat_map(|node| node.alarms.iter().map(move |it| (&node.node_id, it)));
        let steps = |(id, alarm): (&String, &NamedAlarm)| match alarm.text.rsplit_once(": ") {
            Some((_, copies)) if alarm.name.starts_with("aside-") => {
                let delete = |copy| format!("service set-aside {STORE} --node {id} --delete {copy} --yes");
                copies.split(", ").map(delete).collect()
            }
            _ => Vec::from_iter(advice::commands(&alarm.text).next()),
        };
        let alarms = alarms.filter(|(_, alarm)| is_about_store(&alarm.name));
        alarms.inspect(|(_, alarm)| self.operator.check_hold(&alarm.text)).flat_map(steps).collect()
    }

    /// Deleting copies does not change what the other alarms advise, but any other step may.
    pub async fn take_steps_for_store(self, steps: Vec<String>, mut dice: Dice) {
        let (deletions, others): (Vec<_>, Vec<_>) = steps.iter().partition(|words| words.contains(DELETE));
        for words in others.into_iter().take(1).chain(deletions) {
            self.take_step_for_store(words, &mut dice).await;
        }
    }

    /// Runs an alarm's command once. If it fails, the alarm stays, and a later report names the command again.
    async fn take_step_for_store(&self, words: &str, dice: &mut Dice) {
        let _claim = match self.claim_now(Subject::Home) {
            // The move that is under way ends its own alarm.
            None if words.starts_with("service move") => return,
            claim => claim,
        };
        let command = Command::new(words).once();
        let was_quiet = self.operator.is_quiet();
        let ended = match self.operator.new_home(words) {
            Some(home) => {
                self.operator.request(Request::Home { machine: home.index() }, &command, dice).await
            }
            None => self.operator.attempt(&command, dice).await,
        };
        if ended.is_ok() && words.contains(DELETE) {
            self.world.trace().coverage().reach(Kind::Recovery, DELETES_COPY);
        } else if !ended.is_ok() && was_quiet {
            self.operator.fail("an alarm's next step fails", format!("orama {words}: {}", ended.error));
        }
    }
}

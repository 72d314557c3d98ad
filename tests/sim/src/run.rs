//! One run: a cluster is set up, the schedule plays, the faults heal, the operator finishes, and the checks have the last word.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use orama_sim_kernel::Sim;
use serde::{Deserialize, Serialize};

use crate::checks::{CALM, Checks, Violation};
use crate::cluster::{Cluster, Programs};
use crate::coverage::Counts;
use crate::operations::{Operation, Operations};
use crate::operator::{Command, Operator};
use crate::raft::REGISTRY;
use crate::schedule::{Action, Dice, Epilogue, Schedule};
use crate::world::World;

/// From the last step until all faults have healed.
const AFTERMATH: Duration = Duration::from_secs(45);
const REPORT_EVERY: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// Two runs in which the same check fails count as the same failure.
    pub check: String,
    pub text: String,
    pub logs: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    pub failure: Option<Failure>,
    pub story: String,
    pub counts: Counts,
    /// Of every system call.
    pub digest: u64,
    pub virtual_seconds: u64,
}

/// Once in a process: see [`Sim::new`].
pub fn run(
    programs: Programs,
    seed: u64,
    nodes: usize,
    schedule: Schedule,
    is_verbose: bool,
) -> io::Result<Summary> {
    simulate(programs, seed, is_verbose, move |operator, checks, dice| {
        play(operator, checks, dice, nodes, schedule)
    })
}

/// Instead of a schedule, the cluster grows to `nodes`. Prints its measurements.
pub fn scale(programs: Programs, seed: u64, nodes: usize, is_verbose: bool) -> io::Result<Summary> {
    simulate(programs, seed, is_verbose, move |operator, checks, dice| {
        crate::scale::play(operator, checks, dice, nodes)
    })
}

fn simulate<F: Future<Output = Result<(), Violation>> + 'static>(
    programs: Programs,
    seed: u64,
    is_verbose: bool,
    play: impl FnOnce(Operator, Checks, Dice) -> F + 'static,
) -> io::Result<Summary> {
    let sim = Sim::new(seed)?;
    Ok(sim.clone().run(async move {
        let world = World::new(Cluster::start(&sim, &programs, seed % 16 < 8).await);
        let trace = world.trace();
        trace.set_verbose(is_verbose);
        let (checks, operator) = (Checks::start(&world.cluster, &world.ledger), Operator::new(&world));
        let play = sim.spawn(play(operator.clone(), checks.clone(), Dice::new(seed)));
        let found = || checks.first().or_else(|| operator.failure());
        world.wait(Duration::MAX, LOOK_EVERY, || play.is_finished() || found().is_some()).await;
        let violation = match found() {
            None => play.await.err(),
            found => found,
        };
        let failure = violation.map(|it| Failure {
            check: it.check.into(),
            logs: trace.last_lines(&it.hosts),
            text: it.text,
        });
        let (story, counts) = (trace.story(), trace.coverage().counts());
        Summary { failure, story, counts, digest: sim.digest(), virtual_seconds: sim.now().as_secs() }
    }))
}

/// Never returns. Shows the checks a report from time to time, also during the faults.
async fn monitor(operator: Operator, operations: Operations, checks: Checks) {
    let (sim, mut earlier) = (operator.world.sim(), BTreeSet::new());
    let mut following = sim.spawn(async {});
    loop {
        sim.sleep(REPORT_EVERY).await;
        let asked = sim.now();
        if let Some(report) = operator.report().await {
            checks.observe(&report, asked);
            // The operator follows an alarm about the store once two reports in a row have it, with no fault between.
            let steps = operations.steps_for_store(&report);
            let is_calm = !operator.world.ledger.has_fault_since(asked - REPORT_EVERY);
            let due = Vec::from_iter(steps.intersection(&earlier).cloned());
            if is_calm && !due.is_empty() && following.is_finished() {
                let dice = Dice::new(sim.random(u64::MAX));
                following = sim.spawn(operations.clone().take_steps_for_store(due, dice));
            }
            earlier = steps;
            // A key cannot return to a new owner's wallet before this step, which the alarm names.
            let mut alarms = report.nodes.iter().flat_map(|node| &node.alarms);
            if operator.world.until_healing(Duration::MAX).is_zero()
                && alarms.any(|alarm| alarm.name == "recovery-file")
                && report
                    .nodes
                    .iter()
                    .flat_map(|node| &node.custody)
                    .any(|key| key.k > 0 && key.reachable <= key.k)
            {
                operator.run(&Command::new("node export-recovery")).await;
            }
        }
    }
}

async fn play(
    operator: Operator,
    checks: Checks,
    mut dice: Dice,
    nodes: usize,
    schedule: Schedule,
) -> Result<(), Violation> {
    let (world, sim) = (&operator.world, operator.world.sim());
    let operations = Operations::new(&operator, nodes);
    let faults = operations.faults.clone();
    let (attendant, approves) = (operator.clone(), dice.one_in(2));
    let _attendant = sim.spawn(async move { attendant.attend(approves).await });
    operator.start_client();
    operations.set_up(schedule.workers, &mut dice).await;

    let _monitor = sim.spawn(monitor(operator.clone(), operations.clone(), checks.clone()));
    schedule.is_busy.then(|| sim.keep_hosts_busy());
    let start = sim.now();
    world.trace().step("the cluster is set up");
    world.heal_at(schedule.steps.last().map_or(start, |step| start + step.at + AFTERMATH));
    let mut tasks = Vec::new();
    for step in schedule.steps {
        sim.sleep((start + step.at).saturating_sub(sim.now())).await;
        let (faults, operations, dice) = (faults.clone(), operations.clone(), Dice::new(step.seed));
        tasks.push(sim.spawn(async move {
            match step.action {
                Action::Fault(fault) => faults.inflict(fault, dice).await,
                Action::Operation(operation) => operations.perform(operation, dice).await,
            }
        }));
    }
    sim.sleep(world.until_healing(Duration::MAX)).await;
    world.cluster.raft().lose_replies(REGISTRY, 0);
    world.trace().step("the faults have healed");
    for task in tasks {
        task.await;
    }
    world.trace().step("the operator has finished");
    let answer =
        async |report: &_| operations.answer_alarms(report, &mut Dice::new(sim.random(u64::MAX))).await;
    let settle = async || {
        operations.update_latecomers().await;
        operations.roll_back_restored(&mut Dice::new(sim.random(u64::MAX))).await;
        let report = async || operator.read("monitor report").await.ok();
        checks.settle(&report, &answer).await?;
        if operator.until_store_serves().await? {
            checks.settle(&report, &answer).await?;
        }
        Ok(())
    };
    let Some(epilogue) = schedule.epilogue else { return settle().await };
    settle().await?;
    sim.sleep(CALM).await;
    match epilogue {
        Epilogue::Operation(operation) => operations.perform(operation, dice).await,
        Epilogue::Absence => faults.keep_away(dice).await,
        Epilogue::SpoiltTrial => {
            let spoiler = sim.spawn(faults.spoil_trial());
            operations.perform(Operation::Finalize, dice).await;
            spoiler.await;
        }
        Epilogue::ResizedUpdate => {
            for operation in [Operation::Resize, Operation::Reboot, Operation::Finalize, Operation::Resize] {
                operations.perform(operation, Dice::new(dice.seed())).await;
            }
        }
    }
    settle().await
}

//! The scale run: a cluster grows, is updated and loses all power, with the checks on. It has no faults.
//! It measures one join at several sizes, and fails if that costs each node more in a larger cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use orama_protocol::update::RELEASE_PORT;
use orama_protocol::{AGENT_PORT, GUARDIAN_PORT};

use crate::checks::{Checks, Violation};
use crate::machine::Machine;
use crate::operations::{Operation, Operations};
use crate::operator::Operator;
use crate::schedule::Dice;

/// At which a join is measured, besides the last one.
const SIZES: [usize; 4] = [12, 25, 50, 100];
/// Between two measurements, so many join at once.
const BATCH: usize = 25;
/// The other nodes are workers.
const CONTROL_PLANE: usize = 5;
/// Longer than a join with its reshares and their sweeps. It includes what an idle cluster sends.
const WINDOW: Duration = Duration::from_secs(180);
/// How much more than at any smaller size a node may cost, as chance decides how many committees a join changes.
const TOLERANCE: f64 = 1.5;

type Costs = BTreeMap<&'static str, f64>;

pub(crate) async fn play(
    operator: Operator,
    checks: Checks,
    mut dice: Dice,
    nodes: usize,
) -> Result<(), Violation> {
    let (world, sim) = (&operator.world, operator.world.sim());
    let operations = Operations::new(&operator, 1);
    let settle =
        async || checks.settle(async || operator.read("monitor report").await.ok(), async |_| ()).await;
    operations.set_up(0, &mut dice).await;
    let mut smaller: Vec<(usize, Costs)> = Vec::new();
    let mut join = async |count: usize| {
        let tasks = Vec::from_iter((0..count).map(|_| {
            let (operations, machine, mut dice) =
                (operations.clone(), world.add_machine(), Dice::new(dice.seed()));
            sim.spawn(async move {
                operations.enroll(&machine, machine.index() >= CONTROL_PLANE, &mut dice).await
            })
        }));
        for task in tasks {
            task.await;
        }
        operator.failure().map_or(Ok(()), Err)
    };
    for size in SIZES.into_iter().filter(|size| *size < nodes).chain([nodes]) {
        while let present = world.in_use().len()
            && present + 1 < size
        {
            join(if present < CONTROL_PLANE { 1 } else { BATCH.min(size - 1 - present) }).await?;
            eprintln!("{} of {nodes} nodes have joined", world.in_use().len());
        }
        settle().await?;
        sim.sleep(WINDOW).await;
        let (began, before) = (sim.now(), totals(&operator));
        join(1).await?;
        sim.sleep((began + WINDOW).saturating_sub(sim.now())).await;
        let mut costs = totals(&operator);
        costs.iter_mut().for_each(|(name, cost)| *cost = (*cost - before[name]) / size as f64);
        let figures = Vec::from_iter(costs.iter().map(|(name, cost)| format!("{cost:.1} {name}")));
        println!("a join at {size} nodes, for each node: {}", figures.join(", "));
        smaller.iter().try_for_each(|earlier| compare(earlier, (size, &costs)))?;
        smaller.push((size, costs));
    }

    let began = sim.now();
    operations.perform(Operation::Finalize, Dice::new(dice.seed())).await;
    settle().await?;
    println!("{nodes} nodes: a release is rolled out and finalized in {} s", (sim.now() - began).as_secs());

    world.trace().step("all machines lose power");
    let machines = world.in_use();
    machines.iter().for_each(Machine::power_cut);
    sim.sleep(WINDOW).await;
    machines.iter().for_each(Machine::power_on);
    let began = sim.now();
    world.wait(WINDOW * 10, Duration::from_secs(1), || machines.iter().all(Machine::is_unlocked)).await;
    let unlocked = sim.now() - began;
    let settled = unlocked + settle().await?;
    println!(
        "{nodes} nodes: after a total power loss all are unlocked in {} s, and settled in {} s",
        unlocked.as_secs(),
        settled.as_secs()
    );
    Ok(())
}

/// By port, so that the guardians' many bytes hide no growth elsewhere. Raft is a model, and sends nothing.
fn totals(operator: &Operator) -> Costs {
    let sent = |port| operator.world.sim().bytes_on_port(port) as f64 / 1000.0;
    let writes = operator.world.in_use().iter().map(|machine| machine.header_writes().count).sum::<u64>();
    let ports = [AGENT_PORT, RELEASE_PORT, GUARDIAN_PORT].map(sent);
    let others = operator.world.sim().stats().network_bytes as f64 / 1000.0 - ports.iter().sum::<f64>();
    Costs::from([
        ("header writes", writes as f64),
        ("kB with gateways", ports[0] + others),
        ("kB between agents", ports[1]),
        ("kB with guardians", ports[2]),
    ])
}

fn compare((earlier, before): &(usize, Costs), (size, costs): (usize, &Costs)) -> Result<(), Violation> {
    let Some((name, cost)) = costs.iter().find(|(name, cost)| **cost > TOLERANCE * before[*name]) else {
        return Ok(());
    };
    let text = format!(
        "a join costs each of {size} nodes {cost:.1} {name}, and each of {earlier} only {:.1}",
        before[name]
    );
    Err(Violation { check: "scale", text, hosts: Vec::new() })
}

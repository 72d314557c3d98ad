//! A self-hosted cluster of processes under a seeded schedule of faults, while a client on every node writes to rqlite,
//! and another to a service whose data has one copy. After each round the faults heal and the cluster is checked.
//! The seed fixes the schedule, not the timing. `cargo xtask chaos` sets the variables below; without them the rounds
//! of [`GATE`] run, a move, a deployment, a restore and the loss of the store's home.

mod checks;
pub mod clients;
pub mod cluster;
mod faults;
mod health;
mod home;
mod page;
mod rotation;
pub mod schedule;
mod store;
mod tally;

use std::time::{Duration, Instant};

use cluster::Cluster;
use schedule::{Round, Schedule};

const NODES: usize = 6;
/// Seeds, and how many rounds of each. Between them they have every kind of fault; `rolling_update` has the update, and
/// `rotation` a rotation and a succession.
const GATE: [(u64, usize); 2] = [(3, 4), (9, 3)];

#[test]
fn a_cluster_keeps_its_writes_and_recovers_from_every_fault() {
    let number = |name: &str| {
        let text = std::env::var(format!("ORAMA_CHAOS_{name}")).ok()?;
        Some(text.parse::<u64>().unwrap_or_else(|_| panic!("ORAMA_CHAOS_{name} is no number: {text:?}")))
    };
    let Some(seed) = number("SEED") else {
        let mut cluster = Cluster::start("chaos", NODES);
        for (seed, rounds) in GATE {
            cluster.endure(seed, Schedule::new(seed, NODES).take(rounds));
        }
        let moves = Round::Move { step: 1, cuts_target: false, after_ms: 1500 };
        cluster.endure(
            GATE[1].0,
            [moves, Round::Deploy { cut: 1, after_ms: 1500 }, Round::Restore(1)].into_iter(),
        );
        // The rounds replace a dead home from a backup. This one has none.
        cluster.replace(cluster.place_of_home(), true);
        cluster.check();
        return cluster.summarize();
    };
    let nodes = number("NODES").map_or(NODES, |nodes| nodes as usize);
    let mut cluster = Cluster::start("chaos", nodes);
    let end = Instant::now() + Duration::from_secs(60 * number("MINUTES").unwrap_or(1));
    cluster.endure(seed, schedule::with_deployments(seed, nodes).take_while(|_| Instant::now() < end));
    cluster.summarize();
}

impl Cluster {
    fn endure(&mut self, seed: u64, rounds: impl Iterator<Item = Round>) {
        let mut turns = [0_u64; 3];
        for (number, mut round) in (1..).zip(rounds) {
            // Every other leave, dismissal and restore strikes the store's home, beginning with the first.
            let mut aim = |kind: usize, node: &mut usize| {
                turns[kind] += 1;
                *node = if turns[kind] % 2 == 1 { self.place_of_home() } else { *node };
            };
            match &mut round {
                Round::Replace { node, dead } => aim(usize::from(*dead), node),
                Round::Restore(node) => aim(2, node),
                _ => {}
            }
            self.note(format!("seed {seed}, round {number}: {round:?}"));
            self.tally.count(seed, &round);
            self.write_to_registry();
            let must_not_restart = round.spares_processes().then(|| self.restarts.clone());
            match round {
                Round::Faults { faults, seconds } => self.suffer(&faults, Duration::from_secs(seconds)),
                // The seed decides whether there is a backup, and later dismissals take turns.
                Round::Replace { node, dead: true }
                    if node == self.place_of_home() && seed % 2 != turns[1] / 2 % 2 =>
                {
                    self.replace_home_from_backup();
                }
                Round::Replace { node, dead } => self.replace(node, dead),
                Round::Update => self.update(),
                Round::Rotate { cut, after_ms } => {
                    self.rotate_through_power_cut(&cut, Duration::from_millis(after_ms));
                }
                Round::Move { step, cuts_target, after_ms } => {
                    self.move_through_power_cut(step, cuts_target, Duration::from_millis(after_ms));
                }
                Round::Deploy { cut, after_ms } => {
                    self.deploy_through_power_cut(cut, Duration::from_millis(after_ms))
                }
                Round::Succeed => self.succeed(),
                Round::Restore(node) => self.restore_snapshot(node),
            }
            self.check();
            if let Some(before) = must_not_restart {
                assert_eq!(self.restarts, before, "a slow or isolated node restarted a service");
            }
        }
    }
}

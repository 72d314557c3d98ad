//! What a run has survived, as one line whose numbers can be summed over many runs.

use std::collections::BTreeSet;

use super::schedule::{Fault, Round};

#[derive(Default)]
pub struct Tally {
    seeds: BTreeSet<u64>,
    rounds: usize,
    faults: usize,
    /// Those of the faults that cut the power, of however many nodes.
    power_cuts: usize,
    replacements: usize,
    updates: usize,
    rotations: usize,
    successions: usize,
    moves: usize,
    deployments: usize,
}

impl Tally {
    pub fn count(&mut self, seed: u64, round: &Round) {
        self.seeds.insert(seed);
        self.rounds += 1;
        match round {
            Round::Faults { faults, .. } => {
                self.faults += faults.len();
                self.power_cuts += faults.iter().filter(|fault| matches!(fault, Fault::PowerCut(_))).count();
            }
            Round::Replace { .. } => self.replacements += 1,
            Round::Restore(_) => self.faults += 1,
            Round::Move { .. } => {
                (self.moves, self.faults, self.power_cuts) =
                    (self.moves + 1, self.faults + 1, self.power_cuts + 1);
            }
            Round::Deploy { .. } => {
                (self.deployments, self.faults, self.power_cuts) =
                    (self.deployments + 1, self.faults + 1, self.power_cuts + 1);
            }
            Round::Update => self.updates += 1,
            Round::Rotate { .. } => self.rotations += 1,
            Round::Succeed => self.successions += 1,
        }
    }

    pub fn line(&self, writes: usize, stored: usize) -> String {
        let Self {
            seeds,
            rounds,
            faults,
            power_cuts,
            replacements,
            updates,
            rotations,
            successions,
            moves,
            deployments,
        } = self;
        format!(
            "chaos passed: seeds={} rounds={rounds} faults={faults} power_cuts={power_cuts} \
             replacements={replacements} updates={updates} rotations={rotations} successions={successions} \
             moves={moves} deployments={deployments} writes={writes} stored={stored}",
            seeds.len()
        )
    }
}

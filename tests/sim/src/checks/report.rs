//! Checks that a fleet report agrees with every fact that has held for [`NOTICE`], even during faults.
//! `healed` checks the rest of the report once the cluster has settled.

use std::collections::BTreeMap;
use std::time::Duration;

use orama_protocol::gateway::{FleetReport, NodeReport};

use super::world::{Node, World};
use super::{Verdict, Violation, require};
use crate::ledger::{Harm, Outcome, Request};

pub const NOTICE: Duration = Duration::from_secs(60);
pub const JUDGED: &str = "report judged while a node is down";

#[derive(PartialEq, Eq)]
enum State {
    Off,
    Locked,
    Running { version: String },
}

/// Each node's state and the time when it began, keyed by the node's volume.
#[derive(Default)]
pub struct Timeline(BTreeMap<[u8; 16], (State, Duration)>);

impl Timeline {
    pub fn sample(&mut self, world: &World) {
        for node in &world.nodes {
            let state = match (node.live.is_on, node.live.is_unlocked) {
                (false, _) => State::Off,
                (true, false) => State::Locked,
                (true, true) => State::Running { version: node.live.version.clone() },
            };
            if self.0.get(&node.volume).is_none_or(|(known, _)| *known != state) {
                self.0.insert(node.volume, (state, world.now));
            }
        }
    }

    /// Returns the node's state, unless it is too recent to appear in a report requested at `asked`.
    fn known(&self, node: &Node, asked: Duration) -> Option<&State> {
        self.0.get(&node.volume).filter(|(_, since)| *since + NOTICE <= asked).map(|(state, _)| state)
    }

    /// Returns [`JUDGED`] if a node was down, for the coverage.
    pub fn check(
        &self,
        world: &World,
        report: &FleetReport,
        asked: Duration,
    ) -> Result<Option<&'static str>, Violation> {
        let mut judged = None;
        for node in world
            .enrolled()
            .filter(|it| world.removals(it).next().is_none() && !world.suffers(it, Harm::Lying))
        {
            let has_joined = world.entries.iter().any(|entry| {
                matches!(entry.request, Request::Enroll { machine, .. } if machine == node.machine)
                    && entry.outcome == Outcome::Accepted
                    && entry.ended <= Some(asked)
            });
            let said = report.nodes.iter().find(|it| it.node_id == node.id);
            require!(said.is_some() || !has_joined, "report", [node], "the report leaves out {node}");
            if let Some((said, state)) = said.zip(self.known(node, asked)) {
                check_state(world, node, said, state, asked)?;
                self.check_guardians(world, node, said, asked)?;
                judged = judged.or(matches!(state, State::Off | State::Locked).then_some(JUDGED));
            }
        }
        Ok(judged)
    }

    /// Checks the reported number of reachable guardians, from which the warnings about a key are derived.
    fn check_guardians(&self, world: &World, node: &Node, said: &NodeReport, asked: Duration) -> Verdict {
        let Some(key) = said.custody.as_ref().filter(|it| it.generation == node.generation()) else {
            return Ok(());
        };
        let guardians = node.holders().filter_map(|holder| world.node(&holder.node_id));
        let on = guardians.filter(|it| self.known(it, asked) != Some(&State::Off)).count();
        let counted = usize::from(key.reachable);
        require!(
            counted <= on,
            "report",
            [node],
            "{counted} guardians of {node} are reported, and {on} are on"
        );
        Ok(())
    }
}

fn check_state(world: &World, node: &Node, said: &NodeReport, state: &State, asked: Duration) -> Verdict {
    let wrong = match state {
        State::Off if said.reachable || said.healthy => "is off, and is reported as up",
        State::Locked if said.healthy => "is locked, and is reported as healthy",
        State::Running { version } if said.healthy && said.version != *version => {
            "is reported with another release"
        }
        State::Running { .. }
            if !said.reachable && !world.is_disturbed_since(asked.saturating_sub(NOTICE)) =>
        {
            "runs undisturbed, and is reported as unreachable"
        }
        State::Off | State::Locked | State::Running { .. } => return Ok(()),
    };
    Err(Violation::new("report", [node], format!("{node} {wrong}: {}", said.detail)))
}

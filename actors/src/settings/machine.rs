//! Compares the owner's settings with what the node uses, and decides what to publish, try, store and report.
//! This module does no I/O. `keeper` decides for the network and the node's own values, `profile` for one
//! service, and `list` which services there are.
//!
//! ```text
//! settings ─► valid ─► waiting ─► trial ─► confirmed ─► stored: done
//!               └─► refused │       └─► reverted
//!                           └─ it failed on another node ─► stopped
//! ```

use std::collections::BTreeMap;

use orama_config::settings::Settings;
use orama_protocol::trials::Trial;

use super::change::{Changes, Runs};
use super::keeper::{Keeper, NetworkReport};
use super::latest::Latest;
use super::profile::{Profile, ProfileReport};

#[derive(Clone)]
pub(super) struct Machine {
    /// The network's state, or `None` if the settings apply only to profiles.
    pub keeper: Option<Keeper>,
    /// The node's list of services, the release's first.
    pub profiles: Vec<Profile>,
    /// The sequence numbers of the settings and of the records whose declarations the list follows.
    pub listed_for: (u64, BTreeMap<String, u64>),
    /// The declared services that are not on the list, each with the reason.
    pub unlisted: BTreeMap<String, String>,
}

/// The actions of one step. Each report is published after its files are written.
#[derive(Default)]
pub(super) struct Plan {
    /// The effective settings for this node.
    pub settings: Option<Settings>,
    pub changes: Changes,
    pub network: Option<NetworkReport>,
    pub profiles: Vec<ProfileReport>,
}

impl Machine {
    /// Takes in the outcomes of trials and plans the next actions; repeating a step changes nothing. Newer
    /// settings do not interrupt a trial. They are applied once it has ended on a network or profile that is
    /// known to work.
    pub fn step(&mut self, latest: &Latest, node_id: &str, is_worker: bool, runs: &Runs) -> Plan {
        let is_running = |trial: &Trial| runs.get(trial).is_some_and(|run| run.outcome.is_none());
        let ended = |trial: &Trial| runs.get(trial).and_then(|run| Some((&run.change, run.outcome.clone()?)));
        let (mut plan, mut changes) = (Plan::default(), Vec::new());
        if let Some(keeper) = &mut self.keeper {
            let settings = plan.settings.insert(keeper.resolve(latest, node_id));
            if let Some((change, outcome)) = ended(&Trial::Network) {
                keeper.conclude(change, outcome);
            }
            if !is_running(&Trial::Network) {
                let (report, change) = keeper.plan(latest, settings);
                plan.network = Some(report);
                changes.extend(change);
            }
        }
        for profile in &mut self.profiles {
            let trial = Trial::Profile(profile.name().into());
            if let Some((change, outcome)) = ended(&trial) {
                profile.conclude(change, outcome);
            }
            if !is_running(&trial) {
                let (report, change) = profile.plan(latest, node_id, is_worker);
                plan.profiles.push(report);
                changes.extend(change);
            }
        }
        plan.changes = changes.into_iter().map(|change| (change.trial(), change)).collect();
        plan
    }
}

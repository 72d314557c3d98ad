//! On which nodes each service runs. A service that is turned off is stopped at once, and keeps its data.

use std::collections::{BTreeMap, BTreeSet};

use orama_config::settings::Settings;
use orama_config::settings::services::Service;

use super::{Latest, Shipped};
use crate::facts::Facts;
use crate::services::{ServicesActor, StartService, StopService};
use crate::supervise::Link;

const ALARM: &str = "services";

/// Every service of the release, and why it cannot be turned off.
type Pinned = BTreeMap<String, Option<String>>;

/// By service: whether it runs, and the nodes where the opposite holds.
#[derive(Default, PartialEq)]
pub struct Placement(BTreeMap<String, (bool, BTreeSet<String>)>);

impl Placement {
    fn of(settings: &Settings, pinned: &Pinned) -> Self {
        let named: BTreeSet<&String> =
            settings.members.values().flatten().chain(settings.node.keys()).collect();
        let place = |(name, _): (&String, _)| {
            let runs = |node_id: &str| settings.service_on(node_id, name).run != Some(false);
            let usual = runs("");
            let others = named.iter().filter(|node_id| runs(node_id) != usual);
            (name.clone(), (usual, others.map(|node_id| (*node_id).clone()).collect()))
        };
        Self(pinned.iter().filter(|(_, why)| why.is_none()).map(place).collect())
    }

    pub fn runs_on(&self, node_id: &str, service: &str) -> bool {
        self.0.get(service).is_none_or(|(usual, others)| *usual != others.contains(node_id))
    }
}

pub(super) fn pinned(shipped: &[Shipped]) -> Pinned {
    let off = Service { run: Some(false), ..Service::default() };
    let policies = || shipped.iter().map(|shipped| &*shipped.policy);
    let why = |policy: &orama_policy::Policy| {
        let mut users = policies().filter(|other| other.after.contains(&policy.name));
        let user = users.find(|other| off.check_placement(other).is_err());
        let needed = user.map(|user| format!("cannot turn off {}: {} needs it", policy.name, user.name));
        off.check_placement(policy).err().or(needed)
    };
    policies().map(|policy| (policy.name.clone(), why(policy))).collect()
}

pub(super) fn follow(facts: &Facts, services: &Link<ServicesActor>, pinned: Pinned) {
    let at_boot = pinned.clone();
    facts.on_volume_ready(move |facts| publish(facts, &at_boot));
    let (facts, services, mut changes) = (facts.clone(), services.clone(), facts.statements().changes());
    actix_rt::spawn(async move {
        while changes.changed().await.is_ok() {
            let before: Vec<bool> = pinned.keys().map(|name| facts.runs_here(name)).collect();
            publish(&facts, &pinned);
            for (name, ran) in pinned.keys().cloned().zip(before) {
                let told = match (ran, facts.runs_here(&name)) {
                    (true, false) => services.tell(StopService { name }),
                    (false, true) => services.tell(StartService { name }),
                    (true, true) | (false, false) => Ok(()),
                };
                if told.is_err() {
                    facts.raise_alarm("cannot start or stop a service as the settings say; reboot this node");
                }
            }
        }
    });
}

fn publish(facts: &Facts, pinned: &Pinned) {
    let Some(Latest { settings, .. }) = Latest::of(facts) else { return };
    facts.set_placement(Placement::of(&settings, pinned));
    let node_id = facts.variables().map(|variables| variables.node_id).unwrap_or_default();
    let own = settings.for_node(&node_id, Default::default()).services.0;
    // Turning off a service before the release that brings it is no mistake.
    match own.iter().find(|(name, service)| !pinned.contains_key(*name) && service.run != Some(false)) {
        Some((name, _)) => {
            let next = "change [services] with `orama config apply`, or install the release that has it";
            facts.set_alarm(
                ALARM,
                &format!("the settings name {name}, which is no service of this node; {next}"),
            );
        }
        None => facts.clear_alarm(ALARM),
    }
}

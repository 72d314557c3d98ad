//! The trial of a newly installed release. This module gathers the evidence that `machine` judges, and
//! updates the boot entry. Once the node has been healthy for a minute, the boot counter is removed. A node
//! that does not become healthy in time reboots, and after three such boots the boot loader rolls back to the
//! previous release.

mod machine;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use orama_protocol::agent::ServiceState;
use orama_protocol::update::Serving;

pub use self::machine::RELEASE_CHECK;
use self::machine::{Evidence, Health, Judge, Verdict, network};
use super::Inputs;
use crate::describe;
use crate::service::replicas::has_fork_alarm;
use crate::shared::facts::{LocalImages, LocalNode, ServiceProfiles, ServiceStates};
use crate::shared::lifecycle::machine::Phase;
use crate::shared::supervise::Link;
use crate::update::{GetExcused, TrialPassed, UpdateActor, readiness};
use crate::wg::{GetWireguard, WgActor};

/// The number of boots in which a long wait does not use up a try. The bound ensures that a node that waits
/// in vain, and is power-cycled repeatedly, rolls back in the end.
const FREE_BOOTS: u32 = 8;

/// The boot entry of the release on trial, and the machine that it has booted.
pub trait BootEntry: Send + Sync {
    fn name(&self) -> &str;
    /// Returns how often the release has booted, including this boot.
    fn boots(&self) -> u32;
    /// Updates the entry's boot counter. This function blocks, and repeating it is harmless.
    fn count(&self, count: Count) -> Result<(), String>;
    /// Returns whether another entry would boot once the tries are used up. This function blocks.
    fn has_other(&self) -> Result<bool, String>;
    /// Returns whether the uplink is known to carry packets both ways, assuming that it has an address.
    fn has_link(&self) -> bool;
    /// Begins an orderly reboot.
    fn reboot(&self, why: String) -> Result<(), String>;
}

/// How the boot loader is to count this boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Count {
    Good,
    AsTry,
    NotAsTry,
}

pub struct ReleaseTrial {
    entry: Arc<dyn BootEntry>,
    update: Link<UpdateActor>,
    wg: Link<WgActor>,
    pause: Duration,
    /// The trial's state, or `None` once it has ended. It survives a restart of the actor, so a panic gives
    /// an unhealthy release no extra time.
    judge: Cell<Option<Judge>>,
}

impl ReleaseTrial {
    /// `limit` is how long the node may be unhealthy. `pause` is the real time between checks, and each check
    /// counts as [`RELEASE_CHECK`].
    pub fn new(
        entry: Arc<dyn BootEntry>,
        update: Link<UpdateActor>,
        wg: Link<WgActor>,
        limit: Duration,
        pause: Duration,
    ) -> Self {
        Self { entry, update, wg, pause, judge: Cell::new(Some(Judge::new(limit))) }
    }

    pub(super) async fn run(&self, inputs: &Inputs) {
        while let Some(mut judge) = self.judge.get() {
            tokio::time::sleep(self.pause).await;
            let (health, why) =
                if is_all_stopped(&inputs.node, &inputs.profiles, &inputs.images, &inputs.states) {
                    (Health::WaitsForOwner, "all services are stopped".into())
                } else if has_fork_alarm(&inputs.alarms) {
                    (Health::WaitsForOwner, "a replica has forked".into())
                } else if let Some(why) = inputs.copies.hold_for_owner() {
                    (Health::WaitsForOwner, why)
                } else {
                    self.gather(inputs).await.judge()
                };
            let has_ended = match judge.step(health) {
                Some(verdict) => self.execute(verdict, &why).await,
                None => false,
            };
            // Store the state only now, so that a verdict is repeated if a panic interrupts it.
            self.judge.set((!has_ended).then_some(judge));
        }
    }

    async fn gather(&self, inputs: &Inputs) -> Evidence {
        let (node, services) =
            (inputs.node.get(), judged_services(&inputs.profiles, &inputs.images, &inputs.states));
        let excused = self.update.ask(GetExcused).await.unwrap_or_default();
        let peers = self.wg.ask(GetWireguard).await.ok().and_then(Result::ok).map(|mesh| mesh.peers);
        let network = network(node.network_up, &peers.unwrap_or_default(), || self.entry.has_link());
        let unready =
            services.iter().filter(|(name, it)| **it == Serving::Unready && !excused.sick.contains(name));
        let unready: Vec<String> = unready.map(|(name, _)| name.clone()).collect();
        let elsewhere = match node.phase == Phase::Running && !unready.is_empty() {
            true => readiness::ask_peers(&inputs.node, &unready).await,
            false => BTreeMap::new(),
        };
        Evidence { phase: node.phase, reason: node.reason, network, services, excused, elsewhere }
    }

    /// Acts on the verdict, and returns whether the trial has ended.
    async fn execute(&self, verdict: Verdict, why: &str) -> bool {
        let name = self.entry.name();
        match verdict {
            Verdict::Waiting => {
                if self.entry.boots() <= FREE_BOOTS && self.count(Count::NotAsTry).await {
                    tracing::warn!("the node is waiting ({why}): this boot does not count as a try");
                }
                false
            }
            Verdict::Resumed => {
                self.count(Count::AsTry).await;
                false
            }
            // A failed write is retried at the next check, since a node that stays on trial accepts no
            // further release.
            Verdict::Good => {
                let is_good = self.count(Count::Good).await;
                if is_good {
                    tracing::info!("image {name} is good");
                    let _ = self.update.ask(TrialPassed).await;
                }
                is_good
            }
            // The first release on a disk has nothing to roll back to, and may still become healthy.
            Verdict::Failed if self.on_disk(|entry| entry.has_other()).await != Ok(true) => false,
            Verdict::Failed => {
                self.count(Count::AsTry).await;
                self.entry.reboot(format!("image {name} is on trial and unhealthy: {why}")).is_ok()
            }
        }
    }

    /// Updates the boot counter, and returns false if that failed.
    async fn count(&self, count: Count) -> bool {
        let (name, counted) = (self.entry.name(), self.on_disk(move |entry| entry.count(count)).await);
        counted
            .inspect_err(|why| tracing::warn!("cannot change the boot entry of image {name}: {why}"))
            .is_ok()
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn BootEntry) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let entry = Arc::clone(&self.entry);
        orama_runtime::blocking(move || work(&*entry)).await.map_err(|error| describe(&error))?
    }
}

/// Returns the services that count for the trial. Only a command stops a service, so a stopped one says
/// nothing about the release. Nor does one whose image is missing. A declared service that the release refuses counts on
/// every node, wherever it is placed.
fn judged_services(
    profiles: &ServiceProfiles,
    images: &LocalImages,
    states: &ServiceStates,
) -> BTreeMap<String, Serving> {
    let services = states
        .services()
        .into_iter()
        .filter(|(name, service)| service.state != ServiceState::Stopped && !images.lacks_image(name));
    let displaced = profiles.displaced().into_iter().map(|name| (name, Serving::Down));
    services.map(|(name, service)| (name, Serving::of(&service))).chain(displaced).collect()
}

/// Returns whether every service is stopped, in which case the trial cannot show that the release works.
fn is_all_stopped(
    node: &LocalNode,
    profiles: &ServiceProfiles,
    images: &LocalImages,
    states: &ServiceStates,
) -> bool {
    node.get().phase == Phase::Running
        && !states.services().is_empty()
        && judged_services(profiles, images, states).is_empty()
}

#[cfg(test)]
mod tests;

//! Starts the settings and trials actors, and connects them to each other and to the machine.

use std::rc::Rc;
use std::sync::Arc;

use orama_actors::settings::{self, Keeper, Network, Shipped};
use orama_actors::shared::ports::BootPartition;
use orama_actors::trials::{self, MeshPeers, ReleaseTrial};
use orama_config::Config;
use orama_config::network::Mode;
use orama_uplink::Uplink;

use super::ActorParts;
use crate::platform::System;
use crate::settings::Interface;
use crate::timings::Timings;
use crate::trial::CountedEntry;

impl ActorParts {
    pub(super) fn start_settings(
        &self,
        (keeper, partition): (Keeper, Option<Arc<dyn BootPartition>>),
        shipped: &[Shipped],
        uplink: Option<Uplink>,
        release: Option<ReleaseTrial>,
        timings: Timings,
    ) {
        let (registry, facts, limit) = (&self.registry, &self.registry.facts, timings.network_trial);
        let mut settings =
            settings::Setup::new(facts, &registry.services, Some(keeper), shipped, self.volume.root());
        let network = |uplink| {
            Network::new(Rc::new(Interface(uplink)), self.console.clone(), registry.wg.clone(), limit)
        };
        (settings.partition, settings.network) = (partition, uplink.map(network));
        let (links, peers) = ((&registry.settings, &registry.trials), MeshPeers::from(facts));
        trials::start(links, settings, peers, timings.profile_trial, release, &registry.restarts);
    }

    /// Returns the trial of the running release, or `None` if it is not on trial.
    pub(super) fn release_trial(
        &self,
        system: &System,
        config: &Config,
        timings: Timings,
    ) -> Option<ReleaseTrial> {
        let (registry, is_static) = (&self.registry, matches!(config.network.mode, Mode::Static(_)));
        let entry =
            CountedEntry::pending(system.esp.clone()?, &system.root_hash, is_static, registry.boot.clone())?;
        let (update, wg) = (registry.update.clone(), registry.wg.clone());
        Some(ReleaseTrial::new(Arc::new(entry), update, wg, config.update.trial(), timings.trial_check))
    }
}

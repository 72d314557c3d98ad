//! Starts the settings and trials actors, and connects them to each other and to the machine.

use std::rc::Rc;
use std::sync::Arc;

use orama_actors::settings::{self, BootPartition, Keeper, Network, SettingsActor, Shipped};
use orama_actors::supervise::{Link, supervise_forever};
use orama_actors::trials::{self, MeshPeers, ReleaseTrial, TrialsActor};
use orama_config::Config;
use orama_config::network::Mode;
use orama_uplink::Uplink;

use super::Actors;
use crate::platform::System;
use crate::settings::Interface;
use crate::timings::Timings;
use crate::trial::CountedEntry;

impl Actors {
    /// Before the volume is ready, so that the settings are in effect before any service starts.
    pub(super) fn start_settings(
        &self,
        (keeper, partition): (Keeper, Option<Arc<dyn BootPartition>>),
        shipped: &[Shipped],
        uplink: Option<Uplink>,
        release: Option<ReleaseTrial>,
        timings: Timings,
    ) {
        let (registry, runs, link) = (&self.registry, tokio::sync::watch::Sender::default(), Link::default());
        let (facts, root) = (&registry.facts, self.volume.root());
        let mut settings =
            settings::Setup::attach(facts, &registry.services, Some(keeper), shipped, root, runs.subscribe());
        settings.partition = partition;
        settings.network = uplink.map(|uplink| {
            Network::new(
                Rc::new(Interface(uplink)),
                Arc::clone(&self.console),
                registry.wg.clone(),
                timings.network_trial,
            )
        });
        let mut trials = trials::Setup::new(
            &settings,
            link.clone(),
            runs,
            MeshPeers(facts.clone()),
            timings.profile_trial,
        );
        trials.release = release;
        let (settings, trials, book) = (Rc::new(settings), Rc::new(trials), &registry.restarts);
        supervise_forever("settings", &link, book, move || SettingsActor::new(Rc::clone(&settings)));
        supervise_forever("trials", &Link::default(), book, move || TrialsActor::new(Rc::clone(&trials)));
    }

    /// `None` unless the running release is on trial.
    pub(super) fn release_trial(
        &self,
        system: &System,
        config: &Config,
        timings: Timings,
    ) -> Option<ReleaseTrial> {
        let (registry, is_static) = (&self.registry, matches!(config.network.mode, Mode::Static(_)));
        let entry = Arc::new(CountedEntry::pending(system.esp.clone()?, is_static, registry.boot.clone())?);
        let (update, wg) = (registry.update.clone(), registry.wg.clone());
        Some(ReleaseTrial::new(entry, update, wg, config.update.trial(), timings.trial_check))
    }
}

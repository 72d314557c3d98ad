//! The facts that come from the owner's statements: the settings, and whether the release is finalized. Their actors
//! publish them on `Load`, before `volume_ready` turns true.

use std::sync::{Arc, Mutex};

use orama_config::settings::Settings;
use orama_protocol::statement::SettingsInUse;
use tokio::sync::watch;

use super::publisher::{self, Publisher};
use crate::shared::supervise::lock;

/// A handle to the owner's decisions.
#[derive(Clone, Default)]
pub struct OwnerDecisions(Arc<Inner>);

#[derive(Default)]
struct Inner {
    settings: watch::Sender<Arc<Settings>>,
    in_use: Mutex<SettingsInUse>,
    finalized: watch::Sender<bool>,
}

impl OwnerDecisions {
    /// Returns the settings with all layers resolved for this node.
    pub fn settings(&self) -> Arc<Settings> {
        Arc::clone(&self.0.settings.borrow())
    }

    pub fn watch_settings(&self) -> watch::Receiver<Arc<Settings>> {
        self.0.settings.subscribe()
    }

    pub(crate) fn publish_settings(&self, _: Publisher<publisher::Settings>, settings: Settings) {
        self.0.settings.send_replace(Arc::new(settings));
    }

    pub fn settings_in_use(&self) -> SettingsInUse {
        lock(&self.0.in_use).clone()
    }

    pub(crate) fn publish_settings_in_use(&self, _: Publisher<publisher::Settings>, in_use: SettingsInUse) {
        *lock(&self.0.in_use) = in_use;
    }

    /// Returns whether the running release is finalized: no node can roll back, so irreversible migrations
    /// may run.
    pub fn finalized(&self) -> bool {
        *self.0.finalized.borrow()
    }

    pub fn watch_finalized(&self) -> watch::Receiver<bool> {
        self.0.finalized.subscribe()
    }

    pub(crate) fn publish_finalized(&self, _: Publisher<publisher::Finalize>, finalized: bool) {
        self.0.finalized.send_if_modified(|known| std::mem::replace(known, finalized) != finalized);
    }
}

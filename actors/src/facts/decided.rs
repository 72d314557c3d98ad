//! The facts that come from the owner's decisions: statements, settings, and whether the release is
//! finalized. Their actors publish them on `Load`, before `volume_ready` turns true.

use std::sync::{Arc, Mutex};

use orama_config::settings::Settings;
use orama_protocol::statement::SettingsInUse;
use orama_wallet::Address;
use orama_wallet::owner::Owner;
use tokio::sync::watch;

use super::{Facts, Secrets};
use crate::ledger::Statements;
use crate::supervise::lock;

type Loader = Box<dyn Fn(&Facts) + Send>;

#[derive(Default)]
pub(super) struct Decided {
    statements: Statements,
    secrets: Secrets,
    settings: watch::Sender<Arc<Settings>>,
    in_use: Mutex<SettingsInUse>,
    finalized: watch::Sender<bool>,
    successions: Mutex<Option<String>>,
    /// Callbacks for when the volume becomes ready. Only `compat` and users of earlier releases' API add any.
    loaders: Mutex<Vec<Loader>>,
}

impl Facts {
    pub fn statements(&self) -> &Statements {
        &self.0.decided.statements
    }

    /// Returns the current owner, by following the successions from the founder's `wallet`. This also works
    /// while the node is locked.
    pub fn owner(&self, wallet: Address) -> Owner {
        let successions = lock(&self.0.decided.successions).clone();
        crate::admission::following(wallet, successions.as_deref())
    }

    /// Stores a copy of the header's successions. Every actor that reads or writes them there calls this.
    pub fn set_successions(&self, successions: Option<String>) {
        *lock(&self.0.decided.successions) = successions;
    }

    pub fn secrets(&self) -> &Secrets {
        &self.0.decided.secrets
    }

    /// Returns the settings with all layers resolved for this node.
    pub fn settings(&self) -> Arc<Settings> {
        Arc::clone(&self.0.decided.settings.borrow())
    }

    pub fn watch_settings(&self) -> watch::Receiver<Arc<Settings>> {
        self.0.decided.settings.subscribe()
    }

    /// Written by the settings actor.
    pub fn set_settings(&self, settings: Settings) {
        self.0.decided.settings.send_replace(Arc::new(settings));
    }

    pub fn settings_in_use(&self) -> SettingsInUse {
        lock(&self.0.decided.in_use).clone()
    }

    /// Written by the settings actor.
    pub fn set_settings_in_use(&self, in_use: SettingsInUse) {
        *lock(&self.0.decided.in_use) = in_use;
    }

    /// Returns whether the running release is finalized: no node can roll back, so irreversible migrations
    /// may run.
    pub fn finalized(&self) -> bool {
        *self.0.decided.finalized.borrow()
    }

    pub fn watch_finalized(&self) -> watch::Receiver<bool> {
        self.0.decided.finalized.subscribe()
    }

    /// Written by the statements actor.
    pub fn set_finalized(&self, finalized: bool) {
        self.0.decided.finalized.send_if_modified(|known| std::mem::replace(known, finalized) != finalized);
    }

    /// Runs `load` whenever the volume becomes ready, after the statements are read and before watchers are
    /// notified. It exists for code written against an earlier release. The agent itself sends its actors
    /// [`crate::lifecycle::Load`].
    pub fn on_volume_ready(&self, load: impl Fn(&Self) + Send + 'static) {
        lock(&self.0.decided.loaders).push(Box::new(load));
    }

    pub(super) fn follow_volume(&self, ready: bool) {
        if !ready {
            return self.statements().close();
        }
        self.statements().0.is_standalone.get().inspect(|()| self.statements().load());
        lock(&self.0.decided.loaders).iter().for_each(|load| load(self));
    }
}

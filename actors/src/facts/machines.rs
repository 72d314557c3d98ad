//! What [`crate::roles`] knows of the cluster's machines.

use orama_mesh::PublicKey;
use tokio::sync::watch;

use super::Facts;
use crate::roles::Machines;

impl Facts {
    pub(crate) fn machines(&self) -> watch::Ref<'_, Machines> {
        self.0.machines.borrow()
    }

    pub(crate) fn watch_machines(&self) -> watch::Receiver<Machines> {
        self.0.machines.subscribe()
    }

    /// Has the placement computed again.
    pub(crate) fn edit_machines(&self, edit: impl FnOnce(&mut Machines)) {
        self.0.machines.send_modify(edit);
    }

    /// Written by the unlock actor, before the volume is ready.
    pub fn set_wireguard_key(&self, key: PublicKey) {
        self.edit_machines(|machines| machines.own_key = Some(key.to_string()));
    }
}

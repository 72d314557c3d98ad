//! Implements the hardware ports for settings and ownership: their files on the boot partition, the previous
//! release's slot, and the uplink.

use std::collections::BTreeMap;
use std::fs::File;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;

use futures_util::future::LocalBoxFuture;
use orama_actors::shared::ports::{self, BootPartition, Console};
use orama_config::Config;
use orama_config::network::UplinkConfig;
use orama_failure::chain as describe;
use orama_slots::Slot;
use orama_slots::disk::BootDisk;
use orama_uplink::Uplink;

use crate::diagnosis::echo;

pub struct Esp {
    disk: BootDisk,
    /// The slot and root hash of the running release.
    running: (Slot, String),
    /// The start of the file's name, which is `STEM-N.json`.
    stem: &'static str,
    /// Where to report an import from the previous release, if anywhere.
    console: Option<Arc<dyn Console>>,
}

impl Esp {
    /// Returns handles for the settings file and for the record of the owner, in that order.
    pub fn of(
        disk: &BootDisk,
        running: (Slot, &str),
        console: &Arc<dyn Console>,
    ) -> [Arc<dyn BootPartition>; 2] {
        [("settings", Some(Arc::clone(console))), ("trust", None)].map(|(stem, console)| {
            Arc::new(Self { disk: disk.clone(), running: (running.0, running.1.into()), stem, console }) as _
        })
    }
}

impl BootPartition for Esp {
    fn read(&self) -> Result<Option<Vec<u8>>, String> {
        orama_slots::kept::read_named(&File::open(&self.disk.esp).map_err(text)?, self.stem).map_err(text)
    }

    fn write(&self, bytes: &[u8]) -> Result<(), String> {
        let device = File::options().read(true).write(true).open(&self.disk.esp).map_err(text)?;
        orama_slots::kept::write_named(&device, self.stem, bytes).map_err(text)
    }

    fn previous_config(&self) -> Result<Option<Config>, String> {
        let (slot, root_hash) = &self.running;
        let file = orama_slots::previous::read_file(&self.disk, (*slot, root_hash), orama_config::PATH);
        let Some(bytes) = file.map_err(text)? else { return Ok(None) };
        let config =
            orama_config::parse(Path::new(orama_config::PATH), &String::from_utf8(bytes).map_err(text)?);
        let config = config.map_err(text)?;
        if let Some(console) = &self.console {
            console.line(&format!("settings: imported from slot {}, verified", slot.standby()));
        }
        Ok(Some(config))
    }
}

fn text(error: impl std::error::Error) -> String {
    describe(&error)
}

pub struct Interface(pub Uplink);

impl ports::Uplink for Interface {
    fn apply(&self, network: UplinkConfig) {
        self.0.apply(network);
    }

    fn set_dhcp_beside(&self, fixed: Option<UplinkConfig>) {
        self.0.set_dhcp_beside(fixed);
    }

    fn is_up(&self) -> bool {
        self.0.status().borrow().lease().is_some()
    }

    fn ping(&self, own: Ipv4Addr, peers: Vec<Ipv4Addr>) -> LocalBoxFuture<'_, BTreeMap<Ipv4Addr, u32>> {
        Box::pin(async move {
            let echoed = echo::largest(own, &peers).await;
            echoed.inspect_err(|error| tracing::warn!("cannot ping the peers: {error}")).unwrap_or_default()
        })
    }
}

#[cfg(test)]
mod tests;

//! Implements the hardware ports for settings and ownership: their files on the boot partition, and the uplink.

use std::collections::BTreeMap;
use std::fs::File;
use std::net::Ipv4Addr;
use std::sync::Arc;

use futures_util::future::LocalBoxFuture;
use orama_actors::shared::ports::{self, BootPartition};
use orama_config::network::UplinkConfig;
use orama_failure::chain as describe;
use orama_slots::disk::BootDisk;
use orama_uplink::Uplink;

use crate::diagnosis::echo;

pub struct Esp {
    disk: BootDisk,
    /// The start of the file's name, which is `STEM-N.json`.
    stem: &'static str,
}

impl Esp {
    /// Returns handles for the settings file and for the record of the owner, in that order.
    pub fn of(disk: &BootDisk) -> [Arc<dyn BootPartition>; 2] {
        ["settings", "trust"].map(|stem| Arc::new(Self { disk: disk.clone(), stem }) as _)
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

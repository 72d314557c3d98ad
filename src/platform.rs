//! What the agent needs from the machine under it. `wiring` starts the same actors on every platform. The only one in an
//! image is [`Hardware`]; `dev/` runs nodes as processes.

mod hardware;

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;

use ipnet::Ipv4Net;
use orama_actors::enroll::preflight::Capacity;
use orama_actors::facts::Facts;
use orama_actors::health::REPORT_URL;
use orama_actors::ports::{Console, Launcher, Mesh, Slots};
use orama_actors::registry::Registry;
use orama_config::Config;
use orama_config::network::UplinkConfig;
use orama_policy::Policy;
use orama_slots::disk::BootDisk;
use orama_uplink::{Uplink, UplinkStatus};
use orama_volume::DataVolume;
use tokio::sync::watch;

pub use self::hardware::Hardware;
use crate::firewall::Firewall;
use crate::image::Image;
use crate::ports::Wireguard;
use crate::timings::Timings;
use crate::wiring::RUN;

pub type Failure = Box<dyn std::error::Error>;

const POLICIES: &str = "/etc/orama/policies";
const OVERLAP_ALARM: &str = "network-overlap";
const FALLBACK_ALARM: &str = "network-fallback";
/// Below [`RUN`].
pub(crate) const RESOLV_CONF: &str = "names/resolv.conf";

/// Each method is called once per boot, inside the actix system.
pub trait Platform {
    /// Starts what the machine needs while the actors work, such as feeding a watchdog.
    fn attend(&self, registry: &Registry);
    fn system(&self) -> Result<System, Failure>;
    /// Where settings are kept that are needed before unlock. Without a disk, `agent.toml` has the last word on them.
    fn boot_disk(&self) -> Option<&BootDisk> {
        None
    }
    /// Where a provider's config drive may be. By default nowhere, as the devices are another system's.
    fn block_devices(&self) -> Vec<PathBuf> {
        Vec::new()
    }
    /// Brings the network up, and calls [`Facts::set_network_up`] when WireGuard may start.
    fn network(
        &self,
        config: &Config,
        policies: &[Arc<Policy>],
        facts: &Facts,
        console: &Arc<dyn Console>,
    ) -> Result<Network, Failure>;
    fn volume(&self, config: &Config) -> Result<Volume, Failure>;
    /// What enrollment checks before it formats. By default nothing, as disk and memory are another system's.
    fn capacity(&self) -> Option<Capacity> {
        None
    }
    fn launcher(&self, policies: &[Arc<Policy>], facts: &Facts) -> Result<Arc<dyn Launcher>, Failure>;
    /// The user as whom the launcher starts a service whose profile names `uid`.
    fn service_user(&self, uid: u32) -> u32 {
        uid
    }
    fn timings(&self) -> Timings;
    /// How much of the machine diagnosis may show. By default, nothing.
    fn visibility(&self) -> Visibility {
        Visibility::Guest
    }
}

/// How much of the machine belongs to the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visibility {
    /// Only its folder: processes, sockets, network and kernel are another system's.
    Guest,
    /// Its processes and network, but not the kernel.
    Namespaces,
    Machine,
}

/// The release that runs, and this boot of it.
pub struct System {
    pub image: Image,
    pub root_hash: String,
    pub slots: Arc<dyn Slots>,
    /// The boot partition, where tries are counted.
    pub esp: Option<PathBuf>,
    pub boot_id: String,
    /// The kernel's uptime when this boot began.
    pub booted_seconds: f64,
}

pub struct Network {
    pub mesh: Arc<dyn Mesh>,
    pub firewall: Firewall,
    /// `None` where the network is another system's.
    pub uplink: Option<Uplink>,
    /// The public addresses at this moment.
    pub addresses: Arc<dyn Fn() -> Vec<Ipv4Addr> + Send + Sync>,
    /// The clock's line in status.
    pub clock: watch::Receiver<String>,
}

pub struct Volume {
    pub data: Arc<dyn DataVolume>,
    /// The TPM's line in status.
    pub tpm_use: Arc<dyn Fn() -> String + Send + Sync>,
}

/// What a node is told, whatever it runs on.
pub struct Settings {
    pub config: Config,
    /// The folder of service profiles.
    pub policies: PathBuf,
    /// The folder for sockets and other files that last one boot.
    pub run: PathBuf,
    pub mesh_network: Ipv4Net,
    /// Where the enrollment port listens.
    pub enrollment_address: Ipv4Addr,
    /// Where health reports go.
    pub report_url: Option<&'static str>,
}

impl Settings {
    /// With the places that an image has.
    pub fn of_image(config: Config) -> Self {
        Self {
            config,
            policies: POLICIES.into(),
            run: RUN.into(),
            mesh_network: orama_mesh::MESH_NETWORK,
            enrollment_address: Ipv4Addr::UNSPECIFIED,
            report_url: Some(REPORT_URL),
        }
    }
}

/// Starts the uplink, narrates it and fits the mesh to it. Nobody waits for it: an enrolled node reads its header meanwhile.
pub fn bring_up_uplink(
    network: UplinkConfig,
    virtual_cards: &'static [&'static str],
    mesh: &Arc<Wireguard>,
    facts: &Facts,
    console: &Arc<dyn Console>,
) -> Uplink {
    let resolv_conf = PathBuf::from(RUN).join(RESOLV_CONF);
    let (_, uplink) = Uplink::start(network, resolv_conf.clone(), virtual_cards);
    let (tasks, kept) = (facts.tasks(), uplink.clone());
    tasks.forever("uplink", async move || match kept.run(resolv_conf.clone(), virtual_cards).await {});
    report_fallback(&uplink, facts, console);
    let (status, mesh, facts, console) =
        (uplink.status(), Arc::clone(mesh), facts.clone(), Arc::clone(console));
    tasks.forever("uplink-status", async move || {
        let mut told = status.clone();
        while told.changed().await.is_ok() {
            let status = told.borrow_and_update().clone();
            console.line(&format!("network: {status}"));
            let Some(lease) = status.lease() else { continue };
            let overlap = lease.overlap().inspect(|overlap| console.line(&format!("network: {overlap}")));
            facts.report_alarm(OVERLAP_ALARM, overlap);
            let (mesh, mtu) = (Arc::clone(&mesh), lease.mtu);
            if let Ok(Err(error)) = orama_runtime::blocking(move || mesh.fit(mtu)).await {
                tracing::warn!("{error}");
            }
        }
    });
    uplink
}

/// Says on the console, and by an alarm, that DHCP is tried in place of a seed's network.
fn report_fallback(uplink: &Uplink, facts: &Facts, console: &Arc<dyn Console>) {
    let (tasks, fallback, facts, console) =
        (facts.tasks(), uplink.fallback(), facts.clone(), Arc::clone(console));
    tasks.forever("uplink-fallback", async move || {
        let mut fallback = fallback.clone();
        while fallback.changed().await.is_ok() {
            let text = fallback.borrow_and_update().as_ref().map(|why| {
                format!(
                    "cannot apply the network of the seed or config drive: {why}; trying DHCP on all cards; \
                     correct that network and reboot"
                )
            });
            text.iter().for_each(|text| console.line(&format!("network: {text}")));
            facts.report_alarm(FALLBACK_ALARM, text);
        }
    });
}

/// [`Network::addresses`] of a machine with an uplink.
pub fn addresses_of(uplink: watch::Receiver<UplinkStatus>) -> Arc<dyn Fn() -> Vec<Ipv4Addr> + Send + Sync> {
    Arc::new(move || uplink.borrow().lease().map(|lease| lease.address.addr()).into_iter().collect())
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_uplink_avoids_the_network_that_the_mesh_uses() {
        assert_eq!(orama_config::network::MESH_NETWORK, orama_mesh::MESH_NETWORK);
    }
}

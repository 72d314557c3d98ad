//! What the agent needs from the machine that it runs on. `wiring` starts the same actors on every platform.
//! An image contains only [`Hardware`]; `dev/` has platforms that run nodes as processes.

mod hardware;

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;

use ipnet::Ipv4Net;
use orama_actors::enroll::preflight::Capacity;
use orama_actors::health::REPORT_URL;
use orama_actors::registry::ActorRegistry;
use orama_actors::shared::facts::Facts;
use orama_actors::shared::ports::{Console, Launcher, Mesh, Slots};
use orama_config::Config;
use orama_config::network::UplinkConfig;
use orama_policy::Policy;
use orama_protocol::alarms::AlarmName;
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
/// The path of the resolver configuration, relative to [`RUN`].
pub(crate) const RESOLV_CONF: &str = "names/resolv.conf";

/// The machine that a node runs on. Its methods are called while the agent starts, inside the actix system.
pub trait Platform {
    /// Starts what the machine needs while the actors work, such as feeding a watchdog.
    fn attend(&self, registry: &ActorRegistry);
    fn system(&self) -> Result<System, Failure>;
    /// Returns the disk that stores the settings needed before unlock. Without one, only `agent.toml` sets
    /// them.
    fn boot_disk(&self) -> Option<&BootDisk> {
        None
    }
    /// Returns the devices to search for a provider's config drive. The default is none, for a node that does
    /// not own the machine's devices.
    fn block_devices(&self) -> Vec<PathBuf> {
        Vec::new()
    }
    /// Brings the network up, and calls `facts.node.report_network_up` when WireGuard may start.
    fn network(
        &self,
        config: &Config,
        policies: &[Arc<Policy>],
        facts: &Facts,
        console: &Arc<dyn Console>,
    ) -> Result<Network, Failure>;
    fn volume(&self, config: &Config) -> Result<Volume, Failure>;
    /// Returns the disk and memory sizes that enrollment checks before it formats. The default is `None`, for
    /// a node that shares them with another system.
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
    /// The node owns only its folder. Processes, sockets, network and kernel belong to another system.
    Guest,
    /// The node has its own processes and network, but shares the kernel.
    Namespaces,
    Machine,
}

/// The running release and the current boot.
pub struct System {
    pub image: Image,
    pub root_hash: String,
    pub slots: Arc<dyn Slots>,
    /// The boot partition, which holds the boot counters.
    pub esp: Option<PathBuf>,
    pub boot_id: String,
    /// The kernel's uptime when this boot began.
    pub booted_seconds: f64,
}

pub struct Network {
    pub mesh: Arc<dyn Mesh>,
    pub firewall: Firewall,
    /// The uplink, or `None` if the node uses another system's network.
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

/// The configuration and paths that a node is started with, on any platform.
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
    /// Returns the settings with the paths and addresses that an image uses.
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

/// Starts the uplink, reports its changes on the console, and keeps the mesh's MTU in line with it. It does
/// not wait for an address, so that an enrolled node can read its header meanwhile.
pub fn bring_up_uplink(
    network: UplinkConfig,
    virtual_cards: &'static [&'static str],
    mesh: &Arc<Wireguard>,
    facts: &Facts,
    console: &Arc<dyn Console>,
) -> Uplink {
    let resolv_conf = PathBuf::from(RUN).join(RESOLV_CONF);
    let (_, uplink) = Uplink::start(network, resolv_conf.clone(), virtual_cards);
    let (tasks, kept) = (&facts.tasks, uplink.clone());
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
            facts.alarms.raise_or_clear(AlarmName::NETWORK_OVERLAP, overlap);
            let (mesh, mtu) = (Arc::clone(&mesh), lease.mtu);
            if let Ok(Err(error)) = orama_runtime::blocking(move || mesh.fit(mtu)).await {
                tracing::warn!("{error}");
            }
        }
    });
    uplink
}

/// Reports on the console and by an alarm when DHCP is tried because the seed's network cannot be applied.
fn report_fallback(uplink: &Uplink, facts: &Facts, console: &Arc<dyn Console>) {
    let (tasks, fallback, facts, console) =
        (&facts.tasks, uplink.fallback(), facts.clone(), Arc::clone(console));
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
            facts.alarms.raise_or_clear(AlarmName::NETWORK_FALLBACK, text);
        }
    });
}

/// Returns the [`Network::addresses`] function for a machine with an uplink.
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

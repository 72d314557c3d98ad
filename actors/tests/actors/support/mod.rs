//! A whole node for tests: the real actors over a directory volume, real guardians on loopback addresses, and
//! fake ports that record their calls.

pub mod enrolled;
pub mod gateway;
pub mod guardians;
pub mod relay;
pub mod upstream;

use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use orama_actors::boot::{BootActor, GetStatus, NodeStatus};
use orama_actors::custody::{CustodyActor, CustodySettings, Record};
use orama_actors::enroll::preflight::Survey;
use orama_actors::enroll::{EnrollActor, EnrollMode, EnrollSettings, Pin};
use orama_actors::held::HeldShares;
use orama_actors::registry::ActorRegistry;
use orama_actors::service::launch::LaunchThread;
use orama_actors::services::{Roster, ServicesActor, supervise_services};
use orama_actors::shared::lifecycle::machine::Phase;
use orama_actors::shared::ports::{Child, Console, LaunchFailure, Launcher, Mesh, MeshFailure, Power};
use orama_actors::shared::supervise::{INTENSITY, supervise};
use orama_actors::unlock::{OwnerRejection, UnlockActor, UnlockSettings};
use orama_actors::wg::WgActor;
use orama_mesh::{InterfaceStatus, PeerConfig, PeerStatus, PublicKey, WgConfig};
use orama_protocol::peers::Reach;
use orama_testing::net::Port;
pub use orama_testing::wait::until;
use orama_volume::{DataVolume, DirectoryVolume};

/// A console that records its lines. `break_on` makes it panic once, in the calling actor, on a line that
/// begins with the given text.
#[derive(Default)]
pub struct Screen {
    lines: Mutex<Vec<String>>,
    pub secret_lines: Mutex<Vec<String>>,
    break_on: Mutex<Option<&'static str>>,
}

impl Console for Screen {
    fn line(&self, text: &str) {
        println!("console: {text}");
        self.lines.lock().unwrap().push(text.to_owned());
        let breaks = self.break_on.lock().unwrap().take_if(|on| text.starts_with(*on)).is_some();
        assert!(!breaks, "the console broke on `{text}`");
    }

    fn secret_line(&self, text: &str) {
        self.secret_lines.lock().unwrap().push(text.to_owned());
        self.line(text);
    }
}

impl Screen {
    pub fn lines(&self) -> Vec<String> {
        self.lines.lock().unwrap().clone()
    }

    pub fn break_on(&self, text: &'static str) {
        *self.break_on.lock().unwrap() = Some(text);
    }

    pub fn says(&self, text: &str) -> bool {
        self.lines().iter().any(|line| line.contains(text))
    }
}

#[derive(Default)]
pub struct Switch(pub Mutex<Option<String>>);

impl Power for Switch {
    fn reboot(&self, why: &str) {
        *self.0.lock().unwrap() = Some(format!("reboot: {why}"));
    }
    fn power_off(&self, why: &str) {
        *self.0.lock().unwrap() = Some(format!("power off: {why}"));
    }
}

/// A fake WireGuard interface, since loopback already reaches every guardian. It comes up at once, and each
/// peer has a handshake from the moment it is added.
#[derive(Default)]
pub struct Loopback(pub Mutex<Option<InterfaceStatus>>, pub Mutex<Vec<(Ipv4Addr, Reach)>>, AtomicUsize);

impl Loopback {
    /// How often the interface has been read.
    pub fn reads(&self) -> usize {
        self.2.load(Ordering::Relaxed)
    }

    pub fn peers(&self) -> Option<usize> {
        self.0.lock().unwrap().as_ref().map(|interface| interface.peers.len())
    }

    fn with<T>(&self, call: impl FnOnce(&mut InterfaceStatus) -> T) -> Result<T, MeshFailure> {
        let mut interface = self.0.lock().unwrap();
        interface.as_mut().map(call).ok_or_else(|| MeshFailure("no such interface".into()))
    }
}

fn heard(peer: &PeerConfig) -> PeerStatus {
    PeerStatus {
        public_key: peer.public_key,
        endpoint: peer.endpoint,
        allowed_ips: peer.allowed_ips.clone(),
        keepalive_seconds: peer.keepalive_seconds,
        last_handshake: Some(std::time::SystemTime::now()),
        rx_bytes: 0,
        tx_bytes: 0,
    }
}

impl Mesh for Loopback {
    fn restrict(&self, peers: &[(Ipv4Addr, Reach)]) -> Result<(), MeshFailure> {
        *self.1.lock().unwrap() = peers.to_vec();
        Ok(())
    }

    fn up(&self, config: &WgConfig) -> Result<(), MeshFailure> {
        let key = config.private_key.as_ref().expect("a private key");
        *self.0.lock().unwrap() = Some(InterfaceStatus {
            name: "orama0".into(),
            public_key: key.public(),
            listen_port: 51820,
            addresses: config.addresses.clone(),
            peers: config.peers.iter().map(heard).collect(),
        });
        Ok(())
    }
    fn set_peer(&self, peer: &PeerConfig) -> Result<(), MeshFailure> {
        self.remove_peer(&peer.public_key)?;
        self.with(|interface| interface.peers.push(heard(peer)))
    }
    fn remove_peer(&self, key: &PublicKey) -> Result<(), MeshFailure> {
        self.with(|interface| interface.peers.retain(|peer| peer.public_key != *key))
    }
    fn redirect(&self, key: &PublicKey, endpoint: SocketAddr) -> Result<bool, MeshFailure> {
        self.with(|interface| {
            let mut peers = interface.peers.iter_mut();
            let peer = peers.find(|peer| peer.public_key == *key && peer.last_handshake.is_none());
            peer.map(|peer| peer.endpoint = Some(endpoint)).is_some()
        })
    }
    fn read(&self) -> Result<InterfaceStatus, MeshFailure> {
        self.2.fetch_add(1, Ordering::Relaxed);
        self.with(|interface| interface.clone())
    }
}

struct NoServices;

impl Launcher for NoServices {
    fn spawn(&self, service: &str, _: OwnedFd, _: OwnedFd) -> Result<Box<dyn Child>, LaunchFailure> {
        Err(LaunchFailure(format!("{service} is not in this test")))
    }

    fn prepare(
        &self,
        service: &str,
        _: usize,
        _: OwnedFd,
        _: OwnedFd,
    ) -> Result<Option<Box<dyn Child>>, LaunchFailure> {
        Err(LaunchFailure(format!("{service} is not in this test")))
    }
}

pub struct Node {
    pub registry: ActorRegistry,
    pub console: Arc<Screen>,
    pub power: Arc<Switch>,
    pub mesh: Arc<Loopback>,
    pub page: SocketAddr,
    pub held: HeldShares,
    /// The pause between sweeps of old shares. It applies only to a custody actor that is started later.
    pub sweep_pause: Duration,
    record: Record,
    is_upstream: bool,
    _logs: tempfile::TempDir,
    _page_port: Port,
}

pub struct Options {
    pub guardian_port: u16,
    /// The gateway that the image names. It is empty if the image names none.
    pub gateway_url: String,
    pub pin: Pin,
    pub mode: EnrollMode,
    pub owner: Option<orama_wallet::Address>,
    /// Whether the custody actor runs. Without it, nothing changes at the guardians after enrollment.
    pub custody: bool,
    /// Whether the uplink has its address at once.
    pub network: bool,
    /// Replaces the time that guardians have to answer after a sealed push.
    pub peer_wait: Option<Duration>,
}

impl Options {
    /// Returns options for a node that does not enroll through a gateway.
    pub fn without_gateway(guardian_port: u16) -> Self {
        Self {
            guardian_port,
            gateway_url: "https://127.0.0.1:1".into(),
            pin: Pin::Fingerprint([0; 32]),
            mode: EnrollMode::Websocket,
            owner: None,
            custody: false,
            network: true,
            peer_wait: None,
        }
    }
}

/// Powers a node on: all actors under supervision, as the agent wires them.
pub fn power_on(base: &Path, options: Options) -> Node {
    power_on_with(Arc::new(DirectoryVolume::power_on(base).unwrap()), options)
}

pub fn power_on_with(volume: Arc<dyn DataVolume>, options: Options) -> Node {
    power_on_checking(volume, options, None)
}

/// Powers a node on. `survey` supplies the conditions that enrollment checks before it formats.
pub fn power_on_checking(volume: Arc<dyn DataVolume>, options: Options, survey: Option<Survey>) -> Node {
    let registry = ActorRegistry::default();
    if options.network {
        registry.facts.set_network_up();
    }
    let console = Arc::new(Screen::default());
    let screen: Arc<dyn Console> = console.clone();
    let power = Arc::new(Switch::default());
    let switch: Arc<dyn Power> = power.clone();
    let mesh = Arc::new(Loopback::default());
    let logs = tempfile::tempdir().unwrap();
    let page_port = Port::reserve();
    let page = SocketAddr::from((Ipv4Addr::LOCALHOST, page_port.number()));
    let escalate = |gave_up| panic!("{gave_up}");
    let restarts = &registry.restarts;

    let (wg_mesh, wg_screen): (Arc<dyn Mesh>, _) = (mesh.clone(), screen.clone());
    supervise("wg", &registry.wg, restarts, INTENSITY, escalate, move |_| {
        WgActor::new(wg_mesh.clone(), wg_screen.clone())
    });
    let is_upstream = options.mode == EnrollMode::SealedPush;
    let settings = UnlockSettings { guardian_port: options.guardian_port, owner: options.owner };
    let (of_node, of_volume, of_screen) = (registry.clone(), volume.clone(), screen.clone());
    supervise("unlock", &registry.unlock, restarts, INTENSITY, escalate, move |_| {
        UnlockActor::new(of_node.clone(), of_volume.clone(), of_screen.clone(), settings)
            .with_port_fallback(is_upstream)
    });
    let record = Record::new(volume.clone(), options.owner);
    let held = HeldShares::new(volume.clone(), record.clone(), registry.clone(), screen.clone());
    actix_rt::spawn(held.clone().follow_volume());
    let settings = Arc::new(EnrollSettings {
        mode: options.mode,
        gateway: (!options.gateway_url.is_empty()).then_some((options.gateway_url, options.pin)),
        owner: options.owner,
        listen: page,
        wireguard_port: 51820,
        version: "0.1.0".into(),
        arch: "amd64".into(),
        addresses: Arc::new(|| vec![Ipv4Addr::LOCALHOST]),
    });
    let (of_node, of_screen) = (registry.clone(), screen.clone());
    supervise("enroll", &registry.enroll, restarts, INTENSITY, escalate, move |_| {
        let actor = EnrollActor::new(of_node.clone(), settings.clone(), of_screen.clone())
            .in_overlay("127.0.0.0/24".parse().unwrap())
            .checking(survey.clone());
        match options.peer_wait {
            Some(limit) => actor.waiting_for_peers(limit),
            None => actor,
        }
    });
    let roster = Arc::new(Roster::default());
    let launch = LaunchThread::start(Arc::new(NoServices), logs.path()).unwrap();
    let links = supervise_services(&registry.restarts, registry.clone(), &roster, &launch, &screen, escalate);
    let of_node = registry.clone();
    supervise("services", &registry.services, restarts, INTENSITY, escalate, move |_| {
        ServicesActor::new(of_node.clone(), &roster, launch.clone(), &links)
    });
    let of_node = registry.clone();
    supervise("boot", &registry.boot, restarts, INTENSITY, escalate, move |_| {
        BootActor::new(of_node.clone(), volume.clone(), screen.clone(), switch.clone())
    });
    let sweep_pause = orama_keyshare::lifecycle::SWEEP_PAUSE;
    let node = Node {
        registry,
        console,
        power,
        mesh,
        page,
        held,
        sweep_pause,
        record,
        is_upstream,
        _logs: logs,
        _page_port: page_port,
    };
    if options.custody {
        node.start_custody(options.guardian_port);
    }
    node
}

impl Node {
    pub fn start_custody(&self, guardian_port: u16) {
        let mut settings = CustodySettings::new(guardian_port);
        settings.look_every = Duration::from_millis(500);
        settings.verify_every = Duration::from_secs(1);
        self.start_custody_with(settings);
    }

    pub fn start_custody_with(&self, settings: CustodySettings) {
        let (registry, record) = (self.registry.clone(), self.record.clone());
        let (is_upstream, sweep_pause) = (self.is_upstream, self.sweep_pause);
        let screen: Arc<dyn Console> = self.console.clone();
        let escalate = |gave_up| panic!("{gave_up}");
        supervise(
            "custody",
            &self.registry.custody,
            &self.registry.restarts,
            INTENSITY,
            escalate,
            move |_| {
                CustodyActor::new(registry.clone(), record.clone(), screen.clone(), settings)
                    .sweeping_after(sweep_pause)
                    .with_port_fallback(is_upstream)
            },
        );
    }

    /// Brings the mesh up, as the enroll actor does before provisioning. Tests that provision directly need
    /// this.
    pub fn mesh_up(&self) {
        let key = orama_mesh::PrivateKey::generate();
        let addresses = vec!["127.0.0.4/24".parse().unwrap()];
        let config = WgConfig { private_key: Some(key), addresses, listen_port: None, peers: Vec::new() };
        self.mesh.up(&config).unwrap();
    }

    pub async fn status(&self) -> NodeStatus {
        self.registry.boot.ask(GetStatus).await.expect("the boot actor answers")
    }

    pub async fn wait_for(&self, phase: Phase, limit: Duration) {
        let mut facts = self.registry.facts.node.watch();
        let reached = tokio::time::timeout(limit, facts.wait_for(|node| node.phase == phase)).await;
        if reached.is_err() {
            let node = self.registry.facts.node.get();
            panic!("not {} within {limit:?} but {}: {}", phase.name(), node.phase.name(), node.reason);
        }
    }

    /// Waits until the reason for the node's phase contains `text`, and returns that reason.
    pub async fn wait_for_reason(&self, text: &str, limit: Duration) -> String {
        let mut facts = self.registry.facts.node.watch();
        let reached = tokio::time::timeout(limit, facts.wait_for(|node| node.reason.contains(text))).await;
        match reached {
            Ok(node) => node.unwrap().reason.clone(),
            Err(_) => panic!(
                "no reason with `{text}` within {limit:?}, last: {}",
                self.registry.facts.node.get().reason
            ),
        }
    }

    /// Waits for a registration code on the console, and returns the latest.
    pub async fn code(&self) -> String {
        until("a code on the console", || {
            let lines = self.console.lines();
            let line = lines.iter().rev().find_map(|line| line.strip_prefix("registration code "));
            line.map(|line| line.split([' ', ',']).next().unwrap().to_owned()).ok_or(lines)
        })
        .await
    }
}

/// Repeats an unlock attempt while the node's rate limit refuses it.
pub async fn past_rate_limit(
    attempt: impl AsyncFn() -> Result<(), OwnerRejection>,
) -> Result<(), OwnerRejection> {
    let deadline = Instant::now() + orama_testing::wait::LIMIT;
    loop {
        match attempt().await {
            Err(OwnerRejection::TooSoon(_)) if Instant::now() < deadline => {}
            answer => return answer,
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

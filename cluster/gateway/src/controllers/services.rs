//! Opens a TCP connection to a healthy instance of a service, for `orama connect` and for public names. It needs neither
//! the registry nor the leader. Which nodes and ports qualify is in the agent's directory; a node's own word on its health
//! counts only for a service that is placed there.

mod capacity;
mod failures;
mod link;
mod proxy;
mod public;
mod redirect;
mod regressions;
mod traffic;
mod visitors;
mod wire;

use std::collections::{BTreeMap, VecDeque};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use actix_rt::Arbiter;
use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;
use orama_protocol::roles::GATEWAY;
use orama_protocol::routes::{READINESS, REGRESSION};
use orama_protocol::services::{DIRECTORY_FILE, Directory, Listing, Regression};
use orama_protocol::update::{RELEASE_PORT, Serving};
use orama_runtime::lock;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use self::traffic::Traffic;
use crate::clients::transport;
use crate::config::{Config, Overlay};
pub use public::divert;
pub use redirect::redirect;
pub use visitors::Visitors;

/// 256 services on 250 nodes.
const DIRECTORY_LIMIT_BYTES: u64 = 2 * 1024 * 1024;
/// Instances that are tried, so that a service that is down everywhere does not have every node probed.
const INSTANCES_MAX: usize = 16;
/// For one instance. This allows for one lost packet.
const CONNECT_LIMIT: Duration = Duration::from_millis(1500);
/// For all of them.
const SEARCH_LIMIT: Duration = Duration::from_secs(5);
const PROBE_EVERY: Duration = Duration::from_secs(1);
/// A node counts as dead when for this long its agent has not answered and its connections have received nothing.
/// The gateway then closes those connections, since a dead node cannot.
const DEAD_AFTER: Duration = Duration::from_secs(5);
/// A node without connections is probed for this long.
const PROBE_FOR: Duration = Duration::from_secs(60);
/// The proxy reads the directory again after this time, and not for each request.
const RECENT: Duration = Duration::from_millis(200);
/// The kernel sizes the buffers of a connection to a distant instance. On loopback it would give megabytes to each
/// slow client, so a connection to a local instance gets this size.
const LOCAL_BUFFER_BYTES: u32 = 64 * 1024;
/// While memory is short, new connections get these: they are slower, and more of them fit.
const SMALL_BUFFER_BYTES: u32 = 16 * 1024;

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("the gateway's node has no such service")]
    Unknown,
    #[error("the settings place it on no node")]
    Nowhere,
    #[error("the settings do not place it on that node")]
    NotThere,
    #[error("none of its copies serves connections now; see `orama status`, or name a node")]
    NoServingCopy,
    #[error("it has no port for clients")]
    NoPort,
    #[error("its ports are {0:?}")]
    OtherPort(Vec<u16>),
    #[error("no healthy instance accepts the connection")]
    Unhealthy,
}

pub struct Instance {
    pub stream: TcpStream,
    pub address: SocketAddrV4,
    /// Ends when the node is unreachable.
    pub lost: LocalBoxFuture<'static, ()>,
}

#[derive(PartialEq)]
enum Health {
    Unknown,
    Unreachable,
    Answers(Readiness),
    /// The node is alive, but its agent has stopped answering. This is what it said last.
    Silent(Readiness),
}

type Readiness = BTreeMap<String, Serving>;

impl Health {
    fn was_ready(&self, service: &str) -> bool {
        let (Self::Answers(said) | Self::Silent(said)) = self else { return false };
        // A gateway is unready without a quorum, and still serves visitors.
        said.get(service)
            .is_some_and(|it| *it == Serving::Ready || (service, *it) == (GATEWAY, Serving::Unready))
    }
}

struct Probe {
    health: watch::Sender<Health>,
    last_used: Instant,
    traffic: Traffic,
}

type Probes = BTreeMap<Ipv4Addr, Probe>;

pub struct Services {
    own: Ipv4Addr,
    overlay: Option<Overlay>,
    /// It exists only on a node.
    file: Option<PathBuf>,
    /// The file's text, and what it says.
    parsed: Mutex<(String, Arc<Directory>)>,
    last_read: Mutex<Option<Instant>>,
    probes: Mutex<Probes>,
    /// Application traffic outlives a leader's term, and must not hold up its requests.
    traffic_thread: Thread,
    /// A probe that had to wait behind that traffic would time out, and make its node look dead.
    probe_thread: Thread,
}

impl Services {
    pub fn new(config: &Config) -> Arc<Self> {
        Arc::new(Self {
            own: config.overlay.address,
            overlay: Some(config.overlay),
            file: config.mesh.as_ref().map(|mesh| mesh.control.with_file_name(DIRECTORY_FILE)),
            parsed: Mutex::default(),
            last_read: Mutex::default(),
            probes: Mutex::default(),
            traffic_thread: Thread::default(),
            probe_thread: Thread::default(),
        })
    }

    /// Empty if the file cannot be read, so that connections then go to the gateway itself.
    pub fn directory(&self) -> Arc<Directory> {
        let Some(file) = &self.file else { return Arc::default() };
        let text = match orama_files::read_text(file, DIRECTORY_LIMIT_BYTES) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Arc::default(),
            read => read.map_err(|error| error.to_string()),
        };
        let mut parsed = self.parsed.lock().unwrap_or_else(PoisonError::into_inner);
        let (Ok(current) | Err(current)) = &text;
        if parsed.0 != *current {
            let read = text.clone().and_then(|text| serde_json::from_str(&text).map_err(|it| it.to_string()));
            let read = read.inspect_err(|why| tracing::error!("cannot read {}: {why}", file.display()));
            *parsed = (current.clone(), Arc::new(read.unwrap_or_default()));
        }
        *lock(&self.last_read) = Some(orama_runtime::now());
        Arc::clone(&parsed.1)
    }

    fn recent_directory(&self) -> Arc<Directory> {
        let is_recent = lock(&self.last_read).is_some_and(|at| orama_runtime::elapsed(at) < RECENT);
        if is_recent { Arc::clone(&lock(&self.parsed).1) } else { self.directory() }
    }

    fn is_in_mesh(&self, address: Ipv4Addr) -> bool {
        self.overlay.is_some_and(|overlay| overlay.network.has_host(address))
    }

    /// Returns the size of the socket's buffers for a visitor's connection to that node, or `None` for the kernel's choice.
    fn buffer_bytes(&self, node: Ipv4Addr, visitors: &Visitors) -> Option<u32> {
        let small = visitors.is_short_of_memory().then_some(SMALL_BUFFER_BYTES);
        small.or((node == self.own || node.is_loopback()).then_some(LOCAL_BUFFER_BYTES))
    }

    /// Returns the service whose profile lists this host name, and whether the gateways end its TLS.
    pub fn named(&self, name: &str) -> Option<(String, bool)> {
        listing_named(&self.directory(), name).map(|(service, it)| (service.clone(), it.https_port.is_some()))
    }

    /// Connects to the instance on `node_id`, or else to the first healthy one in the directory's order. `port` is
    /// by default the service's first. `buffer_bytes` gives the size of the socket's buffers for a node, or
    /// `None` to let the kernel choose.
    pub async fn open(
        self: &Arc<Self>,
        (service, node_id): (&str, Option<&str>),
        port: Option<u16>,
        buffer_bytes: impl Fn(Ipv4Addr) -> Option<u32>,
    ) -> Result<Instance, OpenError> {
        let mut listing = self.directory().get(service).ok_or(OpenError::Unknown)?.clone();
        if let Some(node_id) = node_id {
            let mut placed = listing.nodes.iter().chain(&listing.others);
            let node = placed.find(|node| orama_protocol::node_id(**node) == node_id);
            listing.nodes = vec![*node.ok_or(OpenError::NotThere)?];
        }
        self.open_in(&listing, service, port, buffer_bytes).await
    }

    /// Connects to the first healthy instance among the listing's `nodes`.
    async fn open_in(
        self: &Arc<Self>,
        listing: &Listing,
        service: &str,
        port: Option<u16>,
        buffer_bytes: impl Fn(Ipv4Addr) -> Option<u32>,
    ) -> Result<Instance, OpenError> {
        let port = port.unwrap_or(*listing.ports.first().ok_or(OpenError::NoPort)?);
        if !listing.ports.contains(&port) {
            return Err(OpenError::OtherPort(listing.ports.clone()));
        }
        let port = listing.node_ports.get(&port).copied().unwrap_or(port);
        if listing.nodes.is_empty() {
            return Err(if listing.others.is_empty() {
                OpenError::Nowhere
            } else {
                OpenError::NoServingCopy
            });
        }
        let search = async {
            let mut nodes =
                VecDeque::from_iter(listing.nodes.iter().take(INSTANCES_MAX).map(|node| (*node, false)));
            while let Some((node, is_deferred)) = nodes.pop_front() {
                let mut health = self.watch(node);
                let known = health.wait_for(|it| *it != Health::Unknown).await.ok();
                let (was_ready, is_silent) = known
                    .map_or((false, false), |it| (it.was_ready(service), matches!(*it, Health::Silent(_))));
                // A node whose agent is silent may be hung, with only its kernel answering, so it comes last.
                if is_silent && !is_deferred {
                    nodes.push_back((node, true));
                } else if was_ready
                    && let Some(instance) =
                        self.open_at(SocketAddrV4::new(node, port), buffer_bytes(node)).await
                {
                    return Some(instance);
                }
            }
            None
        };
        timeout(SEARCH_LIMIT, search).await.ok().flatten().ok_or(OpenError::Unhealthy)
    }

    async fn open_at(self: &Arc<Self>, address: SocketAddrV4, buffer_bytes: Option<u32>) -> Option<Instance> {
        let lost = self.lost(*address.ip()).boxed_local();
        let connecting = transport::connect_buffered(self.own, address, buffer_bytes);
        Some(Instance { stream: timeout(CONNECT_LIMIT, connecting).await.ok()?.ok()?, address, lost })
    }

    /// Ends when the node is unreachable.
    fn lost(self: &Arc<Self>, node: Ipv4Addr) -> impl Future<Output = ()> + use<> {
        let mut health = self.watch(node);
        async move { _ = health.wait_for(|it| matches!(it, Health::Unreachable)).await.map(drop) }
    }

    /// Returns the nodes on which the service is known to be ready, this one first, and whether their agents are silent.
    fn ready_nodes(self: &Arc<Self>, listing: &Listing, service: &str) -> Vec<(Ipv4Addr, bool)> {
        let with =
            |is_own: bool| listing.nodes.iter().copied().filter(move |node| (*node == self.own) == is_own);
        let ready = with(true).chain(with(false)).take(INSTANCES_MAX).filter_map(|node| {
            let health = self.watch(node);
            let health = health.borrow();
            health.was_ready(service).then(|| (node, matches!(*health, Health::Silent(_))))
        });
        ready.collect()
    }

    /// Tells the node's agent, without waiting for it.
    fn report(&self, (service, node): (&str, Ipv4Addr), regression: Regression) {
        let (own, url) = (self.own, format!("http://{node}:{RELEASE_PORT}{}", REGRESSION.path_with(service)));
        self.probe_thread.spawn("regression", async move || {
            let request = transport::client(own, REGRESSION.timeout).post(url).force_close();
            if let Err(error) = request.send_json(&regression).await {
                tracing::warn!(%node, "cannot tell its agent that requests fail: {error}");
            }
        });
    }

    fn probes(&self) -> MutexGuard<'_, Probes> {
        self.probes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// However many connections ask, a node has one probe.
    fn watch(self: &Arc<Self>, node: Ipv4Addr) -> watch::Receiver<Health> {
        let (mut probes, now) = (self.probes(), orama_runtime::now());
        let probe = probes.entry(node).or_insert_with(|| {
            let this = Arc::clone(self);
            self.probe_thread.spawn("service-probe", move || this.probe(node));
            Probe { health: watch::Sender::new(Health::Unknown), last_used: now, traffic: Traffic::default() }
        });
        probe.last_used = now;
        probe.health.subscribe()
    }

    /// While the socket exists, what arrives on it shows that its node is alive. Under load, a node or its link
    /// may still carry its connections when probes time out.
    pub fn count_traffic_as_answers(&self, node: Ipv4Addr, socket: &Arc<impl AsFd + Send + Sync + 'static>) {
        if let Some(probe) = self.probes().get_mut(&node) {
            probe.traffic.add(socket);
        }
    }

    fn has_recent_traffic(&self, node: Ipv4Addr) -> bool {
        // The copy is made so that new connections do not wait for thousands of system calls.
        let traffic = self.probes().get(&node).map(|probe| probe.traffic.clone());
        traffic.is_some_and(|traffic| traffic.has_arrived_within(DEAD_AFTER))
    }

    async fn probe(self: Arc<Self>, node: Ipv4Addr) {
        let (client, mut answered) =
            (transport::client(self.own, READINESS.timeout), None::<(Instant, Readiness)>);
        let url = format!("http://{node}:{RELEASE_PORT}{}", READINESS.path);
        loop {
            let ask = async {
                let mut response = client.get(url.as_str()).force_close().send().await.ok()?;
                let body = response.body().limit(READINESS.reply_limit_bytes).await.ok()?;
                serde_json::from_slice::<Readiness>(&body).ok()
            };
            let news = match (timeout(READINESS.timeout, ask).await.ok().flatten(), &answered) {
                (Some(said), _) => {
                    answered = Some((orama_runtime::now(), said.clone()));
                    Some(Health::Answers(said))
                }
                (None, Some((at, _))) if orama_runtime::elapsed(*at) < DEAD_AFTER => None,
                // This node is not dead while the gateway runs on it.
                (None, Some((_, said))) if node == self.own || self.has_recent_traffic(node) => {
                    Some(Health::Silent(said.clone()))
                }
                (None, _) => {
                    answered = None;
                    Some(Health::Unreachable)
                }
            };
            if !self.publish(node, news) {
                return;
            }
            sleep(PROBE_EVERY).await;
        }
    }

    /// False when the node's probe is no longer needed.
    fn publish(&self, node: Ipv4Addr, news: Option<Health>) -> bool {
        let mut probes = self.probes();
        let Some(Probe { health, last_used, traffic }) = probes.get_mut(&node) else { return false };
        traffic.forget_closed();
        // Every open connection waits on this channel, so only a change may wake them.
        if let Some(news) = news.filter(|news| *health.borrow() != *news) {
            if news == Health::Unreachable && health.receiver_count() > 0 {
                tracing::warn!(%node, "its agent does not answer, so no connection goes to its services");
            }
            health.send_replace(news);
        }
        let is_needed = health.receiver_count() > 0 || orama_runtime::elapsed(*last_used) < PROBE_FOR;
        if !is_needed {
            probes.remove(&node);
        }
        is_needed
    }
}

/// A thread that is started by its first task.
#[derive(Default)]
struct Thread(OnceLock<Arbiter>);

impl Thread {
    fn spawn<F: Future<Output = ()> + 'static>(
        &self,
        name: &'static str,
        work: impl FnOnce() -> F + Send + 'static,
    ) {
        self.0.get_or_init(Arbiter::new).spawn_fn(move || drop(orama_runtime::spawn(name, work())));
    }
}

fn listing_named<'a>(directory: &'a Directory, name: &str) -> Option<(&'a String, &'a Listing)> {
    let name = name.trim_end_matches('.');
    directory.iter().find(|(_, listing)| listing.names.iter().any(|it| it.eq_ignore_ascii_case(name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[actix_web::test]
    async fn a_node_is_probed_while_application_traffic_takes_all_of_its_thread() {
        let services = Arc::new(Services {
            own: Ipv4Addr::LOCALHOST,
            overlay: None,
            file: None,
            parsed: Mutex::default(),
            last_read: Mutex::default(),
            probes: Mutex::default(),
            traffic_thread: Thread::default(),
            probe_thread: Thread::default(),
        });
        let (_busy, until_idle) = std::sync::mpsc::channel::<()>();
        services.traffic_thread.spawn("busy", move || {
            let _ended = until_idle.recv();
            async {}
        });
        let health = services.watch(Ipv4Addr::new(127, 99, 0, 2));
        orama_testing::wait::until("the probe's result", || *health.borrow() == Health::Unreachable).await;
    }
}

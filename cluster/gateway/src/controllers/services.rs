//! Opens a TCP connection to a healthy instance of a service, for `orama connect` and for public names. It needs neither
//! the registry nor the leader. Which nodes and ports qualify is in the agent's directory; a node's own word on its health
//! counts only for a service that is placed there.

mod capacity;
mod link;
mod public;
mod traffic;
mod visitors;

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
use orama_protocol::routes::READINESS;
use orama_protocol::services::{DIRECTORY_FILE, Directory, Listing};
use orama_protocol::update::{RELEASE_PORT, Serving};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use self::traffic::Traffic;
use crate::clients::transport;
use crate::config::Config;
pub use public::divert;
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
        matches!(self, Self::Answers(said) | Self::Silent(said) if said.get(service) == Some(&Serving::Ready))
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
    /// It exists only on a node.
    file: Option<PathBuf>,
    /// The file's text, and what it says.
    parsed: Mutex<(String, Arc<Directory>)>,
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
            file: config.mesh.as_ref().map(|mesh| mesh.control.with_file_name(DIRECTORY_FILE)),
            parsed: Mutex::default(),
            probes: Mutex::default(),
            traffic_thread: Thread::default(),
            probe_thread: Thread::default(),
        })
    }

    /// Empty if the file cannot be read, so that connections then go to the gateway itself.
    fn directory(&self) -> Arc<Directory> {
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
        Arc::clone(&parsed.1)
    }

    /// The service whose profile lists this host name.
    pub fn named(&self, name: &str) -> Option<String> {
        service_named(&self.directory(), name)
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
                        self.open_at(SocketAddrV4::new(node, port), health, buffer_bytes(node)).await
                {
                    return Some(instance);
                }
            }
            None
        };
        timeout(SEARCH_LIMIT, search).await.ok().flatten().ok_or(OpenError::Unhealthy)
    }

    async fn open_at(
        &self,
        address: SocketAddrV4,
        mut health: watch::Receiver<Health>,
        buffer_bytes: Option<u32>,
    ) -> Option<Instance> {
        let connecting = transport::connect_buffered(self.own, address, buffer_bytes);
        let stream = timeout(CONNECT_LIMIT, connecting).await.ok()?.ok()?;
        let lost = async move {
            let _or_shutdown = health.wait_for(|it| matches!(it, Health::Unreachable)).await.map(drop);
        };
        Some(Instance { stream, address, lost: lost.boxed_local() })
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

fn service_named(directory: &Directory, name: &str) -> Option<String> {
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    directory.iter().find(|(_, it)| it.names.contains(&name)).map(|(service, _)| service.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[actix_web::test]
    async fn a_node_is_probed_while_application_traffic_takes_all_of_its_thread() {
        let services = Arc::new(Services {
            own: Ipv4Addr::LOCALHOST,
            file: None,
            parsed: Mutex::default(),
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

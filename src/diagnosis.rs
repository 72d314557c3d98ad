//! Diagnosis without a shell: the doctor's checks, the kernel log, processes, disk use and sockets. Each
//! request runs on its own thread and runtime, so a hung disk or resolver blocks neither the actors nor the
//! API. Nothing here reads a command line, an environment or a service's file, or reports a name inside a
//! service's folder.

mod boot;
mod disks;
mod dns;
mod doctor;
pub mod echo;
mod kernel;
mod processes;
mod sockets;
pub(crate) mod tasks;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ipnet::Ipv4Net;
use orama_actors::shared::facts::Facts;
use orama_actors::shared::logs::Logs;
use orama_protocol::diagnosis::{Diagnosis, ENTRIES_MAX, Topic};
use tokio::sync::{Semaphore, oneshot};

use crate::api::NodeContext;
use crate::platform::{Platform, RESOLV_CONF, Settings, Visibility};

/// The maximum number of concurrent requests, enough for a node's web page and an operator at the CLI. A hung
/// thread keeps counting against it.
const THREADS: usize = 4;
/// The time limit for a request, including the wait for a free thread. The gateway waits 15 s.
const TIME_LIMIT: Duration = Duration::from_secs(10);
const PROC: &str = "/proc";

/// Where logs and diagnosis come from.
#[derive(Clone)]
pub struct Sources {
    pub(crate) logs: Logs,
    /// The image's date, in Unix seconds. A development node has none.
    pub(crate) source_date: Option<u64>,
    visibility: Visibility,
    /// Returns the name and the profile's uid of each service that the node has now.
    users: Arc<dyn Fn() -> Vec<(String, u32)> + Send + Sync>,
    run: PathBuf,
    mesh_network: Ipv4Net,
    time_servers: Vec<String>,
    update_url: Option<String>,
    guardian_port: u16,
    /// The address of the loopback listener of this node's gateway.
    pub(crate) gateway_address: Option<String>,
    threads: Arc<Semaphore>,
}

#[derive(Debug, thiserror::Error)]
pub enum DiagnosisError {
    #[error(
        "cannot show `{0}`: this development node shares the host's kernel and would expose the host; use the host's own tools"
    )]
    Shared(Topic),
    #[error("cannot start a diagnosis: {THREADS} are still running; try again in a few seconds")]
    Busy,
    #[error("cannot finish the diagnosis within {} s: the node is overloaded or its disk hangs; check the kernel log", TIME_LIMIT.as_secs())]
    Timeout,
    #[error("cannot examine `{topic}`")]
    Read { topic: Topic, source: io::Error },
}

impl Sources {
    pub(crate) fn new(
        platform: &dyn Platform,
        settings: &Settings,
        facts: &Facts,
        logs: Logs,
        date: SystemTime,
    ) -> Self {
        let facts = facts.clone();
        Self {
            logs,
            source_date: Some(unix_seconds(date)).filter(|seconds| *seconds > 0),
            visibility: platform.visibility(),
            users: Arc::new(move || {
                facts.profiles.policies().iter().map(|it| (it.name.clone(), it.uid)).collect()
            }),
            run: settings.run.clone(),
            mesh_network: settings.mesh_network,
            time_servers: settings.config.time.servers.clone(),
            update_url: settings.config.update.url.clone(),
            guardian_port: settings.config.guardian.port,
            gateway_address: settings.report_url.and_then(|url| url.split('/').nth(2)).map(str::to_owned),
            threads: Arc::new(Semaphore::new(THREADS)),
        }
    }

    /// Returns the sources for a node of which only the volume is known.
    #[cfg(test)]
    pub(crate) fn of_volume(root: &Path) -> Self {
        Self {
            logs: Logs::at(&root.join("logs")),
            source_date: None,
            visibility: Visibility::Guest,
            users: Arc::new(Vec::new),
            run: PathBuf::new(),
            mesh_network: orama_mesh::MESH_NETWORK,
            time_servers: Vec::new(),
            update_url: None,
            guardian_port: orama_protocol::GUARDIAN_PORT,
            gateway_address: None,
            threads: Arc::new(Semaphore::new(THREADS)),
        }
    }

    pub(crate) fn services(&self) -> impl Iterator<Item = String> {
        (self.users)().into_iter().map(|(name, _)| name)
    }

    fn service_of(&self, uid: u32) -> String {
        let service = (self.users)().into_iter().find(|(_, user)| *user == uid).map(|(name, _)| name);
        service.unwrap_or_else(|| if uid == 0 { "agent" } else { "" }.to_owned())
    }

    fn resolv_conf(&self) -> PathBuf {
        self.run.join(RESOLV_CONF)
    }

    pub(crate) async fn diagnose(
        &self,
        node: &NodeContext,
        topic: Topic,
    ) -> Result<Diagnosis, DiagnosisError> {
        let allowed = match topic {
            Topic::Kernel => self.visibility == Visibility::Machine,
            Topic::Processes | Topic::Sockets => self.visibility != Visibility::Guest,
            Topic::Doctor | Topic::Disks => true,
        };
        if !allowed {
            return Err(DiagnosisError::Shared(topic));
        }
        let deadline = tokio::time::Instant::now() + TIME_LIMIT;
        let place = tokio::time::timeout(TIME_LIMIT / 4, Arc::clone(&self.threads).acquire_owned()).await;
        let Ok(Ok(place)) = place else { return Err(DiagnosisError::Busy) };
        let (sources, node, (send, result)) = (self.clone(), node.clone(), oneshot::channel());
        let work = move || {
            // The permit is released last, since dropping the runtime waits for name lookups that outlived
            // their timeout.
            let _place = place;
            let _caller_gone = match actix_rt::Runtime::new() {
                Ok(runtime) => send.send(runtime.block_on(sources.examine(&node, topic))),
                Err(error) => send.send(Err(error)),
            };
        };
        let failed = |source| DiagnosisError::Read { topic, source };
        orama_runtime::thread("diagnosis", work).map_err(failed)?;
        let result = tokio::time::timeout_at(deadline, result).await.map_err(|_| DiagnosisError::Timeout)?;
        result.unwrap_or_else(|_| Err(io::Error::other("the thread panicked"))).map_err(failed)
    }

    async fn examine(&self, node: &NodeContext, topic: Topic) -> io::Result<Diagnosis> {
        let mut found = Diagnosis::default();
        let notes = &mut found.notes;
        match topic {
            Topic::Doctor => {
                let (network, tasks) = tokio::join!(doctor::check(self, node), tasks::check(self, node));
                let now = unix_seconds(orama_runtime::system_time());
                let age = self.source_date.map(|date| doctor::release(&node.version, date, now));
                let boot = if self.visibility == Visibility::Guest { Vec::new() } else { boot::check(node) };
                found.checks = first([Vec::from_iter(age), network, tasks, boot].concat(), "checks", notes);
            }
            Topic::Kernel => found.kernel = kernel::read(notes)?,
            Topic::Processes => {
                found.processes = first(processes::list(Path::new(PROC), self)?, "smaller processes", notes);
            }
            Topic::Disks => found.disks = first(disks::measure(self, node, notes)?, "folders", notes),
            Topic::Sockets => {
                let (facts, proc) = (&node.registry.facts, Path::new(PROC));
                let is_apart =
                    |name: &str| facts.profiles.policy(name).is_some_and(|it| it.network().is_some());
                let pids = facts
                    .states
                    .services()
                    .into_iter()
                    .filter(|(name, _)| is_apart(name))
                    .filter_map(|(_, it)| it.pid);
                let of_services = Vec::from_iter(pids.map(|pid| proc.join(format!("{pid}/net"))));
                let sockets = sockets::list(&proc.join("net"), &of_services, self, notes)?;
                found.sockets = first(sockets, "entries", notes);
            }
        }
        Ok(found)
    }
}

fn unix_seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

/// Returns the first [`ENTRIES_MAX`] entries, and adds a note if there were more.
fn first<T>(mut entries: Vec<T>, what: &str, notes: &mut Vec<String>) -> Vec<T> {
    if entries.len() > ENTRIES_MAX {
        notes.push(format!("{} {what} are not shown", entries.len() - ENTRIES_MAX));
        entries.truncate(ENTRIES_MAX);
    }
    entries
}

#[cfg(test)]
impl Sources {
    /// Returns sources with one service, `rqlite`, which runs as user 1001.
    pub(crate) fn with_rqlite(root: &Path) -> Self {
        Self { users: Arc::new(|| vec![("rqlite".into(), 1001)]), run: root.into(), ..Self::of_volume(root) }
    }
}

//! What a gateway serves from while the registry has no quorum: a copy of its nodes and credentials, kept in a file so
//! that it survives a reboot. Every gateway on RQLite keeps one, leader or not.

use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use orama_protocol::alarms::{AlarmName, NamedAlarm};
use orama_protocol::gateway::{FleetReport, NO_QUORUM};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::Instant;
use zeroize::Zeroizing;

use super::audit::Journal;
use super::certificates::resolver::Certificates;
use crate::clients::sql::SqlError;
use crate::clock::now;
use crate::data_folder;
use crate::registry::{Blocking as _, Excerpt, Has, Node, Registry, Role, grant, subject};

grant!(Tables: Audit, Excerpt);

const FILE: &str = "standby.json";
/// 250 nodes with their admissions and 250 dismissals take about 300 KiB.
const FILE_LIMIT_BYTES: u64 = 8 * 1024 * 1024;
/// Between two comparisons with the registry, and so the longest that a withdrawn key stays in a connected copy.
const REFRESH_EVERY: Duration = Duration::from_secs(3);
/// The same during an outage, which only a refresh ends.
const RETRY: Duration = Duration::from_millis(500);
/// A gateway starts beside its node's registry. In this time that one, or else another node's, has answered.
const FIRST_REFRESH_LIMIT: Duration = Duration::from_secs(5);
/// An unchanged copy is written again this often, to record that it is still current.
const CONFIRM_EVERY_SECONDS: u64 = 3600;
/// An older copy authenticates only the owner's wallet: it may hold keys that were withdrawn long ago.
pub const TRUSTED_DAYS: i64 = 7;
/// Other nodes whose registries are asked when this node's own does not answer.
const SPARE_NODES: usize = 8;

pub const NO_LEADER: &str = "the leading gateway is unreachable";

#[derive(Default, Serialize, Deserialize)]
struct Stored {
    /// When the rows were last found to be current, in seconds since the epoch.
    confirmed_at: i64,
    rows: Excerpt,
}

impl Stored {
    fn is_due(&self, now: i64) -> bool {
        now.abs_diff(self.confirmed_at) >= CONFIRM_EVERY_SECONDS
    }
}

#[derive(Clone, Default)]
struct State {
    memory: Arc<Stored>,
    file: Arc<Stored>,
}

pub struct Standby {
    /// In memory. What is written to it is lost.
    pub copy: Arc<Registry>,
    pub journal: Arc<Journal>,
    path: PathBuf,
    /// This node's mesh address, if the other nodes have registries too.
    own: Option<Ipv4Addr>,
    state: Mutex<State>,
    /// Held from reading the registry to saving, so that older rows never replace newer ones.
    refreshing: Mutex<()>,
    /// Since when calls to the registry have failed.
    outage: watch::Sender<Option<Instant>>,
    opened: Instant,
}

impl Standby {
    /// Fills the empty `copy` from the file in `folder`. A damaged file counts as none.
    pub fn open(copy: Registry, folder: &Path, own: Option<Ipv4Addr>) -> Self {
        let path = folder.join(FILE);
        let mut state = State::default();
        match read(&path, &copy) {
            Ok(None) => {}
            Ok(Some(file)) => {
                state.file = Arc::new(file);
                state.memory = Arc::clone(&state.file);
            }
            Err(why) => tracing::error!("cannot read {}: {why}; it will be replaced", path.display()),
        }
        let (journal, outage) = (Arc::new(Journal::new(folder)), watch::Sender::new(Some(Instant::now())));
        Self {
            copy: Arc::new(copy),
            journal,
            path,
            own,
            state: Mutex::new(state),
            refreshing: Mutex::default(),
            outage,
            opened: Instant::now(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// False until this gateway has seen a registry with nodes.
    pub fn is_usable(&self) -> bool {
        self.state().memory.rows.has_nodes()
    }

    pub fn is_outdated(&self, now: i64) -> bool {
        now.saturating_sub(self.state().memory.confirmed_at) > TRUSTED_DAYS * 86_400
    }

    /// Why requests are served from the copy.
    pub fn reason(&self) -> &'static str {
        if self.outage.borrow().is_some() { NO_QUORUM } else { NO_LEADER }
    }

    /// The next refresh that succeeds ends an outage.
    pub fn set_outage(&self, is_down: bool) {
        self.outage.send_modify(|since| *since = is_down.then(|| since.unwrap_or_else(Instant::now)));
    }

    /// Returns once the registry is known to be unavailable.
    pub async fn outage(&self) {
        let _sender_is_ours = self.outage.subscribe().wait_for(Option::is_some).await.map(drop);
    }

    /// Whether the outage ends before it has lasted for `limit`.
    pub async fn recovers_within(&self, limit: Duration) -> bool {
        let mut outage = self.outage.subscribe();
        let Some(since) = *outage.borrow() else { return true };
        tokio::time::timeout_at(since + limit, outage.wait_for(Option::is_none)).await.is_ok()
    }

    /// Waits for the first refresh after a start, unless that takes too long. The file may hold a key that was
    /// withdrawn while the node was off.
    pub async fn first_refresh(&self) {
        let mut outage = self.outage.subscribe();
        let _too_late =
            tokio::time::timeout_at(self.opened + FIRST_REFRESH_LIMIT, outage.wait_for(Option::is_none))
                .await
                .is_err();
    }

    /// Marks a report that was made from the copy. No node is healthy in it, so that every check of it fails.
    pub fn mark(&self, report: &mut FleetReport) {
        let why = self.reason();
        report.nodes.iter_mut().for_each(|node| node.healthy = false);
        (report.degraded, report.rollout) = (Some(why.into()), None);
        report.cluster_alarms.push(NamedAlarm::new(AlarmName::REGISTRY.as_str(), &alarm(why)));
    }

    /// Keeps the copy current, and moves the journal into the audit log. Never returns.
    pub async fn run(self: Arc<Self>, registry: Arc<Registry<Tables>>, certificates: Arc<Certificates>) {
        let (mut applied, mut is_logged) = (None::<Arc<Stored>>, false);
        loop {
            let (registry, certificates) = (Arc::clone(&registry), Arc::clone(&certificates));
            let current = self.state().memory.clone();
            let is_changed =
                applied.replace(current.clone()).is_none_or(|before| before.rows != current.rows);
            let round = self.store(move |this| {
                if is_changed {
                    this.apply(&registry, &certificates);
                }
                let is_changed = this.refresh(&registry, now())?;
                if let Err(error) = this.journal.merge(&registry) {
                    tracing::warn!(%error, "cannot move the journal into the audit log");
                }
                Ok(is_changed)
            });
            let round = round.await;
            let is_down = matches!(round, Err(SqlError::Unavailable { .. }));
            self.set_outage(is_down);
            if let (Err(error), false) = (&round, is_logged) {
                tracing::warn!(%error, "cannot refresh the copy of the registry");
            }
            is_logged = round.is_err();
            if !matches!(round, Ok(true)) {
                tokio::time::sleep(if is_down { RETRY } else { REFRESH_EVERY }).await;
            }
        }
    }

    /// Uses the copy's certificates, and tells the store where else to find the registry.
    fn apply(&self, registry: &Registry<Tables>, certificates: &Certificates) {
        if let Err(error) = certificates.load(&self.copy) {
            tracing::warn!(%error, "cannot use the copied certificate for the public name");
        }
        let (Some(own), Ok(nodes), Ok(workers)) = (self.own, self.copy.nodes(), self.copy.workers()) else {
            return;
        };
        // Each of them would be sent the registry's password.
        let is_control_plane = |node: &&Node| node.role == Role::Agent && !workers.contains(&node.node_id);
        let others = nodes.iter().filter(is_control_plane).filter(|node| node.wg_ip != own);
        registry.set_spare_hosts(&others.map(|node| node.wg_ip).take(SPARE_NODES).collect::<Vec<_>>());
    }

    /// Returns when the file has every write that the registry has acknowledged. Blocks.
    pub fn catch_up(&self, registry: &Registry<impl Has<subject::Excerpt>>) -> Result<(), SqlError> {
        let _refreshing = self.refreshing.lock().unwrap_or_else(PoisonError::into_inner);
        self.take(registry.excerpt()?, now())?;
        let State { memory, file } = self.state().clone();
        if memory.rows == file.rows {
            return Ok(());
        }
        Err(SqlError::Failed(format!("cannot write {}", self.path.display())))
    }

    /// True if the copy changed. The leader confirms each change, so a lagging replica cannot bring a key back. Blocks.
    fn refresh(&self, registry: &Registry<Tables>, now: i64) -> Result<bool, SqlError> {
        let _refreshing = self.refreshing.lock().unwrap_or_else(PoisonError::into_inner);
        let State { memory, file } = self.state().clone();
        let mut rows = registry.stale_excerpt()?;
        if file.is_due(now) || (rows != memory.rows && !registry.confirms(&memory.rows, &rows)?) {
            rows = registry.excerpt()?;
        }
        self.take(rows, now)
    }

    /// True if `rows` differ from the copy that they replace.
    fn take(&self, rows: Excerpt, now: i64) -> Result<bool, SqlError> {
        let State { memory, file } = self.state().clone();
        let is_changed = rows != memory.rows;
        if is_changed {
            self.copy.load_excerpt(&rows)?;
        }
        let current = Arc::new(Stored { confirmed_at: now, rows });
        self.state().memory = Arc::clone(&current);
        if file.is_due(now) || current.rows != file.rows {
            self.save(current, &file.rows);
        }
        Ok(is_changed)
    }

    /// A file that cannot be replaced is deleted if it would let a withdrawn credential in after a restart.
    fn save(&self, new: Arc<Stored>, saved: &Excerpt) {
        let text = Zeroizing::new(serde_json::to_vec(&*new).expect("strings and a number are JSON"));
        let Err(error) = data_folder::write(&self.path, &text, 0o600) else {
            self.state().file = new;
            return;
        };
        tracing::error!("cannot save the copy of the registry: {}", orama_failure::chain(&error));
        if saved.is_withdrawn_in(&new.rows) {
            match data_folder::remove(&self.path) {
                Ok(()) => self.state().file = Arc::default(),
                Err(error) => tracing::error!("{}", orama_failure::chain(&error)),
            }
        }
    }
}

/// The alarm in every degraded status and report.
pub fn alarm(why: &str) -> String {
    format!(
        "degraded: {why}, so only status, logs and starting services work; if this lasts, bring back the nodes that \
         are down, or start the registry service where it is stopped"
    )
}

fn read(path: &Path, copy: &Registry) -> Result<Option<Stored>, String> {
    let text = match orama_files::read_secret(path, FILE_LIMIT_BYTES) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        text => text.map_err(|error| error.to_string())?,
    };
    let stored: Stored = serde_json::from_str(&text).map_err(|_| "it is damaged")?;
    copy.load_excerpt(&stored.rows).map_err(|error| error.to_string())?;
    Ok(Some(stored))
}

#[cfg(test)]
mod tests;

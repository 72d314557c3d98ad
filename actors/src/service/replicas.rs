//! Stores the record of a replica's recoveries and rebuilds on the volume. At each start of the service, the
//! agent derives from it the Raft certificate, and a directive that the service carries out once. The agent
//! never touches the service's data.

use std::io::{self, ErrorKind};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use orama_policy::{Common, Policy};
use orama_protocol::alarms::AlarmPrefix;
use orama_protocol::replicas::Epoch;
use orama_volume::vault::{AGENT_DIRECTORY, VaultError, write_atomically};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::shared::facts::{AlarmBook, Facts};
use crate::shared::state_file::{self, damaged, read_if_present};

/// The name of the directive's file in the service's data directory.
const DIRECTIVE: &str = "replica.json";
/// The size limit of a record or directive. An epoch of 250 nodes takes 5 KiB.
const LIMIT_BYTES: usize = 64 * 1024;

#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    #[error(transparent)]
    Vault(#[from] VaultError),
    #[error("cannot write {}", path.display())]
    Directive { path: PathBuf, source: io::Error },
    #[error("the cluster was recovered without this node; enroll it again")]
    Removed,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    #[serde(skip)]
    service: String,
    pub(crate) epoch: Option<Epoch>,
    /// Whether a recovery left this node out. Its service must not start, as any write that it acknowledged
    /// would be lost.
    pub(crate) removed: bool,
    /// The sequence number of the last `rebuild` statement that replaced the data in this epoch.
    pub(crate) rebuilt: u64,
    pub(crate) rebuilding: Option<Rebuilding>,
    /// The replica has committed writes that conflict with those of other nodes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) forked: bool,
}

/// A rebuild in progress: the node is leaving its group, and still has its old data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Rebuilding {
    pub sequence: u64,
    pub trust_leader: bool,
}

fn path(service: &str, volume_root: &Path) -> PathBuf {
    state_file::path(volume_root, &format!("replica-{service}.json"))
}

/// Returns whether a replica on this node has forked. A trial must not fail then: the service is unready
/// through no fault of the release.
pub fn has_fork(facts: &Facts) -> bool {
    has_fork_alarm(&facts.alarms)
}

/// Like [`has_fork`], with only the subjects that it needs.
pub(crate) fn has_fork_alarm(alarms: &AlarmBook) -> bool {
    alarms.active().iter().any(|alarm| AlarmPrefix::FORK.subject(&alarm.name).is_some())
}

pub(crate) fn address(node_id: &str) -> Option<Ipv4Addr> {
    node_id.strip_prefix("node-")?.parse().ok()
}

/// Parses the rebuild's sequence number from the end of a [`Record::directive_id`].
pub(crate) fn rebuilt_by(directive_id: &str) -> Option<u64> {
    directive_id.rsplit(' ').next()?.parse().ok()
}

/// Reads a JSON file, or returns the default if it is missing. A closed volume counts as missing too: every
/// launch loads the service's record, and the guardian service is launched before the unlock.
fn read<T: Default + DeserializeOwned>(path: &Path) -> Result<T, VaultError> {
    let Some(text) = read_if_present(path, LIMIT_BYTES)? else { return Ok(T::default()) };
    serde_json::from_slice(&text).map_err(|_| damaged(path, "the record of a replica"))
}

impl Record {
    /// Reads the service's record. Returns the default if the service was never recovered or rebuilt.
    pub fn load(service: &str, volume_root: &Path) -> Result<Self, RecordError> {
        Ok(Self { service: service.to_owned(), ..read(&path(service, volume_root))? })
    }

    /// Reconstructs the record with which the service last ran from its directive. The service must be
    /// stopped, since it owns that file.
    pub(crate) fn last_handed_over(policy: &Policy) -> Result<Self, RecordError> {
        #[derive(Default, Deserialize)]
        struct Directive {
            id: String,
            recovery: Option<Epoch>,
        }
        // The service could have replaced the file with a FIFO, and opening that would block.
        let path = policy.data_dir().map(|data| data.join(DIRECTIVE)).filter(|path| path.is_file());
        let Directive { id, recovery } = path.map_or(Ok(Directive::default()), |path| read(&path))?;
        let rebuilt = rebuilt_by(&id).unwrap_or_default();
        Ok(Self { service: policy.name.clone(), epoch: recovery, rebuilt, ..Self::default() })
    }

    /// Returns a reason if the node must not be rolled back: the owner first chooses a side of a fork.
    pub fn bars_rollback(volume_root: &Path) -> Option<String> {
        std::fs::read_dir(volume_root.join(AGENT_DIRECTORY)).ok()?.find_map(|entry| {
            let name = entry.ok()?.file_name();
            let service = name.to_str()?.strip_prefix("replica-")?.strip_suffix(".json")?;
            let is_forked = Self::load(service, volume_root).ok()?.forked;
            is_forked.then(|| {
                format!("{service} has forked; choose a side first (see docs/runbooks/restored-disk.md)")
            })
        })
    }

    pub(crate) fn entering(service: &str, epoch: Epoch, removed: bool) -> Self {
        Self { service: service.to_owned(), epoch: Some(epoch), removed, ..Self::default() }
    }

    pub(crate) fn store(&self, volume_root: &Path) -> Result<(), VaultError> {
        write_atomically(&path(&self.service, volume_root), json!(self).to_string().as_bytes(), 0o600)
    }

    /// Deletes the record. Call this when deleting the service's data, or the service would carry out the
    /// directive again on an empty directory.
    pub(crate) fn remove(service: &str, volume_root: &Path) -> io::Result<()> {
        match std::fs::remove_file(path(service, volume_root)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => std::fs::File::open(volume_root.join(AGENT_DIRECTORY))?.sync_all(),
        }
    }

    fn epoch_name(&self) -> Option<String> {
        self.epoch.as_ref().map(|epoch| format!("{} {}", epoch.number, epoch.source))
    }

    /// Returns the id of the directive, or `None` if the service has nothing to carry out.
    pub(crate) fn directive_id(&self) -> Option<String> {
        let epoch = self.epoch_name();
        (epoch.is_some() || self.rebuilt > 0)
            .then(|| format!("epoch {}, rebuild {}", epoch.as_deref().unwrap_or("0"), self.rebuilt))
    }

    /// Returns `common` with the Raft certificate of this record's epoch.
    pub fn certify(&self, common: Common) -> Common {
        match self.epoch_name() {
            Some(epoch) => common.in_epoch(&self.service, &epoch),
            None => common,
        }
    }

    /// Writes the directive for the service. Call this before each start, once the data directory exists.
    /// After an error the service must not start.
    pub fn hand_over(&self, policy: &Policy, node_id: &str) -> Result<(), RecordError> {
        if self.removed {
            return Err(RecordError::Removed);
        }
        let raft = policy.cluster.membership.as_ref().and_then(|membership| membership.raft.as_ref());
        let (Some(id), Some(raft), Some(data)) = (self.directive_id(), raft, policy.data_dir()) else {
            return Ok(());
        };
        let mut directive = json!({ "id": id });
        if self.forked {
            directive["forked"] = true.into();
        }
        if let Some(epoch) = &self.epoch {
            (directive["epoch"], directive["recovery"]) = (epoch.number.into(), json!(epoch));
            if epoch.source == node_id && self.rebuilt == 0 {
                directive["peers"] = peers(epoch, raft.port);
            }
        }
        let path = data.join(DIRECTIVE);
        orama_sandbox::write_private(&path, (policy.uid, policy.gid), directive.to_string().as_bytes())
            .map_err(|source| RecordError::Directive { path, source })
    }
}

/// Lists the epoch's members in the format of HashiCorp's Raft. The list has all voters, so the source
/// acknowledges no write until a quorum has its data.
fn peers(epoch: &Epoch, port: u16) -> Value {
    let peer = |node_id: &String| {
        let address = format!("{}:{port}", address(node_id)?);
        Some(json!({ "id": node_id, "address": address, "non_voter": !epoch.voters.contains(node_id) }))
    };
    epoch.voters.union(&epoch.replicas).filter_map(peer).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fork_bars_a_rollback_but_a_rebuild_or_a_recovery_does_not() {
        let volume = tempfile::tempdir().unwrap();
        let root = volume.path();
        std::fs::create_dir(root.join(AGENT_DIRECTORY)).unwrap();
        Record { rebuilt: 1, ..Record::load("rqlite", root).unwrap() }.store(root).unwrap();
        assert_eq!(Record::bars_rollback(root), None);

        let source = "node-10.0.0.1".to_owned();
        let epoch = Epoch { number: 1, voters: [source.clone()].into(), source, replicas: [].into() };
        Record::entering("registry", epoch, false).store(root).unwrap();
        assert_eq!(Record::bars_rollback(root), None);

        Record { forked: true, ..Record::load("rqlite", root).unwrap() }.store(root).unwrap();
        assert!(Record::bars_rollback(root).unwrap().starts_with("rqlite has forked"));
    }
}

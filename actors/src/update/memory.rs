//! The update state that survives reboots, kept as a small file in the data volume. This module only reads
//! and writes it.

use std::path::Path;

use orama_protocol::update::{Release, RolledBack};
use orama_volume::vault::VaultError;
use serde::{Deserialize, Serialize};

use crate::shared::state_file::StateFile;

/// The size limit allows for eight failed releases with four boots each, and 20 log lines of 494 bytes per
/// boot, where JSON may escape a byte into six. A damaged file is treated as empty, so releases that it ruled
/// out are judged again.
const FILE: StateFile<UpdateRecord> =
    StateFile { name: "updates.json", limit_bytes: 2 << 20, if_damaged: Some(UpdateRecord::default) };

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UpdateRecord {
    /// Whether an operator has paused updates.
    pub paused: bool,
    /// The highest sequence number that has run successfully here, or 0 if unknown. Nothing lower is
    /// installed.
    pub floor: u64,
    /// The channel that the sequence numbers here belong to, once the node has left the default one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub channel: Option<String>,
    /// When the newest downloaded release was signed, in Unix seconds. It is a lower bound on the current
    /// time, in case the node's clock is behind.
    pub clock: u64,
    /// The sequence number of the release that set `clock`. Its signer's clock may have been far ahead, so
    /// `clock` is not applied to newer releases.
    pub clock_sequence: u64,
    /// The release that is being applied. It is set before its boot entry is written, and cleared once the
    /// outcome of its trial is known.
    pub installed: Option<Installed>,
    /// Releases that failed or that the owner rolled back, newest last.
    pub given_up: Vec<RolledBack>,
    /// The last release that passed its trial on this node. It is cleared when the node boots a release that
    /// is neither this one nor `installed`, as it does after a rollback.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub confirmed: Option<Installed>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Installed {
    pub release: Release,
    pub root_hash: String,
    /// The kernel's ID of the boot in which the release was installed.
    pub boot_id: String,
    /// The services that were unhealthy at that time.
    #[serde(default)]
    pub sick: Vec<String>,
    /// The services in `sick` that were not ready but were not crashing. They must still run in the new
    /// release.
    #[serde(default)]
    pub unready: Vec<String>,
}

impl UpdateRecord {
    pub fn load(volume_root: &Path) -> Result<Self, VaultError> {
        FILE.read(volume_root).map(Option::unwrap_or_default)
    }

    pub fn store(&self, volume_root: &Path) -> Result<(), VaultError> {
        FILE.write(volume_root, self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After an update or a rollback, the file is read by a different agent version than the one that wrote
    /// it.
    #[test]
    fn records_of_older_and_newer_agents_are_read() {
        let volume = tempfile::tempdir().unwrap();
        std::fs::create_dir(volume.path().join("agent")).unwrap();
        let release = r#"{"version":"1.1.0","sequence":2,"sha256":"ab"}"#;
        let installed = format!(r#"{{"release":{release},"root_hash":"cd","boot_id":"ef""#);
        for newer in ["", r#","more":[1]"#] {
            let text = format!(r#"{{"floor":1,"clock":5,"installed":{installed}{newer}}}{newer}}}"#);
            std::fs::write(volume.path().join("agent/updates.json"), text).unwrap();
            let memory = UpdateRecord::load(volume.path()).unwrap();
            assert_eq!((memory.floor, memory.clock, memory.clock_sequence), (1, 5, 0));
            assert_eq!(memory.installed.map(|installed| installed.sick), Some(vec![]));
        }
    }
}

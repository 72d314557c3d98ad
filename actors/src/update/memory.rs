//! What a node remembers of its updates: a small file in its volume. Owns reading and writing it; decides nothing.

use std::path::Path;

use orama_protocol::update::{Release, RolledBack};
use orama_volume::vault::VaultError;
use serde::{Deserialize, Serialize};

use crate::state_file::StateFile;

/// The limit holds eight failed releases of four boots with 20 lines of 494 bytes, each of which may take six as JSON.
/// After damage, what the file guards against is judged again.
const FILE: StateFile<Memory> =
    StateFile { name: "updates.json", limit_bytes: 2 << 20, if_damaged: Some(Memory::default) };

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Memory {
    /// An operator said so.
    pub paused: bool,
    /// The highest sequence that was good here. Nothing below it is installed.
    pub floor: u64,
    /// The channel that the sequence numbers here belong to, once the node has left the default one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub channel: Option<String>,
    /// When the newest release that was fetched was signed, in Unix seconds: it is later than that, whatever the clock says.
    pub clock: u64,
    /// The number of that release. Its signer's clock may have been far ahead, so it says nothing of newer ones.
    pub clock_sequence: u64,
    /// What the standby slot was made for, from before its boot entry is written until it is known what became of it.
    pub installed: Option<Installed>,
    /// Releases that failed or that the owner rolled back, newest last.
    pub given_up: Vec<RolledBack>,
    /// The last release that passed its trial here.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub confirmed: Option<Installed>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Installed {
    pub release: Release,
    pub root_hash: String,
    /// In which boot it was installed, as the kernel calls it.
    pub boot_id: String,
    /// Services that were not healthy then. None are known where an older agent installed it.
    #[serde(default)]
    pub sick: Vec<String>,
    /// Those of them that ran steadily and were only not ready: they must still run in the new release.
    #[serde(default)]
    pub unready: Vec<String>,
}

impl Memory {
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

    /// After an update and after a fallback another agent reads it than the one that wrote it.
    #[test]
    fn records_of_older_and_newer_agents_are_read() {
        let volume = tempfile::tempdir().unwrap();
        std::fs::create_dir(volume.path().join("agent")).unwrap();
        let release = r#"{"version":"1.1.0","sequence":2,"sha256":"ab"}"#;
        let installed = format!(r#"{{"release":{release},"root_hash":"cd","boot_id":"ef""#);
        for newer in ["", r#","more":[1]"#] {
            let text = format!(r#"{{"floor":1,"clock":5,"installed":{installed}{newer}}}{newer}}}"#);
            std::fs::write(volume.path().join("agent/updates.json"), text).unwrap();
            let memory = Memory::load(volume.path()).unwrap();
            assert_eq!((memory.floor, memory.clock, memory.clock_sequence), (1, 5, 0));
            assert_eq!(memory.installed.map(|installed| installed.sick), Some(vec![]));
        }
    }
}

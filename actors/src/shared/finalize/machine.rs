//! Tracks a node's soak period, and decides whether it obeys a finalize command, without side effects.
//!
//! ```text
//! on trial ──► soaking ── soak period, or the owner ──► due ── Disarm ──► disarmed ── Commit ──► finalized
//! ```

use orama_protocol::finalize::{FinalizeCommand, FinalizeStep, NodeRelease};
use serde::{Deserialize, Serialize};

use crate::shared::facts::ledger::messages::FinalizeError;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Progress {
    /// The release that `is_first` and `soaked_seconds` are about.
    pub version: String,
    /// Whether the node was enrolled with this release, so that no older release has seen its data.
    pub is_first: bool,
    /// Whether the node has had this record since its enrollment, and has been updated since. Only the previous
    /// release reads it.
    pub began_with_record: bool,
    pub soaked_seconds: u64,
    /// The latest release that was finalized here.
    pub finalized: Option<String>,
    /// Whether this value replaces a file that could not be read. The next boot may be able to read the file,
    /// so only finalizing overwrites it.
    #[serde(skip)]
    pub is_unread: bool,
}

impl Progress {
    /// Returns the progress for a node without a record. `is_alone` means that no older release can boot,
    /// which is false after an update from a release that wrote no record, since its boot entry remains.
    pub fn new(version: &str, is_alone: bool, begins_cluster: bool, enrolled_now: bool) -> Self {
        let finalized = (is_alone && begins_cluster).then(|| version.into());
        Self { version: version.into(), is_first: is_alone || enrolled_now, finalized, ..Self::default() }
    }

    /// Returns the progress after booting `version`. A different release starts its own soak period.
    pub fn booted(self, version: &str) -> Self {
        if self.version == version {
            return self;
        }
        let began_with_record = self.is_first || self.began_with_record;
        Self { version: version.into(), began_with_record, finalized: self.finalized, ..Self::default() }
    }
}

/// Returns the step to carry out, or `None` if it is already done.
pub(super) fn obey(
    release: NodeRelease,
    command: &FinalizeCommand,
) -> Result<Option<FinalizeStep>, FinalizeError> {
    if command.version != release.version {
        return Err(FinalizeError::OtherRelease { asked: command.version.clone(), running: release.version });
    }
    match command.step {
        _ if !release.is_due() => Err(FinalizeError::NotDue),
        FinalizeStep::Disarm => Ok(release.can_roll_back.then_some(FinalizeStep::Disarm)),
        FinalizeStep::Commit if release.can_roll_back => Err(FinalizeError::Armed),
        FinalizeStep::Commit => Ok((!release.finalized).then_some(FinalizeStep::Commit)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_remembers_that_it_never_ran_a_release_without_this_record() {
        let enrolled = Progress::new("2", true, false, true);
        assert!(enrolled.booted("3").booted("2").booted("4").began_with_record);
        // This node came from a release that wrote no record, and may have been rolled back to it since.
        let updated = Progress::new("2", false, false, false);
        assert!(!updated.booted("3").booted("4").began_with_record);
    }
}

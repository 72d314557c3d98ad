//! Decides a node's soak period, and whether it obeys a step of finalizing. No function has an effect.
//!
//! ```text
//! on trial ──► soaking ── soak period, or the owner ──► due ── Disarm ──► disarmed ── Commit ──► finalized
//! ```

use orama_protocol::finalize::{FinalizeCommand, FinalizeStep, NodeRelease};
use serde::{Deserialize, Serialize};

use crate::ledger::messages::FinalizeError;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Progress {
    /// The release that the next two members are about.
    pub version: String,
    /// The node was enrolled with it, so no older release has seen its data.
    pub is_first: bool,
    pub soaked_seconds: u64,
    /// The latest release that was finalized here.
    pub finalized: Option<String>,
    /// It stands in for a file that the next boot may be able to read, so only finalizing stores it.
    #[serde(skip)]
    pub is_unread: bool,
}

impl Progress {
    /// For a node without a record. Releases that wrote none leave their boot entry behind, so it is not `is_alone`.
    pub fn new(version: &str, is_alone: bool, begins_cluster: bool, enrolled_now: bool) -> Self {
        let finalized = (is_alone && begins_cluster).then(|| version.into());
        Self { version: version.into(), is_first: is_alone || enrolled_now, finalized, ..Self::default() }
    }

    /// Another release begins its own soak period.
    pub fn booted(self, version: &str) -> Self {
        if self.version == version {
            return self;
        }
        Self { version: version.into(), finalized: self.finalized, ..Self::default() }
    }
}

/// The step to carry out; `None` if it is done already.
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

//! A node's part in finalizing its release. It measures the soak period in its own uptime, so that no clock
//! change can shorten it, and obeys the gateway's two commands only after that period or with the owner's
//! signature. The gateway must check that *every* node runs the release.

mod machine;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use orama_protocol::alarms::AlarmName;
use orama_protocol::finalize::{Finalize, FinalizeCommand, FinalizeStep, NodeRelease};
use orama_volume::vault::VaultError;

use self::machine::Progress;
use crate::describe;
use crate::shared::facts::ledger::messages::FinalizeError;
use crate::shared::facts::{AlarmBook, Facts, LocalNode, OwnerDecisions, Statements};
use crate::shared::ports::Slots;
use crate::shared::state_file::StateFile;
use crate::shared::supervise::lock;

crate::shared::facts::claim_publisher!(Finalize);

/// A damaged file restarts the soak period, which is the safe choice.
const FILE: StateFile<Progress> =
    StateFile { name: "finalize.json", limit_bytes: 4096, if_damaged: Some(Progress::default) };
/// How often the soak time is stored: a reboot loses at most this much of it.
const COUNT_EVERY: Duration = Duration::from_secs(600);

/// The subjects that the statements actor uses to finalize. It publishes that the release is finalized, and raises
/// an alarm.
#[derive(Clone)]
pub(crate) struct Inputs {
    pub node: LocalNode,
    alarms: AlarmBook,
    decisions: OwnerDecisions,
    statements: Statements,
}

impl From<&Facts> for Inputs {
    fn from(facts: &Facts) -> Self {
        let Facts { node, alarms, decisions, statements, .. } = facts.clone();
        Self { node, alarms, decisions, statements }
    }
}

/// The handle through which the statements actor finalizes the release. Its synchronous methods block.
#[derive(Clone, Default)]
pub struct Finalizer(Arc<OnceLock<Node>>);

struct Node {
    version: String,
    slots: Arc<dyn Slots>,
    volume_root: PathBuf,
    /// `None` until the volume is open.
    progress: Mutex<Option<Progress>>,
}

impl Finalizer {
    /// Initializes the finalizer. Call it once, before the volume is unlocked.
    pub fn set_up(&self, version: &str, slots: Arc<dyn Slots>, volume_root: &Path) {
        let (version, volume_root) = (version.into(), volume_root.into());
        self.0.get_or_init(|| Node { version, slots, volume_root, progress: Mutex::default() });
    }

    pub(crate) fn load(&self, inputs: &Inputs) {
        self.0.get().into_iter().for_each(|node| node.load(inputs));
    }

    /// Counts the soak time until the release is finalized.
    pub(crate) async fn count_soak(self, inputs: Inputs) {
        if inputs.node.watch().wait_for(|node| node.volume_ready).await.is_err() {
            return;
        }
        while !inputs.decisions.finalized() {
            let (this, since) = (self.clone(), orama_runtime::now());
            tokio::time::sleep(COUNT_EVERY).await;
            let counted = orama_runtime::blocking(move || this.count(orama_runtime::elapsed(since))).await;
            if let Ok(Err(error)) = counted {
                tracing::warn!("cannot record the soak time: {}", describe(&error));
            }
        }
    }

    fn count(&self, elapsed: Duration) -> Result<(), VaultError> {
        let Some(node) = self.0.get().filter(|node| !node.slots.on_trial()) else { return Ok(()) };
        let mut progress = lock(&node.progress);
        let Some(progress) = progress.as_mut() else { return Ok(()) };
        progress.soaked_seconds += elapsed.as_secs();
        if progress.is_unread { Ok(()) } else { FILE.write(&node.volume_root, progress) }
    }

    /// Returns the release's finalization status. The caller must fill in `healthy`.
    pub(crate) fn status(&self, inputs: &Inputs) -> Result<NodeRelease, FinalizeError> {
        let node = self.0.get().ok_or(FinalizeError::Locked)?;
        let progress = lock(&node.progress).clone().ok_or(FinalizeError::Locked)?;
        let (version, finalized) = (node.version.clone(), inputs.decisions.finalized());
        if finalized {
            return Ok(NodeRelease { version, finalized, ..NodeRelease::default() });
        }
        let asked = inputs.statements.latest::<Finalize>().is_some_and(|it| it.body.release == version);
        let rules = inputs.decisions.settings().finalize;
        let left = (3600 * u64::from(rules.soak_hours)).saturating_sub(progress.soaked_seconds);
        Ok(NodeRelease {
            version,
            finalized,
            on_trial: !progress.is_first && node.slots.on_trial(),
            can_roll_back: node.slots.can_roll_back()?,
            needs_no_soak: asked || progress.is_first,
            soak_left_seconds: rules.automatic.then_some(left),
            healthy: false,
        })
    }

    /// Carries out one step of finalizing. Repeating a command is harmless.
    pub(crate) fn carry_out(&self, inputs: &Inputs, command: &FinalizeCommand) -> Result<(), FinalizeError> {
        let (release, node) = (self.status(inputs)?, self.0.get().ok_or(FinalizeError::Locked)?);
        match machine::obey(release, command)? {
            None => Ok(()),
            Some(FinalizeStep::Disarm) => Ok(node.slots.disarm_older()?),
            Some(FinalizeStep::Commit) => {
                let mut progress = lock(&node.progress);
                let progress = progress.as_mut().ok_or(FinalizeError::Locked)?;
                let next = Progress { finalized: Some(node.version.clone()), ..progress.clone() };
                FILE.write(&node.volume_root, &next)?;
                *progress = next;
                inputs.decisions.publish_finalized(PUBLISHER, true);
                inputs.alarms.clear(AlarmName::FINALIZE);
                tracing::info!("release {} is finalized", node.version);
                Ok(())
            }
        }
    }
}

impl Node {
    fn load(&self, inputs: &Inputs) {
        inputs.alarms.clear(AlarmName::FINALIZE);
        let stored = FILE.read(&self.volume_root).unwrap_or_else(|error| {
            let text = format!(
                "cannot tell whether the release is finalized: {}; it soaks again, or run `orama release finalize`",
                describe(&error)
            );
            inputs.alarms.raise(AlarmName::FINALIZE, &text);
            Some(Progress { version: self.version.clone(), is_unread: true, ..Progress::default() })
        });
        let progress = stored.clone().map(|stored| stored.booted(&self.version)).unwrap_or_else(|| {
            let begins = inputs.node.get().identity.is_some_and(|identity| identity.first == Some(true));
            Progress::new(
                &self.version,
                self.slots.can_roll_back() == Ok(false),
                begins,
                inputs.node.enrolled_now(),
            )
        });
        if stored.as_ref() != Some(&progress)
            && let Err(error) = FILE.write(&self.volume_root, &progress)
        {
            tracing::warn!("cannot record the start of the soak period: {}", describe(&error));
        }
        inputs.decisions.publish_finalized(PUBLISHER, progress.finalized.as_ref() == Some(&self.version));
        *lock(&self.progress) = Some(progress);
    }
}

#[cfg(test)]
#[path = "finalize_tests.rs"]
mod tests;

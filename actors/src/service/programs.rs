//! Runs a service's export and import programs for the agent's API, with their messages in the service's log. It
//! also decides when a service's backups may change from files to exports.

use std::io::{Error, ErrorKind, Read, Result, Write};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use orama_policy::Policy;
use orama_sandbox::GoOn;
use orama_volume::vault::{AGENT_DIRECTORY, write_atomically};

use super::launch::pipe_pair;
use super::quota::{Account, Amounts};
use crate::shared::facts::OwnerDecisions;
use crate::shared::logs::Logs;
use crate::shared::logs::output::{Output, pump};
use crate::shared::ports::{BackupRunner, Launcher};

/// An import leaves a running service this fraction of its quota, and at most the amounts below.
const MARGIN_DIVISOR: u64 = 8;
const MARGIN: Amounts = Amounts { bytes: 512 << 20, inodes: 16_384 };
/// How long a failed run waits for its last message to reach the log.
const LAST_LINE_WAIT: Duration = Duration::from_secs(1);
const POLL_EVERY: Duration = Duration::from_millis(5);

/// The default runs no programs, as on a node without a sandbox.
#[derive(Clone, Default)]
pub struct Programs(Option<(Arc<dyn Launcher>, Logs)>);

/// One export or import. Its methods block.
pub struct ProgramRun {
    launcher: Arc<dyn Launcher>,
    service: String,
    logs: Logs,
    log: OwnedFd,
    output: Arc<Output>,
}

impl Programs {
    pub fn new(launcher: Arc<dyn Launcher>, logs: Logs) -> Self {
        Self(launcher.backup_runner().is_some().then_some((launcher, logs)))
    }

    pub fn are_available(&self) -> bool {
        self.0.is_some()
    }

    /// Starts the task that copies the run's messages, so it needs a runtime.
    pub fn begin(&self, service: &str) -> Result<ProgramRun> {
        let (launcher, logs) = self.0.clone().ok_or_else(unavailable)?;
        let ((reader, log), output) = (pipe_pair()?, Arc::<Output>::default());
        orama_runtime::spawn(
            "program-output",
            pump(reader, logs.clone(), service.into(), Arc::clone(&output)),
        );
        Ok(ProgramRun { launcher, service: service.into(), logs, log, output })
    }
}

fn unavailable() -> Error {
    Error::other("this node has no sandbox, so it runs no export or import program")
}

impl ProgramRun {
    pub fn export(self, output: &mut dyn Write, go_on: GoOn<'_>) -> Result<()> {
        self.run(|runner, service, log| runner.export(service, log, output, go_on))
    }

    pub fn import(self, scratch: &Path, input: &mut dyn Read, go_on: GoOn<'_>) -> Result<()> {
        self.run(|runner, service, log| runner.import(service, log, scratch, input, go_on))
    }

    fn run(self, work: impl FnOnce(&dyn BackupRunner, &str, OwnedFd) -> Result<()>) -> Result<()> {
        let Self { launcher, service, logs, log, output } = self;
        let runner = launcher.backup_runner().ok_or_else(unavailable)?;
        if let Some(mask) = runner.mask(&service) {
            output.mask(&logs, &service, mask);
        }
        work(runner, &service, log).map_err(|error| {
            let failed = orama_runtime::now();
            while !output.is_closed() && orama_runtime::elapsed(failed) < LAST_LINE_WAIT {
                std::thread::sleep(POLL_EVERY);
            }
            match output.last_line() {
                line if line.is_empty() || error.kind() == ErrorKind::StorageFull => error,
                line => Error::other(format!("{error}; its last line in the service's log is: {line}")),
            }
        })
    }
}

/// Fails with `StorageFull` if the service would have little of its quota left after so many more bytes and files.
/// An import's files count against that quota.
pub fn check_quota(volume_root: &Path, policy: &Policy, bytes: u64, files: u64) -> Result<()> {
    let account = Account::find(volume_root, policy.uid).map_err(Error::other)?;
    match account.read() {
        Some((used, limit)) if !fits(used, Amounts { bytes, inodes: files }, limit) => {
            let why = format!(
                "the quota of {} MiB does not hold a second copy of the data; raise it in [quotas] with \
                 `orama config apply`",
                limit.bytes >> 20
            );
            Err(Error::new(ErrorKind::StorageFull, why))
        }
        Some(_) | None => Ok(()),
    }
}

/// A limit of 0 is no limit.
fn fits(used: Amounts, more: Amounts, limit: Amounts) -> bool {
    let fits = |of: fn(Amounts) -> u64| {
        let margin = of(MARGIN).min(of(limit) / MARGIN_DIVISOR);
        of(limit) == 0 || of(used).saturating_add(of(more)) <= of(limit) - margin
    };
    fits(|it| it.bytes) && fits(|it| it.inodes)
}

/// Whether backups of the service may be exports. The release before the one that gave it programs cannot restore
/// them, so data from that time is backed up as files for as long as the node can roll back to it.
pub fn may_export(decisions: &OwnerDecisions, volume_root: &Path, service: &str) -> bool {
    decisions.finalized() || marker(volume_root, service).exists()
}

/// Records that [`may_export`] holds for good, so that a later update does not end it. That is so once the release is
/// finalized, or if the service starts without data.
pub(super) fn note_exports(
    decisions: &OwnerDecisions,
    volume_root: &Path,
    policy: &Policy,
    starts_empty: impl Fn() -> bool,
) {
    let marker = marker(volume_root, &policy.name);
    if policy.backup_programs().is_some()
        && !marker.exists()
        && (decisions.finalized() || starts_empty())
        && let Err(error) = write_atomically(&marker, b"", 0o600)
    {
        tracing::warn!(service = %policy.name, "cannot record that it uses exports: {}", crate::describe(&error));
    }
}

pub(super) fn is_empty(folder: &Path) -> bool {
    match std::fs::read_dir(folder) {
        Ok(mut names) => names.next().is_none(),
        Err(error) => error.kind() == ErrorKind::NotFound,
    }
}

fn marker(volume_root: &Path, service: &str) -> PathBuf {
    volume_root.join(AGENT_DIRECTORY).join(format!("exports-{service}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::facts::Facts;

    #[test]
    fn an_import_leaves_part_of_the_quota_in_bytes_and_files() {
        let amounts = |mebibytes: u64, inodes| Amounts { bytes: mebibytes << 20, inodes };
        let (used, limit) = (amounts(400, 400), amounts(800, 800));
        assert!(fits(used, amounts(300, 300), limit) && fits(used, amounts(9000, 9000), Amounts::default()));
        assert!(!fits(used, amounts(301, 0), limit) && !fits(used, amounts(0, 301), limit));
        assert!(fits(used, amounts(79_000, 0), amounts(80_000, 800)));
    }

    #[test]
    fn older_data_is_exported_only_once_a_release_with_the_programs_is_finalized() {
        for has_data in [false, true] {
            let (volume, facts) = (tempfile::tempdir().unwrap(), Facts::default());
            let (root, data) = (volume.path(), volume.path().join("db"));
            std::fs::create_dir(root.join(AGENT_DIRECTORY)).unwrap();
            if has_data {
                std::fs::create_dir_all(data.join("rows")).unwrap();
            }
            let text = "version = 1\nname = 'db'\nbinary = '/a'\nuser.uid = 9\nseccomp.mode = 'audit'\n\
                        backup = { format = 'programs', export = ['/a'], import = ['/a'] }\n\
                        filesystem.writable = ['/data/db']";
            let policy = Policy::parse("db.toml", text, &orama_policy::Sets::builtin()).unwrap();
            let note = || note_exports(&facts.decisions, root, &policy, || is_empty(&data));
            note();
            assert_eq!(may_export(&facts.decisions, root, "db"), !has_data);
            facts.set_finalized(true);
            note();
            assert!(may_export(&Facts::default().decisions, root, "db"), "the next update has ended it");
        }
    }
}

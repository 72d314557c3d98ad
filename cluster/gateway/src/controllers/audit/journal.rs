//! Commands that a gateway carried out without the registry. They wait in a file until the audit log takes them.
//! A crash between logging an entry and removing it here logs it twice; none is lost.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use orama_protocol::audit::Entry;
use serde::{Deserialize, Serialize};

use crate::clients::sql::SqlError;
use crate::data_folder;
use crate::registry::{Has, Registry, subject};

const FILE: &str = "audit-journal.json";
/// Commands that may wait. More are refused, as none is carried out unlogged.
const COMMANDS_MAX: usize = 1000;
/// Twice what that many commands and outcomes can take.
const FILE_LIMIT_BYTES: u64 = 16 * 1024 * 1024;
/// A command waits this long for its outcome: longer than any request takes.
const OUTCOME_LIMIT: Duration = Duration::from_secs(60);
/// Precedes the command in the audit log, where it appears later than its time says.
const MARK: &str = "[degraded] ";

#[derive(Serialize, Deserialize)]
struct Waiting {
    /// Its number counts only within the journal.
    command: Entry,
    outcome: Option<Entry>,
}

pub struct Journal {
    path: PathBuf,
    /// The number and time of this process's last command. Held while the file is read and replaced.
    last: Mutex<Option<(u64, Instant)>>,
}

impl Journal {
    pub fn new(folder: &Path) -> Self {
        Self { path: folder.join(FILE), last: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Option<(u64, Instant)>> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stores a command durably and returns its number, or stores the outcome of one. Blocks.
    pub fn append(&self, mut entry: Entry) -> Result<u64, SqlError> {
        let mut last = self.lock();
        let mut all = self.read()?;
        if entry.answers > 0 {
            let found = all.iter_mut().find(|waiting| waiting.command.number == entry.answers);
            found.ok_or_else(|| failed("the command is no longer in it"))?.outcome = Some(entry);
            return self.write(&all).map(|()| 0);
        }
        if all.len() >= COMMANDS_MAX {
            return Err(failed(format!("it holds {COMMANDS_MAX} commands")));
        }
        let known = all.last().map(|waiting| waiting.command.number);
        let number = known.max(last.map(|(number, _)| number)).unwrap_or_default() + 1;
        (entry.number, entry.what) = (number, format!("{MARK}{}", entry.what));
        all.push(Waiting { command: entry, outcome: None });
        self.write(&all)?;
        *last = Some((number, orama_runtime::now()));
        Ok(number)
    }

    /// Moves the waiting commands into the audit log, oldest first. Blocks.
    pub fn merge(&self, registry: &Registry<impl Has<subject::Audit>>) -> Result<(), SqlError> {
        loop {
            let (first, may_be_running) = {
                let last = self.lock();
                (
                    self.read()?.into_iter().next(),
                    last.is_some_and(|(_, at)| orama_runtime::elapsed(at) < OUTCOME_LIMIT),
                )
            };
            let ready = first.filter(|waiting| waiting.outcome.is_some() || !may_be_running);
            let Some(Waiting { command, outcome }) = ready else { return Ok(()) };
            // First, so that a disk that takes no write does not put the same command into the log again and again.
            self.keep(|_| true)?;
            let (own_number, answers) = (command.number, registry.append_audit(command)?);
            if let Some(outcome) = outcome {
                registry.append_audit(Entry { answers, ..outcome })?;
            }
            self.keep(|waiting| waiting.command.number != own_number)?;
        }
    }

    fn keep(&self, wanted: impl Fn(&Waiting) -> bool) -> Result<(), SqlError> {
        let _alone = self.lock();
        let mut all = self.read()?;
        all.retain(wanted);
        self.write(&all)
    }

    /// A damaged file is set aside, or it would block this gateway's commands in every outage.
    fn read(&self) -> Result<Vec<Waiting>, SqlError> {
        let text = match orama_files::read_text(&self.path, FILE_LIMIT_BYTES) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(vec![]),
            Err(error) if error.kind() == ErrorKind::InvalidData => String::new(),
            text => text.map_err(failed)?,
        };
        serde_json::from_str(&text).or_else(|error| {
            let aside = self.path.with_extension("damaged");
            tracing::error!(%error, kept = %aside.display(), "the audit journal is damaged: commands may be missing from the log");
            std::fs::rename(&self.path, aside).map(|()| vec![]).map_err(failed)
        })
    }

    fn write(&self, all: &[Waiting]) -> Result<(), SqlError> {
        let written = match all {
            [] => data_folder::remove(&self.path),
            _ => data_folder::write(&self.path, &serde_json::to_vec(all).map_err(failed)?, 0o600),
        };
        written.map_err(|error| failed(orama_failure::chain(&error)))
    }
}

fn failed(why: impl std::fmt::Display) -> SqlError {
    SqlError::Failed(format!("cannot use the audit journal: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::for_test;

    fn entry(what: &str, answers: u64) -> Entry {
        Entry { what: what.into(), answers, ..Entry::default() }
    }

    #[test]
    fn commands_reach_the_log_once_with_their_outcomes_also_after_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let (registry, journal) = (for_test(folder.path()), Journal::new(folder.path()));
        let log = || -> Vec<_> {
            registry.audit_after(0).unwrap().into_iter().map(|entry| (entry.what, entry.answers)).collect()
        };
        registry.append_audit(entry("before", 0)).unwrap();
        let first = journal.append(entry("one", 0)).unwrap();
        journal.append(entry("two", 0)).unwrap();
        journal.append(entry("200 OK", first)).unwrap();
        journal.merge(&registry).unwrap();
        assert_eq!(log()[1..], [("[degraded] one".into(), 0), ("200 OK".into(), 2)], "the second still runs");

        for _ in 0..2 {
            Journal::new(folder.path()).merge(&registry).unwrap();
            assert_eq!(log()[3..], [("[degraded] two".into(), 0)]);
        }
    }

    #[test]
    fn a_command_that_cannot_be_stored_is_refused_and_a_damaged_file_is_kept_aside() {
        let folder = tempfile::tempdir().unwrap();
        assert!(Journal::new(&folder.path().join("missing")).append(entry("one", 0)).is_err());
        let journal = Journal::new(folder.path());
        let waiting = |_| Waiting { command: entry("old", 0), outcome: None };
        journal.write(&(0..COMMANDS_MAX).map(waiting).collect::<Vec<_>>()).unwrap();
        assert!(journal.append(entry("one", 0)).unwrap_err().to_string().contains("1000 commands"));

        std::fs::write(&journal.path, "[{").unwrap();
        journal.append(entry("one", 0)).unwrap();
        assert_eq!(std::fs::read(journal.path.with_extension("damaged")).unwrap(), b"[{");
    }
}

//! One record for each task of a service: its terms, its last runs, and which times of its schedule are used up.

use std::collections::{BTreeMap, BTreeSet};

use orama_protocol::tasks::{TaskRun, TaskTerms};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::Registry;
use super::subject::{self, Has};
use crate::clients::sql::SqlError;

const PREFIX: &str = "task:";
/// A restore runs this, since a run may have begun after the backup.
pub(super) const MARK_RESTORED: &str =
    "UPDATE settings SET value = json_set(value, '$.is_restored', json('true'))
                                        WHERE substr(name, 1, 5) = 'task:' AND json_valid(value)";

/// The service and the task.
pub type Key = (String, String);

/// Times are seconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    pub terms: TaskTerms,
    /// The nodes that had the task when they last answered.
    pub nodes: BTreeSet<String>,
    /// The schedule has been followed up to this time.
    pub seen: i64,
    /// A time that has come, and whose run has not begun.
    pub pending: Option<i64>,
    /// The sorted, inclusive ranges of times that never get another run, whatever the clocks do.
    pub spent: Vec<(i64, i64)>,
    /// The registry's epoch. A recovery from quorum loss raises it, and may lose the last writes.
    pub epoch: u64,
    pub is_restored: bool,
    pub runs: Vec<Run>,
    /// The image and the time of the last version that a node has run. It needs no task on a further node.
    pub in_use: Option<(String, i64)>,
    pub problem: Option<Problem>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Run {
    pub shown: TaskRun,
    /// It is empty if the run may have gone to another node meanwhile, and so must never start.
    pub ticket: String,
    /// The image and the time of the version that waits for it. A number alone is used again after a withdrawal.
    pub version: Option<(String, i64)>,
    pub must_stop: bool,
    /// It counts as lost if its node is silent after this time.
    pub deadline: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    pub at: i64,
    pub text: String,
}

fn name((service, task): &Key) -> String {
    format!("{PREFIX}{service}.{task}")
}

impl<Tables: Has<subject::Tasks>> Registry<Tables> {
    /// Returns each record with its stored text. One that cannot be read is an empty one, which the next write replaces.
    pub fn task_records(&self) -> Result<BTreeMap<Key, (String, Record)>, SqlError> {
        let read = |(name, text): (String, Box<RawValue>)| {
            let (service, task) = name[PREFIX.len()..].split_once('.')?;
            Some((
                (service.into(), task.into()),
                (text.get().into(), serde_json::from_str(text.get()).unwrap_or_default()),
            ))
        };
        Ok(self.all().records(PREFIX)?.into_iter().filter_map(read).collect())
    }

    /// Returns false if the stored text is no longer `old`.
    pub(crate) fn swap_task_record(
        &self,
        key: &Key,
        old: Option<&str>,
        new: &Record,
    ) -> Result<bool, SqlError> {
        Ok(self.all().swap_record(&name(key), old, new)?.is_some())
    }

    pub(crate) fn remove_task_record(&self, key: &Key) -> Result<(), SqlError> {
        self.all().remove_record(&name(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restored_record_says_so_and_can_be_replaced() {
        let (folders, key) = ([(); 2].map(|()| tempfile::tempdir().unwrap()), ("a".into(), "b".into()));
        let [old, new] = folders.each_ref().map(|folder| super::super::for_test(folder.path()));
        let record = Record { seen: 7, ..Record::default() };
        assert!(
            old.swap_task_record(&key, None, &record).unwrap()
                && !old.swap_task_record(&key, None, &record).unwrap()
        );
        new.restore(&old.dump(String::new()).unwrap()).unwrap();
        let (text, found) = new.task_records().unwrap().remove(&key).unwrap();
        assert_eq!(found, Record { is_restored: true, ..record.clone() });
        assert!(new.swap_task_record(&key, Some(&text), &record).unwrap());
    }
}

//! Small named records, stored as JSON in rows of `settings`. They need no schema change.

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::subject::{self, Has};
use super::{Cells, Registry};
use crate::clients::sql::SqlError;

/// Each attempt that fails was beaten by another writer.
const TRIES: usize = 20;

impl<Tables: Has<subject::Records>> Registry<Tables> {
    pub fn record<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, SqlError> {
        self.record_text(name)?.map(|text| decode(name, &text)).transpose()
    }

    /// The records whose names start with `prefix`, by their full names.
    pub fn records<T: DeserializeOwned>(&self, prefix: &str) -> Result<BTreeMap<String, T>, SqlError> {
        let sql = "SELECT name, value FROM settings WHERE substr(name, 1, length(?1)) = ?1";
        self.selected_records(sql, &[prefix])
    }

    /// `sql` must select their names and values.
    pub(super) fn selected_records<T: DeserializeOwned>(
        &self,
        sql: &'static str,
        parameters: &[&str],
    ) -> Result<BTreeMap<String, T>, SqlError> {
        self.select(sql, parameters.iter().map(|text| (*text).into()).collect(), |cells| {
            let name = cells.text()?;
            decode(&name, &cells.text()?).map(|value| (name, value))
        })
    }

    pub fn set_record<T: Serialize>(&self, name: &str, value: &T) -> Result<(), SqlError> {
        let values = vec![name.into(), encode(name, value)?.as_str().into()];
        self.execute("INSERT OR REPLACE INTO settings VALUES (?, ?)", values).map(drop)
    }

    pub(crate) fn remove_record(&self, name: &str) -> Result<(), SqlError> {
        self.execute("DELETE FROM settings WHERE name = ?", vec![name.into()]).map(drop)
    }

    /// Changes a record atomically, and returns the new value. `change` runs again if another writer was quicker.
    pub(crate) fn update_record<T: Serialize + DeserializeOwned>(
        &self,
        name: &str,
        mut change: impl FnMut(Option<T>) -> T,
    ) -> Result<T, SqlError> {
        for _ in 0..TRIES {
            let old = self.record_text(name)?;
            let new = change(old.as_deref().map(|text| decode(name, text)).transpose()?);
            if self.swap_record(name, old.as_deref(), &new)?.is_some() {
                return Ok(new);
            }
        }
        Err(SqlError::Unavailable { why: format!("other writers keep {name} busy"), may_be_written: false })
    }

    /// The record as it is stored, for [`Self::swap_record`].
    pub(crate) fn record_text(&self, name: &str) -> Result<Option<String>, SqlError> {
        let rows = self.query("SELECT value FROM settings WHERE name = ?", vec![name.into()])?;
        rows.into_iter().next().map(|row| Cells::new(row).text()).transpose()
    }

    /// Writes `new` if the stored text is still `old`, and returns the text written.
    pub(crate) fn swap_record<T: Serialize>(
        &self,
        name: &str,
        old: Option<&str>,
        new: &T,
    ) -> Result<Option<String>, SqlError> {
        let text = encode(name, new)?;
        let changed = self.execute(
            "INSERT OR REPLACE INTO settings SELECT ?1, ?2
             WHERE coalesce((SELECT value FROM settings WHERE name = ?1), '') = ?3",
            vec![name.into(), text.as_str().into(), old.unwrap_or_default().into()],
        )?;
        Ok((changed > 0).then_some(text))
    }
}

fn encode<T: Serialize>(name: &str, value: &T) -> Result<String, SqlError> {
    serde_json::to_string(value)
        .map_err(|error| SqlError::Failed(format!("cannot encode the record {name}: {error}")))
}

/// The error leaves out serde's message, which may quote a secret.
fn decode<T: DeserializeOwned>(name: &str, text: &str) -> Result<T, SqlError> {
    serde_json::from_str(text).map_err(|error| {
        SqlError::Failed(format!("cannot read the record {name}: invalid at column {}", error.column()))
    })
}

#[cfg(test)]
mod tests {
    use super::super::for_test;

    #[test]
    fn records_are_found_by_name_and_by_literal_prefix() {
        let folder = tempfile::tempdir().unwrap();
        let registry = for_test(folder.path());
        for (name, value) in [("a_1", 1), ("a_2", 2), ("ab", 3)] {
            registry.set_record(name, &value).unwrap();
        }
        assert_eq!(registry.records::<u8>("a_").unwrap().into_values().collect::<Vec<_>>(), [1, 2]);
        assert!(registry.record::<String>("ab").is_err());
        registry.remove_record("ab").unwrap();
        assert_eq!(registry.record::<u8>("ab").unwrap(), None);
        assert_eq!(registry.swap_record("ab", Some("3"), &4).unwrap(), None, "it was removed since");
    }

    #[test]
    fn an_update_does_not_overwrite_a_concurrent_one() {
        let folder = tempfile::tempdir().unwrap();
        let registry = for_test(folder.path());
        let updated = registry.update_record("count", |old: Option<u8>| {
            if old.is_none() {
                registry.set_record("count", &10).unwrap();
            }
            old.unwrap_or_default() + 1
        });
        assert_eq!((updated.unwrap(), registry.record("count").unwrap()), (11, Some(11)));
    }
}

//! An application's record: a statement of its own with its declaration, revised profile, credentials, versions and
//! deployers. Its placement and home stay in the settings. This module moves those tables in and out of a [`Document`],
//! and decides which statements a change needs; `merged` reads them. Pure.

use std::collections::BTreeSet;

use orama_protocol::statement::{
    ALL_SECRETS_LIMIT_BYTES, Body as _, OwnerStatement, SECRET_LIMIT_BYTES, STATEMENT_BODY_LIMIT_BYTES,
    record_kind,
};
use toml::{Table, Value};

use super::merged::Merged;
use super::{Document, SERVICES, credential_key};
use crate::settings::{credentials, declarations, deployers, deployments};
use crate::statement::BodyError;

/// The settings' table of the applications that have a record, each with the lowest sequence number that fits these settings.
/// A node that lacks such a record waits for it. It neither takes the application for removed, nor starts a removed one.
pub(super) const INDEX: &str = "recorded";
/// The key of a record that has the settings' sequence number at the time of signing.
pub(super) const FOLLOWS: &str = "follows_settings";
/// The tables whose entry for an application is in its record. So is `[services.NAME]`, except for its placement.
const TABLES: [&str; 4] = [declarations::TABLE, deployments::TABLE, deployers::TABLE, credentials::TABLE];
const PLACEMENT: &str = "run";
/// Release 0.6 reads no more declarations in the settings.
const UNRECORDED_MAX: usize = 64;
/// A record without its versions, bytes. The rest of a statement's body is left for versions, so a rollback always fits.
const RECORD_LIMIT_BYTES: usize = 120 * 1024;
const _: () = assert!(RECORD_LIMIT_BYTES + 8 * 1024 <= STATEMENT_BODY_LIMIT_BYTES);
/// All records without their versions, bytes. The registry's backup must hold them.
const ALL_RECORDS_LIMIT_BYTES: usize = 3 * 1024 * 1024;

/// One statement of a change.
pub struct Part {
    /// `None` for the settings.
    pub application: Option<String>,
    content: Document,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    #[error("the record of {0} is missing or cannot be read")]
    Awaited(String),
    #[error("the profile and the variables' names of {0} exceed {limit} KiB", limit = RECORD_LIMIT_BYTES >> 10)]
    Record(String),
    #[error("the credentials of {0} exceed {limit} MiB", limit = SECRET_LIMIT_BYTES >> 20)]
    Secrets(String),
    #[error("the profiles and variables' names of all applications exceed {} MiB", ALL_RECORDS_LIMIT_BYTES >> 20)]
    AllRecords,
    #[error("the credentials of all services exceed {} MiB", ALL_SECRETS_LIMIT_BYTES >> 20)]
    AllSecrets,
    #[error(
        "more than {UNRECORDED_MAX} services have no record; only deployed ones get one, once the release is finalized"
    )]
    Unrecorded,
}

impl Part {
    pub fn kind(&self) -> String {
        self.application.as_deref().map_or_else(|| Document::KIND.into(), record_kind)
    }

    /// The unsigned statement. `settings` is the sequence number of the settings that a record follows.
    pub fn draft(
        &self,
        cluster: &str,
        sequence: u64,
        settings: u64,
        salt: &[u8; 32],
    ) -> Result<OwnerStatement, BodyError> {
        let mut content = self.content.clone();
        if self.application.is_some() {
            content.public.insert(FOLLOWS.into(), settings.cast_signed().into());
        }
        content.draft_of_kind(cluster, &self.kind(), sequence, salt)
    }
}

/// Returns the statements that turn `before` into `after`, in the order in which they must be sent. With `may_record`, a
/// deployed service that changes gets a record if it has none.
pub fn plan(before: &Merged, after: &Document, may_record: bool) -> Result<Vec<Part>, PlanError> {
    let recorded = before.document.recorded();
    let mut names = recorded.clone();
    if may_record {
        let declared = after.declarations().unwrap_or_default().into_iter();
        names.extend(
            declared.filter(|(name, it)| !recorded.contains(name) && it.is_deployed()).map(|it| it.0),
        );
    }
    let (mut old_settings, mut new_settings) = (before.document.clone(), after.clone());
    let (mut first, mut last) = (Vec::new(), Vec::new());
    let (mut old_bytes, mut new_bytes) = (0, 0);
    let mut lowest = Vec::new();
    let mut has_old_tables = before.has_old_tables;
    for name in names {
        let (old, new) = (old_settings.take_record(&name), new_settings.take_record(&name));
        let (old_size, new_size) = (old.size(), new.size());
        old_bytes += old_size;
        new_bytes += new_size;
        let is_changed = !old.changes(&new).is_empty();
        let is_converted = is_changed && !recorded.contains(&name) && old.is_declared();
        if !recorded.contains(&name) && !is_converted {
            old_settings.put_record(&name, old.clone());
            new_settings.put_record(&name, old.clone());
        }
        if !is_changed {
            continue;
        }
        if before.awaited.contains(&name) {
            return Err(PlanError::Awaited(name));
        }
        if new_size > RECORD_LIMIT_BYTES.max(old_size) {
            return Err(PlanError::Record(name));
        }
        if new.secret_size() > SECRET_LIMIT_BYTES {
            return Err(PlanError::Secrets(name));
        }
        // A service is placed before it gets a version. It loses its versions before its placement, and has its record
        // before the settings drop its tables.
        let stops = !new.is_declared() || old.has_versions() && !new.has_versions();
        has_old_tables |= is_converted;
        if stops || is_converted {
            lowest.push((name.clone(), before.record_sequence(&name) + 1));
            first.push(Part { application: Some(name), content: new });
        } else {
            last.push(Part { application: Some(name), content: new });
        }
    }
    if new_bytes > ALL_RECORDS_LIMIT_BYTES.max(old_bytes) {
        return Err(PlanError::AllRecords);
    }
    if after.secret_size() > ALL_SECRETS_LIMIT_BYTES.max(before.document.secret_size()) {
        return Err(PlanError::AllSecrets);
    }
    if new_settings.declarations().is_ok_and(|all| all.len() > UNRECORDED_MAX) {
        return Err(PlanError::Unrecorded);
    }
    // An empty table of declarations is no change.
    let has_changed = old_settings.changes(&new_settings).iter().any(|it| it.key != declarations::TABLE);
    for (name, sequence) in lowest {
        new_settings.list_record(&name, sequence);
    }
    let settings =
        (has_changed || has_old_tables).then_some(Part { application: None, content: new_settings });
    Ok(first.into_iter().chain(settings).chain(last).collect())
}

impl Document {
    /// Returns the applications that have a record, also the removed ones.
    pub fn recorded(&self) -> BTreeSet<String> {
        self.public.get(INDEX).and_then(Value::as_table).into_iter().flat_map(Table::keys).cloned().collect()
    }

    /// Returns the lowest sequence number of the application's record that fits these settings.
    pub(super) fn lowest_record(&self, name: &str) -> u64 {
        let listed = self.public.get(INDEX).and_then(|index| index.get(name)?.as_integer());
        listed.and_then(|sequence| sequence.try_into().ok()).unwrap_or(1)
    }

    pub(super) fn list_record(&mut self, name: &str, lowest: u64) {
        insert_entry(&mut self.public, INDEX, name, lowest.cast_signed().into());
    }

    fn is_declared(&self) -> bool {
        self.public.contains_key(declarations::TABLE)
    }

    pub(super) fn has_versions(&self) -> bool {
        self.public.contains_key(deployments::TABLE)
    }

    /// Returns this earlier revision of the settings with the records of `current`, which no revision has.
    #[must_use]
    pub fn with_records_of(mut self, current: &Self) -> Self {
        let mut source = current.clone();
        for name in current.recorded() {
            self.take_record(&name);
            self.put_record(&name, source.take_record(&name));
        }
        self
    }

    /// Returns an application of `recorded` that these settings change as if it had no record, as 0.6's CLI would.
    pub fn writes_past_record(&self, earlier: &Self, recorded: &BTreeSet<String>) -> Option<String> {
        let (was_listed, is_listed) = (earlier.recorded(), self.recorded());
        let (mut earlier, mut own) = (earlier.clone(), self.clone());
        let is_written = |name: &&String| {
            !is_listed.contains(*name)
                && (was_listed.contains(*name)
                    || !earlier.take_record(name).changes(&own.take_record(name)).is_empty())
        };
        recorded.iter().find(is_written).cloned()
    }

    pub(super) fn without_records(mut self) -> Self {
        for name in self.recorded() {
            self.take_record(&name);
        }
        self
    }

    /// Removes and returns all that belongs in the application's record.
    pub(super) fn take_record(&mut self, name: &str) -> Self {
        let mut public = Table::new();
        for table in TABLES {
            if let Some(entry) = remove_entry(&mut self.public, table, name) {
                insert_entry(&mut public, table, name, entry);
            }
        }
        if let Some(Value::Table(mut service)) = remove_entry(&mut self.public, SERVICES, name) {
            if let Some(run) = service.remove(PLACEMENT) {
                insert_entry(
                    &mut self.public,
                    SERVICES,
                    name,
                    Table::from_iter([(PLACEMENT.into(), run)]).into(),
                );
            }
            if !service.is_empty() {
                insert_entry(&mut public, SERVICES, name, service.into());
            }
        }
        // The keys of its secrets begin with this text, and '/' is the character after '.'.
        let first = credential_key(name, "");
        let end = format!("{}/", first.trim_end_matches('.'));
        Self { public, secrets: self.secrets.extract_if(first..end, |_, _| true).collect() }
    }

    /// Adds what [`Self::take_record`] has returned for that application.
    pub(super) fn put_record(&mut self, name: &str, mut record: Self) {
        for table in TABLES {
            if let Some(entry) = remove_entry(&mut record.public, table, name) {
                insert_entry(&mut self.public, table, name, entry);
            }
        }
        if let Some(Value::Table(mut service)) = remove_entry(&mut record.public, SERVICES, name) {
            if let Some(Value::Table(placement)) = remove_entry(&mut self.public, SERVICES, name) {
                service.extend(placement);
            }
            insert_entry(&mut self.public, SERVICES, name, service.into());
        }
        self.secrets.extend(record.secrets);
    }

    /// Returns the bytes of a record's text without its versions.
    fn size(&self) -> usize {
        let mut public = self.public.clone();
        public.remove(deployments::TABLE);
        public.to_string().len()
    }

    /// Returns about the bytes that the secrets take in a statement.
    fn secret_size(&self) -> usize {
        const PUNCTUATION_BYTES: usize = 8;
        self.secrets.iter().map(|(key, secret)| key.len() + secret.expose().len() + PUNCTUATION_BYTES).sum()
    }
}

/// Also removes the table, if this was its last entry.
fn remove_entry(public: &mut Table, table: &str, name: &str) -> Option<Value> {
    let entries = public.get_mut(table)?.as_table_mut()?;
    let entry = entries.remove(name)?;
    if entries.is_empty() {
        public.remove(table);
    }
    Some(entry)
}

fn insert_entry(public: &mut Table, table: &str, name: &str, entry: Value) {
    if let Value::Table(entries) = public.entry(table).or_insert_with(|| Table::new().into()) {
        entries.insert(name.into(), entry);
    }
}

#[cfg(test)]
#[path = "records_tests.rs"]
mod tests;

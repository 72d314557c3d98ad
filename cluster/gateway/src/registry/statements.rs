//! The owner's latest statement of each kind, and whether the release is final. All are records; a statement's secret is
//! sealed. The controller verifies what it stores, and nodes verify it again.

use std::collections::BTreeMap;

use orama_config::settings::extension::Parts;
use orama_config::settings::merged::Merged;
use orama_config::settings::{Document, Settings};
use orama_config::statement;
use orama_protocol::Redacted;
use orama_protocol::finalize::Finalization;
use orama_protocol::roles::Roles;
use orama_protocol::rotate::TrustedDisks;
use orama_protocol::statement::{Body, OwnerStatement, RECORD_PREFIX, REVISIONS_MAX, Revision};

use super::Registry;
use super::subject::{self, Has};
use crate::clients::sql::{SqlError, Statement};
use crate::clock;

const PREFIX: &str = "statement:";
/// Followed by the sequence number.
pub(crate) const REVISION: &str = "revision:";
const FINALIZATION: &str = "finalization";
const FORMERLY_FINALIZED: &str = "formerly-finalized";

impl<Tables: Has<subject::Statements>> Registry<Tables> {
    /// By kind. Leaves out those of another cluster, which a restored backup can bring.
    pub fn statements(&self) -> Result<BTreeMap<String, OwnerStatement>, SqlError> {
        self.statements_named(PREFIX)
    }

    /// Like [`Self::statements`], with only one of the applications' records.
    pub fn statements_for(&self, record_kind: &str) -> Result<BTreeMap<String, OwnerStatement>, SqlError> {
        let sql = "SELECT name, value FROM settings WHERE name = ?1 || ?3
                   OR substr(name, 1, length(?1)) = ?1 AND substr(name, 1, length(?1 || ?2)) <> ?1 || ?2";
        self.opened(self.all().selected_records(sql, &[PREFIX, RECORD_PREFIX, record_kind])?)
    }

    /// Like [`Self::statements`], with only those that contain this text.
    pub fn statements_with(&self, text: &str) -> Result<BTreeMap<String, OwnerStatement>, SqlError> {
        let sql =
            "SELECT name, value FROM settings WHERE substr(name, 1, length(?1)) = ?1 AND instr(value, ?2)";
        self.opened(self.all().selected_records(sql, &[PREFIX, text])?)
    }

    fn statements_named(&self, prefix: &str) -> Result<BTreeMap<String, OwnerStatement>, SqlError> {
        self.opened(self.all().records(prefix)?)
    }

    fn opened(
        &self,
        stored: BTreeMap<String, OwnerStatement>,
    ) -> Result<BTreeMap<String, OwnerStatement>, SqlError> {
        let cluster = self.setting("cluster")?;
        let opened = |mut statement: OwnerStatement| {
            if let Some(sealed) = statement.secret.take() {
                let secret = self.reveal(&secret_name(&statement), sealed.expose().to_owned());
                statement.secret = Some(secret.ok()?);
            }
            Some((statement.kind.clone(), statement))
        };
        let stored = stored.into_values();
        let own = stored.filter(|statement| cluster.as_ref().is_none_or(|id| *id == statement.cluster));
        Ok(own.filter_map(opened).collect())
    }

    /// Reads no other kind, so a damaged one does not fail it.
    pub fn statement(&self, kind: &str) -> Result<Option<OwnerStatement>, SqlError> {
        Ok(self.statements_named(&format!("{PREFIX}{kind}"))?.remove(kind))
    }

    /// The owner's, unverified. Each wallet sign-in asks, so no other statement is read.
    pub(super) fn successions(&self) -> Result<Option<String>, SqlError> {
        let stored = self.all().record_text(&format!("{PREFIX}{}", orama_wallet::owner::KIND))?;
        let Some(stored) = stored.and_then(|text| serde_json::from_str::<OwnerStatement>(&text).ok()) else {
            return Ok(None);
        };
        Ok(self.setting("cluster")?.is_none_or(|id| id == stored.cluster).then_some(stored.body))
    }

    /// The sequence number and body of the latest statement of a kind.
    pub(crate) fn decided<B: Body>(&self) -> Result<Option<(u64, B)>, SqlError> {
        let read = |held: OwnerStatement| statement::body(&held).map(|body| (held.sequence, body));
        self.statement(B::KIND)?.map(read).transpose().map_err(|error| SqlError::Failed(error.to_string()))
    }

    /// The applications' records, by kind.
    pub fn application_records(&self) -> Result<BTreeMap<String, OwnerStatement>, SqlError> {
        self.statements_named(&format!("{PREFIX}{RECORD_PREFIX}"))
    }

    /// The settings with the applications' records.
    pub fn merged_settings(&self) -> Result<Merged, SqlError> {
        // A record follows settings that were stored before it, so those are read last.
        let records = self.application_records()?;
        let settings = self.statement(Document::KIND)?;
        Merged::of(records.values().chain(&settings)).map_err(|error| SqlError::Failed(error.to_string()))
    }

    /// The cluster's settings, without what this release does not know.
    pub fn settings(&self) -> Result<Settings, SqlError> {
        let document = self.statement(Document::KIND)?.as_ref().map(Document::of).transpose();
        let document = document.map_err(|error| SqlError::Failed(error.to_string()))?;
        Ok(document.unwrap_or_default().lenient().0)
    }

    /// The latest revisions of the settings, oldest first and without secrets.
    pub fn revisions(&self) -> Result<Vec<Revision>, SqlError> {
        let Some(latest) = self.statement(Document::KIND)? else { return Ok(Vec::new()) };
        let mut revisions: Vec<Revision> = self.all().records(REVISION)?.into_values().collect();
        let recorded = revisions.iter().find(|it| it.statement.sha256() == latest.sha256());
        let at = recorded.and_then(|it| it.at.clone());
        // A later one was recorded, and then its statement could not be stored.
        revisions
            .retain(|it| it.statement.cluster == latest.cluster && it.statement.sequence < latest.sequence);
        revisions.push(Revision { at, statement: OwnerStatement { secret: None, ..latest } });
        Ok(revisions.split_off(revisions.len().saturating_sub(REVISIONS_MAX)))
    }

    /// Old secrets are not kept. The statement that is replaced may have been stored without a revision.
    fn add_revision(&self, statement: &OwnerStatement) -> Result<(), SqlError> {
        let mut revisions = self.revisions()?;
        // Deployers' revisions must not displace the owner's. Each has all that the earlier ones changed.
        revisions.retain(|it| !Parts::of(&it.statement).is_extended());
        let at = Some(clock::rfc3339(clock::now()));
        revisions.push(Revision { at, statement: OwnerStatement { secret: None, ..statement.clone() } });
        let mut obsolete = self.all().records::<Revision>(REVISION)?;
        for (age, revision) in revisions.iter().rev().enumerate() {
            let name = format!("{REVISION}{:020}", revision.statement.sequence);
            if obsolete.remove(&name).is_none() || age == 0 {
                self.all().set_record(&name, revision)?;
            }
        }
        obsolete.keys().try_for_each(|name| self.all().remove_record(name))
    }

    pub fn put_statement(&self, statement: &OwnerStatement) -> Result<(), SqlError> {
        if statement.kind == Document::KIND {
            self.add_revision(statement)?;
        }
        if statement.kind == Roles::KIND {
            self.all().note_demotions(statement)?;
        }
        if statement.kind == TrustedDisks::KIND {
            self.all().note_trusted_disks(statement)?;
        }
        self.sql.execute(&[self.storing(statement)?]).map(drop)
    }

    /// The write that replaces the statement of its kind.
    pub(super) fn storing(&self, statement: &OwnerStatement) -> Result<Statement, SqlError> {
        let sealed = statement.secret.as_ref().map(|secret| self.conceal(&secret_name(statement), secret));
        let stored = OwnerStatement { secret: sealed.transpose()?.map(Redacted::new), ..statement.clone() };
        let row = [format!("{PREFIX}{}", statement.kind), serde_json::json!(stored).to_string()];
        let values = row.iter().map(|text| text.as_str().into()).collect();
        Ok(Statement { sql: "INSERT OR REPLACE INTO settings VALUES (?, ?)", values })
    }

    /// `None` until a node has reported its release.
    pub fn finalization(&self) -> Result<Option<Finalization>, SqlError> {
        self.all().record(FINALIZATION)
    }

    pub fn set_finalization(&self, finalization: &Finalization) -> Result<(), SqlError> {
        if let Some(Finalization { version: Some(version), finalized: true, .. }) = self.finalization()? {
            self.all().set_record(FORMERLY_FINALIZED, &version)?;
        }
        self.all().set_record(FINALIZATION, finalization)
    }

    /// The version that was finalized last, also while a newer release rolls out or soaks.
    pub(crate) fn finalized_version(&self) -> Result<Option<String>, SqlError> {
        match self.finalization()? {
            Some(Finalization { version, finalized: true, .. }) => Ok(version),
            Some(_) | None => self.all().record(FORMERLY_FINALIZED),
        }
    }
}

fn secret_name(statement: &OwnerStatement) -> String {
    format!("the secret of the {} statement", statement.kind)
}

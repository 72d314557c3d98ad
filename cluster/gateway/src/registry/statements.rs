//! The owner's latest statement of each kind, and whether the release is final. All are records; a statement's secret is
//! sealed. The controller verifies what it stores, and nodes verify it again.

use std::collections::BTreeMap;

use orama_config::settings::{Document, Settings};
use orama_config::statement;
use orama_protocol::Redacted;
use orama_protocol::finalize::Finalization;
use orama_protocol::statement::{Body, OwnerStatement};

use super::Registry;
use crate::clients::sql::SqlError;

const PREFIX: &str = "statement:";
const FINALIZATION: &str = "finalization";

impl Registry {
    /// By kind. Leaves out those of another cluster, which a restored backup can bring.
    pub fn statements(&self) -> Result<BTreeMap<String, OwnerStatement>, SqlError> {
        let cluster = self.setting("cluster")?;
        let opened = |mut statement: OwnerStatement| {
            if let Some(sealed) = statement.secret.take() {
                let secret = self.reveal(&secret_name(&statement), sealed.expose().to_owned());
                statement.secret = Some(secret.ok()?);
            }
            Some((statement.kind.clone(), statement))
        };
        let stored = self.records::<OwnerStatement>(PREFIX)?.into_values();
        let own = stored.filter(|statement| cluster.as_ref().is_none_or(|id| *id == statement.cluster));
        Ok(own.filter_map(opened).collect())
    }

    pub fn statement(&self, kind: &str) -> Result<Option<OwnerStatement>, SqlError> {
        Ok(self.statements()?.remove(kind))
    }

    /// The sequence number and body of the latest statement of a kind.
    pub fn decided<B: Body>(&self) -> Result<Option<(u64, B)>, SqlError> {
        let read = |held: OwnerStatement| statement::body(&held).map(|body| (held.sequence, body));
        self.statement(B::KIND)?.map(read).transpose().map_err(|error| SqlError::Failed(error.to_string()))
    }

    /// The cluster's settings, without what this release does not know.
    pub fn settings(&self) -> Result<Settings, SqlError> {
        let document = self.statement(Document::KIND)?.as_ref().map(Document::of).transpose();
        let document = document.map_err(|error| SqlError::Failed(error.to_string()))?;
        Ok(document.unwrap_or_default().lenient().0)
    }

    pub fn put_statement(&self, statement: &OwnerStatement) -> Result<(), SqlError> {
        let sealed = statement.secret.as_ref().map(|secret| self.conceal(&secret_name(statement), secret));
        let stored = OwnerStatement { secret: sealed.transpose()?.map(Redacted::new), ..statement.clone() };
        self.set_record(&format!("{PREFIX}{}", statement.kind), &stored)
    }

    /// `None` until a node has reported its release.
    pub fn finalization(&self) -> Result<Option<Finalization>, SqlError> {
        self.record(FINALIZATION)
    }

    pub fn set_finalization(&self, finalization: &Finalization) -> Result<(), SqlError> {
        self.set_record(FINALIZATION, finalization)
    }
}

fn secret_name(statement: &OwnerStatement) -> String {
    format!("the secret of the {} statement", statement.kind)
}

//! The settings with every application's record in its place, which is how nodes, gateways and the CLI read them. A record
//! replaces what the settings say of that application. This module verifies no signature. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use orama_protocol::statement::{Body as _, OwnerStatement, record_name};
use orama_release::Hash;
use toml::Value;

use super::Document;
use super::records::FOLLOWS;
use crate::settings::Settings;
use crate::settings::credentials::Values;
use crate::settings::declarations::Declaration;
use crate::settings::deployments::Version;
use crate::settings::homes::Home;
use crate::statement::BodyError;

#[derive(Clone, Debug, Default)]
pub struct Merged {
    pub document: Document,
    /// Empty if there is no statement.
    pub cluster: String,
    /// The sequence number of the settings, or 0 if there are none.
    pub sequence: u64,
    /// The sequence number of each record that `document` has.
    pub records: BTreeMap<String, u64>,
    /// The applications whose record is missing, cannot be read, or does not fit the settings. Nothing about them may change.
    pub awaited: BTreeSet<String>,
    /// It changes with the settings and with any credential.
    pub credentials_sha256: String,
    /// Whether the settings still have tables that a record has replaced. Their next revision drops them.
    pub has_old_tables: bool,
    /// Whether a statement came without its secret, as on a worker.
    pub lacks_secrets: bool,
    parsed: OnceLock<Parsed>,
}

/// What the settings and the records say, as far as this release understands them.
#[derive(Clone, Debug)]
pub struct Parsed {
    pub settings: Settings,
    /// One message for each part of the settings that this release cannot parse, and ignores.
    pub problems: Vec<String>,
    /// By service. An entry is `None` if the signed statement arrived without the values, as it does on a worker.
    pub credentials: BTreeMap<String, Option<Values>>,
    pub homes: BTreeMap<String, Home>,
    /// It is `None` if they cannot be read.
    pub declarations: Option<BTreeMap<String, Declaration>>,
    /// The versions of each deployed service, oldest first. It is `None` if they cannot be read.
    pub deployed: Option<BTreeMap<String, Vec<Version>>>,
}

/// What one record says.
pub struct Record {
    /// The sequence number of the settings when it was signed. They have the application's placement and home.
    pub follows: u64,
    pub tables: Document,
}

impl Record {
    /// Keys that belong to another application or to the settings are left out.
    pub fn of(statement: &OwnerStatement) -> Result<Self, BodyError> {
        let unreadable = |problem: String| BodyError::Read { kind: "application", problem };
        let name = record_name(&statement.kind).ok_or_else(|| unreadable("it is no record".into()))?;
        let mut document = Document::of(statement)?;
        let follows =
            document.public.get(FOLLOWS).and_then(Value::as_integer).and_then(|it| it.try_into().ok());
        let follows = follows.ok_or_else(|| unreadable(format!("it lacks {FOLLOWS}")))?;
        let tables = document.take_record(name);
        tables.strict().map_err(|error| unreadable(error.to_string()))?;
        Ok(Self { follows, tables })
    }
}

impl Merged {
    /// Statements of other kinds are ignored. It fails only if the settings cannot be read.
    pub fn of<'a>(statements: impl IntoIterator<Item = &'a OwnerStatement>) -> Result<Self, BodyError> {
        let mut merged = Self::default();
        let mut records = BTreeMap::new();
        for statement in statements {
            if statement.kind == Document::KIND {
                merged.document = Document::of(statement)?;
                merged.sequence = statement.sequence;
                merged.credentials_sha256 = statement.sha256();
            } else if let Some(name) = record_name(&statement.kind) {
                records.insert(name.to_owned(), statement);
            } else {
                continue;
            }
            merged.cluster.clone_from(&statement.cluster);
            merged.lacks_secrets |= statement.secret_sha256.is_some() && statement.secret.is_none();
        }
        let mut names = merged.document.recorded();
        names.extend(records.keys().cloned());
        for name in &names {
            merged.add(name, records.get(name).copied());
        }
        Ok(merged)
    }

    /// The document is parsed at the first call.
    pub fn parsed(&self) -> &Parsed {
        self.parsed.get_or_init(|| {
            let (settings, problems) = self.document.lenient();
            Parsed {
                settings,
                problems,
                credentials: self.document.credentials(),
                homes: self.document.homes(),
                declarations: self.document.declarations().ok(),
                deployed: self.document.deployments().ok(),
            }
        })
    }

    /// Returns 0 for a service without a record.
    pub fn record_sequence(&self, service: &str) -> u64 {
        self.records.get(service).copied().unwrap_or(0)
    }

    fn add(&mut self, name: &str, statement: Option<&OwnerStatement>) {
        self.has_old_tables |= !self.document.take_record(name).public.is_empty();
        let lowest = self.document.lowest_record(name);
        let read =
            statement.filter(|it| it.sequence >= lowest).and_then(|it| Some((it, Record::of(it).ok()?)));
        let Some((statement, record)) = read.filter(|(_, record)| record.follows <= self.sequence) else {
            self.document.list_record(name, lowest);
            self.awaited.insert(name.into());
            return;
        };
        // Later settings may lack the placement that an earlier record with versions needs.
        self.document
            .list_record(name, if record.tables.has_versions() { lowest } else { statement.sequence });
        self.document.put_record(name, record.tables);
        self.records.insert(name.into(), statement.sequence);
        if let Some(secret) = &statement.secret_sha256 {
            self.credentials_sha256 =
                Hash::of(format!("{}{secret}", self.credentials_sha256).as_bytes()).to_string();
        }
    }
}

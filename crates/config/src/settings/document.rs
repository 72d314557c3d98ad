//! The settings as text, split into what everyone may read and the secrets. The signed text, diffs, errors and
//! `orama config get` have [`HIDDEN`] in place of each secret; applying that word again keeps the stored value.

pub mod merged;
mod one_service;
pub mod records;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use orama_protocol::statement::{Body, OwnerStatement};
use orama_protocol::{Redacted, hex};
use serde::{Deserialize, Serialize};
use toml::{Table, Value};

use super::credentials::{self, Values};
use super::declarations::{self, Declaration};
use super::deployers::{self, Deployer, Deployers};
use super::deployments::{self, Version};
use super::extension::Parts;
use super::homes::{self, Home};
use super::services::Service;
use super::{LokiLogin, Settings, backup, loki};
use crate::review::Review;
use crate::statement::{self, Authority, BodyError};

pub const HIDDEN: &str = "<secret>";
/// Tables and their keys that hold secrets.
const SECRETS: [(&str, &[&str]); 2] = [("backup", backup::SECRETS), ("logs", loki::SECRETS)];
/// Stored with the secrets, so that their public hash confirms no guess.
const SALT: &str = "salt";
/// The table of [`Settings::members`].
const MEMBERS: &str = "members";
const SERVICES: &str = "services";
/// The tables that no file of settings shows or replaces, each with the command that writes it.
const OF_COMMANDS: [(&str, &str); 5] = [
    (records::INDEX, "deploy"),
    (homes::TABLE, "service move"),
    (declarations::TABLE, "service add"),
    (deployments::TABLE, "deploy"),
    (deployers::TABLE, "service deployer"),
];

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Document {
    pub(super) public: Table,
    /// By dotted key, as in a [`Change`].
    #[serde(skip)]
    secrets: BTreeMap<String, Redacted>,
}

/// The part of the settings that a file holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    Cluster,
    /// The tables of `[label.NAME]`, without that prefix.
    Label(String),
    /// The tables of `[node."ID"]`, without that prefix.
    Node(String),
}

impl Scope {
    pub(super) fn path(&self) -> Option<(&'static str, &str)> {
        match self {
            Self::Cluster => None,
            Self::Label(name) => Some(("label", name)),
            Self::Node(id) => Some(("node", id)),
        }
    }
}

impl Body for Document {
    const KIND: &'static str = "settings";
}

/// None quotes a line of the file, which may hold a secret.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    #[error("line {line}: {problem}")]
    Syntax { line: usize, problem: String },
    #[error("{0}")]
    Invalid(String),
    #[error("{0} must be a string in quotes")]
    SecretType(String),
    #[error("{0} is \"{HIDDEN}\", but no earlier value is stored")]
    NoSecret(String),
}

/// One key that differs. The values are TOML.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Change {
    pub key: String,
    pub from: Option<String>,
    pub to: Option<String>,
}

impl Document {
    /// Reads and validates a file that has all settings. `current` supplies the secrets that it leaves hidden.
    pub fn parse(text: &str, current: &Self) -> Result<Self, SettingsError> {
        Self::parse_part(text, current, &Scope::Cluster)
    }

    /// `current` with one part replaced whole by a file. [`Self::with_file`] keeps the keys that a file lacks.
    pub fn parse_part(text: &str, current: &Self, scope: &Scope) -> Result<Self, SettingsError> {
        Self::parse_unreviewed(text, current, scope)?.reviewed(current)
    }

    /// Refuses values that cannot work, unless `current` has them too: a mistake that an earlier release has stored
    /// must not block a change elsewhere.
    pub(super) fn reviewed(self, current: &Self) -> Result<Self, SettingsError> {
        let mut review = Review::of_settings(&self.strict()?);
        let stored = Review::of_settings(&current.lenient().0).findings;
        review.findings.retain(|finding| !stored.contains(finding));
        review.verdict().map_err(SettingsError::Invalid)?;
        Ok(self)
    }

    /// Like [`Self::parse_part`], but accepts what only a [`Review`] refuses. The result is not for signing.
    pub fn parse_unreviewed(text: &str, current: &Self, scope: &Scope) -> Result<Self, SettingsError> {
        let file = read_file(text)?;
        let Some((group, name)) = scope.path() else {
            let kept = current.public.clone().into_iter().filter(|(table, _)| is_of_commands(table));
            let file = file.into_iter().chain(kept).collect();
            return Self::validate(credentials::merge(&current.public, file), current);
        };
        let mut public = current.public.clone();
        let mut parts = public.remove(group).and_then(|parts| parts.as_table().cloned()).unwrap_or_default();
        parts.remove(name);
        parts.extend((!file.is_empty()).then(|| (name.to_owned(), Value::Table(file))));
        public.extend((!parts.is_empty()).then(|| (group.to_owned(), Value::Table(parts))));
        Self::validate(public, current)
    }

    /// What [`Self::parse_part`] takes to change nothing.
    pub fn part(&self, scope: &Scope) -> Self {
        let mut public = match scope.path() {
            None => self.public.clone(),
            Some((group, name)) => {
                let part = self.public.get(group).and_then(|parts| parts.get(name)?.as_table());
                part.cloned().unwrap_or_default()
            }
        };
        public.retain(|table, _| table != MEMBERS && !is_of_commands(table));
        Self { public, secrets: BTreeMap::new() }
    }

    /// The recorded homes, by service. [`Self::lenient`] reports a table that cannot be read.
    pub fn homes(&self) -> BTreeMap<String, Home> {
        homes::read(&self.public).unwrap_or_default()
    }

    #[must_use]
    pub fn with_home(mut self, service: &str, home: &Home) -> Self {
        let mut homes = self.homes();
        homes.insert(service.into(), home.clone());
        self.public.insert(homes::TABLE.into(), Value::try_from(homes).expect("homes are TOML"));
        self
    }

    /// The declared services by name, or why this release cannot read them.
    pub fn declarations(&self) -> Result<BTreeMap<String, Declaration>, String> {
        declarations::read(&self.public)
    }

    /// Sets one declaration, or removes it. The table stays even if it is empty, since the previous release's
    /// gateway refuses settings that have lost it.
    pub fn with_declaration(
        &self,
        name: &str,
        declaration: Option<Declaration>,
    ) -> Result<Self, SettingsError> {
        let mut all = self.declarations().map_err(SettingsError::Invalid)?;
        all.remove(name);
        all.extend(declaration.map(|declaration| (name.to_owned(), declaration)));
        let mut public = self.public.clone();
        public.insert(declarations::TABLE.into(), Value::try_from(all).expect("declarations are TOML"));
        Self::validate(public, self)
    }

    /// The versions of each deployed service, or why this release cannot read them.
    pub fn deployments(&self) -> Result<BTreeMap<String, Vec<Version>>, String> {
        deployments::read(&self.public)
    }

    /// A service without versions loses its deployers too.
    pub fn with_versions(&self, name: &str, versions: &[Version]) -> Result<Self, SettingsError> {
        let (mut all, mut public) =
            (self.deployments().map_err(SettingsError::Invalid)?, self.public.clone());
        all.insert(name.into(), versions.into());
        all.retain(|_, versions| !versions.is_empty());
        public.remove(deployments::TABLE);
        if versions.is_empty() {
            remove_below(&mut public, &[deployers::TABLE], name);
        }
        if !all.is_empty() {
            public.insert(deployments::TABLE.into(), Value::try_from(all).expect("versions are TOML"));
        }
        Self::validate(public, self)
    }

    pub fn deployers(&self) -> Result<Deployers, String> {
        deployers::read(&self.public)
    }

    /// Sets one deployer of a service, or removes it.
    pub fn with_deployer(
        &self,
        service: &str,
        name: &str,
        deployer: Option<Deployer>,
    ) -> Result<Self, SettingsError> {
        let mut public = self.public.clone();
        remove_below(&mut public, &[deployers::TABLE, service], name);
        if let Some(deployer) = deployer {
            let mut all = self.deployers().map_err(SettingsError::Invalid)?;
            all.entry(service.into()).or_default().insert(name.into(), deployer);
            public.insert(deployers::TABLE.into(), Value::try_from(all).expect("deployers are TOML"));
        }
        Self::validate(public, self)
    }

    /// Whether these settings have a table that a file of settings leaves as it is.
    pub fn has_tables_of_commands(&self) -> bool {
        self.public.keys().any(|table| is_of_commands(table))
    }

    /// Returns this earlier revision with the placement of each service that `current` has declared since. Applying the
    /// revision keeps such a declaration, and a service without a placement runs on the whole control plane.
    #[must_use]
    pub fn with_placements_since(mut self, current: &Self) -> Self {
        let (earlier, declared) =
            (self.declarations().unwrap_or_default(), current.declarations().unwrap_or_default());
        let recorded = self.recorded();
        let is_new = |name: &&String| !earlier.contains_key(*name) && !recorded.contains(*name);
        for name in declared.keys().filter(is_new).map(String::as_str) {
            for path in
                [&[SERVICES, name][..], &["label", "*", SERVICES, name], &["node", "*", SERVICES, name]]
            {
                remove_below(&mut self.public, path, "run");
                copy_below(&current.public, &mut self.public, path, "run");
            }
        }
        self
    }

    /// `[services.NAME]` of one part, without the layers below it.
    pub fn service(&self, scope: &Scope, name: &str) -> Service {
        let table = self.part(scope).public.get(SERVICES).and_then(|services| services.get(name)).cloned();
        table.and_then(|table| table.try_into().ok()).unwrap_or_default()
    }

    /// With `[services.NAME]` of one part replaced, and validated. An empty `service` removes the table.
    pub fn with_service(&self, scope: &Scope, name: &str, service: &Service) -> Result<Self, SettingsError> {
        let table = Table::try_from(service).map_err(|error| SettingsError::Invalid(error.to_string()))?;
        let mut part = self.part(scope).public;
        let mut services = part.remove(SERVICES).and_then(|it| it.as_table().cloned()).unwrap_or_default();
        services.remove(name);
        services.extend((!table.is_empty()).then(|| (name.to_owned(), Value::Table(table))));
        part.extend((!services.is_empty()).then(|| (SERVICES.to_owned(), Value::Table(services))));
        let mut changed = Self::parse_part(&part.to_string(), self, scope)?;
        changed.public.extend(self.public.get(MEMBERS).map(|members| (MEMBERS.to_owned(), members.clone())));
        Ok(changed)
    }

    /// Sets one credential, or removes it.
    pub fn with_credential(
        &self,
        service: &str,
        name: &str,
        value: Option<&str>,
    ) -> Result<Self, SettingsError> {
        self.with_credentials(service, [(name, value)])
    }

    /// Sets and removes several credentials of one service.
    pub fn with_credentials<'a>(
        &self,
        service: &str,
        values: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
    ) -> Result<Self, SettingsError> {
        let take = |from: &mut Table, key: &str| {
            from.remove(key).and_then(|it| it.as_table().cloned()).unwrap_or_default()
        };
        let mut changed = self.clone();
        let mut services = take(&mut changed.public, credentials::TABLE);
        let mut names = take(&mut services, service);
        for (name, value) in values {
            names.remove(name);
            if let Some(value) = value {
                names.insert(name.into(), HIDDEN.into());
                changed.secrets.insert(credential_key(service, name), Redacted::new(value.into()));
            }
        }
        services.extend((!names.is_empty()).then(|| (service.into(), names.into())));
        changed.public.extend((!services.is_empty()).then(|| (credentials::TABLE.into(), services.into())));
        Self::validate(changed.public.clone(), &changed)
    }

    /// Returns these settings without `[credentials]`, so that applying them leaves the current ones as they are.
    #[must_use]
    pub fn without_credentials(mut self) -> Self {
        self.public.remove(credentials::TABLE);
        self.secrets.retain(|key, _| !key.starts_with(credentials::TABLE));
        self
    }

    /// The credentials by service. A service has `None` if the settings came without their secrets.
    pub fn credentials(&self) -> BTreeMap<String, Option<Values>> {
        let values = |service: &str, names: &Value| {
            let entry = |name: &String| {
                Some((name.clone(), self.secrets.get(&credential_key(service, name))?.clone()))
            };
            names.as_table()?.keys().map(entry).collect::<Option<BTreeMap<_, _>>>().map(Values::from)
        };
        let services = self.public.get(credentials::TABLE).and_then(Value::as_table).into_iter().flatten();
        services.map(|(service, names)| (service.clone(), values(service, names))).collect()
    }

    /// Returns whether the settings name this credential, even if they came without their secrets.
    pub fn has_credential(&self, service: &str, name: &str) -> bool {
        self.public.get(credentials::TABLE).and_then(|services| services.get(service)?.get(name)).is_some()
    }

    /// The credentials of the services that these settings assign to a worker.
    pub fn credentials_of_worker(&self, node_id: &str) -> BTreeMap<String, Values> {
        let settings = self.lenient().0;
        let assigned =
            self.credentials().into_iter().filter(|(service, _)| settings.assigns(node_id, service));
        assigned.filter_map(|(service, values)| Some((service, values?))).collect()
    }

    /// The labels that have tables.
    pub fn labels(&self) -> Vec<String> {
        let labels = self.public.get("label").and_then(Value::as_table);
        labels.into_iter().flat_map(|labels| labels.keys().cloned()).collect()
    }

    /// Records the ids of the nodes that have each label.
    pub fn with_members(mut self, members: BTreeMap<String, Vec<String>>) -> Self {
        let table: Table = members.into_iter().map(|(label, nodes)| (label, Value::from(nodes))).collect();
        self.public.remove(MEMBERS);
        self.public.extend((!table.is_empty()).then(|| (MEMBERS.to_owned(), Value::Table(table))));
        self
    }

    /// Gives `new` the tables of `old`, with their secrets, and its place in each label. No other member changes.
    /// A table or service that `new` already has stays as it is.
    /// The table `network` describes one machine's connection, so it is dropped unless `keeps_network`.
    #[must_use]
    pub fn with_node_replaced(mut self, old: &str, new: &str, keeps_network: bool) -> Self {
        let mut kept = Vec::new();
        if let Some(nodes) = self.public.get_mut("node").and_then(Value::as_table_mut)
            && let Some(Value::Table(mut tables)) = nodes.remove(old)
        {
            tables.retain(|name, _| keeps_network || name != "network");
            let mut own = nodes.remove(new).and_then(|own| own.as_table().cloned()).unwrap_or_default();
            kept.extend(own.keys().cloned());
            if let (Some(Value::Table(from)), Some(Value::Table(to))) =
                (tables.get("services"), own.get_mut("services"))
            {
                *to = from.clone().into_iter().chain(to.clone()).collect();
            }
            own = tables.into_iter().chain(own).collect();
            nodes.extend((!own.is_empty()).then(|| (new.to_owned(), Value::Table(own))));
            if nodes.is_empty() {
                self.public.remove("node");
            }
        }
        let [from, to] = [old, new].map(|id| dotted("node.", id) + ".");
        let moved = Vec::from_iter(self.secrets.extract_if(.., |key, _| key.starts_with(&from)));
        let moved = moved
            .into_iter()
            .filter(|(key, _)| !kept.iter().any(|table| key.starts_with(&format!("{from}{table}."))));
        self.secrets.extend(moved.map(|(key, secret)| (key.replacen(&from, &to, 1), secret)));
        let labels = self.public.get_mut(MEMBERS).and_then(Value::as_table_mut).into_iter().flatten();
        for members in labels.filter_map(|(_, members)| members.as_array_mut()) {
            if members.contains(&old.into()) {
                members.retain(|id| ![Some(old), Some(new)].contains(&id.as_str()));
                members.push(new.into());
                members.sort_by(|one, other| one.as_str().cmp(&other.as_str()));
            }
        }
        self
    }

    pub(super) fn validate(mut public: Table, current: &Self) -> Result<Self, SettingsError> {
        let mut secrets = BTreeMap::new();
        check_tables(&public)?;
        for (path, value) in secret_values("", &mut public) {
            let secret = match std::mem::replace(value, HIDDEN.into()) {
                Value::String(text) if text == HIDDEN => current.secrets.get(&path).cloned(),
                Value::String(text) => Some(Redacted::new(text)),
                _ => return Err(SettingsError::SecretType(path)),
            };
            secrets.insert(path.clone(), secret.ok_or(SettingsError::NoSecret(path))?);
        }
        let document = Self { public, secrets };
        document.strict()?;
        Ok(document)
    }

    /// With the secrets, if the statement has them, and with the versions that deployers have signed.
    pub fn of(statement: &OwnerStatement) -> Result<Self, BodyError> {
        let mut document: Self = statement::body(statement)?;
        if let Some(secret) = &statement.secret {
            let unreadable = |_| BodyError::Read { kind: Self::KIND, problem: "malformed secrets".into() };
            document.secrets = toml::from_str(secret.expose()).map_err(unreadable)?;
            document.secrets.remove(SALT);
        }
        for (service, versions) in Parts::of(statement).versions() {
            let table = document.public.get_mut(deployments::TABLE).and_then(Value::as_table_mut);
            if let Some(own) = table.and_then(|all| all.get_mut(&service)) {
                *own = Value::try_from(versions).map_err(BodyError::Write)?;
            }
        }
        Ok(document)
    }

    /// The unsigned settings, without what the applications' records hold. `salt` must be random.
    pub fn draft(&self, cluster: &str, sequence: u64, salt: &[u8; 32]) -> Result<OwnerStatement, BodyError> {
        self.clone().without_records().draft_of_kind(cluster, Self::KIND, sequence, salt)
    }

    fn draft_of_kind(
        &self,
        cluster: &str,
        kind: &str,
        sequence: u64,
        salt: &[u8; 32],
    ) -> Result<OwnerStatement, BodyError> {
        let mut statement = statement::draft_of_kind(cluster, kind, sequence, self)?;
        if !self.secrets.is_empty() {
            let mut secrets = self.secrets.clone();
            secrets.insert(SALT.into(), Redacted::new(hex(salt)));
            statement.attach(Redacted::new(toml::to_string(&secrets).map_err(BodyError::Write)?));
            Authority::Gateway.verify(&statement).map_err(BodyError::Form)?;
        }
        Ok(statement)
    }

    /// Refuses anything that this release does not know.
    pub fn strict(&self) -> Result<Settings, SettingsError> {
        self.public
            .get(credentials::TABLE)
            .map_or(Ok(()), credentials::check)
            .map_err(SettingsError::Invalid)?;
        homes::read(&self.public).map_err(|error| SettingsError::Invalid(one_line(&error)))?;
        self.declarations().and(self.deployments()).and(self.deployers()).map_err(SettingsError::Invalid)?;
        let is_empty = |(key, value): &(&String, &Redacted)| {
            key.starts_with(credentials::TABLE) && value.expose().is_empty()
        };
        if let Some((key, _)) = self.secrets.iter().find(is_empty) {
            return Err(SettingsError::Invalid(format!("{key} is empty")));
        }
        self.filled().try_into().map_err(|error| SettingsError::Invalid(one_line(&error)))
    }

    /// For stored settings, which a newer release may have written: skips unknown keys and invalid tables, and names them.
    pub fn lenient(&self) -> (Settings, Vec<String>) {
        let (mut usable, mut problems) = (Table::new(), Vec::new());
        problems
            .extend(homes::read(&self.public).err().map(|it| format!("ignoring [home]: {}", one_line(&it))));
        problems.extend(self.declarations().err().map(|why| format!("ignoring [declaration]: {why}")));
        problems.extend(self.deployments().err().map(|why| format!("ignoring [deployment]: {why}")));
        problems.extend(self.deployers().err().map(|why| format!("ignoring [deployer]: {why}")));
        for section in self.filled() {
            let name = section.0.clone();
            let mut section = Table::from_iter([section]);
            while let Err(error) = section.clone().try_into::<Settings>() {
                let unknown = error.message().strip_prefix("unknown field `");
                match unknown.and_then(|rest| rest.split('`').next()) {
                    Some(key) if remove_key(&mut section, key) => {
                        problems.push(format!("ignoring `{key}` in [{name}]: this release does not know it"));
                    }
                    Some(_) | None => {
                        problems.push(format!("ignoring [{name}]: {}", one_line(&error)));
                        section.clear();
                    }
                }
            }
            usable.extend(section);
        }
        (usable.try_into().unwrap_or_default(), problems)
    }

    /// The login in the `[logs]` table that applies to this node, provided that the table names `url`.
    pub fn loki_login(&self, node_id: &str, url: &str) -> Option<LokiLogin> {
        let filled = self.filled();
        let is_member = |label: &String| {
            let nodes = filled.get(MEMBERS).and_then(|members| members.get(label)?.as_array());
            nodes.is_some_and(|nodes| nodes.contains(&node_id.into()))
        };
        let of_part = |group: &str, name: &str| filled.get(group)?.get(name)?.get("logs");
        let labels = BTreeSet::from_iter(self.labels().into_iter().filter(is_member));
        let logs = of_part("node", node_id)
            .or_else(|| labels.iter().rev().find_map(|label| of_part("label", label)))
            .or_else(|| filled.get("logs"))?;
        let logs = logs.as_table().filter(|logs| logs.get("url").and_then(Value::as_str) == Some(url))?;
        LokiLogin::take(&mut logs.clone()).ok()?
    }

    /// What applying `new` would change.
    pub fn changes(&self, new: &Self) -> Vec<Change> {
        let (before, after) = (flatten("", &self.public), flatten("", &new.public));
        let keys: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
        let change = |key: &String| {
            let (from, to) = (before.get(key).cloned(), after.get(key).cloned());
            let [old, now] = [self, new].map(|document| document.secrets.get(key).map(Redacted::expose));
            (from != to || old != now).then(|| Change { key: key.clone(), from, to })
        };
        keys.into_iter().filter_map(change).collect()
    }

    /// The tables of [`Settings`], with their secrets.
    fn filled(&self) -> Table {
        let mut filled = self.public.clone();
        filled.retain(|table, _| table != credentials::TABLE && !is_of_commands(table));
        for (path, value) in secret_values("", &mut filled) {
            if let Some(secret) = self.secrets.get(&path) {
                *value = secret.expose().into();
            }
        }
        filled
    }
}

/// TOML that can be applied again.
impl fmt::Display for Document {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.public.fmt(f)
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = &self.key;
        match (&self.from, &self.to) {
            (Some(from), Some(to)) if from == to => write!(f, "~ {key}: a new secret"),
            (Some(from), Some(to)) => write!(f, "~ {key} = {to} (was {from})"),
            (None, Some(to)) => write!(f, "+ {key} = {to}"),
            (Some(from), None) => write!(f, "- {key} = {from}"),
            (None, None) => write!(f, "- {key}"),
        }
    }
}

/// Parses an operator's file, and refuses the tables that only commands write.
pub(super) fn read_file(text: &str) -> Result<Table, SettingsError> {
    let file: Table = text.parse().map_err(|error: toml::de::Error| {
        let before = text.bytes().take(error.span().map_or(0, |span| span.start));
        let line = 1 + before.filter(|byte| *byte == b'\n').count();
        SettingsError::Syntax { line, problem: error.message().into() }
    })?;
    match file.keys().find_map(|table| Some((table, command_that_writes(table)?))) {
        Some((table, command)) => {
            Err(SettingsError::Invalid(format!("remove [{table}]: use `orama {command}` instead")))
        }
        None => Ok(file),
    }
}

/// Returns `None` for a table that the operator edits.
pub(super) fn command_that_writes(table: &str) -> Option<&'static str> {
    if table == MEMBERS {
        return Some("node label");
    }
    OF_COMMANDS.iter().find(|(name, _)| *name == table).map(|(_, command)| *command)
}

fn is_of_commands(table: &str) -> bool {
    OF_COMMANDS.iter().any(|(name, _)| *name == table)
}

/// Removes `key` from the tables at `path`, in which `*` stands for every name, and then the tables that this has emptied.
/// Returns whether it has removed anything.
pub(super) fn remove_below(table: &mut Table, path: &[&str], key: &str) -> bool {
    let Some((first, rest)) = path.split_first() else { return table.remove(key).is_some() };
    let mut has_removed = false;
    table.retain(|name, value| {
        let Some(inner) = value.as_table_mut().filter(|_| [name, "*"].contains(first)) else { return true };
        let is_changed = remove_below(inner, rest, key);
        has_removed |= is_changed;
        !(is_changed && inner.is_empty())
    });
    has_removed
}

/// Copies `key` of the tables at `path`, in which `*` stands for every name, and makes the tables that `to` lacks.
fn copy_below(from: &Table, to: &mut Table, path: &[&str], key: &str) {
    let Some((first, rest)) = path.split_first() else {
        to.extend(from.get(key).map(|value| (key.to_owned(), value.clone())));
        return;
    };
    for (name, value) in from {
        let Some(inner) = value.as_table().filter(|_| [name.as_str(), "*"].contains(first)) else { continue };
        let mut own = to.get(name).and_then(Value::as_table).cloned().unwrap_or_default();
        copy_below(inner, &mut own, rest, key);
        if !own.is_empty() {
            to.insert(name.clone(), Value::Table(own));
        }
    }
}

/// serde would also take a struct from an array, where the secrets are not hidden.
fn check_tables(public: &Table) -> Result<(), SettingsError> {
    let own = SECRETS.iter().filter_map(|(name, _)| Some((name.to_string(), public.get(*name)?)));
    let parts = ["label", "node"].into_iter().flat_map(|group| {
        let parts = public.get(group).and_then(Value::as_table).into_iter().flatten();
        parts.map(move |(name, part)| (dotted(&format!("{group}."), name), part))
    });
    match own.chain(parts).find(|(_, value)| !value.is_table()) {
        Some((name, _)) => Err(SettingsError::Invalid(format!("`{name}` must be one table: write [{name}]"))),
        None => Ok(()),
    }
}

/// The values of all secret keys with their dotted keys, also those of labels and nodes.
fn secret_values<'a>(prefix: &str, table: &'a mut Table) -> Vec<(String, &'a mut Value)> {
    let name = prefix.rsplit('.').nth(1);
    let keys = SECRETS.iter().find(|(table, _)| Some(*table) == name).map_or(&[][..], |(_, keys)| keys);
    let has_credentials =
        prefix.split_once('.').is_some_and(|(top, rest)| top == credentials::TABLE && !rest.is_empty());
    let mut found = Vec::new();
    for (key, value) in table.iter_mut() {
        let path = dotted(prefix, key);
        if has_credentials || keys.contains(&key.as_str()) {
            found.push((path, value));
        } else if let Some(inner) = value.as_table_mut() {
            found.extend(secret_values(&format!("{path}."), inner));
        }
    }
    found
}

fn credential_key(service: &str, name: &str) -> String {
    dotted(&(dotted(&format!("{}.", credentials::TABLE), service) + "."), name)
}

fn dotted(prefix: &str, key: &str) -> String {
    let bare = key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    if bare { format!("{prefix}{key}") } else { format!("{prefix}{key:?}") }
}

fn one_line(error: &toml::de::Error) -> String {
    error.to_string().trim().replace('\n', " ")
}

/// At any depth. False if there is no such key.
fn remove_key(table: &mut Table, key: &str) -> bool {
    let mut removed = table.remove(key).is_some();
    for inner in table.iter_mut().filter_map(|(_, value)| value.as_table_mut()) {
        removed |= remove_key(inner, key);
    }
    removed
}

/// Values by dotted key. An empty table counts as a value: `[node."ID".network]` alone means DHCP.
fn flatten(prefix: &str, table: &Table) -> BTreeMap<String, String> {
    let mut values = BTreeMap::new();
    for (key, value) in table {
        let path = dotted(prefix, key);
        match value.as_table().filter(|inner| !inner.is_empty()) {
            Some(inner) => values.extend(flatten(&format!("{path}."), inner)),
            None => drop(values.insert(path, value.to_string())),
        }
    }
    values
}

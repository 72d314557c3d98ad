//! `[credentials.SERVICE]`: secrets from outside the cluster, by name. `document` hides their values as it does
//! the other secrets of the settings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use orama_protocol::Redacted;
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq as _;
use toml::{Table, Value};

pub(super) const TABLE: &str = "credentials";
/// Stands in place of a service, whose name has no underscore. Its credentials are the stable secrets that the cluster
/// has inherited from a lost one, by service.
pub const INHERITED: &str = "stable_secret";

type ByName = BTreeMap<String, Redacted>;

/// The values of one service's credentials. Clones share them, since the agent copies every service's at each change.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(from = "ByName", into = "ByName")]
pub struct Values(Arc<ByName>);

impl From<ByName> for Values {
    fn from(values: ByName) -> Self {
        Self(Arc::new(values))
    }
}

impl From<Values> for ByName {
    fn from(values: Values) -> Self {
        Arc::unwrap_or_clone(values.0)
    }
}

impl Values {
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(Redacted::expose)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.expose()))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the values of these names. Those that are missing here come from `fallback`.
    #[must_use]
    pub fn select(&self, names: &BTreeSet<&str>, fallback: &Self) -> Self {
        if self.0.keys().map(String::as_str).eq(names.iter().copied()) {
            return self.clone();
        }
        let all = fallback.0.iter().chain(self.0.iter()).filter(|(name, _)| names.contains(name.as_str()));
        ByName::from_iter(all.map(|(name, value)| (name.clone(), value.clone()))).into()
    }

    /// Adds the stable secrets of these services, under names that no credential can have. Each comes from the
    /// table [`INHERITED`], unless `kept` has it already.
    #[must_use]
    pub fn with_inherited(mut self, services: &BTreeSet<&str>, kept: &Self, table: &Self) -> Self {
        for service in services {
            let name = format!("{INHERITED}.{service}");
            if let Some(value) = kept.0.get(&name).or(table.0.get(*service)) {
                Arc::make_mut(&mut self.0).insert(name, value.clone());
            }
        }
        self
    }

    /// Returns the services and values that [`Self::with_inherited`] has added.
    pub fn inherited(&self) -> impl Iterator<Item = (&str, &str)> {
        self.iter()
            .filter_map(|(name, value)| Some((name.strip_prefix(INHERITED)?.strip_prefix('.')?, value)))
    }
}

impl PartialEq for Values {
    fn eq(&self, other: &Self) -> bool {
        let is_equal =
            |(one, other): (&Redacted, &Redacted)| one.expose().as_bytes().ct_eq(other.expose().as_bytes());
        Arc::ptr_eq(&self.0, &other.0)
            || self.0.keys().eq(other.0.keys())
                && self.0.values().zip(other.0.values()).map(is_equal).all(bool::from)
    }
}

/// Adds the `current` credentials that an operator's `file` does not name, as their values may exist nowhere else.
/// An empty table removes them all, and is left out.
pub(super) fn merge(current: &Table, mut file: Table) -> Table {
    let kept = current.get(TABLE).and_then(Value::as_table).cloned().unwrap_or_default();
    let mut services = match file.remove(TABLE) {
        Some(Value::Table(services)) if services.is_empty() => return file,
        Some(Value::Table(services)) => services,
        None => Table::new(),
        Some(malformed) => return file.into_iter().chain([(TABLE.into(), malformed)]).collect(),
    };
    for (service, names) in kept {
        if let (Value::Table(old), Value::Table(new)) =
            (names, services.entry(service).or_insert(Table::new().into()))
        {
            *new = old.into_iter().chain(std::mem::take(new)).collect();
        }
    }
    services.retain(|_, names| names.as_table().is_none_or(|names| !names.is_empty()));
    file.extend((!services.is_empty()).then(|| (TABLE.into(), services.into())));
    file
}

/// Checks the form of the table. The error quotes nothing, as a secret may stand in the wrong place.
pub(super) fn check(table: &Value) -> Result<(), String> {
    const FORM: &str = "write each credential as NAME = \"VALUE\" in [credentials.SERVICE]";
    for (service, names) in table.as_table().ok_or(FORM)? {
        for name in names.as_table().ok_or(FORM)?.keys() {
            if ![service, name].into_iter().all(|name| orama_policy::is_credential_name(name)) {
                return Err("the names in [credentials] have 1 to 64 letters, digits, - and _".into());
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::settings::Document;

    const SETTINGS: &str = "credentials = { app.token = 'hunter2', db.key = 'other' }\n\
                            node.'node-10.0.0.2'.services.app.run = true";

    #[test]
    fn a_value_is_in_no_public_text_and_reaches_only_the_workers_that_run_its_service() {
        let document = Document::parse(SETTINGS, &Document::default()).unwrap();
        let changed = document.with_credential("app", "token", Some("hunter3\n\"")).unwrap();
        let mut statement = changed.draft(&"a".repeat(32), 1, &[0; 32]).unwrap();
        let changes = document.changes(&changed);
        assert_eq!(changes[0].to_string(), "~ credentials.app.token: a new secret");
        assert!(!format!("{changed} {changed:?} {changes:?} {}", statement.text()).contains("hunter"));

        let stored = Document::of(&statement).unwrap();
        let applied_again = Document::parse(&stored.to_string(), &stored).unwrap();
        let of_worker = applied_again.credentials_of_worker("node-10.0.0.2");
        assert_eq!((of_worker.len(), of_worker["app"].get("token")), (1, Some("hunter3\n\"")));
        assert!(stored.credentials_of_worker("node-10.0.0.3").is_empty() && stored.lenient().1.is_empty());
        assert!(!stored.with_credential("app", "token", None).unwrap().credentials().contains_key("app"));
        assert_eq!(Document::parse("", &stored).unwrap().credentials(), stored.credentials());
        statement.secret = None;
        assert_eq!(Document::of(&statement).unwrap().credentials()["app"], None);
    }

    #[test]
    fn a_value_in_the_wrong_place_is_refused_and_not_quoted() {
        for text in [
            "credentials = 'hunter2'",
            "credentials.app = 'hunter2'",
            "credentials.app = [{ token = 'hunter2' }]",
            "credentials.app.token = ['hunter2']",
            "credentials.app.token.more = 'hunter2'",
            "credentials.app.'a b' = 'hunter2'",
            "credentials.app.token = ''",
            "label.web.credentials.app.token = 'hunter2'",
        ] {
            assert!(
                !Document::parse(text, &Document::default()).unwrap_err().to_string().contains("hunter2"),
                "{text}"
            );
        }
    }

    #[test]
    fn a_file_removes_credentials_only_with_an_empty_table() {
        let stored = Document::parse(SETTINGS, &Document::default()).unwrap();
        let names_after = |file: &str| {
            let all = Document::parse(file, &stored).unwrap().credentials();
            let of = |service: &str| all[service].iter().flat_map(|it| it.iter()).count();
            Vec::from_iter(all.keys().map(|service| format!("{service}:{}", of(service)))).join(" ")
        };
        assert_eq!(names_after("credentials.app.token = '<secret>'"), "app:1 db:1");
        assert_eq!(names_after("credentials.app.other = 'new'"), "app:2 db:1");
        assert_eq!(names_after("[credentials.app]\n[credentials.web]"), "app:1 db:1");
        assert_eq!(Document::parse("[credentials]", &stored).unwrap().to_string(), "");
    }
}

//! Changes some keys of the settings and leaves all others: merging an operator's file, and removing keys by name.
//! Tables merge key by key, and any other value replaces the stored one. The exceptions are keys that depend on
//! another, such as the login for a URL. `document` has the replacement of a whole part.

use toml::{Table, Value};

use super::document::{self, remove_below};
use super::{Document, HIDDEN, Scope, SettingsError, backup, credentials};

/// The tables in which a key needs another, so that a file alone may be incomplete.
const INTERDEPENDENT: [&str; 4] = ["backup", "logs", "services", "time"];
/// The keys of `[backup]` that describe the provider at its `endpoint`.
const OF_ENDPOINT: [&str; 3] = ["region", "virtual_host", "ca"];

impl Document {
    /// Returns these settings with the keys that an operator's file names, and validated.
    pub fn with_file(&self, text: &str, scope: &Scope) -> Result<Self, SettingsError> {
        let mut file = scope.prefixed(document::read_file(text)?);
        let mut public = self.public.clone();
        if *scope == Scope::Cluster {
            file = credentials::merge(&public, file);
            public.remove(credentials::TABLE);
        }
        merge(&[], &mut public, file)?;
        Self::validate(public, self)?.reviewed(self)
    }

    /// Finds those mistakes in a file for [`Self::with_file`] that no stored settings could make up for.
    pub fn check_file(text: &str, scope: &Scope) -> Result<(), SettingsError> {
        let mut file = scope.prefixed(document::read_file(text)?);
        for table in INTERDEPENDENT {
            for part in [&[][..], &["label", "*"], &["node", "*"]] {
                remove_below(&mut file, part, table);
            }
        }
        Self::validate(file, &Self::default()).map(drop)
    }

    /// Returns these settings without some dotted keys or tables of one part, and validated. The second result has
    /// the keys that were not set.
    pub fn without_keys<'a>(
        &self,
        keys: &'a [String],
        scope: &Scope,
    ) -> Result<(Self, Vec<&'a str>), SettingsError> {
        let part = self.part(scope).public;
        let mut public = self.public.clone();
        let mut not_set = Vec::new();
        for key in keys {
            let table = key.split('.').next().unwrap_or_default();
            if let Some(command) = document::command_that_writes(table) {
                return Err(SettingsError::Invalid(format!("only `orama {command}` changes [{table}]")));
            }
            let Some((tables, name)) = find(&part, key) else {
                not_set.push(key.as_str());
                continue;
            };
            let prefix = scope.path().into_iter().flat_map(|(group, name)| [group, name]);
            remove_below(&mut public, &Vec::from_iter(prefix.chain(tables)), name);
        }
        Ok((Self::validate(public, self)?.reviewed(self)?, not_set))
    }
}

impl Scope {
    /// Puts the tables of a file where they stand in the whole settings.
    fn prefixed(&self, file: Table) -> Table {
        match self.path() {
            Some((group, name)) if !file.is_empty() => {
                let parts = Table::from_iter([(name.to_owned(), Value::Table(file))]);
                Table::from_iter([(group.to_owned(), Value::Table(parts))])
            }
            Some(_) | None => file,
        }
    }
}

/// Merges the two tables at `path`.
fn merge(path: &[&str], stored: &mut Table, file: Table) -> Result<(), SettingsError> {
    match path {
        ["network"] | ["label" | "node", _, "network"] => prepare_network(stored, &file),
        ["logs"] | ["label" | "node", _, "logs"] => prepare_logs(stored, &file),
        ["backup"] => prepare_backup(stored, &file)?,
        _ => {}
    }
    for (key, value) in file {
        match (stored.get_mut(&key), value) {
            (Some(Value::Table(old)), Value::Table(new)) => {
                merge(&[path, &[key.as_str()]].concat(), old, new)?
            }
            (_, value) => drop(stored.insert(key, value)),
        }
    }
    Ok(())
}

/// A static address comes with its own gateway and resolvers, so `mode` is replaced whole.
fn prepare_network(stored: &mut Table, file: &Table) {
    // A table without keys means DHCP, which must be spelled out once the merged table has some.
    if stored.is_empty() != file.is_empty() {
        stored.insert("mode".into(), "dhcp".into());
    }
    if file.contains_key("mode") {
        stored.remove("mode");
    }
}

/// A new receiver gets neither the login nor the CA of the old one, and one kind of login replaces the other.
fn prepare_logs(stored: &mut Table, file: &Table) {
    if is_changed("url", stored, file) {
        let is_off = file.get("url").and_then(Value::as_str) == Some("");
        stored.retain(|key, _| key == "services" && !is_off);
    }
    if file.contains_key("token") {
        stored.remove("username");
        stored.remove("password");
    }
    if file.contains_key("password") {
        stored.remove("token");
    }
}

/// The stored keys sign requests to another bucket only if the file says so.
fn prepare_backup(stored: &mut Table, file: &Table) -> Result<(), SettingsError> {
    let is_new_endpoint = is_changed("endpoint", stored, file);
    let is_new_bucket = is_new_endpoint || is_changed("bucket", stored, file);
    if is_new_bucket && !backup::SECRETS.iter().all(|key| file.contains_key(*key)) {
        return Err(SettingsError::Invalid(format!(
            "another endpoint or bucket in [backup] needs access_key_id and secret_access_key; \
             write \"{HIDDEN}\" to use the stored ones there"
        )));
    }
    if is_new_endpoint {
        stored.retain(|key, _| !OF_ENDPOINT.contains(&key));
    }
    Ok(())
}

fn is_changed(key: &str, stored: &Table, file: &Table) -> bool {
    file.get(key).is_some_and(|value| stored.get(key) != Some(value))
}

/// Returns the tables that lead to a dotted key, and its last name. A name with dots needs no quotes, since a shell
/// removes them from `node."node-10.0.0.2".network`.
fn find<'a>(table: &'a Table, key: &str) -> Option<(Vec<&'a str>, &'a str)> {
    table.iter().find_map(|(name, value)| {
        let spellings = [name.clone(), format!("\"{name}\""), format!("'{name}'")];
        let rest = spellings.iter().find_map(|spelling| key.strip_prefix(spelling.as_str()))?;
        if rest.is_empty() {
            return Some((Vec::new(), name.as_str()));
        }
        let (mut tables, last) = find(value.as_table()?, rest.strip_prefix('.')?)?;
        tables.insert(0, name);
        Some((tables, last))
    })
}

#[cfg(test)]
#[path = "edit_tests.rs"]
mod tests;

//! The part of the registry that a gateway needs without quorum: who may call, and how to reach the nodes.
//! Rows are copied as they are stored, so what is sealed stays sealed.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use zeroize::{Zeroize as _, Zeroizing};

use super::subject::{self, Has};
use super::{Cells, Registry};
use crate::clients::sql::{Row, SqlError, Statement, Value};

/// One query for all tables, which makes it consistent, and the statements that empty and fill each.
macro_rules! tables {
    ($($name:ident $columns:literal $marks:literal $($filter:literal)?,)+) => {
        macro_rules! select {
            () => {
                concat!(
                    "SELECT '' AS source, '' AS cells WHERE 0",
                    $(" UNION ALL SELECT '", stringify!($name), "', json_array(", $columns, ") FROM ", stringify!($name), $(" WHERE ", $filter,)?)+
                )
            };
        }
        const SELECT: &str = select!();
        const SELECT_AMONG: &str =
            concat!("SELECT * FROM (", select!(), ") WHERE source || cells IN (SELECT value FROM json_each(?))");
        const TABLES: &[(&str, &str, &str)] = &[$((
            stringify!($name),
            concat!("DELETE FROM ", stringify!($name)),
            concat!("INSERT INTO ", stringify!($name), " (", $columns, ") VALUES (", $marks, ")"),
        )),+];
    };
}

// Copies of recovery files are included only up to 16 peers. They would be most of a larger cluster's
// excerpt, and its nodes unlock each other.
// The peers come first, because deleting them fills `former_nodes`.
tables! {
    wireguard_peers
        "node_id, wg_ip, public_key, public_ip, wg_port, agent_token, confirmed_at, guardian, role, phase, \
         leaving_at, leaving_revision, leaving_forced" "?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?",
    admissions "public_key, signature" "?, ?",
    dismissals "public_key, node_id, signature, dismissed_at" "?, ?, ?, ?",
    former_nodes "node_id, wg_ip, public_key" "?, ?, ?",
    node_labels "node_id, labels" "?, ?",
    node_names "node_id, name" "?, ?",
    operator_keys "digest, name, role, made_by, made_at" "?, ?, ?, ?, ?",
    operator_wallets "address, role, signature" "?, ?, ?",
    settings "name, value" "?, ?"
        "name IN ('admin_key_sha256', 'certificate_signature', 'cluster_id', 'cluster_name', 'common_data_begins', \
                  'owner_public_key', 'public_certificate', 'restored') OR name = 'statement:roles' \
         OR (name = 'statement:owner' AND instr(value, (SELECT value FROM settings WHERE name = 'cluster')) > 0) \
         OR name LIKE 'key-nodes:%' OR name LIKE 'recovery:%' OR name LIKE 'site-certificate:%' \
         OR (name LIKE 'recovery-copy:%' AND (SELECT count(*) FROM wireguard_peers) <= 16)",
}

/// Each row with its table, as a JSON array. An external gateway's rows hold agent tokens in the clear.
#[derive(Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Excerpt(Vec<(String, String)>);

impl Drop for Excerpt {
    fn drop(&mut self) {
        self.0.iter_mut().for_each(|(_, row)| row.zeroize());
    }
}

impl Excerpt {
    fn of(rows: Vec<Row>) -> Result<Self, SqlError> {
        let row = |row| {
            let mut cells = Cells::new(row);
            Ok((cells.text()?, cells.text()?))
        };
        let mut rows = rows.into_iter().map(row).collect::<Result<Vec<_>, SqlError>>()?;
        rows.sort();
        Ok(Self(rows))
    }

    fn without<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a (String, String)> {
        self.0.iter().filter(|row| other.0.binary_search(row).is_err())
    }

    pub(crate) fn has_nodes(&self) -> bool {
        self.0.iter().any(|(table, _)| table == "wireguard_peers")
    }

    /// Whether `self` accepts a credential that `newer` may not.
    pub(crate) fn is_withdrawn_in(&self, newer: &Self) -> bool {
        let is_credential = |(table, row): &&(String, String)| {
            table.starts_with("operator_") || row.starts_with(r#"["admin_key_sha256""#)
        };
        // A succession can remove a wallet.
        let is_owner = |(_, row): &&(String, String)| row.starts_with(r#"["statement:owner""#);
        self.0.iter().filter(is_credential).any(|row| !newer.0.contains(row))
            || self.0.iter().find(is_owner) != newer.0.iter().find(is_owner)
    }
}

impl<Tables: Has<subject::Excerpt>> Registry<Tables> {
    pub(crate) fn excerpt(&self) -> Result<Excerpt, SqlError> {
        Excerpt::of(self.query(SELECT, vec![])?)
    }

    /// From the nearest replica, which may be behind.
    pub(crate) fn stale_excerpt(&self) -> Result<Excerpt, SqlError> {
        Excerpt::of(self.sql.query_stale(&Statement { sql: SELECT, values: vec![] })?)
    }

    /// Whether `new` only adds rows to `old` or replaces them, and the leader has done the same. Sends only those rows.
    pub(crate) fn confirms(&self, old: &Excerpt, new: &Excerpt) -> Result<bool, SqlError> {
        // That a row is gone does not show that the leader has no later version of it.
        let key = |(table, row): &(String, String)| (table.clone(), row.split(',').next().map(str::to_owned));
        let added = BTreeSet::from_iter(new.without(old).map(key));
        if !old.without(new).all(|dropped| added.contains(&key(dropped))) {
            return Ok(false);
        }
        let changed = old.without(new).chain(new.without(old));
        let changed = Zeroizing::new(Vec::from_iter(changed.map(|(table, row)| format!("{table}{row}"))));
        let among = Value::Text(serde_json::to_string(&*changed).expect("strings are JSON"));
        Ok(Excerpt::of(self.query(SELECT_AMONG, vec![among])?)?.0.iter().eq(new.without(old)))
    }

    /// Replaces these tables of a scratch registry.
    pub(crate) fn load_excerpt(&self, excerpt: &Excerpt) -> Result<(), SqlError> {
        let mut statements: Vec<_> =
            TABLES.iter().map(|(_, delete, _)| Statement { sql: delete, values: vec![] }).collect();
        for (table, row) in &excerpt.0 {
            // A newer release may copy more tables.
            let Some((_, _, insert)) = TABLES.iter().find(|(name, ..)| name == table) else { continue };
            let invalid = || SqlError::Failed(format!("cannot read a copied row of {table}"));
            let cell = |cell: Json| match cell {
                Json::Null => Some(Value::Null),
                Json::String(text) => Some(Value::Text(text)),
                other => other.as_i64().map(Value::Integer),
            };
            let cells: Vec<Json> = serde_json::from_str(row).map_err(|_| invalid())?;
            let values = cells.into_iter().map(cell).collect::<Option<_>>().ok_or_else(invalid)?;
            statements.push(Statement { sql: insert, values });
        }
        self.sql.execute(&statements).map(drop)
    }
}

//! The registry as rows for a backup, and back.

use orama_protocol::Redacted;
use orama_protocol::backup::{Backup, Cell, Dump};

use super::schema::MIGRATIONS;
use super::{Cells, Registry};
use crate::clients::sql::{SqlError, Statement, Value};

macro_rules! tables {
    ($($name:ident $places:literal,)+) => {
        &[$((
            stringify!($name),
            concat!("SELECT * FROM ", stringify!($name)),
            concat!("INSERT OR REPLACE INTO ", stringify!($name), " VALUES (", $places, ")"),
        )),+]
    };
}

/// Name, and how it is read and written. The test below names those that are left out.
const TABLES: &[(&str, &str, &str)] = tables! {
    admissions "?, ?",
    alarm_targets "?, ?, ?",
    dismissals "?, ?, ?, ?",
    expelled "?, ?",
    former_guardians "?, ?",
    former_nodes "?, ?, ?",
    node_labels "?, ?",
    node_names "?, ?",
    operator_keys "?, ?, ?, ?, ?",
    operator_wallets "?, ?, ?",
    operators "?",
    owners "?, ?",
    revocations "?, ?, ?",
    settings "?, ?",
    update_rollout "?, ?, ?",
    update_stops "?, ?, ?, ?",
    wireguard_peers "?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?",
};

#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("cannot restore: this registry knows nodes, and a backup is restored only into an empty one")]
    InUse,
    #[error("cannot restore: the backup is from a gateway with another certificate or schema version")]
    Foreign,
    #[error(transparent)]
    Store(#[from] SqlError),
}

impl Registry {
    pub fn dump(&self, certificate: String) -> Result<Dump, SqlError> {
        let cell = |value| match value {
            Value::Null => None,
            Value::Integer(number) => Some(Cell::Integer(number)),
            Value::Text(text) => Some(Cell::Text(Redacted::new(text))),
        };
        let table = |&(name, select, _): &(&str, _, _)| {
            let rows = self.query(select, vec![])?.into_iter();
            Ok((name.to_owned(), rows.map(|row| row.into_iter().map(cell).collect()).collect()))
        };
        // There is no transaction around several queries.
        for _ in 0..3 {
            let before = self.peers_revision()?;
            let tables = TABLES.iter().map(table).collect::<Result<_, SqlError>>()?;
            if self.peers_revision()? == before {
                return Ok(Dump { schema: MIGRATIONS.len(), certificate, tables });
            }
        }
        Err(SqlError::Unavailable { why: "nodes keep joining or leaving".into(), may_be_written: false })
    }

    /// Whole or not at all.
    pub fn restore(&self, dump: &Dump) -> Result<(), RestoreError> {
        if dump.schema != MIGRATIONS.len() {
            return Err(RestoreError::Foreign);
        }
        let value = |cell: &Option<Cell>| match cell {
            None => Value::Null,
            Some(Cell::Integer(number)) => (*number).into(),
            Some(Cell::Text(text)) => text.expose().into(),
        };
        let first = [
            // A newer backup replaces one that has not led the cluster yet.
            "DELETE FROM wireguard_peers WHERE EXISTS (SELECT 1 FROM settings WHERE name = 'restored')",
            // With any node this row is there twice, and nothing is written.
            "INSERT INTO peers_revision SELECT 1, 0 FROM wireguard_peers WHERE role = 'agent'",
            "DELETE FROM invite_tokens",
            "DELETE FROM operator_keys",
            "DELETE FROM operator_wallets",
        ];
        let mut statements = Vec::from(first.map(|sql| Statement { sql, values: vec![] }));
        for (name, _, sql) in TABLES {
            let rows = dump.tables.get(*name).into_iter().flatten();
            statements.extend(rows.map(|row| Statement { sql, values: row.iter().map(value).collect() }));
        }
        let unchecked = "INSERT OR REPLACE INTO settings VALUES ('restored', 'the nodes were not asked yet')";
        statements.push(Statement { sql: unchecked, values: vec![] });
        match self.sql.execute(&statements) {
            Err(SqlError::Constraint(why)) if why.contains("peers_revision") => Err(RestoreError::InUse),
            written => Ok(written.map(drop)?),
        }
    }

    /// Why what was restored is not told to the nodes yet.
    pub fn restored(&self) -> Result<Option<String>, SqlError> {
        self.setting("restored")
    }

    /// None: it is from now on.
    pub fn set_restored(&self, why: Option<&str>) -> Result<(), SqlError> {
        match why {
            Some(why) => {
                self.execute("UPDATE settings SET value = ? WHERE name = 'restored'", vec![why.into()])
            }
            None => self.execute("DELETE FROM settings WHERE name = 'restored'", vec![]),
        }
        .map(drop)
    }

    /// With the release that it was made before.
    pub fn update_backup(&self) -> Result<Option<(String, Backup)>, SqlError> {
        let Some(row) = self.query("SELECT release, at, archive FROM update_backup", vec![])?.pop() else {
            return Ok(None);
        };
        let mut cells = Cells::new(row);
        Ok(Some((cells.text()?, Backup { at: cells.text()?, archive: cells.text()? })))
    }

    pub fn set_update_backup(&self, release: &str, Backup { at, archive }: &Backup) -> Result<(), SqlError> {
        self.execute(
            "INSERT OR REPLACE INTO update_backup VALUES (1, ?, ?, ?)",
            [release, at, archive].map(Value::from).into(),
        )
        .map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What a gateway learns anew, what must not come back (invites), and the audit log, which the command exports.
    const LEFT_OUT: &str = "alarms_told audit custody_seen enrollment_failures gateway_turn invite_tokens peers_revision \
        revocations_told schema_version update_backup update_heard update_leases";

    #[test]
    fn no_table_and_no_column_is_forgotten() {
        let folder = tempfile::tempdir().unwrap();
        let sql = "SELECT name, (SELECT COUNT(*) FROM pragma_table_info(t.name)) FROM sqlite_master t WHERE type = 'table'";
        for row in super::super::for_test(folder.path()).query(sql, vec![]).unwrap() {
            let [Value::Text(name), Value::Integer(columns)] = &row[..] else { panic!("{row:?}") };
            let places =
                TABLES.iter().find(|table| table.0 == name).map(|table| table.2.matches('?').count() as i64);
            assert_eq!(places, LEFT_OUT.split(' ').all(|other| other != name).then_some(*columns), "{name}");
        }
    }
}

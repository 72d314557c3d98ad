//! Brings the dump of an earlier schema to today's, by running the migrations on it in memory.

use orama_protocol::backup::Dump;

use super::{TABLES, plain, rows};
use crate::clients::sql::sqlite::Sqlite;
use crate::clients::sql::{Sql as _, SqlError, Statement, Value};
use crate::registry::Registry;
use crate::registry::migrate::migrate;
use crate::registry::schema::MIGRATIONS;

/// Also proves that every row fits its table.
pub fn to_current(dump: &Dump) -> Result<Dump, SqlError> {
    Registry::migrated(Box::new(load(dump)?)).read_tables(dump.certificate.clone())
}

pub fn load(dump: &Dump) -> Result<Sqlite, SqlError> {
    let Some(applied) = MIGRATIONS.get(..dump.schema).filter(|applied| !applied.is_empty()) else {
        return Err(SqlError::Failed(format!(
            "the backup has schema {}, and this gateway knows 1 to {}; update the gateway",
            dump.schema,
            MIGRATIONS.len()
        )));
    };
    let scratch = Sqlite::in_memory();
    let mut statements: Vec<_> = applied.concat().into_iter().map(plain).collect();
    statements.push(plain("CREATE TABLE schema_version (version INTEGER PRIMARY KEY)"));
    let version = vec![Value::Integer(dump.schema as i64)];
    statements.push(Statement { sql: "INSERT INTO schema_version VALUES (?)", values: version });
    scratch.execute(&statements)?;

    // The tables of that schema are filled before the later migrations, and those that were added beside it after.
    let existing = scratch.query(&plain("SELECT name FROM sqlite_master WHERE type = 'table'"))?.concat();
    let fill = |early: bool| {
        let tables =
            TABLES.iter().enumerate().filter(|(_, table)| existing.contains(&table.0.into()) == early);
        let statements = tables.flat_map(|(index, table)| {
            rows(dump, table.0).map(move |values| Statement { sql: insert(index, values.len()), values })
        });
        scratch.execute(&statements.collect::<Vec<_>>())
    };
    fill(true)?;
    migrate(&Scratch(&scratch))?;
    fill(false)?;
    Ok(scratch)
}

/// The statement for a row of this many columns, which may be fewer than the table has today.
fn insert(table: usize, columns: usize) -> &'static str {
    const COLUMNS_MAX: usize = 32;
    static STATEMENTS: [[std::sync::OnceLock<String>; COLUMNS_MAX]; TABLES.len()] =
        [const { [const { std::sync::OnceLock::new() }; COLUMNS_MAX] }; TABLES.len()];
    // SQLite refuses a row with too many or too few.
    let columns = columns.min(COLUMNS_MAX - 1);
    STATEMENTS[table][columns].get_or_init(|| {
        format!("INSERT OR REPLACE INTO {} VALUES ({})", TABLES[table].0, vec!["?"; columns].join(", "))
    })
}

/// Keeps no copy before a migration, as it has no file.
struct Scratch<'a>(&'a Sqlite);

impl crate::clients::sql::Sql for Scratch<'_> {
    fn execute(&self, statements: &[Statement]) -> Result<Vec<usize>, SqlError> {
        self.0.execute(statements)
    }

    fn query(&self, statement: &Statement) -> Result<Vec<Vec<Value>>, SqlError> {
        self.0.query(statement)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_dump_of_an_earlier_schema_is_restored() {
        // Schema 1 had eleven columns for a node, and none of the other tables.
        let dump = serde_json::json!({ "schema": 1, "certificate": "", "tables": {
            "wireguard_peers": [["a", "10.0.0.2", "key", "192.0.2.2", 51820, "token", 5, 0, "agent", "running", ""]],
            "node_names": [["a", "berlin"]],
        }});
        let folder = tempfile::tempdir().unwrap();
        let registry = crate::registry::for_test(folder.path());
        registry.restore(&serde_json::from_value(dump).unwrap()).unwrap();
        assert_eq!(registry.nodes().unwrap()[0].agent_token.as_ref().unwrap().expose(), "token");
        assert_eq!(registry.names().unwrap()["a"], "berlin");
    }
}

//! Brings a store to the newest schema, at every start.

use super::schema::{ADDITIONS, MIGRATIONS};
use crate::clients::sql::{Sql, SqlError, Statement, Value};

/// Brings a store to the newest schema.
pub fn migrate(sql: &dyn Sql) -> Result<(), SqlError> {
    step_up(sql)?;
    let additions = ADDITIONS.iter().map(|sql| Statement { sql, values: vec![] });
    sql.execute(&additions.collect::<Vec<_>>()).map(drop)
}

/// Every step is one transaction that also records its version.
fn step_up(sql: &dyn Sql) -> Result<(), SqlError> {
    sql.execute(&[Statement {
        sql: "CREATE TABLE IF NOT EXISTS schema_version (version INTEGER PRIMARY KEY)",
        values: vec![],
    }])?;
    let rows = sql
        .query(&Statement { sql: "SELECT COALESCE(MAX(version), 0) FROM schema_version", values: vec![] })?;
    let Some([Value::Integer(current)]) = rows.first().map(Vec::as_slice) else {
        return Err(SqlError::Failed("schema_version is unreadable".into()));
    };
    let newest = MIGRATIONS.len() as i64;
    if *current > newest {
        return Err(SqlError::Failed(format!(
            "schema version {current} is newer than this program's {newest}"
        )));
    }
    if (1..newest).contains(current) {
        sql.keep_copy(*current)?;
    }
    for (steps, version) in MIGRATIONS.iter().zip(1..).skip(*current as usize) {
        let mut statements: Vec<Statement> =
            steps.iter().map(|sql| Statement { sql, values: vec![] }).collect();
        // First, so that of two processes that migrate at once the second fails instead of running half a step.
        statements.insert(
            0,
            Statement {
                sql: "INSERT INTO schema_version (version) VALUES (?)",
                values: vec![Value::Integer(version)],
            },
        );
        sql.execute(&statements)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::clients::sql::sqlite::Sqlite;

    /// The gateway before `ADDITIONS` did `step_up` and nothing else, and knew six versions.
    #[test]
    fn the_program_before_this_one_opens_the_store_and_works_on_it() {
        let store = Sqlite::in_memory();
        step_up(&store).unwrap();
        let run = |sql| store.execute(&[Statement { sql, values: vec![] }]).unwrap();
        let add = "INSERT INTO wireguard_peers (node_id, wg_ip, public_key, public_ip, wg_port, role, phase)
                   VALUES ('n', '10.0.0.2', '', '', 1, 'peer', '')";
        run(add);
        migrate(&store).unwrap();
        run("INSERT INTO update_leases (node_id, release, version, taken_at) VALUES ('n', 'aa', '2', 1)");
        migrate(&store).unwrap();

        step_up(&store).unwrap();
        let number = |sql| store.query(&Statement { sql, values: vec![] }).unwrap().remove(0).remove(0);
        assert_eq!(number("SELECT MAX(version) FROM schema_version"), Value::Integer(6), "it refuses more");
        run("DELETE FROM wireguard_peers WHERE node_id = 'n'");
        run(add);
        assert_eq!(
            number("SELECT COUNT(*) FROM update_leases"),
            Value::Integer(0),
            "what belongs to it went too"
        );
        assert_eq!(number("SELECT leases FROM update_rollout"), Value::Integer(1));
    }

    #[test]
    fn a_new_file_is_private_synced_and_migrated_once() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("gateway.db");
        for _ in 0..2 {
            let sqlite = Sqlite::open(&path).unwrap();
            migrate(&sqlite).unwrap();
            let pragma = |sql| sqlite.query(&Statement { sql, values: vec![] }).unwrap();
            assert_eq!(pragma("PRAGMA journal_mode"), [[Value::Text("wal".into())]]);
            assert_eq!(pragma("PRAGMA synchronous"), [[Value::Integer(2)]]);
            for file in std::fs::read_dir(folder.path()).unwrap() {
                let file = file.unwrap();
                assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600, "{:?}", file.path());
            }
        }
    }

    #[test]
    fn an_older_store_is_copied_first_or_not_migrated() {
        let folder = tempfile::tempdir().unwrap();
        let [path, copy] = ["gateway.db", "gateway.db.schema-5"].map(|name| folder.path().join(name));
        let store = Sqlite::open(&path).unwrap();
        let old = [
            "CREATE TABLE schema_version (version INTEGER PRIMARY KEY)",
            "INSERT INTO schema_version VALUES (5)",
        ];
        let old =
            old.into_iter().chain(MIGRATIONS[..5].concat()).chain(["INSERT INTO settings VALUES ('a', 'b')"]);
        store.execute(&old.map(|sql| Statement { sql, values: vec![] }).collect::<Vec<_>>()).unwrap();
        let content = |store: &Sqlite| {
            let sql = "SELECT MAX(version), (SELECT value FROM settings) FROM schema_version";
            store.query(&Statement { sql, values: vec![] }).unwrap().remove(0)
        };

        std::fs::create_dir(&copy).unwrap();
        assert!(migrate(&store).unwrap_err().to_string().contains("cannot copy"));
        assert_eq!(content(&store), [5.into(), "b".into()]);
        std::fs::remove_dir(&copy).unwrap();
        migrate(&store).unwrap();
        assert_eq!(content(&store), [6.into(), "b".into()]);
        assert_eq!(copy.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(content(&Sqlite::open(&copy).unwrap()), [5.into(), "b".into()]);
    }

    #[test]
    fn a_schema_from_the_future_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let sqlite = Sqlite::open(&folder.path().join("db")).unwrap();
        migrate(&sqlite).unwrap();
        sqlite
            .execute(&[Statement { sql: "INSERT INTO schema_version VALUES (99)", values: vec![] }])
            .unwrap();
        let error = migrate(&sqlite).unwrap_err().to_string();
        assert!(error.contains("99"), "{error}");
    }

    #[test]
    fn a_failing_statement_undoes_the_whole_call() {
        let folder = tempfile::tempdir().unwrap();
        let sqlite = Sqlite::open(&folder.path().join("db")).unwrap();
        migrate(&sqlite).unwrap();
        let insert = Statement { sql: "INSERT INTO settings VALUES ('a', 'b')", values: vec![] };
        let error = sqlite.execute(&[insert.clone(), insert]).unwrap_err();
        assert!(matches!(error, SqlError::Constraint(_)));
        let rows = sqlite.query(&Statement { sql: "SELECT * FROM settings", values: vec![] }).unwrap();
        assert!(rows.is_empty());
    }
}

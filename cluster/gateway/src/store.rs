//! The seam under the registry: SQL statements in, rows out, one transaction per call.
//! It is shaped like RQLite's HTTP API (no interactive transactions), so that both stores run the same SQL. Nothing in it may
//! depend on the clock or on chance: each RQLite runs it anew.

mod copy;
pub mod rqlite;
mod schema;
pub mod sqlite;

pub use copy::{CopyError, copy};
pub use schema::{ADDITIONS, MIGRATIONS};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Null,
    Integer(i64),
    Text(String),
}

#[derive(Clone)]
pub struct Statement {
    pub sql: &'static str,
    pub values: Vec<Value>,
}

pub type Row = Vec<Value>;

#[derive(Debug, thiserror::Error)]
pub enum SqlError {
    /// A UNIQUE or CHECK constraint said no.
    #[error("the store refused a row: {0}")]
    Constraint(String),
    #[error("the store failed: {0}")]
    Failed(String),
    /// Its nodes have no leader, or lost it during the call.
    #[error("the store is unavailable: {why}")]
    Unavailable { why: String, may_be_written: bool },
}

/// All calls block.
pub trait Sql: Send + Sync {
    /// Runs all statements in one transaction and tells how many rows each changed.
    fn execute(&self, statements: &[Statement]) -> Result<Vec<usize>, SqlError>;
    fn query(&self, statement: &Statement) -> Result<Vec<Row>, SqlError>;
    /// From the nearest copy, which may be behind: for what every gateway asks all the time.
    fn query_stale(&self, statement: &Statement) -> Result<Vec<Row>, SqlError> {
        self.query(statement)
    }
}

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
    use super::*;

    /// The gateway before `ADDITIONS` did `step_up` and nothing else, and knew six versions.
    #[test]
    fn the_program_before_this_one_opens_the_store_and_works_on_it() {
        let store = sqlite::Sqlite::in_memory();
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
}

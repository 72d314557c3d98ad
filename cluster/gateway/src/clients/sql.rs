//! The SQL store under the registry: statements in, rows out, one transaction per call.
//! It is shaped like RQLite's HTTP API (no interactive transactions), so SQLite and RQLite run the same SQL.
//! Statements must not depend on the clock or on randomness, because every RQLite replica runs them again.

pub mod rqlite;
pub mod sqlite;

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
    /// Keeps a copy of the store before it is migrated from this schema version, so that the program can be downgraded.
    /// Only SQLite does: no release has used RQLite with an older schema.
    fn keep_copy(&self, _version: i64) -> Result<(), SqlError> {
        Ok(())
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Value::Text(text.to_owned())
    }
}

impl From<i64> for Value {
    fn from(number: i64) -> Self {
        Value::Integer(number)
    }
}

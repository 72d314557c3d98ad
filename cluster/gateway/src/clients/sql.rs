//! The SQL store under the registry: statements in, rows out, one transaction per call.
//! It is shaped like RQLite's HTTP API (no interactive transactions), so SQLite and RQLite run the same SQL.
//! Statements must not depend on the clock or on randomness, because every RQLite replica runs them again.

pub mod rqlite;
pub mod sqlite;

use std::net::Ipv4Addr;
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Null,
    Integer(i64),
    Text(String),
}

#[derive(Clone, PartialEq, Eq)]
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

impl SqlError {
    /// For a call that failed after a write had committed.
    pub(crate) fn after_a_write(self) -> Self {
        match self {
            Self::Unavailable { why, .. } => Self::Unavailable { why, may_be_written: true },
            error => error,
        }
    }

    /// RQLite reports a full disk in the same way as an election.
    pub(crate) fn is_full(&self) -> bool {
        matches!(self, Self::Unavailable { why, .. } if why.contains("database or disk is full"))
    }

    /// Whether waiting for an election can help.
    pub(crate) fn is_outage(&self) -> bool {
        matches!(self, Self::Unavailable { .. }) && !self.is_full()
    }
}

/// For a reader that can do without a damaged record. An unavailable store is not an empty one.
pub(crate) fn default_if_damaged<T: Default>(read: Result<T, SqlError>) -> Result<T, SqlError> {
    match read {
        Err(SqlError::Failed(_)) => Ok(T::default()),
        read => read,
    }
}

/// All calls block.
pub trait Sql: Send + Sync {
    /// Runs all statements in one transaction and tells how many rows each changed.
    fn execute(&self, statements: &[Statement]) -> Result<Vec<usize>, SqlError>;
    /// The same, but a store that keeps receipts skips a write whose id it knows, and returns its earlier result.
    fn execute_once(&self, _id: &str, statements: &[Statement]) -> Result<Vec<usize>, SqlError> {
        self.execute(statements)
    }
    fn query(&self, statement: &Statement) -> Result<Vec<Row>, SqlError>;
    /// Returns the rows of each statement. A remote store sends them all in one request.
    fn query_all(&self, statements: &[Statement]) -> Result<Vec<Vec<Row>>, SqlError> {
        statements.iter().map(|statement| self.query(statement)).collect()
    }
    /// From the nearest copy, which may be behind: for what every gateway asks all the time.
    fn query_stale(&self, statement: &Statement) -> Result<Vec<Row>, SqlError> {
        self.query(statement)
    }
    /// Keeps a copy of the store before it is migrated from this schema version, so that the program can be downgraded.
    /// Only SQLite does: no release has used RQLite with an older schema.
    fn keep_copy(&self, _version: i64) -> Result<(), SqlError> {
        Ok(())
    }
    /// Other hosts with a replica, to ask when the configured ones do not answer.
    fn set_spare_hosts(&self, _hosts: &[Ipv4Addr]) {}
    /// This host may be dead: the next call asks the others who leads, even if it led last.
    fn distrust_host(&self, _host: Ipv4Addr) {}
}

impl<T: Sql + ?Sized> Sql for Arc<T> {
    fn execute(&self, statements: &[Statement]) -> Result<Vec<usize>, SqlError> {
        T::execute(self, statements)
    }

    fn execute_once(&self, id: &str, statements: &[Statement]) -> Result<Vec<usize>, SqlError> {
        T::execute_once(self, id, statements)
    }

    fn query(&self, statement: &Statement) -> Result<Vec<Row>, SqlError> {
        T::query(self, statement)
    }

    fn query_all(&self, statements: &[Statement]) -> Result<Vec<Vec<Row>>, SqlError> {
        T::query_all(self, statements)
    }

    fn query_stale(&self, statement: &Statement) -> Result<Vec<Row>, SqlError> {
        T::query_stale(self, statement)
    }

    fn keep_copy(&self, version: i64) -> Result<(), SqlError> {
        T::keep_copy(self, version)
    }

    fn set_spare_hosts(&self, hosts: &[Ipv4Addr]) {
        T::set_spare_hosts(self, hosts);
    }

    fn distrust_host(&self, host: Ipv4Addr) {
        T::distrust_host(self, host);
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

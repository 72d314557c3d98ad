//! Turns many of the registry's writes into one transaction. Reads go to the store, and do not see the writes.

use std::sync::{Arc, Mutex, PoisonError};

use crate::clients::sql::{Row, Sql, SqlError, Statement};

pub struct Batch {
    sql: Arc<dyn Sql>,
    writes: Mutex<Vec<Statement>>,
}

impl Batch {
    pub fn new(sql: Arc<dyn Sql>) -> Arc<Self> {
        Arc::new(Self { sql, writes: Mutex::default() })
    }

    /// Whole or not at all.
    pub fn commit(&self) -> Result<(), SqlError> {
        let writes = std::mem::take(&mut *self.writes.lock().unwrap_or_else(PoisonError::into_inner));
        self.sql.execute(&writes).map(drop)
    }
}

impl Sql for Batch {
    /// How many rows each will change is not known yet, so it says one.
    fn execute(&self, statements: &[Statement]) -> Result<Vec<usize>, SqlError> {
        self.writes.lock().unwrap_or_else(PoisonError::into_inner).extend_from_slice(statements);
        Ok(vec![1; statements.len()])
    }

    fn query(&self, statement: &Statement) -> Result<Vec<Row>, SqlError> {
        self.sql.query(statement)
    }
}

//! The registry as all attempts at one request see it, on whichever gateway they arrive.

use std::sync::{Arc, Mutex, PoisonError};

use sha2::{Digest as _, Sha256};

use super::{Registry, retrying};
use crate::clients::sql::{Row, Sql, SqlError, Statement};

impl Registry {
    /// Returns the first text that was offered under this id. It is kept as long as the receipt of a write.
    pub(crate) fn first_offered(&self, id: &str, text: &str) -> Result<String, SqlError> {
        let offer = "INSERT OR IGNORE INTO write_receipts (id, outcome) VALUES (?, ?)";
        match self.execute(offer, vec![id.into(), text.into()])? {
            0 => retrying::receipt(&*self.sql, id),
            _ => Ok(text.to_owned()),
        }
    }

    /// A write that an earlier attempt has made is skipped, and returns what it did then. Writes are matched by their SQL
    /// and its order, not by their values, so every attempt must use the same SQL for the same purpose.
    pub(crate) fn for_request(&self, id: &str) -> Self {
        let attempt = Attempt { sql: Arc::clone(&self.sql), id: id.to_owned(), written: Mutex::default() };
        self.over(Arc::new(attempt))
    }
}

struct Attempt {
    sql: Arc<dyn Sql>,
    id: String,
    /// Digests of the writes so far.
    written: Mutex<Vec<String>>,
}

impl Sql for Attempt {
    fn execute(&self, statements: &[Statement]) -> Result<Vec<usize>, SqlError> {
        let hash =
            statements.iter().fold(Sha256::new_with_prefix(&self.id), |hash, it| hash.chain_update(it.sql));
        let digest = crate::token::hex(&hash.finalize()[..16]);
        let mut written = self.written.lock().unwrap_or_else(PoisonError::into_inner);
        let id = format!("{digest} {}", written.iter().filter(|earlier| **earlier == digest).count());
        written.push(digest);
        self.sql.execute_once(&id, statements)
    }

    fn query(&self, statement: &Statement) -> Result<Vec<Row>, SqlError> {
        self.sql.query(statement)
    }
}

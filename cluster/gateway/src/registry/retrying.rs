//! The one place where the gateway waits for its registry. A call is repeated until the store has a leader again.
//! A write whose reply was lost may have committed, so each write leaves a receipt in its own transaction: a repeat
//! collides with the receipt, changes nothing, and returns the row counts that the receipt holds.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use orama_protocol::retry::OUTAGE_LIMIT;

use super::Cells;
use crate::clients::sql::{Row, Sql, SqlError, Statement};

/// Between two attempts. The store's client has already asked every replica in each.
const PAUSE: Duration = Duration::from_millis(100);
/// Far more than are written between a commit and its repeat, and about 500 KiB.
const RECEIPTS_KEPT: i64 = 4096;
/// In SQLite's refusal of a second receipt.
const COLLISION: &str = "write_receipts.id";

pub struct Retrying {
    sql: Arc<dyn Sql>,
    limit: Duration,
    /// Shared by all calls, so that a request waits once for an outage, and not once for each of its calls.
    down_since: Mutex<Option<Instant>>,
    is_stopping: AtomicBool,
}

impl Retrying {
    /// The store must be migrated.
    pub fn new(sql: Arc<dyn Sql>) -> Self {
        Self { sql, limit: OUTAGE_LIMIT, down_since: Mutex::default(), is_stopping: AtomicBool::new(false) }
    }

    /// No call is repeated from now on, so that none delays a shutdown or the next term.
    pub fn stop_waiting(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
    }

    fn retry<T>(&self, call: impl Fn() -> Result<T, SqlError>) -> Result<T, SqlError> {
        let down_since = || self.down_since.lock().unwrap_or_else(PoisonError::into_inner);
        let (began, mut may_be_written) = (orama_runtime::now(), false);
        loop {
            let attempted = orama_runtime::now();
            let outcome = call();
            let is_outage = outcome.as_ref().is_err_and(SqlError::is_outage);
            let why = match outcome {
                Err(SqlError::Unavailable { why, may_be_written: is_unclear }) if is_outage => {
                    may_be_written |= is_unclear;
                    why
                }
                outcome => {
                    *down_since() = None;
                    return outcome;
                }
            };
            let since = *down_since().get_or_insert_with(|| {
                tracing::warn!("waiting for the registry: {why}");
                attempted
            });
            if orama_runtime::elapsed(since.min(began)) >= self.limit
                || self.is_stopping.load(Ordering::SeqCst)
            {
                return Err(SqlError::Unavailable { why, may_be_written });
            }
            std::thread::sleep(PAUSE);
        }
    }
}

/// What the receipt with this id records.
pub(super) fn receipt(sql: &dyn Sql, id: &str) -> Result<String, SqlError> {
    let read = Statement { sql: "SELECT outcome FROM write_receipts WHERE id = ?", values: vec![id.into()] };
    Cells::new(sql.query(&read)?.pop().unwrap_or_default()).text()
}

impl Sql for Retrying {
    fn execute(&self, statements: &[Statement]) -> Result<Vec<usize>, SqlError> {
        let id = crate::token::generate().map_err(|error| SqlError::Failed(error.to_string()))?;
        self.execute_once(&id.expose()[..32], statements)
    }

    fn execute_once(&self, id: &str, statements: &[Statement]) -> Result<Vec<usize>, SqlError> {
        if statements.is_empty() {
            return Ok(vec![]);
        }
        let of_receipt = |sql| Statement { sql, values: vec![id.into()] };
        let count =
            of_receipt("UPDATE write_receipts SET outcome = outcome || changes() || ' ' WHERE id = ?");
        let mut all = vec![
            of_receipt("INSERT INTO write_receipts (id, outcome) VALUES (?, '')"),
            Statement {
                sql: "DELETE FROM write_receipts WHERE number <= (SELECT max(number) FROM write_receipts) - ?",
                values: vec![RECEIPTS_KEPT.into()],
            },
        ];
        let first = all.len();
        all.extend(statements.iter().flat_map(|statement| [statement.clone(), count.clone()]));
        match self.retry(|| self.sql.execute(&all)) {
            Ok(changed) => Ok(changed.into_iter().skip(first).step_by(2).collect()),
            Err(SqlError::Constraint(why)) if why.contains(COLLISION) => {
                let recorded = receipt(self, id).map_err(SqlError::after_a_write)?;
                let changed = recorded.split_whitespace().map(str::parse).collect::<Result<_, _>>();
                changed
                    .map_err(|_| SqlError::Failed("cannot read the receipt of a write: it is damaged".into()))
            }
            Err(error) => Err(error),
        }
    }

    fn query(&self, statement: &Statement) -> Result<Vec<Row>, SqlError> {
        self.retry(|| self.sql.query(statement))
    }

    fn query_all(&self, statements: &[Statement]) -> Result<Vec<Vec<Row>>, SqlError> {
        // An empty call succeeds without the store, so it must not count as the end of an outage.
        if statements.is_empty() { Ok(vec![]) } else { self.retry(|| self.sql.query_all(statements)) }
    }

    fn query_stale(&self, statement: &Statement) -> Result<Vec<Row>, SqlError> {
        self.retry(|| self.sql.query_stale(statement))
    }
}

#[cfg(test)]
mod tests;

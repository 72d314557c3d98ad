//! The registry as one leadership sees it. Each write checks the leader lease in its own transaction, so a gateway that
//! has not yet noticed that it was replaced changes nothing, and carries out no command: those are logged first.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use crate::clients::sql::{Row, Sql, SqlError, Statement};

/// Violates a constraint, and so undoes the transaction, unless this address holds the lease.
const GUARD: &str = "INSERT INTO gateway_turn (row, wg_ip, beat) SELECT 1, NULL, 0
                     WHERE NOT EXISTS (SELECT 1 FROM gateway_turn WHERE wg_ip = ?)";
const VIOLATED: &str = "gateway_turn.wg_ip";
/// Less than it takes to replace a leader.
const SLOW_WRITE: Duration = Duration::from_secs(2);

pub struct Fence {
    sql: Arc<dyn Sql>,
    holder: String,
    is_closed: AtomicBool,
    calls: AtomicUsize,
}

impl Fence {
    pub fn new(sql: Arc<dyn Sql>, holder: Ipv4Addr) -> Arc<Self> {
        let (is_closed, calls) = Default::default();
        Arc::new(Self { sql, holder: holder.to_string(), is_closed, calls })
    }

    /// Every later call fails, even if this gateway takes the lease again.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
    }

    /// Whether a call that began before [`Self::close`] is still under way.
    pub fn is_busy(&self) -> bool {
        self.calls.load(Ordering::SeqCst) > 0
    }

    fn write(
        &self,
        statements: &[Statement],
        execute: impl FnOnce(&[Statement]) -> Result<Vec<usize>, SqlError>,
    ) -> Result<Vec<usize>, SqlError> {
        let guard = Statement { sql: GUARD, values: vec![self.holder.as_str().into()] };
        let (guarded, began) = ([&[guard], statements].concat(), orama_runtime::now());
        let fenced = |error| match error {
            SqlError::Constraint(why) if why.contains(VIOLATED) => deposed(),
            error => error,
        };
        let changed = self.pass(|| execute(&guarded)).map_err(fenced)?;
        // It may have committed before an outage in which the lease was taken, and the caller is about to act on it.
        if orama_runtime::elapsed(began) > SLOW_WRITE {
            self.pass(|| self.sql.execute(&guarded[..1])).map_err(|error| fenced(error).after_a_write())?;
        }
        Ok(changed.into_iter().skip(1).collect())
    }

    fn pass<T>(&self, call: impl FnOnce() -> Result<T, SqlError>) -> Result<T, SqlError> {
        struct Call<'a>(&'a AtomicUsize);
        impl Drop for Call<'_> {
            fn drop(&mut self) {
                self.0.fetch_sub(1, Ordering::SeqCst);
            }
        }
        self.calls.fetch_add(1, Ordering::SeqCst);
        let _call = Call(&self.calls);
        if self.is_closed.load(Ordering::SeqCst) { Err(deposed()) } else { call() }
    }
}

fn deposed() -> SqlError {
    let why = "this gateway no longer holds the leader lease".into();
    SqlError::Unavailable { why, may_be_written: false }
}

impl Sql for Fence {
    fn execute(&self, statements: &[Statement]) -> Result<Vec<usize>, SqlError> {
        self.write(statements, |guarded| self.sql.execute(guarded))
    }

    fn execute_once(&self, id: &str, statements: &[Statement]) -> Result<Vec<usize>, SqlError> {
        self.write(statements, |guarded| self.sql.execute_once(id, guarded))
    }

    fn query(&self, statement: &Statement) -> Result<Vec<Row>, SqlError> {
        self.pass(|| self.sql.query(statement))
    }

    fn query_all(&self, statements: &[Statement]) -> Result<Vec<Vec<Row>>, SqlError> {
        self.pass(|| self.sql.query_all(statements))
    }

    fn query_stale(&self, statement: &Statement) -> Result<Vec<Row>, SqlError> {
        self.pass(|| self.sql.query_stale(statement))
    }
}

#[cfg(test)]
mod tests {
    use super::super::Registry;
    use super::*;
    use crate::clients::sql::sqlite::Sqlite;

    #[test]
    fn a_write_that_is_confirmed_after_the_takeover_fails() {
        let sql: Arc<dyn Sql> = Arc::new(Sqlite::in_memory());
        let plain = Registry::new(Box::new(Arc::clone(&sql))).unwrap();
        let take = |own| assert!(plain.take_leader_lease(own, plain.leader_lease().unwrap()).unwrap());
        take(Ipv4Addr::LOCALHOST);
        let late = Fence::new(Arc::clone(&sql), Ipv4Addr::LOCALHOST).write(&[], |guarded| {
            let committed = sql.execute(guarded);
            take(Ipv4Addr::new(10, 0, 0, 2));
            std::thread::sleep(SLOW_WRITE);
            committed
        });
        assert!(matches!(late, Err(SqlError::Unavailable { may_be_written: true, .. })), "{late:?}");
    }

    #[test]
    fn a_former_leader_writes_nothing() {
        let sql: Arc<dyn Sql> = Arc::new(Sqlite::in_memory());
        let plain = Registry::new(Box::new(Arc::clone(&sql))).unwrap();
        let [one, two] = [1, 2].map(|last| Ipv4Addr::new(10, 0, 0, last));
        let take = |own| assert!(plain.take_leader_lease(own, plain.leader_lease().unwrap()).unwrap());
        let fence = Fence::new(sql, one);
        let fenced = Registry::migrated(Box::new(Arc::clone(&fence)));
        take(one);
        assert!(fenced.swap_record("a", None, &1).unwrap().is_some());
        assert!(fenced.swap_record("a", None, &2).unwrap().is_none(), "the guard's row count is left out");

        take(two);
        let refused = fenced.set_record("a", &3).unwrap_err();
        assert!(matches!(refused, SqlError::Unavailable { may_be_written: false, .. }), "{refused}");

        fence.close();
        take(one);
        assert!(fenced.set_record("a", &4).is_err() && fenced.record::<u8>("a").is_err());
        assert_eq!((plain.record("a").unwrap(), fence.is_busy()), (Some(1), false));
    }
}

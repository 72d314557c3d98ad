//! Turns a series of reads into one request to the store, since each request takes up to two round trips.
//! The series is ordinary code. The queries that it made last time are sent together, and any other goes alone.
//! No row is kept from one series to the next.

use std::sync::{Arc, Mutex};

use orama_runtime::lock;

use super::Registry;
use crate::clients::sql::{Row, Sql, SqlError, Statement, default_if_damaged};

/// The queries that one series of reads made when it last succeeded.
#[derive(Default)]
pub(crate) struct ReadSet(Mutex<Vec<Statement>>);

impl<Tables> Registry<Tables> {
    /// Runs `read`. Every row that it sees was read during this call, and after any write of its own.
    pub(crate) fn read_together<T>(
        &self,
        expected: &ReadSet,
        read: impl FnOnce(&Self) -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        let statements = lock(&expected.0).clone();
        // A query that fails is repeated alone, so that its reader decides what the failure means.
        let rows = default_if_damaged(self.sql.query_all(&statements))?;
        let answers = Mutex::new(statements.into_iter().zip(rows).collect());
        let sql = Arc::new(Prefetched { sql: Arc::clone(&self.sql), answers, asked: Mutex::default() });
        let result = read(&self.over(sql.clone()))?;
        *lock(&expected.0) = std::mem::take(&mut lock(&sql.asked));
        Ok(result)
    }
}

struct Prefetched {
    sql: Arc<dyn Sql>,
    answers: Mutex<Vec<(Statement, Vec<Row>)>>,
    asked: Mutex<Vec<Statement>>,
}

impl Sql for Prefetched {
    fn execute(&self, statements: &[Statement]) -> Result<Vec<usize>, SqlError> {
        lock(&self.answers).clear();
        self.sql.execute(statements)
    }

    fn query(&self, statement: &Statement) -> Result<Vec<Row>, SqlError> {
        let mut asked = lock(&self.asked);
        if !asked.contains(statement) {
            asked.push(statement.clone());
        }
        match lock(&self.answers).iter().find(|(fetched, _)| fetched == statement) {
            Some((_, rows)) => Ok(rows.clone()),
            None => self.sql.query(statement),
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use super::*;
    use crate::clients::sql::sqlite::Sqlite;
    use crate::registry::{Fence, Retrying};

    struct Counting(Sqlite, AtomicUsize);

    impl Sql for Counting {
        fn execute(&self, statements: &[Statement]) -> Result<Vec<usize>, SqlError> {
            self.0.execute(statements)
        }

        fn query(&self, statement: &Statement) -> Result<Vec<Row>, SqlError> {
            self.1.fetch_add(1, Relaxed);
            self.0.query(statement)
        }

        fn query_all(&self, statements: &[Statement]) -> Result<Vec<Vec<Row>>, SqlError> {
            self.1.fetch_add(usize::from(!statements.is_empty()), Relaxed);
            self.0.query_all(statements)
        }
    }

    /// Returns a leader's registry, and a function that counts its read requests since the last count.
    pub(crate) fn counted() -> (Registry, impl Fn() -> usize) {
        let (store, own) = (Arc::new(Counting(Sqlite::in_memory(), 0.into())), [10, 0, 0, 1].into());
        assert!(Registry::new(Box::new(store.clone())).unwrap().take_leader_lease(own, None).unwrap());
        let fence = Fence::new(Arc::new(Retrying::new(store.clone())), own);
        (Registry::migrated(Box::new(fence)), move || store.1.swap(0, Relaxed))
    }

    #[test]
    fn a_series_sees_every_change_and_survives_a_query_that_fails() {
        let ((registry, requests), expected) = (counted(), ReadSet::default());
        let read = |registry: &Registry| {
            let extra = default_if_damaged(registry.query("SELECT 1 FROM extra", vec![]))?;
            Ok((registry.certificate_signature()?, extra.len()))
        };
        registry.execute("CREATE TABLE extra AS SELECT 1", vec![]).unwrap();
        assert_eq!(registry.read_together(&expected, read).unwrap(), (None, 1));
        registry.set_certificate_signature("new").unwrap();
        requests();
        assert_eq!(
            (registry.read_together(&expected, read).unwrap(), requests()),
            ((Some("new".into()), 1), 1)
        );
        registry.execute("DROP TABLE extra", vec![]).unwrap();
        assert_eq!(registry.read_together(&expected, read).unwrap(), (Some("new".into()), 0));
    }

    #[test]
    fn a_series_sees_its_own_write() {
        let (registry, expected) = (counted().0, ReadSet::default());
        for text in ["first", "second"] {
            let write_and_read = |registry: &Registry| {
                registry.set_certificate_signature(text)?;
                registry.certificate_signature()
            };
            assert_eq!(registry.read_together(&expected, write_and_read).unwrap().as_deref(), Some(text));
        }
    }
}

use std::collections::VecDeque;

use super::*;
use crate::clients::sql::Value;
use crate::clients::sql::sqlite::Sqlite;

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    Refused,
    ReplyLost,
    Full,
}

/// Each write takes the next fault.
struct Faulty(Sqlite, Mutex<VecDeque<Fault>>);

impl Sql for Faulty {
    fn execute(&self, statements: &[Statement]) -> Result<Vec<usize>, SqlError> {
        let Some(fault) = self.1.lock().unwrap().pop_front() else { return self.0.execute(statements) };
        if fault == Fault::ReplyLost {
            let _lost = self.0.execute(statements);
        }
        let why = if fault == Fault::Full { "database or disk is full" } else { "leadership lost" };
        Err(SqlError::Unavailable { why: why.into(), may_be_written: fault != Fault::Refused })
    }

    fn query(&self, statement: &Statement) -> Result<Vec<Row>, SqlError> {
        self.0.query(statement)
    }
}

fn plain(sql: &'static str) -> Statement {
    Statement { sql, values: vec![] }
}

fn store(faults: &[Fault]) -> (Retrying, Arc<Faulty>) {
    let faulty = Arc::new(Faulty(Sqlite::in_memory(), Mutex::new(faults.iter().copied().collect())));
    crate::registry::migrate::migrate(&faulty.0).unwrap();
    (Retrying::new(faulty.clone()), faulty)
}

const RAISE: &str = "UPDATE peers_revision SET revision = revision + 1";

#[test]
fn a_write_is_applied_once_and_keeps_its_row_counts() {
    use Fault::{Refused, ReplyLost};
    for faults in [&[][..], &[Refused], &[ReplyLost], &[ReplyLost, Refused, ReplyLost]] {
        let (sql, _) = store(faults);
        // Each row of `expelled` raises the revision too, by a trigger whose changes are not counted.
        let write = [RAISE, "DELETE FROM operators", "INSERT INTO expelled VALUES ('a', 1), ('b', 1)"];
        assert_eq!(sql.execute(&write.map(plain)).unwrap(), [1, 0, 2]);
        assert_eq!(sql.query(&plain("SELECT revision FROM peers_revision")).unwrap(), [[Value::Integer(3)]]);
    }
}

#[test]
fn a_refused_row_stays_an_error() {
    let twice = [plain("INSERT INTO operators VALUES ('a'), ('a')")];
    let error = store(&[Fault::ReplyLost]).0.execute(&twice).unwrap_err();
    assert!(matches!(&error, SqlError::Constraint(why) if why.contains("operators")), "{error}");
}

#[test]
fn one_outage_is_waited_for_once() {
    let (sql, faulty) = store(&[&[Fault::ReplyLost][..], &[Fault::Refused; 100]].concat());
    let (sql, left) = (Retrying { limit: 2 * PAUSE, ..sql }, || faulty.1.lock().unwrap().len());
    let write = || sql.execute(&[plain(RAISE)]);
    assert!(matches!(write(), Err(SqlError::Unavailable { may_be_written: true, .. })));
    let before = left();
    assert!(matches!(write(), Err(SqlError::Unavailable { may_be_written: false, .. })));
    assert_eq!(left(), before - 1);
    faulty.1.lock().unwrap().clear();
    assert!(write().is_ok() && sql.down_since.lock().unwrap().is_none());
}

#[test]
fn neither_a_full_disk_nor_a_shutdown_is_waited_out() {
    let (sql, _) = store(&[Fault::Full, Fault::Refused]);
    assert!(!sql.execute(&[plain(RAISE)]).unwrap_err().is_outage());
    sql.stop_waiting();
    assert!(sql.execute(&[plain(RAISE)]).unwrap_err().is_outage());
}

#[test]
fn only_the_latest_receipts_are_kept() {
    let (sql, _) = store(&[]);
    (0..RECEIPTS_KEPT + 10).for_each(|_| drop(sql.execute(&[plain(RAISE)]).unwrap()));
    let kept = sql.query(&plain("SELECT count(*), min(number) FROM write_receipts")).unwrap();
    assert_eq!(kept, [[Value::Integer(RECEIPTS_KEPT), Value::Integer(11)]]);
}

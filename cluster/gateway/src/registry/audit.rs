//! The rows of the audit log. Nothing changes one, and only the oldest are deleted.

use orama_protocol::audit::{ENTRIES_KEPT, Entry, Head, PAGE_MAX};

use super::Registry;
use super::subject::{self, Has};
use crate::clients::sql::{SqlError, Statement, Value};

/// Each one that fails was beaten by another gateway on the same store.
const TRIES: usize = 20;

impl<Tables: Has<subject::Audit>> Registry<Tables> {
    pub(crate) fn audit_head(&self) -> Result<Head, SqlError> {
        let last = self.entries("SELECT * FROM audit ORDER BY number DESC LIMIT 1", vec![])?;
        Ok(last.first().map(Entry::head).unwrap_or_default())
    }

    pub fn audit_after(&self, number: u64) -> Result<Vec<Entry>, SqlError> {
        self.entries(
            "SELECT * FROM audit WHERE number > ? ORDER BY number LIMIT ?",
            vec![(number as i64).into(), (PAGE_MAX as i64).into()],
        )
    }

    /// Gives it its number and its hash.
    pub(crate) fn append_audit(&self, mut entry: Entry) -> Result<u64, SqlError> {
        for _ in 0..TRIES {
            let head = self.audit_head()?;
            entry.number = head.number + 1;
            let hash = head.next(&entry.digest()).hash;
            let mut values = vec![(entry.number as i64).into(), (entry.answers as i64).into()];
            values.extend(
                [&entry.at, &entry.who, &entry.from, &entry.what, &hash]
                    .map(|text| Value::from(text.as_str())),
            );
            // A few at a time, so that a long log shrinks without one large write.
            let oldest = Statement {
                sql: "DELETE FROM audit WHERE number IN
                        (SELECT number FROM audit WHERE number < ? ORDER BY number LIMIT 16)",
                values: vec![(entry.number.saturating_sub(ENTRIES_KEPT) as i64).into()],
            };
            let append = Statement { sql: "INSERT INTO audit VALUES (?, ?, ?, ?, ?, ?, ?)", values };
            match self.sql.execute(&[append, oldest]) {
                Err(SqlError::Constraint(_)) => {}
                written => return written.map(|_| entry.number),
            }
        }
        Err(SqlError::Unavailable {
            why: "other gateways keep the audit log busy".into(),
            may_be_written: false,
        })
    }

    fn entries(&self, sql: &'static str, values: Vec<Value>) -> Result<Vec<Entry>, SqlError> {
        self.select(sql, values, |cells| {
            let (number, answers) = (cells.integer()?.unsigned_abs(), cells.integer()?.unsigned_abs());
            Ok(Entry {
                number,
                answers,
                at: cells.text()?,
                who: cells.text()?,
                from: cells.text()?,
                what: cells.text()?,
                hash: cells.text()?,
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::sql::sqlite::Sqlite;

    #[test]
    fn the_log_keeps_its_latest_entries_and_their_anchor() {
        let registry = Registry::new(Box::new(Sqlite::in_memory())).unwrap();
        let fill = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?)
                    INSERT INTO audit SELECT i, 0, '', '', '', '', '' FROM n";
        registry.execute(fill, vec![(ENTRIES_KEPT as i64 + 20).into()]).unwrap();
        let first_after_append = || {
            registry.append_audit(Entry::default()).unwrap();
            registry.audit_after(0).unwrap()[0].number
        };
        assert_eq!([(); 3].map(|()| first_after_append()), [17, 22, 23]);
        assert_eq!(registry.audit_head().unwrap().number, 23 + ENTRIES_KEPT);
    }
}

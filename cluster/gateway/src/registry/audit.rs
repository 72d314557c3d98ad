//! The rows of the audit log. Nothing changes or deletes one.

use orama_protocol::audit::{Entry, Head, PAGE_MAX};

use super::{Cells, Registry};
use crate::clients::sql::{SqlError, Value};

/// Each one that fails was beaten by another gateway on the same store.
const TRIES: usize = 20;

impl Registry {
    pub fn audit_head(&self) -> Result<Head, SqlError> {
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
    pub fn append_audit(&self, mut entry: Entry) -> Result<u64, SqlError> {
        for _ in 0..TRIES {
            let head = self.audit_head()?;
            entry.number = head.number + 1;
            let hash = head.next(&entry.digest()).hash;
            let mut values = vec![(entry.number as i64).into(), (entry.answers as i64).into()];
            values.extend(
                [&entry.at, &entry.who, &entry.from, &entry.what, &hash]
                    .map(|text| Value::from(text.as_str())),
            );
            match self.execute("INSERT INTO audit VALUES (?, ?, ?, ?, ?, ?, ?)", values) {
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
        let entry = |row| {
            let mut cells = Cells::new(row);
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
        };
        self.query(sql, values)?.into_iter().map(entry).collect()
    }
}

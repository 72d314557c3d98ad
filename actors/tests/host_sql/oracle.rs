//! Computes the results that the manual promises, using plain SQLite. Each request gets a new connection to
//! the same file.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rusqlite::fallible_iterator::FallibleIterator as _;
use rusqlite::types::{Value as Sql, ValueRef};
use rusqlite::{Batch, Connection, Error, Statement};
use serde_json::{Value, json};

use super::request::{Request, Script};

const TOO_LARGE: &str = "32 MiB";
const TIMEOUT: &str = "timeout";

#[derive(Debug)]
pub enum Expected {
    /// An error whose message contains this text.
    Error(String),
    Rows {
        columns: Value,
        values: Value,
    },
    Changed {
        last_insert_id: i64,
        rows_affected: u64,
    },
    Done,
}

impl Expected {
    pub fn matches(&self, result: &Value) -> bool {
        let field = |name, omitted| result.get(name).cloned().unwrap_or(omitted);
        match (self, result["error"].as_str()) {
            (Self::Error(part), error) => error.is_some_and(|error| error.contains(part)),
            (_, Some(_)) => false,
            (Self::Rows { columns, values }, None) => {
                result["columns"] == *columns && field("values", json!([])) == *values
            }
            (Self::Changed { last_insert_id, rows_affected }, None) => {
                field("last_insert_id", json!(0)) == *last_insert_id
                    && field("rows_affected", json!(0)) == *rows_affected
            }
            (Self::Done, None) => result["values"].is_null(),
        }
    }

    pub fn is_error(&self) -> bool {
        matches!(self, Self::Error(_))
    }
}

impl From<Error> for Expected {
    fn from(error: Error) -> Self {
        match error {
            Error::SqlInputError { msg, .. } => Self::Error(msg),
            Error::SqliteFailure(_, Some(message)) => Self::Error(message),
            other => panic!("not an error of SQLite: {other}"),
        }
    }
}

pub struct Oracle {
    folder: tempfile::TempDir,
    foreign_keys: bool,
    /// The number of statements that have run or failed. Those skipped after an error do not count.
    pub statements: u64,
}

impl Oracle {
    pub fn empty() -> Self {
        Self { folder: tempfile::tempdir().unwrap(), foreign_keys: false, statements: 0 }
    }

    pub fn connect(&self) -> Connection {
        let connection = Connection::open(self.folder.path().join("plain.db")).unwrap();
        connection.execute_batch("PRAGMA synchronous = OFF; PRAGMA journal_mode = MEMORY").unwrap();
        connection.pragma_update(None, "foreign_keys", self.foreign_keys).unwrap();
        connection
    }

    /// Runs the request and returns the expected results. `actual` is used only to learn which statements hit
    /// `db_timeout`, which SQLite cannot predict.
    pub fn answer(&mut self, request: &Request, actual: &[Value]) -> Vec<Expected> {
        let commits = request.scripts.iter().any(|script| {
            ["COMMIT", "END TRANSACTION", "ROLLBACK TRANSACTION"].iter().any(|end| script.sql.contains(end))
        });
        let atomic = request.has("transaction") && !(commits && request.has("load"));
        if atomic && commits {
            return vec![Expected::Error("transaction".into())];
        }
        let mut session = Session { connection: self.connect(), request, opened_by: None, statements: 0 };
        if let Some(value) = request.scripts[0].sql.strip_prefix("PRAGMA foreign_keys = ") {
            session.connection.pragma_update(None, "foreign_keys", value).unwrap();
            if request.scripts.len() == 1 && !request.has("query") {
                self.foreign_keys = value == "ON";
            }
        }
        let results = session.run(atomic, actual);
        self.statements += session.statements;
        results
    }
}

/// One request's connection. Closing it rolls back whatever is not committed.
struct Session<'a> {
    connection: Connection,
    request: &'a Request,
    /// The script that began the open transaction.
    opened_by: Option<usize>,
    statements: u64,
}

impl Session<'_> {
    fn run(&mut self, atomic: bool, actual: &[Value]) -> Vec<Expected> {
        if atomic {
            self.connection.execute_batch("BEGIN").unwrap();
        }
        let (request, mut results) = (self.request, Vec::new());
        for (index, script) in request.scripts.iter().enumerate() {
            let error = actual.get(index).and_then(|result| result["error"].as_str()).unwrap_or_default();
            let timed_out = request.has("db_timeout") && error.contains(TIMEOUT);
            let limit =
                timed_out.then_some(TIMEOUT).or(script.sql.contains("AS oversized").then_some(TOO_LARGE));
            results.push(match limit {
                Some(limit) => Expected::Error(limit.into()),
                None => self.script(index, script).unwrap_or_else(Expected::from),
            });
            if self.connection.is_autocommit() {
                self.opened_by = None;
            }
            if atomic && results[index].is_error() && !request.has("query") {
                return results;
            }
            if limit.is_some() && !atomic && self.opened_by.is_some() {
                return results;
            }
        }
        if atomic {
            if let Err(error) = self.connection.execute_batch("COMMIT") {
                *results.last_mut().unwrap() = error.into();
            }
        } else if let Some(first) = self.opened_by {
            for result in results[first..].iter_mut().filter(|result| !result.is_error()) {
                *result = Expected::Error("transaction".into());
            }
        }
        results
    }

    fn script(&mut self, index: usize, script: &Script) -> Result<Expected, Error> {
        let (connection, request) = (&self.connection, self.request);
        let (mut batch, mut parameters) = (Batch::new(connection, &script.sql), script.parameters.iter());
        let mut result = Expected::Done;
        while let Some(mut statement) = batch.next().inspect_err(|_| self.statements += 1)? {
            self.statements += 1;
            let writes = !statement.readonly();
            if writes && request.has("query") {
                return Ok(Expected::Error("attempt to change database via query operation".into()));
            }
            for position in 1..=statement.parameter_count() {
                let value = match script.parameters[0].as_object() {
                    Some(named) => &named[&statement.parameter_name(position).unwrap()[1..]],
                    None => parameters.next().expect(&script.sql),
                };
                statement.raw_bind_parameter(position, parameter(value))?;
            }
            let values = rows(&mut statement)?;
            self.opened_by = (!connection.is_autocommit()).then(|| self.opened_by.unwrap_or(index));
            // SQLite defines the counters only for INSERT, UPDATE and DELETE.
            let sql = statement.expanded_sql().unwrap();
            let is_other =
                ["CREATE ", "ALTER ", "DROP ", "BEGIN", "VACUUM"].iter().any(|word| sql.contains(word));
            let returns_rows = writes || request.has("query") || request.has("request");
            result = if is_other {
                Expected::Done
            } else if statement.column_count() > 0 && returns_rows {
                Expected::Rows { columns: statement.column_names().collect(), values }
            } else if writes {
                Expected::Changed {
                    last_insert_id: connection.last_insert_rowid(),
                    rows_affected: connection.changes(),
                }
            } else {
                Expected::Done
            };
        }
        Ok(result)
    }
}

fn parameter(value: &Value) -> Sql {
    match value {
        Value::Null => Sql::Null,
        Value::Bool(value) => Sql::from(*value),
        Value::Number(number) => number.as_i64().map_or(Sql::Real(number.as_f64().unwrap()), Sql::Integer),
        Value::String(text) => Sql::Text(text.clone()),
        bytes => Sql::Blob(serde_json::from_value(bytes.clone()).unwrap()),
    }
}

/// Runs the statement, and encodes its rows as the API does.
pub fn rows(statement: &mut Statement) -> Result<Value, Error> {
    let encode = |value: ValueRef| match value {
        ValueRef::Null => Value::Null,
        ValueRef::Integer(number) => json!(number),
        // The API writes 2.0 as 2.
        ValueRef::Real(number) => serde_json::from_str(&number.to_string()).unwrap(),
        ValueRef::Text(text) => json!(String::from_utf8_lossy(text)),
        ValueRef::Blob(bytes) => json!(STANDARD.encode(bytes)),
    };
    let columns = statement.column_count();
    let rows = statement.raw_query();
    rows.mapped(|row| Ok(Value::from_iter((0..columns).map(|column| encode(row.get_ref_unwrap(column))))))
        .collect()
}

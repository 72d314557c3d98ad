//! SQLite in memory, with statements and results in rqlite's JSON.

use std::time::{SystemTime, UNIX_EPOCH};

use rusqlite::types::Value as Cell;
use rusqlite::{Connection, params_from_iter};
use serde_json::{Value, json};

/// SQL, and then its parameters.
pub type Statement = Vec<Value>;

/// SQLite would take these from the real machine, so a seed would not replay. The registry uses none.
const NOT_SIMULATED: [&str; 5] = ["random(", "randomblob(", "current_time", "current_date", "time()"];

pub struct Database(Connection);

impl Database {
    pub fn new() -> Self {
        let connection = Connection::open_in_memory().expect("it needs only memory");
        connection.execute_batch("PRAGMA foreign_keys = OFF; PRAGMA temp_store = MEMORY").expect("valid SQL");
        connection.set_prepared_statement_cache_capacity(256);
        Self(connection)
    }

    /// A transaction ends at its first error, and is rolled back.
    pub fn write(&mut self, statements: &[Statement], is_transaction: bool, now: SystemTime) -> Vec<Value> {
        let transaction = is_transaction.then(|| self.0.unchecked_transaction().expect("none is open"));
        let mut results = Vec::new();
        for statement in statements {
            let result = self.run(statement, true, now);
            let has_failed = result.is_err();
            results.push(result.unwrap_or_else(|why| json!({ "error": why })));
            if has_failed && is_transaction {
                return results;
            }
        }
        if let Some(Err(error)) = transaction.map(rusqlite::Transaction::commit) {
            results.push(json!({ "error": message(error) }));
        }
        results
    }

    pub fn read(&self, statement: &Statement, now: SystemTime) -> Value {
        self.run(statement, false, now).unwrap_or_else(|why| json!({ "error": why }))
    }

    fn run(&self, statement: &Statement, writes: bool, now: SystemTime) -> Result<Value, String> {
        let sql = statement.first().and_then(Value::as_str).ok_or("no SQL")?;
        let lower = sql.to_ascii_lowercase();
        if let Some(word) = NOT_SIMULATED.iter().find(|word| lower.contains(**word)) {
            return Err(format!("{word} is not simulated"));
        }
        let seconds = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
        let now = format!("{seconds}, 'unixepoch'");
        let sql = sql.replace("unixepoch()", "unixepoch('now')").replace("'now'", &now);
        let mut prepared = self.0.prepare_cached(&sql).map_err(message)?;
        if !writes && !prepared.readonly() {
            return Err("attempt to change database via query operation".into());
        }
        let columns: Vec<String> = prepared.column_names().map(String::from).collect();
        let row = |row: &rusqlite::Row| (0..columns.len()).map(|at| row.get(at).map(cell)).collect();
        let rows = prepared.query_map(params_from_iter(statement[1..].iter().map(parameter)), row);
        let rows: Vec<Value> = rows.and_then(Iterator::collect).map_err(message)?;
        Ok(match writes {
            true => {
                json!({ "last_insert_id": self.0.last_insert_rowid(), "rows_affected": self.0.changes() })
            }
            false => json!({ "columns": columns, "values": rows }),
        })
    }
}

fn parameter(value: &Value) -> Cell {
    match value {
        Value::String(text) => Cell::Text(text.clone()),
        other => other.as_i64().map_or_else(|| other.as_f64().into(), Cell::Integer),
    }
}

fn cell(cell: Cell) -> Value {
    match cell {
        Cell::Null => Value::Null,
        Cell::Integer(number) => number.into(),
        Cell::Real(number) => number.into(),
        Cell::Text(text) => text.into(),
        Cell::Blob(bytes) => bytes.into(),
    }
}

/// SQLite's own words.
fn message(error: rusqlite::Error) -> String {
    match error {
        rusqlite::Error::SqlInputError { msg, .. } => msg,
        other => other.to_string(),
    }
}

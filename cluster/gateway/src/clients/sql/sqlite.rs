//! The embedded store: one SQLite file, mode 0600, WAL, every commit synced.

use std::fs::OpenOptions;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rusqlite::types::{Assign, ValueRef};
use rusqlite::{Connection, ErrorCode, TransactionBehavior};

use super::{Row, Sql, SqlError, Statement, Value};

/// How long a write waits for another process (`peer add` beside `serve`).
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);

pub struct Sqlite {
    connection: Mutex<Connection>,
}

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("cannot create {path}")]
    Create {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("cannot open the database {path}")]
    Database {
        path: PathBuf,
        #[source]
        source: rusqlite::Error,
    },
}

impl Sqlite {
    pub fn open(path: &Path) -> Result<Self, OpenError> {
        // The file is made here, not by SQLite, so that it is never readable for others, not even for a moment.
        // SQLite gives the -wal and -shm files the mode of the database file.
        OpenOptions::new()
            .append(true)
            .create(true)
            .mode(0o600)
            .open(path)
            .map_err(|source| OpenError::Create { path: path.to_owned(), source })?;
        let database = |source| OpenError::Database { path: path.to_owned(), source };
        let connection = Connection::open(path).map_err(database)?;
        connection.busy_timeout(BUSY_TIMEOUT).map_err(database)?;
        connection.pragma_update(None, "journal_mode", "WAL").map_err(database)?;
        // FULL: an invite that was answered as spent stays spent after a power cut.
        connection.pragma_update(None, "synchronous", "FULL").map_err(database)?;
        // Temporary results stay in memory: the sandbox may have no writable /tmp.
        connection.pragma_update(None, "temp_store", "MEMORY").map_err(database)?;
        Ok(Self { connection: Mutex::new(connection) })
    }

    /// A scratch store.
    pub(crate) fn in_memory() -> Self {
        let connection = Connection::open_in_memory().expect("it fails only when memory runs out");
        connection.pragma_update(None, "temp_store", "MEMORY").expect("it changes only memory");
        Self { connection: Mutex::new(connection) }
    }

    fn lock(&self) -> MutexGuard<'_, Connection> {
        // A panic while the lock was held rolled its transaction back when it was dropped.
        self.connection.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Sql for Sqlite {
    fn keep_copy(&self, version: i64) -> Result<(), SqlError> {
        let connection = self.lock();
        let Some(path) = connection.path().filter(|path| !path.is_empty()) else { return Ok(()) };
        let copy = format!("{path}.schema-{version}");
        write_copy(&connection, &copy).map_err(|error| {
            SqlError::Failed(format!("cannot copy the store to {copy} before migrating it: {error}"))
        })?;
        tracing::info!(copy, "copied the store before migrating it");
        Ok(())
    }

    fn execute(&self, statements: &[Statement]) -> Result<Vec<usize>, SqlError> {
        let mut connection = self.lock();
        let transaction =
            connection.transaction_with_behavior(TransactionBehavior::Immediate).map_err(error)?;
        let mut changed = Vec::with_capacity(statements.len());
        for statement in statements {
            let mut prepared = transaction.prepare_cached(statement.sql).map_err(error)?;
            let rows = prepared.execute(rusqlite::params_from_iter(&statement.values)).map_err(error)?;
            changed.push(rows);
        }
        transaction.commit().map_err(error)?;
        Ok(changed)
    }

    fn query(&self, statement: &Statement) -> Result<Vec<Row>, SqlError> {
        let connection = self.lock();
        let mut prepared = connection.prepare_cached(statement.sql).map_err(error)?;
        let columns = prepared.column_count();
        let mut rows = prepared.query(rusqlite::params_from_iter(&statement.values)).map_err(error)?;
        let mut answer = Vec::new();
        while let Some(row) = rows.next().map_err(error)? {
            let cells = (0..columns).map(|column| value(row.get_ref(column).map_err(error)?));
            answer.push(cells.collect::<Result<Row, SqlError>>()?);
        }
        Ok(answer)
    }
}

/// SQLite writes the copy: copying the file would miss the WAL, and closing it would drop this process's locks.
fn write_copy(connection: &Connection, path: &str) -> std::io::Result<()> {
    let partial = format!("{path}.partial");
    let file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&partial)?;
    connection.execute("VACUUM INTO ?", [&partial]).map_err(std::io::Error::other)?;
    file.sync_all()?;
    std::fs::rename(&partial, path)?;
    std::fs::File::open(Path::new(path).parent().unwrap_or(Path::new("/")))?.sync_all()
}

impl rusqlite::ToSql for Value {
    fn to_sql(&self, parameter: Assign) -> rusqlite::Result<()> {
        match self {
            Value::Null => parameter.assign_null(),
            Value::Integer(number) => parameter.assign_int(*number),
            Value::Text(text) => parameter.assign_transient_text(text),
        }
    }
}

fn value(cell: ValueRef<'_>) -> Result<Value, SqlError> {
    match cell {
        ValueRef::Null => Ok(Value::Null),
        ValueRef::Integer(number) => Ok(Value::Integer(number)),
        ValueRef::Text(text) => Ok(Value::Text(String::from_utf8_lossy(text).into_owned())),
        ValueRef::Real(_) | ValueRef::Blob(_) => {
            Err(SqlError::Failed("a cell is neither text nor integer".into()))
        }
    }
}

fn error(error: rusqlite::Error) -> SqlError {
    match error.sqlite_error_code() {
        Some(ErrorCode::ConstraintViolation) => SqlError::Constraint(error.to_string()),
        _ => SqlError::Failed(error.to_string()),
    }
}

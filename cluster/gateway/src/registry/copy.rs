//! Copies a registry into another store, atomically.

use super::migrate::migrate;
use crate::clients::sql::{Sql, SqlError, Statement, Value};

#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    #[error("cannot copy the registry: a gateway has used this store already; name an empty one")]
    Used,
    #[error(transparent)]
    Store(#[from] SqlError),
}

/// Gives the number of rows. `to` must be a store that no gateway has opened yet.
pub fn copy(from: &dyn Sql, to: &dyn Sql) -> Result<usize, CopyError> {
    migrate(from)?;
    migrate(to)?;
    // Every gateway begins with a revision. Then this row is there twice, and nothing of the rest is kept either.
    let mut statements = vec![Statement {
        sql: "INSERT INTO peers_revision SELECT * FROM peers_revision WHERE revision > 0",
        values: vec![],
    }];
    // The numbers that triggers raise come last.
    let tables = from.query(&Statement {
        sql: "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite%'
              ORDER BY name IN ('peers_revision', 'update_rollout'), name",
        values: vec![],
    })?;
    for table in tables.iter().flatten() {
        let Value::Text(table) = table else { continue };
        // A dozen short texts, in a command that ends soon.
        let rows = from.query(&Statement { sql: format!("SELECT * FROM {table}").leak(), values: vec![] })?;
        let places = vec!["?"; rows.first().map_or(0, Vec::len)].join(", ");
        let sql: &str = format!("INSERT OR REPLACE INTO {table} VALUES ({places})").leak();
        statements.extend(rows.into_iter().map(|values| Statement { sql, values }));
    }
    match to.execute(&statements) {
        Ok(changed) => Ok(changed.len() - 1),
        Err(SqlError::Constraint(_)) => Err(CopyError::Used),
        Err(error) => Err(error.into()),
    }
}

//! Words that operators put on nodes, to choose them by.

use std::collections::BTreeMap;

use orama_protocol::gateway::{NodeLabels, NodeName};

use super::{Cells, Registry};
use crate::clients::sql::{SqlError, Value};

impl Registry {
    /// By node id.
    pub fn names(&self) -> Result<BTreeMap<String, String>, SqlError> {
        let rows = self.query("SELECT node_id, name FROM node_names WHERE name IS NOT NULL", vec![])?;
        rows.into_iter().map(Cells::new).map(|mut cells| Ok((cells.text()?, cells.text()?))).collect()
    }

    /// False when another node has this name.
    pub fn set_name(&self, NodeName { node_id, name }: &NodeName) -> Result<bool, SqlError> {
        let sql = "INSERT INTO node_names SELECT node_id, ? FROM wireguard_peers WHERE node_id = ?
                   ON CONFLICT (node_id) DO UPDATE SET name = excluded.name";
        match self
            .execute(sql, vec![name.as_deref().map_or(Value::Null, Value::from), node_id.as_str().into()])
        {
            Err(SqlError::Constraint(_)) => Ok(false),
            written => written.map(|_| true),
        }
    }

    pub fn labels(&self) -> Result<BTreeMap<String, Vec<String>>, SqlError> {
        let of_node = |row| {
            let mut cells = Cells::new(row);
            Ok((cells.text()?, cells.text()?.split_whitespace().map(String::from).collect()))
        };
        self.query("SELECT node_id, labels FROM node_labels", vec![])?.into_iter().map(of_node).collect()
    }

    /// False when there is no such node.
    pub fn set_labels(&self, NodeLabels { node_id, labels }: &NodeLabels) -> Result<bool, SqlError> {
        let sql =
            "INSERT OR REPLACE INTO node_labels SELECT node_id, ? FROM wireguard_peers WHERE node_id = ?";
        Ok(self.execute(sql, vec![labels.join(" ").as_str().into(), node_id.as_str().into()])? == 1)
    }
}

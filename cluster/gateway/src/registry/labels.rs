//! Words that operators put on nodes, to choose them by.

use std::collections::BTreeMap;

use orama_protocol::gateway::NodeLabels;

use super::{Cells, Registry};
use crate::store::SqlError;

impl Registry {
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

//! Names and labels that operators give to nodes.

use std::collections::{BTreeMap, BTreeSet};

use orama_protocol::cluster::LabelChange;
use orama_protocol::gateway::{NodeLabels, NodeName};
use orama_protocol::sites::Placement;

use super::subject::{self, Has};
use super::{Cells, Registry};
use crate::clients::sql::{SqlError, Value};

/// An attempt fails only because another change succeeded, so this many concurrent changes all get through.
const CHANGE_ATTEMPTS: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LabelsRefused {
    NoSuchNode,
    TooMany,
    Contended,
}

impl<Tables: Has<subject::Labels>> Registry<Tables> {
    /// By node id.
    pub fn names(&self) -> Result<BTreeMap<String, String>, SqlError> {
        let sql = "SELECT node_id, name FROM node_names WHERE name IS NOT NULL";
        self.select(sql, vec![], |cells| Ok((cells.text()?, cells.text()?)))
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
        self.select("SELECT node_id, labels FROM node_labels", vec![], |cells| {
            Ok((cells.text()?, cells.text()?.split_whitespace().map(String::from).collect()))
        })
    }

    /// By node id: those with a named site or operator.
    pub fn placements(&self) -> Result<BTreeMap<String, Placement>, SqlError> {
        let all = self.labels()?.into_iter().map(|(node_id, labels)| (node_id, Placement::of(&labels)));
        Ok(all.filter(|(_, placement)| *placement != Placement::default()).collect())
    }

    /// Peer lists carry sites and operators, so nodes get a new one if such a label is among these.
    fn announce_placement(&self, labels: &[String]) -> Result<(), SqlError> {
        if Placement::of(labels) == Placement::default() {
            Ok(())
        } else {
            self.all().raise_peers_revision(0)
        }
    }

    /// Returns the node's new labels. The store has no interactive transactions, so this is a compare-and-swap.
    pub(crate) fn change_labels(
        &self,
        LabelChange { node_id, add, remove }: &LabelChange,
        limit: usize,
    ) -> Result<Result<Vec<String>, LabelsRefused>, SqlError> {
        let read = "SELECT coalesce(labels, '') FROM wireguard_peers LEFT JOIN node_labels USING (node_id)
                    WHERE node_id = ?";
        let swap =
            "INSERT OR REPLACE INTO node_labels SELECT node_id, ?1 FROM wireguard_peers WHERE node_id = ?2
                    AND coalesce((SELECT labels FROM node_labels WHERE node_id = ?2), '') = ?3";
        for _ in 0..CHANGE_ATTEMPTS {
            let Some(row) = self.query(read, vec![node_id.as_str().into()])?.pop() else {
                return Ok(Err(LabelsRefused::NoSuchNode));
            };
            let before = Cells::new(row).text()?;
            let all: BTreeSet<_> = before.split_whitespace().map(String::from).chain(add.clone()).collect();
            let labels: Vec<_> = all.into_iter().filter(|label| !remove.contains(label)).collect();
            if labels.len() > limit {
                return Ok(Err(LabelsRefused::TooMany));
            }
            if self.execute(swap, [&*labels.join(" "), node_id, &before].map(Value::from).into())? == 1 {
                self.announce_placement(&[&add[..], &remove[..]].concat())?;
                return Ok(Ok(labels));
            }
        }
        Ok(Err(LabelsRefused::Contended))
    }

    /// False when there is no such node.
    pub(crate) fn set_labels(&self, NodeLabels { node_id, labels }: &NodeLabels) -> Result<bool, SqlError> {
        let sql =
            "INSERT OR REPLACE INTO node_labels SELECT node_id, ? FROM wireguard_peers WHERE node_id = ?";
        let before = self.labels()?.remove(node_id).unwrap_or_default();
        let found = self.execute(sql, vec![labels.join(" ").as_str().into(), node_id.as_str().into()])? == 1;
        self.announce_placement(&[&before[..], &labels[..]].concat())?;
        Ok(found)
    }
}

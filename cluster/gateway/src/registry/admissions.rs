//! The owner's signed admissions and dismissals. Nodes verify these signatures; they do not trust the rows.

use std::collections::BTreeMap;

use orama_protocol::enroll::Admission;
use orama_protocol::peers::{Dismissal, PEERS_MAX};

use super::subject::{self, Has};
use super::{Cells, Node, Registry};
use crate::authority::Authority;
use crate::clients::sql::{SqlError, Statement};
use crate::config::ControlPlane;

/// Of all nodes, and of hosts that have one.
#[derive(Clone, Debug, Default)]
pub struct Admissions {
    /// WireGuard key of the cluster's first node. [`Registry::authority`] says whether signatures are required.
    pub cluster: Option<String>,
    signatures: BTreeMap<String, String>,
}

impl Admissions {
    /// The signature for whoever has this WireGuard key.
    pub fn signature(&self, public_key: &str) -> Option<String> {
        self.signatures.get(public_key).cloned()
    }

    pub fn of(&self, public_key: &str) -> Option<Admission> {
        Some(Admission { cluster: self.cluster.clone()?, signature: self.signature(public_key)? })
    }
}

impl<Tables: Has<subject::Admissions>> Registry<Tables> {
    pub(crate) fn authority(&self, control_plane: ControlPlane) -> Result<Authority, SqlError> {
        let wallet = self.all().current_owner(None)?;
        Ok(Authority::new(control_plane, self.setting("cluster")?, wallet))
    }

    pub fn admissions(&self) -> Result<Admissions, SqlError> {
        let cluster = self.setting("cluster")?;
        let sql = "SELECT public_key, signature FROM admissions";
        let signatures = self.select(sql, vec![], |cells| Ok((cells.text()?, cells.text()?)))?;
        Ok(Admissions { cluster, signatures })
    }

    /// Before the node is stored, so that no list names it without.
    pub(crate) fn admit(&self, public_key: &str, signature: &str) -> Result<(), SqlError> {
        self.sql.execute(&[admitted(public_key, signature)]).map(drop)
    }

    /// The owner's word that this node leaves.
    pub(crate) fn dismiss(&self, node: &Node, signature: &str, now: i64) -> Result<(), SqlError> {
        self.execute(
            "INSERT OR REPLACE INTO dismissals (public_key, node_id, signature, dismissed_at) VALUES (?, ?, ?, ?)",
            vec![node.public_key.as_str().into(), node.node_id.as_str().into(), signature.into(), now.into()],
        )?;
        Ok(())
    }

    pub fn dismissal(&self, public_key: &str) -> Result<Option<String>, SqlError> {
        let sql = "SELECT signature FROM dismissals WHERE public_key = ?";
        let rows = self.query(sql, vec![public_key.into()])?;
        rows.into_iter().next().map(|row| Cells::new(row).text()).transpose()
    }

    /// The latest first, as many as a node keeps.
    pub fn dismissals(&self) -> Result<Vec<Dismissal>, SqlError> {
        self.latest_dismissals(PEERS_MAX as i64)
    }

    /// The latest first: those that a node is sent, and all that no checkpoint covers.
    pub(crate) fn all_dismissals(&self) -> Result<Vec<Dismissal>, SqlError> {
        self.latest_dismissals(i64::from(i32::MAX))
    }

    fn latest_dismissals(&self, limit: i64) -> Result<Vec<Dismissal>, SqlError> {
        let sql = "SELECT node_id, public_key, signature FROM dismissals ORDER BY dismissed_at DESC LIMIT ?";
        self.select(sql, vec![limit.into()], |cells| {
            Ok(Dismissal { node_id: cells.text()?, public_key: cells.text()?, signature: cells.text()? })
        })
    }

    /// What comes with a node that is taken over. Whether its cluster wants the owner's word, the first one says.
    pub fn take_admissions(
        &self,
        node_id: &str,
        cluster: Option<&str>,
        signatures: &BTreeMap<String, String>,
    ) -> Result<(), SqlError> {
        let forget = "DELETE FROM settings WHERE name = 'cluster' AND NOT EXISTS
                        (SELECT 1 FROM wireguard_peers WHERE role = 'agent' AND node_id <> ?1)";
        let name = "INSERT INTO settings (name, value) VALUES ('cluster', ?) ON CONFLICT (name) DO NOTHING";
        let mut statements = vec![Statement { sql: forget, values: vec![node_id.into()] }];
        statements.extend(cluster.map(|cluster| Statement { sql: name, values: vec![cluster.into()] }));
        statements.extend(signatures.iter().map(|(public_key, signature)| admitted(public_key, signature)));
        self.sql.execute(&statements)?;
        Ok(())
    }
}

fn admitted(public_key: &str, signature: &str) -> Statement {
    Statement {
        sql: "INSERT OR REPLACE INTO admissions (public_key, signature) VALUES (?, ?)",
        values: vec![public_key.into(), signature.into()],
    }
}

//! Who the nodes are at the guardians, who of them is revoked and which guardians know of it for good, and the operator
//! tokens of hosts' guardians.

use std::collections::{BTreeMap, BTreeSet};

use orama_protocol::Redacted;

use super::subject::{self, Has};
use super::{Cells, Registry};
use crate::clients::sql::{SqlError, Statement};

/// An owner of a key that no guardian shall serve any more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revocation {
    /// As guardians name it: a digest.
    pub owner: String,
    /// The node that it was.
    pub node_id: String,
    /// Guardians that have confirmed it.
    pub told: BTreeSet<String>,
}

/// As guardians name them, by the WireGuard keys of their nodes.
pub type Owners = BTreeMap<String, String>;

impl<Tables: Has<subject::Revocations>> Registry<Tables> {
    /// The first word counts: later somebody else may have the node's key.
    pub fn remember_owner(&self, public_key: &str, owner: &str) -> Result<(), SqlError> {
        let sql = "INSERT INTO owners (public_key, owner) VALUES (?, ?) ON CONFLICT DO NOTHING";
        self.execute(sql, vec![public_key.into(), owner.into()]).map(drop)
    }

    /// Also of nodes that have left.
    pub fn owners(&self) -> Result<Owners, SqlError> {
        self.select("SELECT public_key, owner FROM owners", vec![], |cells| {
            Ok((cells.text()?, cells.text()?))
        })
    }

    pub fn add_revocation(&self, owner: &str, node_id: &str, now: i64) -> Result<(), SqlError> {
        self.execute(
            "INSERT INTO revocations (owner, node_id, revoked_at) VALUES (?, ?, ?)
             ON CONFLICT (owner) DO NOTHING",
            vec![owner.into(), node_id.into(), now.into()],
        )?;
        Ok(())
    }

    /// These guardians have it on their disks.
    pub fn revocation_told(&self, owner: &str, guardians: &[String]) -> Result<(), SqlError> {
        let statement = |guardian: &String| Statement {
            sql: "INSERT INTO revocations_told (owner, guardian) VALUES (?, ?) ON CONFLICT DO NOTHING",
            values: vec![owner.into(), guardian.as_str().into()],
        };
        self.sql.execute(&guardians.iter().map(statement).collect::<Vec<_>>())?;
        Ok(())
    }

    pub fn revocations(&self) -> Result<Vec<Revocation>, SqlError> {
        let rows = self.query("SELECT owner, guardian FROM revocations_told", vec![])?;
        let mut told: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for row in rows {
            let mut cells = Cells::new(row);
            told.entry(cells.text()?).or_default().insert(cells.text()?);
        }
        self.select("SELECT owner, node_id FROM revocations ORDER BY revoked_at", vec![], |cells| {
            let (owner, node_id) = (cells.text()?, cells.text()?);
            let told = told.remove(&owner).unwrap_or_default();
            Ok(Revocation { owner, node_id, told })
        })
    }

    /// The operator token of the guardian of a host without enrollment; false when there is no such host.
    pub fn set_guardian_token(&self, node_id: &str, token: &Redacted) -> Result<bool, SqlError> {
        let sql = "UPDATE wireguard_peers SET guardian_token = ? WHERE node_id = ? AND role = 'peer'";
        let token = self.conceal(&token_of(node_id), token)?;
        Ok(self.execute(sql, vec![token.as_str().into(), node_id.into()])? == 1)
    }

    /// By node id.
    pub fn guardian_tokens(&self) -> Result<BTreeMap<String, Redacted>, SqlError> {
        let sql = "SELECT node_id, guardian_token FROM wireguard_peers WHERE guardian_token IS NOT NULL";
        self.select(sql, vec![], |cells| {
            let node_id = cells.text()?;
            let token = self.reveal(&token_of(&node_id), cells.text()?)?;
            Ok((node_id, token))
        })
    }
}

fn token_of(node_id: &str) -> String {
    format!("the token of the guardian of {node_id}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revocation_remembers_who_confirmed_it() {
        let folder = tempfile::tempdir().unwrap();
        let registry = super::super::for_test(folder.path());
        registry.add_revocation("aa", "node-10.0.0.4", 1).unwrap();
        registry.add_revocation("aa", "another", 2).unwrap();
        registry.add_revocation("bb", "node-10.0.0.5", 3).unwrap();
        registry.revocation_told("aa", &["g1".into(), "g2".into()]).unwrap();
        registry.revocation_told("aa", &["g1".into()]).unwrap();
        let told = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        assert_eq!(
            registry.revocations().unwrap(),
            [
                Revocation { owner: "aa".into(), node_id: "node-10.0.0.4".into(), told: told(&["g1", "g2"]) },
                Revocation { owner: "bb".into(), node_id: "node-10.0.0.5".into(), told: told(&[]) },
            ]
        );
        assert!(!registry.set_guardian_token("nobody", &Redacted::new("secret".into())).unwrap());
        assert!(registry.guardian_tokens().unwrap().is_empty());
    }
}

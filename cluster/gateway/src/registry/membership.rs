//! Who belongs to the cluster as the nodes are told it: the revision of that list, who leaves, who keeps whose key.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use orama_protocol::peers::{CustodyStatus, PEERS_MAX};

use super::subject::{self, Has};
use super::{Cells, Node, Registry};
use crate::clients::sql::{SqlError, Statement};

/// Returns the name of the record that exists while the node's leave is refused or held for a service's data.
pub(crate) fn only_data_record(node: &Node) -> String {
    format!("only-data:{}", node.public_key)
}

/// A node or host that is on its way out of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaving {
    pub since: i64,
    /// From this revision on the others know it.
    pub revision: u64,
    pub how: Leave,
}

/// In the order in which one replaces another; the number is what the store has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Leave {
    /// When nobody's key needs it any more.
    Orderly = 0,
    /// At once: the operator does not wait for the shares that it keeps. Its own are deleted by the guardians.
    Forced = 1,
    /// It is somebody else's now: out of everybody's WireGuard first, then its shares are deleted.
    Revoked = 2,
}

/// What each node told last of its key, by node id, and when.
pub type Custodies = BTreeMap<String, (i64, CustodyStatus)>;

impl<Tables: Has<subject::Membership>> Registry<Tables> {
    /// The first revision is the time, so that a store that was lost and made anew begins above its predecessor.
    pub(super) fn begin_revisions(&self, now: i64) -> Result<(), SqlError> {
        self.execute("UPDATE peers_revision SET revision = ? WHERE revision = 0", vec![now.into()])?;
        Ok(())
    }

    /// Of the list of peers; triggers raise it with every change of membership, in the transaction of the change.
    pub fn peers_revision(&self) -> Result<u64, SqlError> {
        let rows = self.query("SELECT revision FROM peers_revision", vec![])?;
        let row = rows.into_iter().next();
        let row = row.ok_or_else(|| {
            SqlError::Failed("cannot read the peer list revision: the row is missing".into())
        })?;
        u64::try_from(Cells::new(row).integer()?)
            .map_err(|_| SqlError::Failed("cannot read the peer list revision: it is negative".into()))
    }

    /// Where nodes find this host stands in their lists: another endpoint makes a new revision.
    pub fn set_own_endpoint(&self, endpoint: &str) -> Result<(), SqlError> {
        self.sql.execute(&[
            Statement {
                sql: "UPDATE peers_revision SET revision = revision + 1 WHERE NOT EXISTS
                        (SELECT 1 FROM settings WHERE name = 'mesh_endpoint' AND value = ?)",
                values: vec![endpoint.into()],
            },
            Statement {
                sql: "INSERT INTO settings (name, value) VALUES ('mesh_endpoint', ?)
                      ON CONFLICT (name) DO UPDATE SET value = excluded.value",
                values: vec![endpoint.into()],
            },
        ])?;
        Ok(())
    }

    /// For a store that was restored from an old copy, whose nodes know newer lists than it has.
    pub fn raise_peers_revision(&self, at_least: i64) -> Result<(), SqlError> {
        self.execute("UPDATE peers_revision SET revision = MAX(revision + 1, ?)", vec![at_least.into()])?;
        Ok(())
    }

    /// Marks a node or host as leaving; again only makes it more urgent. False when there is none of this id.
    pub fn begin_leaving(&self, node_id: &str, how: Leave, now: i64) -> Result<bool, SqlError> {
        let mut statements = vec![
            Statement {
                sql: "UPDATE wireguard_peers SET leaving_at = COALESCE(leaving_at, ?),
                             leaving_forced = MAX(leaving_forced, ?)
                      WHERE node_id = ?",
                values: vec![now.into(), (how as i64).into(), node_id.into()],
            },
            // After the trigger of the statement before.
            Statement {
                sql: "UPDATE wireguard_peers SET leaving_revision = (SELECT revision FROM peers_revision)
                      WHERE node_id = ? AND leaving_at IS NOT NULL AND leaving_revision IS NULL",
                values: vec![node_id.into()],
            },
        ];
        if how == Leave::Revoked {
            statements.push(Statement {
                // One that has left may still be a peer of nodes whose keys need it.
                sql: "INSERT INTO expelled (public_key, expelled_at)
                      SELECT public_key, ?1 FROM wireguard_peers WHERE node_id = ?2 AND role = 'agent'
                      UNION SELECT public_key, ?1 FROM former_nodes WHERE node_id = ?2
                      ON CONFLICT DO NOTHING",
                values: vec![now.into(), node_id.into()],
            });
        }
        Ok(self.sql.execute(&statements)?.first() == Some(&1))
    }

    /// WireGuard keys of revoked nodes, the latest first, as many as a node has peers.
    pub fn expelled(&self) -> Result<Vec<String>, SqlError> {
        let sql = "SELECT public_key FROM expelled ORDER BY expelled_at DESC LIMIT ?";
        self.select(sql, vec![(PEERS_MAX as i64).into()], Cells::text)
    }

    /// The host stays after all.
    pub fn stay(&self, node_id: &str) -> Result<(), SqlError> {
        let sql = "UPDATE wireguard_peers SET leaving_at = NULL, leaving_revision = NULL, leaving_forced = 0
                   WHERE node_id = ? AND role = 'peer'";
        self.execute(sql, vec![node_id.into()])?;
        Ok(())
    }

    /// Whether a node is being enrolled that has no row yet. It may have been told of guardians that leave now.
    pub fn is_enrolling(&self, now: i64) -> Result<bool, SqlError> {
        // The time is not in the query, so that it is the same in every round and can be part of a batch.
        let sql =
            "SELECT reserved_until FROM invite_tokens WHERE used_at IS NULL AND reserved_until IS NOT NULL
                   ORDER BY reserved_until DESC LIMIT 1";
        let latest: Vec<i64> = self.select(sql, vec![], Cells::integer)?;
        Ok(latest.iter().any(|until| *until > now))
    }

    /// By node id.
    pub fn leaving(&self) -> Result<BTreeMap<String, Leaving>, SqlError> {
        let sql = "SELECT node_id, leaving_at, leaving_revision, leaving_forced FROM wireguard_peers
                   WHERE leaving_at IS NOT NULL";
        self.select(sql, vec![], |cells| {
            let node_id = cells.text()?;
            let since = cells.integer()?;
            let revision = u64::try_from(cells.integer()?).map_err(|_| {
                SqlError::Failed(format!("cannot read the leave of {node_id}: negative revision"))
            })?;
            let how = match cells.integer()? {
                0 => Leave::Orderly,
                1 => Leave::Forced,
                _ => Leave::Revoked,
            };
            Ok((node_id, Leaving { since, revision, how }))
        })
    }

    /// Forgets a node or host that was leaving; false when it is gone already. A node that was enrolled at its place
    /// meanwhile is not touched. One that was forced out or dismissed may not know of it, and is revoked at the guardians.
    pub fn remove_leaving(&self, node_id: &str, now: i64) -> Result<bool, SqlError> {
        self.all().note_departure(node_id)?;
        let changed = self.sql.execute(&[
            Statement {
                sql: "INSERT INTO former_guardians (wg_ip, left_at)
                      SELECT wg_ip, ? FROM wireguard_peers
                      WHERE node_id = ? AND leaving_at IS NOT NULL AND guardian = 1
                      ON CONFLICT (wg_ip) DO UPDATE SET left_at = excluded.left_at",
                values: vec![now.into(), node_id.into()],
            },
            Statement {
                sql: "INSERT INTO revocations (owner, node_id, revoked_at)
                      SELECT owner, node_id, ? FROM wireguard_peers JOIN owners USING (public_key)
                      WHERE node_id = ? AND role = 'agent'
                        AND (leaving_forced > 0 OR public_key IN (SELECT public_key FROM dismissals))
                      ON CONFLICT DO NOTHING",
                values: vec![now.into(), node_id.into()],
            },
            // These are the records of `membership::losses`.
            Statement {
                sql: "DELETE FROM settings WHERE name IN (
                      SELECT column1 || public_key
                      FROM wireguard_peers,
                           (VALUES ('only-data:'), ('only-writes:'), ('answered-at:'), ('last-votes:'), ('last-node:'))
                      WHERE node_id = ? AND leaving_at IS NOT NULL)",
                values: vec![node_id.into()],
            },
            Statement {
                sql: "DELETE FROM wireguard_peers WHERE node_id = ? AND leaving_at IS NOT NULL",
                values: vec![node_id.into()],
            },
        ])?;
        if let Err(error) = self.all().compact() {
            tracing::warn!(%error, "cannot delete the rows of removed nodes; the next removal tries again");
        }
        Ok(changed.last() == Some(&1))
    }

    /// Addresses whose guardians left after this time.
    pub fn former_guardians(&self, after: i64) -> Result<Vec<Ipv4Addr>, SqlError> {
        let rows = self.query("SELECT wg_ip FROM former_guardians WHERE left_at > ?", vec![after.into()])?;
        let bad = || SqlError::Failed("cannot read a former guardian: invalid address".into());
        rows.into_iter().map(|row| Cells::new(row).text()?.parse().map_err(|_| bad())).collect()
    }

    /// The node's own guardian works: it can keep shares from now on, until it leaves.
    pub fn mark_guardian(&self, node_id: &str) -> Result<(), SqlError> {
        let sql = "UPDATE wireguard_peers SET guardian = 1 WHERE node_id = ? AND role = 'agent'";
        self.execute(sql, vec![node_id.into()])?;
        Ok(())
    }

    /// Keeps what a node told of its key, for the time when it is locked and tells nothing.
    pub fn see_custody(&self, node_id: &str, custody: &CustodyStatus, now: i64) -> Result<(), SqlError> {
        let text = serde_json::to_string(custody)
            .map_err(|error| SqlError::Failed(format!("cannot encode the custody of {node_id}: {error}")))?;
        self.execute(
            "INSERT INTO custody_seen (node_id, seen_at, custody)
             SELECT node_id, ?, ? FROM wireguard_peers WHERE node_id = ?
             ON CONFLICT (node_id) DO UPDATE SET seen_at = excluded.seen_at, custody = excluded.custody",
            vec![now.into(), text.as_str().into(), node_id.into()],
        )?;
        Ok(())
    }

    /// What each node told last, and when.
    pub fn custody_seen(&self) -> Result<Custodies, SqlError> {
        self.select("SELECT node_id, seen_at, custody FROM custody_seen", vec![], |cells| {
            let (node_id, seen_at) = (cells.text()?, cells.integer()?);
            let custody = serde_json::from_str(&cells.text()?)
                .map_err(|error| SqlError::Failed(format!("the custody of {node_id}: {error}")))?;
            Ok((node_id, (seen_at, custody)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Node, Role, for_test};
    use super::*;
    use orama_protocol::Redacted;

    fn peer(last: u8) -> Node {
        Node { confirmed_at: None, role: Role::Peer, phase: "peer".into(), ..Node::example(last) }
    }

    fn enroll(registry: &Registry, last: u8) -> String {
        let digest = format!("invite {last}");
        registry.add_invite(&digest, "test", i64::MAX, 0).unwrap();
        registry.reserve_invite(&digest, "test", 0).unwrap().unwrap();
        let token = Some(Redacted::new("t".into()));
        let node = Node { agent_token: token, guardian: false, role: Role::Agent, ..peer(last) };
        assert!(registry.enroll(&node, &digest, "test", 1).unwrap());
        node.node_id
    }

    #[test]
    fn every_change_of_membership_raises_the_revision_and_nothing_else_does() {
        let folder = tempfile::tempdir().unwrap();
        let registry = for_test(folder.path());
        let mut last = registry.peers_revision().unwrap();
        assert!(last > 1_700_000_000, "the first revision is the time: {last}");
        let mut raised = || {
            let now = registry.peers_revision().unwrap();
            (now - std::mem::replace(&mut last, now)) > 0
        };
        registry.put_peer(&peer(11)).unwrap();
        assert!(raised());
        registry.put_peer(&peer(11)).unwrap();
        assert!(!raised(), "the same again is no change");
        registry.put_peer(&Node { wg_port: 1, ..peer(11) }).unwrap();
        assert!(raised());
        let node = enroll(&registry, 2);
        assert!(raised());
        registry.record_step(&node, "formatting").unwrap();
        registry.confirm(&node, 5).unwrap();
        registry.see_custody(&node, &custody(), 5).unwrap();
        assert!(!raised(), "what a node does is no change of membership");
        registry.mark_guardian(&node).unwrap();
        assert!(raised());
        registry.mark_guardian(&node).unwrap();
        assert!(!raised());
        assert!(registry.begin_leaving(&node, Leave::Orderly, 9).unwrap());
        assert!(raised());
        assert!(registry.begin_leaving(&node, Leave::Forced, 10).unwrap());
        assert!(!raised());
        assert!(registry.begin_leaving(&node, Leave::Revoked, 10).unwrap());
        assert!(raised(), "the others drop it now");
        assert_eq!(registry.expelled().unwrap(), ["key 2"]);
        assert!(registry.remove_leaving(&node, 9).unwrap());
        assert!(raised());
        assert_eq!(registry.former_guardians(8).unwrap(), [Ipv4Addr::new(10, 0, 0, 2)]);
        assert!(registry.former_guardians(9).unwrap().is_empty());
        assert!(registry.begin_leaving("node-10.0.0.11", Leave::Orderly, 9).unwrap() && raised());
        registry.stay("node-10.0.0.11").unwrap();
        assert!(raised() && registry.leaving().unwrap().is_empty());
        assert!(registry.begin_leaving("node-10.0.0.11", Leave::Orderly, 9).unwrap() && raised());
        assert!(registry.remove_leaving("node-10.0.0.11", 9).unwrap());
        assert!(raised());
    }

    #[test]
    fn a_leave_is_remembered_with_the_revision_that_tells_of_it() {
        let folder = tempfile::tempdir().unwrap();
        let registry = for_test(folder.path());
        registry.put_peer(&peer(11)).unwrap();
        assert!(!registry.begin_leaving("node-10.0.0.99", Leave::Orderly, 1).unwrap(), "nobody");
        let node = enroll(&registry, 2);
        assert!(!registry.remove_leaving(&node, 9).unwrap(), "it stays");
        registry.begin_leaving(&node, Leave::Orderly, 100).unwrap();
        let revision = registry.peers_revision().unwrap();
        registry.put_peer(&peer(12)).unwrap();
        registry.begin_leaving(&node, Leave::Forced, 200).unwrap();
        drop(registry);
        let registry = for_test(folder.path());
        let expected = Leaving { since: 100, revision, how: Leave::Forced };
        assert_eq!(registry.leaving().unwrap(), BTreeMap::from([(node, expected)]));
        assert_eq!(registry.peers_revision().unwrap(), revision + 1, "a restart raises nothing");
    }

    #[test]
    fn the_custody_of_a_node_is_forgotten_with_the_node() {
        let folder = tempfile::tempdir().unwrap();
        let registry = for_test(folder.path());
        registry.see_custody("node-10.0.0.2", &custody(), 1).unwrap();
        assert!(registry.custody_seen().unwrap().is_empty(), "not of this cluster");
        let node = enroll(&registry, 2);
        registry.see_custody(&node, &custody(), 1).unwrap();
        registry.see_custody(&node, &custody(), 7).unwrap();
        assert_eq!(registry.custody_seen().unwrap()[&node], (7, custody()));
        registry.remove_agent(&node).unwrap();
        assert!(registry.custody_seen().unwrap().is_empty());
    }

    #[test]
    fn a_restored_store_catches_up_with_the_time() {
        let folder = tempfile::tempdir().unwrap();
        let registry = for_test(folder.path());
        let far = i64::try_from(registry.peers_revision().unwrap()).unwrap() + 1000;
        registry.raise_peers_revision(far).unwrap();
        assert_eq!(registry.peers_revision().unwrap(), far as u64);
        registry.raise_peers_revision(0).unwrap();
        assert_eq!(registry.peers_revision().unwrap(), far as u64 + 1);
    }

    fn custody() -> CustodyStatus {
        CustodyStatus {
            keeper: "guardians".into(),
            generation: 1,
            begun: 1,
            k: 3,
            n: 3,
            holders: vec![],
            state: "settled".into(),
            why: None,
            next_try_seconds: None,
            stale: 0,
        }
    }
}

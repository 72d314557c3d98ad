//! What the services of the cluster's nodes have in common: a secret, and data that begins with one of them.

use orama_protocol::Redacted;
use orama_protocol::peers::PEERS_MAX;

use super::subject::{self, Has};
use super::{Cells, Registry};
use crate::clients::sql::{SqlError, Statement};

/// What it is called where it is sealed.
pub(super) const SECRET: &str = "the cluster's secret";

impl<Tables: Has<subject::Beginning>> Registry<Tables> {
    /// Of the cluster, unless it has one.
    pub fn offer_cluster_secret(&self, secret: &Redacted) -> Result<(), SqlError> {
        self.execute(
            "INSERT INTO settings (name, value) VALUES ('cluster_secret', ?) ON CONFLICT (name) DO NOTHING",
            vec![self.conceal(SECRET, secret)?.as_str().into()],
        )?;
        Ok(())
    }

    /// What new nodes are told.
    pub fn cluster_secret(&self) -> Result<Redacted, SqlError> {
        let secret = self.setting("cluster_secret")?;
        self.reveal(SECRET, secret.ok_or_else(|| SqlError::Failed(format!("{SECRET} is gone")))?)
    }

    /// Whether the stored cluster secret opens with this registry's seal. Only a failing store is an error.
    pub(crate) fn has_this_seal(&self) -> Result<bool, SqlError> {
        Ok(self.setting("cluster_secret")?.is_some_and(|stored| self.reveal(SECRET, stored).is_ok()))
    }

    /// The node with which common data begins, if the cluster's services have any.
    pub fn begins(&self) -> Result<Option<String>, SqlError> {
        self.setting("common_data_begins")
    }

    /// Of the services of a node that is enrolled now. In a cluster whose nodes keep their own, it does so, too.
    pub(crate) fn has_common_data(&self) -> Result<bool, SqlError> {
        let sql = "SELECT 1 FROM wireguard_peers WHERE role = 'agent' AND confirmed_at IS NOT NULL LIMIT 1";
        Ok(self.begins()?.is_some() || self.query(sql, vec![])?.is_empty())
    }

    /// Ids of nodes that have left, and that nobody has again.
    pub fn gone(&self) -> Result<Vec<String>, SqlError> {
        let sql =
            "SELECT node_id FROM former_nodes WHERE node_id NOT IN (SELECT node_id FROM wireguard_peers)
                   ORDER BY node_id LIMIT ?";
        self.select(sql, vec![(PEERS_MAX as i64).into()], Cells::text)
    }
}

/// A node is confirmed: common data begins with it when there is no other one. In the transaction that confirms it, so that two
/// nodes never begin.
pub(super) fn begin_with(node_id: &str) -> Statement {
    Statement {
        sql: "INSERT INTO settings (name, value) SELECT 'common_data_begins', ?1
              WHERE NOT EXISTS (SELECT 1 FROM wireguard_peers
                                WHERE role = 'agent' AND confirmed_at IS NOT NULL AND node_id <> ?1)
              ON CONFLICT (name) DO UPDATE SET value = excluded.value",
        values: vec![node_id.into()],
    }
}

/// The same secret for all, when the first node has made it.
pub(super) fn secret_of_first(node_id: &str, concealed: &str) -> Statement {
    Statement {
        sql: "UPDATE settings SET value = ?1 WHERE name = 'cluster_secret' AND NOT EXISTS
                (SELECT 1 FROM wireguard_peers WHERE role = 'agent' AND node_id <> ?2)",
        values: vec![concealed.into(), node_id.into()],
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::super::{Leave, Node, enroll_for_test, for_test};
    use super::*;

    fn enroll(registry: &Registry, last: u8) -> String {
        let node_id = format!("node-10.0.0.{last}");
        enroll_for_test(registry, &node_id, Ipv4Addr::new(10, 0, 0, last));
        node_id
    }

    #[test]
    fn common_data_begins_with_one_node_and_anew_when_all_have_left() {
        let folder = tempfile::tempdir().unwrap();
        let registry = for_test(folder.path());
        assert!(registry.begins().unwrap().is_none() && registry.has_common_data().unwrap());
        let (two, three) = (enroll(&registry, 2), enroll(&registry, 3));
        assert_eq!(registry.begins().unwrap().as_ref(), Some(&two));
        assert!(registry.has_common_data().unwrap() && registry.gone().unwrap().is_empty());
        for node in [&two, &three] {
            assert!(registry.begin_leaving(node, Leave::Orderly, 9).unwrap());
            assert!(registry.remove_leaving(node, 9).unwrap());
        }
        assert_eq!(registry.gone().unwrap(), [two.clone(), three.clone()]);
        let four = enroll(&registry, 4);
        assert_eq!(registry.begins().unwrap(), Some(four));
    }

    #[test]
    fn a_machine_with_the_id_of_the_first_node_does_not_begin_a_second_time() {
        let folder = tempfile::tempdir().unwrap();
        let registry = for_test(folder.path());
        let (two, three) = (enroll(&registry, 2), enroll(&registry, 3));
        assert!(registry.begin_leaving(&two, Leave::Orderly, 9).unwrap());
        assert!(registry.remove_leaving(&two, 9).unwrap());
        assert_eq!(registry.begins().unwrap().as_ref(), Some(&three));
        assert_eq!(registry.begins().unwrap().as_ref(), Some(&three));
        // One that left while a gateway led the cluster that did not see to it.
        registry.set("common_data_begins", "node-10.0.0.9").unwrap();
        drop(registry);
        let registry = for_test(folder.path());
        assert_eq!(registry.begins().unwrap().as_ref(), Some(&three));
        assert_eq!(enroll(&registry, 2), two);
        assert_eq!(registry.begins().unwrap(), Some(three));
    }

    #[test]
    fn nodes_of_an_earlier_gateway_keep_their_own_data_and_so_do_new_ones() {
        let folder = tempfile::tempdir().unwrap();
        let registry = for_test(folder.path());
        enroll(&registry, 2);
        registry.execute("DELETE FROM settings WHERE name = 'common_data_begins'", vec![]).unwrap();
        assert!(!registry.has_common_data().unwrap());
        enroll(&registry, 3);
        assert!(registry.begins().unwrap().is_none() && !registry.has_common_data().unwrap());
    }

    #[test]
    fn the_secret_of_the_first_node_replaces_that_of_a_gateway_without_nodes_only() {
        let folder = tempfile::tempdir().unwrap();
        let registry = for_test(folder.path());
        let secret = |text: &str| Redacted::new(text.into());
        registry.offer_cluster_secret(&secret("one")).unwrap();
        registry.offer_cluster_secret(&secret("two")).unwrap();
        assert_eq!(registry.cluster_secret().unwrap().expose(), "one");
        let adopt = |last: u8, text: &str| {
            let node = Node { agent_token: Some(secret("t")), ..Node::example(last) };
            registry.adopt(&node, "owner", Ipv4Addr::new(10, 0, 0, 254), Some(&secret(text)), 1).unwrap();
        };
        adopt(2, "made by the first");
        assert_eq!(registry.cluster_secret().unwrap().expose(), "made by the first");
        assert_eq!(registry.begins().unwrap().as_deref(), Some("node-10.0.0.2"));
        adopt(3, "another");
        assert_eq!(registry.cluster_secret().unwrap().expose(), "made by the first");
    }
}

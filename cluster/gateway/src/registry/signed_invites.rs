//! Signed invites beside their tokens, and the sealed recovery files of the nodes that they admitted. Both are records:
//! nothing in them is secret from the registry, and whoever uses one verifies the owner's signature.

use std::collections::{BTreeMap, BTreeSet};

use orama_protocol::invite::SealedRecovery;
use serde::{Deserialize, Serialize};

use super::subject::{self, Has};
use super::{Cells, Registry};
use crate::clients::sql::{SqlError, Value};

/// Followed by the node id.
const INVITE: &str = "invite:";
/// Followed by the node's WireGuard key. The standby's excerpt has these rows too.
const RECOVERY: &str = "recovery:";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredInvite {
    /// Of its token.
    pub digest: String,
    pub invite: String,
    pub sealed_operator_key: String,
}

impl<Tables: Has<subject::SignedInvites>> Registry<Tables> {
    /// By node id: those that are open, and those that were used by a node which was not confirmed.
    pub fn signed_invites(&self, now: i64) -> Result<BTreeMap<String, StoredInvite>, SqlError> {
        let stored = self.all().records::<StoredInvite>(INVITE)?;
        if stored.is_empty() {
            return Ok(stored);
        }
        let sql = "SELECT token FROM invite_tokens WHERE used_at IS NOT NULL OR expires_at > ?";
        let live = self.texts(sql, vec![now.into()])?;
        let stored = stored.into_iter().filter(|(_, invite)| live.contains(&invite.digest));
        Ok(stored.map(|(name, invite)| (name[INVITE.len()..].to_owned(), invite)).collect())
    }

    /// After its token was added, or it would count as withdrawn. Replaces an earlier one for this node id.
    pub(crate) fn put_signed_invite(
        &self,
        node_id: &str,
        invite: &StoredInvite,
        now: i64,
    ) -> Result<(), SqlError> {
        self.execute(
            "DELETE FROM settings WHERE name LIKE 'invite:%' AND NOT EXISTS
               (SELECT 1 FROM invite_tokens WHERE instr(value, token) AND (used_at IS NOT NULL OR expires_at > ?))",
            vec![now.into()],
        )?;
        self.all().set_record(&format!("{INVITE}{node_id}"), invite)
    }

    pub(crate) fn keep_recovery(&self, file: &SealedRecovery) -> Result<(), SqlError> {
        self.all().set_record(&format!("{RECOVERY}{}", file.public_key), file)
    }

    pub(crate) fn recovery(&self, public_key: &str) -> Result<Option<SealedRecovery>, SqlError> {
        self.all().record(&format!("{RECOVERY}{public_key}"))
    }

    /// Of members only: a node that left, or failed to enroll, needs none.
    pub fn recoveries(&self) -> Result<Vec<SealedRecovery>, SqlError> {
        let members = self.unexported_recoveries()?;
        let stored = self.all().records::<SealedRecovery>(RECOVERY)?.into_values();
        Ok(stored.filter(|file| members.contains(&file.public_key)).collect())
    }

    /// WireGuard keys of the members whose recovery file is still here.
    pub(crate) fn unexported_recoveries(&self) -> Result<BTreeSet<String>, SqlError> {
        self.texts(
            "SELECT public_key FROM wireguard_peers JOIN settings ON name = ? || public_key",
            vec![RECOVERY.into()],
        )
    }

    pub(crate) fn remove_recovery(&self, public_key: &str) -> Result<(), SqlError> {
        self.all().remove_record(&format!("{RECOVERY}{public_key}"))
    }

    fn texts(&self, sql: &'static str, values: Vec<Value>) -> Result<BTreeSet<String>, SqlError> {
        self.query(sql, values)?.into_iter().map(|row| Cells::new(row).text()).collect()
    }
}

#[cfg(test)]
mod tests {
    use orama_protocol::enroll::Admission;

    use super::super::{enroll_for_test, for_test};
    use super::*;

    #[test]
    fn an_invite_holds_its_node_id_until_it_expires_or_is_withdrawn() {
        let folder = tempfile::tempdir().unwrap();
        let registry = for_test(folder.path());
        let add = |letter: &str, expires, now| {
            let (digest, invite, sealed_operator_key) = (letter.repeat(64), String::new(), String::new());
            registry.add_invite(&digest, "op", expires, now).unwrap();
            registry
                .put_signed_invite(letter, &StoredInvite { digest, invite, sealed_operator_key }, now)
                .unwrap();
        };
        let ids = |now| Vec::from_iter(registry.signed_invites(now).unwrap().into_keys());
        for (letter, expires) in [("a", 100), ("b", 300), ("c", 300)] {
            add(letter, expires, 0);
        }
        assert_eq!(ids(99), ["a", "b", "c"]);
        registry.withdraw_invite(&"b".repeat(12), 100).unwrap().unwrap();
        assert_eq!(ids(100), ["c"]);
        add("d", 300, 100);
        let stored = registry.records::<StoredInvite>(INVITE).unwrap();
        assert_eq!(Vec::from_iter(stored.into_keys()), ["invite:c", "invite:d"]);
    }

    #[test]
    fn a_members_recovery_file_is_there_without_quorum_and_in_a_backup() {
        let folders = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let [registry, standby, restored] = folders.each_ref().map(|folder| for_test(folder.path()));
        let file = |node: &str| SealedRecovery {
            node_id: node.into(),
            node_ip: [192, 0, 2, 2].into(),
            public_key: node.into(),
            admission: Admission { cluster: "cluster".into(), signature: "chain".into() },
            sealed_operator_key: "aa".into(),
            answer: "bb".into(),
        };
        enroll_for_test(&registry, "member", [10, 0, 0, 2].into());
        for node in ["member", "gone"] {
            registry.keep_recovery(&file(node)).unwrap();
        }
        standby.load_excerpt(&registry.excerpt().unwrap()).unwrap();
        restored.restore(&registry.dump("own".into()).unwrap()).unwrap();
        for copy in [&registry, &standby, &restored] {
            assert_eq!(copy.recoveries().unwrap(), [file("member")]);
        }
        registry.remove_recovery("member").unwrap();
        assert!(registry.unexported_recoveries().unwrap().is_empty());
    }
}

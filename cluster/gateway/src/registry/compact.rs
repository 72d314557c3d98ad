//! Bounds the rows that removed nodes leave behind. Only a removal adds such rows, so each removal ends here.
//! A dismissal goes only once the owner's checkpoint covers it.

use std::collections::BTreeSet;

use orama_protocol::checkpoint::Checkpoint;
use orama_protocol::peers::{Dismissal, PEERS_MAX};

use super::Registry;
use super::subject::{self, Has};
use crate::clients::sql::{SqlError, Statement, Value};

/// Revocations that stay after every guardian has confirmed them. Each has a row for each guardian.
const REVOCATIONS_KEPT: i64 = 50;
/// Dismissals outside the checkpoint at which the owner is asked for a new one: a new node is sent only [`PEERS_MAX`].
const OPEN_DISMISSALS_ALARM: usize = 200;

impl<Tables: Has<subject::Compact>> Registry<Tables> {
    /// Empty until the owner has signed one.
    pub(crate) fn checkpoint(&self) -> Result<Checkpoint, SqlError> {
        Ok(self.all().decided()?.map(|(_, checkpoint)| checkpoint).unwrap_or_default())
    }

    /// Of machines that have left, and that the checkpoint does not cover; oldest first.
    pub(crate) fn open_dismissals(&self) -> Result<Vec<Dismissal>, SqlError> {
        let (checkpoint, mut all) = (self.checkpoint()?, self.all().all_dismissals()?);
        let members: BTreeSet<String> = self.all().nodes()?.into_iter().map(|node| node.public_key).collect();
        all.retain(|it| !members.contains(&it.public_key) && !checkpoint.covers(&it.node_id, &it.public_key));
        all.reverse();
        Ok(all)
    }

    /// The text of the alarm, if a checkpoint is due.
    pub(crate) fn checkpoint_alarm(&self) -> Result<Option<String>, SqlError> {
        let sql = "SELECT 1 FROM dismissals LIMIT 1 OFFSET ?";
        let is_long = !self.query(sql, vec![(OPEN_DISMISSALS_ALARM as i64 - 1).into()])?.is_empty();
        // The copy that serves without quorum lacks the checkpoint, and this setting with it.
        if !is_long || self.setting("cluster")?.is_none() {
            return Ok(None);
        }
        let open = self.open_dismissals()?.len();
        Ok((open >= OPEN_DISMISSALS_ALARM).then(|| {
            format!(
                "{open} removed nodes are in no membership checkpoint, and a new node learns of only the last \
                 {PEERS_MAX}; run `orama cluster checkpoint`"
            )
        }))
    }

    /// Ids of removed nodes for which a new invite would be void, or that a node that was off may still take for gone.
    pub(crate) fn retired_ids(&self, now: i64) -> Result<BTreeSet<String>, SqlError> {
        let checkpoint = self.checkpoint()?;
        let (waiting, free): (Vec<_>, Vec<_>) =
            checkpoint.removed.keys().partition(|id| checkpoint.voids_invite(id, now.unsigned_abs()));
        let mut open = self.all().all_dismissals()?;
        open.retain(|it| !checkpoint.covers(&it.node_id, &it.public_key));
        let gone = self.all().gone()?.into_iter().filter(|id| !free.contains(&id));
        Ok(gone.chain(waiting.into_iter().cloned()).chain(open.into_iter().map(|it| it.node_id)).collect())
    }

    pub(super) fn compact(&self) -> Result<(), SqlError> {
        let listed = || vec![Value::from(PEERS_MAX as i64)];
        let mut statements = vec![
            // A guardian that was enrolled after the revocation never had a share of that node.
            Statement {
                sql: "DELETE FROM revocations WHERE owner NOT IN
                        (SELECT owner FROM revocations ORDER BY revoked_at DESC, rowid DESC LIMIT ?)
                      AND NOT EXISTS (SELECT 1 FROM wireguard_peers AS peer
                        WHERE peer.guardian = 1 AND (peer.role = 'agent' OR peer.guardian_token IS NOT NULL)
                          AND coalesce(peer.confirmed_at, 0) <= revocations.revoked_at
                          AND peer.node_id <> revocations.node_id
                          AND NOT EXISTS (SELECT 1 FROM revocations_told AS told
                            WHERE told.owner = revocations.owner AND told.guardian = peer.node_id))",
                values: vec![REVOCATIONS_KEPT.into()],
            },
            Statement {
                sql: "DELETE FROM revocations_told WHERE owner NOT IN (SELECT owner FROM revocations)",
                values: vec![],
            },
            Statement {
                sql: "DELETE FROM expelled WHERE public_key NOT IN
                        (SELECT public_key FROM expelled ORDER BY expelled_at DESC, rowid DESC LIMIT ?)",
                values: listed(),
            },
            // The latest stay, so that an identity that lingers at a guardian is not taken for its successor's.
            Statement {
                sql: "DELETE FROM owners WHERE rowid NOT IN (SELECT rowid FROM owners ORDER BY rowid DESC LIMIT ?)
                      AND public_key NOT IN
                        (SELECT public_key FROM wireguard_peers UNION SELECT public_key FROM former_nodes)
                      AND owner NOT IN (SELECT owner FROM revocations)",
                values: listed(),
            },
            Statement {
                sql: "DELETE FROM settings WHERE name LIKE 'recovery-copy:%'
                      AND name NOT IN (SELECT 'recovery-copy:' || public_key FROM wireguard_peers)",
                values: vec![],
            },
        ];
        let checkpoint = self.checkpoint()?;
        let dismissals = self.all().all_dismissals()?;
        let unlisted = dismissals.iter().skip(PEERS_MAX);
        for covered in unlisted.filter(|it| checkpoint.covers(&it.node_id, &it.public_key)) {
            let deletes = [
                "DELETE FROM dismissals WHERE public_key = ?",
                "DELETE FROM settings WHERE name = 'recovery:' || ?",
            ];
            statements.extend(
                deletes.map(|sql| Statement { sql, values: vec![covered.public_key.as_str().into()] }),
            );
        }
        self.sql.execute(&statements).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use orama_protocol::checkpoint::{CHECKPOINT_MACHINES_MAX, INVITE_SECONDS_MAX};

    use super::super::{Cells, Leave, Node};
    use super::*;
    use crate::clients::sql::sqlite::Sqlite;

    const DAY: i64 = 86_400;

    fn registry() -> Registry {
        let registry = Registry::new(Box::new(Sqlite::in_memory())).unwrap();
        registry.set("cluster", "cluster").unwrap();
        registry
    }

    /// Machine `number` becomes the guardian node with this last octet.
    fn enroll(registry: &Registry, last: u8, number: i64, now: i64) -> Node {
        let node = Node { public_key: format!("{number:06}"), confirmed_at: None, ..Node::example(last) };
        registry.add_invite(&node.public_key, "test", now + 60, now).unwrap();
        registry.reserve_invite(&node.public_key, "test", now).unwrap().unwrap();
        registry.admit(&node.public_key, "admission").unwrap();
        assert!(registry.enroll(&node, &node.public_key, "test", now).unwrap());
        registry.confirm(&node.node_id, now).unwrap();
        registry.mark_guardian(&node.node_id).unwrap();
        registry.remember_owner(&node.public_key, &node.public_key).unwrap();
        node
    }

    fn remove(registry: &Registry, node: &Node, how: Leave, now: i64) {
        registry.dismiss(node, "dismissal", now).unwrap();
        assert!(registry.begin_leaving(&node.node_id, how, now).unwrap());
        assert!(registry.remove_leaving(&node.node_id, now).unwrap());
    }

    fn sign_checkpoint(registry: &Registry, now: i64) {
        let mut checkpoint = registry.checkpoint().unwrap();
        for it in registry.open_dismissals().unwrap() {
            checkpoint.add(&it.node_id, &it.public_key, now.unsigned_abs() + INVITE_SECONDS_MAX);
        }
        let statement = orama_config::statement::draft("cluster", now.unsigned_abs(), &checkpoint);
        registry.put_statement(&statement.unwrap()).unwrap();
    }

    fn count(registry: &Registry, sql: &'static str) -> i64 {
        Cells::new(registry.query(sql, vec![]).unwrap().remove(0)).integer().unwrap()
    }

    #[test]
    fn after_a_thousand_replacements_the_registry_is_within_its_bounds() {
        let registry = registry();
        let mut nodes: Vec<Node> =
            (2..8).map(|last| enroll(&registry, last, 5000 + i64::from(last), 0)).collect();
        let mut checkpoints = 0;
        for number in 1..=1000 {
            let (now, how) =
                (number * DAY, [Leave::Orderly, Leave::Forced, Leave::Revoked][number as usize % 3]);
            let old = nodes.remove(0);
            remove(&registry, &old, how, now);
            let guardians: Vec<String> = nodes.iter().map(|node| node.node_id.clone()).collect();
            registry.revocation_told(&old.public_key, &guardians).unwrap();
            nodes.push(enroll(&registry, (number % 240 + 10) as u8, number, now + 1));
            if number % 10 == 0 && registry.checkpoint_alarm().unwrap().is_some() {
                sign_checkpoint(&registry, now);
                assert_eq!(registry.checkpoint_alarm().unwrap(), None);
                checkpoints += 1;
            }
        }
        assert_eq!((checkpoints, registry.checkpoint().unwrap().machines()), (5, 1000));
        for (sql, bound) in [
            ("SELECT count(*) FROM dismissals", 250),
            ("SELECT count(*) FROM expelled", 250),
            ("SELECT count(*) FROM revocations", REVOCATIONS_KEPT),
            ("SELECT count(*) FROM revocations_told", REVOCATIONS_KEPT * 6),
            ("SELECT count(*) FROM owners", 250 + 253),
            ("SELECT count(*) FROM admissions", 6),
            ("SELECT count(*) FROM former_nodes", 253),
            ("SELECT count(*) FROM former_guardians", 253),
            ("SELECT count(*) FROM invite_tokens", 100),
        ] {
            let rows = count(&registry, sql);
            assert!((1..=bound).contains(&rows), "{sql}: {rows}");
        }
    }

    #[test]
    fn what_is_not_covered_or_not_confirmed_stays() {
        let registry = registry();
        let off = enroll(&registry, 2, 5000, 0);
        for number in 1..=260 {
            remove(&registry, &enroll(&registry, 3, number, number), Leave::Forced, number);
        }
        let rows = || (registry.all_dismissals().unwrap().len(), registry.revocations().unwrap().len());
        assert_eq!(rows(), (260, 260));
        sign_checkpoint(&registry, 300);
        remove(&registry, &off, Leave::Forced, 301);
        assert_eq!(rows(), (250, 50));
    }

    #[test]
    fn an_id_is_free_for_invites_when_all_from_before_its_checkpoint_have_expired() {
        let registry = registry();
        let (first, leaving) = (enroll(&registry, 2, 1, 0), enroll(&registry, 3, 2, 0));
        remove(&registry, &first, Leave::Orderly, 1);
        registry.dismiss(&leaving, "dismissal", 2).unwrap();
        let is_retired = |now| registry.retired_ids(now).unwrap().contains(&first.node_id);
        assert!(is_retired(100 * DAY));
        sign_checkpoint(&registry, 100 * DAY);
        assert_eq!(registry.checkpoint().unwrap().machines(), 1, "the other has not left yet");
        assert!(is_retired(130 * DAY) && !is_retired(130 * DAY + 1));
        remove(&registry, &enroll(&registry, 2, 3, 131 * DAY), Leave::Orderly, 132 * DAY);
        assert!(is_retired(900 * DAY));
    }

    #[test]
    fn the_largest_checkpoint_fits_into_a_statement() {
        let mut checkpoint = Checkpoint::default();
        for number in 0..CHECKPOINT_MACHINES_MAX {
            checkpoint.add(&format!("node-10.0.0.{}", number % 254), &format!("{number:06}"), 9_999_999_999);
        }
        let statement = orama_config::statement::draft("cluster", 1, &checkpoint).unwrap();
        assert_eq!(orama_config::statement::body::<Checkpoint>(&statement).unwrap(), checkpoint);
    }
}

//! API keys that are limited to some nodes. Each is an ordinary row of `operator_keys` and a record of its nodes. The row's
//! digest covers that record, so nobody widens a key by editing it, and no check for ordinary keys finds the row.

use std::collections::BTreeMap;

use orama_protocol::Redacted;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::subject::{self, Has};
use super::{KeyRefused, Node, Operator, Registry};
use crate::clients::sql::SqlError;
use crate::token;

/// Followed by the key's name.
const RECORD: &str = "key-nodes:";
/// Followed by the random part, a dot and the key's name.
const KEY_PREFIX: &str = "nodes.";

/// WireGuard keys by node id: the next node with that id is someone else's.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scope(BTreeMap<String, String>);

impl Scope {
    pub fn of(nodes: &[Node]) -> Self {
        Self(nodes.iter().map(|node| (node.node_id.clone(), node.public_key.clone())).collect())
    }

    pub fn has(&self, node: &Node) -> bool {
        self.0.get(&node.node_id) == Some(&node.public_key)
    }

    fn digest(&self, key: &Redacted) -> String {
        // No text starts with this byte, so no credential has the same plain digest.
        let hash = Sha256::new_with_prefix([0xff]).chain_update(token::digest(key));
        token::hex(&hash.chain_update(serde_json::to_vec(self).expect("strings are JSON")).finalize())
    }
}

impl Registry {
    /// The name in a credential that has the form of such a key.
    pub(crate) fn node_key_name(key: &Redacted) -> Option<&str> {
        Some(key.expose().strip_prefix(KEY_PREFIX)?.split_once('.')?.1)
    }
}

impl<Tables: Has<subject::NodeKeys>> Registry<Tables> {
    /// Returns the key. A failure between the two writes leaves one that opens nothing, and can be withdrawn.
    pub(crate) fn add_node_key(
        &self,
        random: &Redacted,
        (operator, scope): (&Operator, &Scope),
        made_by: &str,
        now: i64,
    ) -> Result<Result<Redacted, KeyRefused>, SqlError> {
        let key = Redacted::new([KEY_PREFIX, random.expose(), ".", &operator.name].concat());
        if let Err(why) = self.all().add_operator_key(&scope.digest(&key), operator, made_by, now)? {
            return Ok(Err(why));
        }
        self.all().set_record(&format!("{RECORD}{}", operator.name), scope)?;
        Ok(Ok(key))
    }

    pub(crate) fn node_key(&self, key: &Redacted) -> Result<Option<(Operator, Scope)>, SqlError> {
        let Some(name) = Registry::node_key_name(key) else { return Ok(None) };
        let Some(scope) = self.all().record::<Scope>(&format!("{RECORD}{name}"))? else { return Ok(None) };
        Ok(self.all().operator(&scope.digest(key))?.map(|operator| (operator, scope)))
    }

    /// Node ids by the name of the key.
    pub(crate) fn key_nodes(&self) -> Result<BTreeMap<String, Vec<String>>, SqlError> {
        let ids = |(name, Scope(nodes)): (String, Scope)| -> (String, Vec<String>) {
            (name[RECORD.len()..].to_owned(), nodes.into_keys().collect())
        };
        Ok(self.all().records::<Scope>(RECORD)?.into_iter().map(ids).collect())
    }

    pub(crate) fn forget_key_nodes(&self, name: &str) -> Result<(), SqlError> {
        self.all().remove_record(&format!("{RECORD}{name}"))
    }
}

#[cfg(test)]
mod tests {
    use orama_protocol::gateway::OperatorRole;

    use super::super::for_test;
    use super::*;

    #[test]
    fn a_key_holds_for_its_own_record_only_and_also_without_quorum() {
        let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [registry, standby] = folders.each_ref().map(|folder| for_test(folder.path()));
        let (operator, own) =
            (Operator { name: "a.b".into(), role: OperatorRole::Operate }, Node::example(2));
        let scope = Scope::of(std::slice::from_ref(&own));
        let key = registry.add_node_key(&token::generate().unwrap(), (&operator, &scope), "test", 0);
        let key = key.unwrap().unwrap();
        standby.load_excerpt(&registry.excerpt().unwrap()).unwrap();
        assert_eq!(standby.node_key(&key).unwrap(), Some((operator, scope.clone())));
        assert_eq!(registry.operator(&token::digest(&key)).unwrap(), None, "the check for ordinary keys");
        assert!(scope.has(&own) && !scope.has(&Node { public_key: "the next".into(), ..own.clone() }));
        registry.set_record("key-nodes:a.b", &Scope::of(&[own, Node::example(3)])).unwrap();
        assert_eq!(registry.node_key(&key).unwrap(), None);
    }
}

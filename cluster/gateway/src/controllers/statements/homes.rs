//! Refuses settings that send a service's data to a node that is about to be erased. The leave's own check
//! (`membership::copies`) covers the settings that were stored before it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use orama_config::settings::Document;
use orama_config::settings::homes::Home;
use orama_keyshare::printable;
use orama_protocol::statement::OwnerStatement;

use super::SubmitError;
use super::Tables;
use crate::registry::{Leave, Registry, only_data_record};

/// The ids of the nodes whose leave is being checked, and is not in the registry yet.
#[derive(Default)]
pub(super) struct PendingLeaves(Mutex<Vec<Weak<str>>>);

/// A node counts as leaving until this is dropped.
#[must_use]
pub(crate) struct PendingLeave {
    _node_id: Arc<str>,
}

impl PendingLeaves {
    pub fn add(&self, node_id: &str) -> PendingLeave {
        let (node_id, mut all) = (Arc::from(node_id), self.0.lock().unwrap_or_else(PoisonError::into_inner));
        all.retain(|it| it.strong_count() > 0);
        all.push(Arc::downgrade(&node_id));
        PendingLeave { _node_id: node_id }
    }

    fn contains(&self, node_id: &str) -> bool {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().filter_map(Weak::upgrade).any(|it| *it == *node_id)
    }
}

/// Fails if `offered` names a leaving or removed node as a new home or as the target of a new move. `held` is the
/// current statement of the settings. The caller must hold the lock [`Registry::deciding`]. This call blocks.
pub(super) fn check(
    registry: &Registry<Tables>,
    pending: &PendingLeaves,
    held: Option<&OwnerStatement>,
    offered: &OwnerStatement,
) -> Result<(), SubmitError> {
    let homes_of = |statement| Document::of(statement).map(|it| it.homes()).unwrap_or_default();
    let before: BTreeMap<String, Home> = held.map(homes_of).unwrap_or_default();
    for (service, home) in homes_of(offered) {
        let moving_to = before.get(&service).and_then(|it| it.moving_to.as_ref());
        let target = home.moving_to.as_ref().filter(|id| Some(*id) != moving_to).map(|id| (id, None));
        let chosen = (home.generation == offered.sequence).then_some((&home.node, Some(&home)));
        for (node_id, record) in target.into_iter().chain(chosen) {
            // The last step of a move ignores a pending leave, because that leave will find the stored move and be
            // refused. `pending` is read before the registry, so that a leave that is being stored is seen in one.
            let is_pending = moving_to != Some(node_id) && pending.contains(node_id);
            if let Some(why) = obstacle(registry, node_id, is_pending, record)? {
                let (service, node_id) = (printable(&service), printable(node_id));
                return Err(SubmitError::Home { service, node_id, why });
            }
        }
    }
    Ok(())
}

/// Returns why the node cannot take a service's data. `record` is absent for the target of a move that begins.
fn obstacle(
    registry: &Registry<Tables>,
    node_id: &str,
    is_pending: bool,
    record: Option<&Home>,
) -> Result<Option<&'static str>, SubmitError> {
    let how = registry.leaving()?.get(node_id).map(|it| it.how).or(is_pending.then_some(Leave::Orderly));
    let mut nodes = registry.nodes()?.into_iter();
    let Some(node) =
        nodes.find(|it| it.node_id == node_id && record.is_none_or(|home| home.key == it.public_key))
    else {
        return Ok(Some("has left the cluster"));
    };
    // If the leave waits for the node's data, the owner may need to accept that copy before it can be moved away.
    let is_accepted = how == Some(Leave::Orderly)
        && record.is_some_and(|home| home.accept_loss)
        && registry.record_text(&only_data_record(&node))?.is_some();
    Ok((how.is_some() && !is_accepted).then_some("is leaving"))
}

#[cfg(test)]
mod tests {
    use orama_protocol::Redacted;

    use super::*;
    use crate::registry::Node;

    #[test]
    fn a_leave_that_is_being_checked_refuses_a_new_home_but_cancels_no_move() {
        let folder = tempfile::tempdir().unwrap();
        let (registry, pending) = (crate::registry::for_test(folder.path()), PendingLeaves::default());
        let node = Node { agent_token: Some(Redacted::new("token".into())), ..Node::example(2) };
        registry.adopt(&node, "owner", [10, 0, 0, 254].into(), None, 1).unwrap();
        let settings = |sequence, home: &Home| {
            Document::default().with_home("db", home).draft("ours", sequence, &[0; 32]).unwrap()
        };
        let mut moving = Home::new("node-10.0.0.1".into(), "key".into(), 0);
        moving.moving_to = Some(node.node_id.clone());
        let (stop, switch) =
            (settings(1, &moving), settings(2, &Home::new(node.node_id.clone(), node.public_key, 2)));
        let verdicts = || {
            [(None, &stop), (None, &switch), (Some(&stop), &switch)]
                .map(|(held, offered)| check(&registry, &pending, held, offered).is_ok())
        };
        let [first, second, _other] =
            [&node.node_id, &node.node_id, "node-10.0.0.3"].map(|id| pending.add(id));
        drop(first);
        assert_eq!(verdicts(), [false, false, true]);
        drop(second);
        assert_eq!(verdicts(), [true; 3]);
    }
}

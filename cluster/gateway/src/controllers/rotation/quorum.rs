//! Whether each Raft group keeps its quorum through a rotation. A voter that gets no new secret can no longer connect, and
//! removing it takes a quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use orama_protocol::quorum::Quorum;
use orama_protocol::rotate::STILL_VOTES;

use super::Tables;
use crate::clients::agents::Agents;
use crate::clients::sql::SqlError;
use crate::clients::status;
use crate::registry::{Blocking as _, Node, Registry, may_run};

const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// What one node says about a group.
struct View {
    is_of_worker: bool,
    is_healthy: bool,
    voters: Vec<String>,
}

/// `staying` are the nodes that get new secrets.
pub(super) async fn obstacle(
    registry: &Arc<Registry<Tables>>,
    agents: &Agents,
    staying: &[Node],
) -> Result<Option<String>, SqlError> {
    let (settings, workers) =
        registry.store(|registry| Ok((registry.settings()?, registry.workers()?))).await?;
    let statuses = join_all(staying.iter().map(|node| status::agent(agents, node, ANSWER_LIMIT))).await;
    let (mut views, mut known) = (BTreeMap::<String, Vec<View>>::new(), BTreeSet::new());
    for (node, status) in staying.iter().zip(statuses) {
        let is_of_worker = workers.contains(&node.node_id);
        for (name, service) in status.into_iter().flat_map(|status| status.services) {
            known.extend((!is_of_worker).then(|| name.clone()));
            let view = View { is_of_worker, is_healthy: service.healthy, voters: service.voters };
            views.entry(name).or_default().push(view);
        }
    }
    let loses_quorum = |name: &String| {
        let is_staying = |id: &str| staying.iter().any(|node| node.node_id == id);
        !keeps_quorum(&views[name], |id| is_staying(id) && may_run(&settings, &workers, id, name))
    };
    let next = "bring the other voters back, so that it can remove them";
    Ok(known.into_iter().find(loses_quorum).map(|name| format!("{name} {STILL_VOTES}; {next}")))
}

/// A worker's view counts only if there is no other: it could invent voters to hold up the rotation.
fn keeps_quorum(views: &[View], gets_secret: impl Fn(&str) -> bool) -> bool {
    let views = views.iter().filter(|view| !view.voters.is_empty());
    let best = views.max_by_key(|view| (!view.is_of_worker, view.is_healthy));
    best.is_none_or(|view| Quorum::new(&view.voters, gets_secret).has_quorum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_demoted_voter_holds_up_a_rotation_only_if_quorum_needs_it() {
        let keeps = |views: &[(bool, &str)]| {
            let view = |&(is_of_worker, voters): &(bool, &str)| View {
                is_of_worker,
                is_healthy: is_of_worker,
                voters: voters.split_whitespace().map(str::to_owned).collect(),
            };
            keeps_quorum(&Vec::from_iter(views.iter().map(view)), |id| id != "demoted")
        };
        assert!(keeps(&[(false, "a b demoted")]) && keeps(&[(false, "")]));
        assert!(!keeps(&[(false, "a demoted")]));
        assert!(!keeps(&[(false, ""), (true, "a demoted")]), "the other voter's service is down");
        assert!(keeps(&[(false, "a"), (true, "a demoted")]));
    }
}

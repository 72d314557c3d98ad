//! How a node or host leaves: the others reshare their keys without it, and only then is it stopped and removed.
//! Any step can be interrupted; the registry records the leave, and the next round continues it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use orama_keyshare::K_MIN;
use orama_protocol::gateway::{LeaveProgress, LeaveWait};
use orama_protocol::peers::CustodyStatus;
use orama_protocol::sites::COMMITTEE_SIZE;

use super::book::Outcome;
use super::cluster::Cluster;
use super::own_data::Loss;
use super::seen::Seen;
use super::{AT_ONCE, ListError, Membership, shrink, visit};
use crate::clients::agents::Agents;
use crate::clients::mesh::MeshError;
use crate::clients::sql::SqlError;
use crate::clients::status::{self, is_moving};
use crate::clock::{now, rfc3339};
use crate::registry::{Blocking as _, Leave, Leaving, Node, Role};

/// Pause between attempts to remove a node whose turn has come.
pub const FINISH_PAUSE: Duration = Duration::from_secs(15);

#[derive(Debug, thiserror::Error)]
pub enum FinishError {
    #[error("it {0}")]
    LastCopy(String),
    #[error(transparent)]
    Mesh(#[from] MeshError),
    #[error(transparent)]
    Store(#[from] SqlError),
}

/// Who may still have a share of its key with the leaving node or host, and why that is not known to be over. Pure.
pub(super) fn waiting(node: &Node, cluster: &Cluster, visits: &BTreeMap<String, Seen>) -> Vec<LeaveWait> {
    let Some(leaving) = cluster.leaving.get(&node.node_id) else { return vec![] };
    // An order from before the owner had a say in it.
    let is_dismissed = || cluster.dismissals.iter().any(|dismissal| dismissal.public_key == node.public_key);
    if !cluster.authority.may_remove_unsigned(node) && !is_dismissed() {
        let why = "needs the owner's signature: repeat the leave with the owner's wallet".to_owned();
        return vec![LeaveWait { node_id: node.node_id.clone(), why }];
    }
    // Nobody is ever told to store a share with a node that is no guardian; a host may have been one before.
    if leaving.how != Leave::Orderly || (node.role == Role::Agent && !node.guardian) {
        return vec![];
    }
    let others = cluster.agents().filter(|other| other.node_id != node.node_id);
    let names = |custody: &CustodyStatus| status::holders(custody).any(|holder| holder == node.wg_ip);
    // In a large cluster some node is always down. If it has reshared since its last report, it still has a share to spare.
    let is_large = cluster.nodes.iter().filter(|it| it.keeps_shares()).count() > COMMITTEE_SIZE + 1;
    let had_another_committee = |other: &Node| {
        let is_apart =
            |key: &CustodyStatus| key.n > key.k.saturating_add(1) && !names(key) && !is_moving(key);
        is_large && cluster.last.get(&other.node_id).is_some_and(|(_, key)| is_apart(key))
    };
    let why = |other: &Node| match visits.get(&other.node_id) {
        // Its first shares are with hosts.
        _ if other.confirmed_at.is_none() => {
            (node.role == Role::Peer).then(|| "is being enrolled, and may store a share there".to_owned())
        }
        Some(Seen::Silent(_) | Seen::Shown { custody: None, .. }) if had_another_committee(other) => None,
        None => Some("has not been contacted yet".to_owned()),
        Some(Seen::Silent(why)) => Some(why.clone()),
        Some(Seen::Shown { revision, .. }) if *revision < leaving.revision => {
            Some("does not know of the leave yet".to_owned())
        }
        Some(Seen::Shown { custody: None, .. }) => Some("does not report its guardians".to_owned()),
        // A split that is under way may have been begun before it knew, and names nobody until it is committed.
        Some(Seen::Shown { custody: Some(custody), .. }) if names(custody) || is_moving(custody) => {
            Some(match &custody.why {
                None => format!("moves its shares: {}", custody.state),
                Some(failure) => format!("moves its shares: {}; last attempt: {failure}", custody.state),
            })
        }
        Some(Seen::Shown { custody: Some(_), .. }) => None,
    };
    let mut waits: Vec<LeaveWait> = others
        .filter_map(|other| why(other).map(|why| LeaveWait { node_id: other.node_id.clone(), why }))
        .collect();
    if cluster.enrolling && node.role == Role::Peer {
        let why = "is being enrolled, and may store a share there".to_owned();
        waits.push(LeaveWait { node_id: "a new node".to_owned(), why });
    }
    waits
}

/// A leave begins only if enough guardians stay, but others may be forced out while it waits.
fn lack_of_guardians(node: &Node, cluster: &Cluster) -> Option<LeaveWait> {
    let stays = |it: &&Node| !cluster.leaving.contains_key(&it.node_id);
    let is_stuck = |owner: &Node| {
        let key = cluster.last.get(&owner.node_id);
        let others = cluster.nodes.iter().filter(stays).filter(|it| it.node_id != owner.node_id);
        key.is_some_and(|(_, key)| status::holders(key).any(|holder| holder == node.wg_ip))
            && others.filter(|it| it.keeps_shares()).count() < usize::from(K_MIN)
    };
    let why = "too few guardians would stay; enroll one, or force the leave".to_owned();
    cluster.agents().filter(stays).any(is_stuck).then(|| LeaveWait { node_id: "a new node".to_owned(), why })
}

impl Membership {
    /// Records that the member leaves. From here on the controller finishes the leave, also after a restart.
    pub async fn begin_leave(self: &Arc<Self>, node: &Node, how: Leave) -> Result<(), SqlError> {
        if how == Leave::Orderly {
            self.note_if_last(node).await?;
        }
        let node_id = node.node_id.clone();
        self.store(move |this| this.registry.begin_leaving(&node_id, how, now())).await?;
        Ok(())
    }

    /// `None` if the member is not leaving, or is gone.
    pub async fn leaving(self: &Arc<Self>, node: &Node) -> Result<Option<Leaving>, SqlError> {
        Ok(self.store(|this| this.registry.leaving()).await?.remove(&node.node_id))
    }

    pub async fn leave_progress(
        self: &Arc<Self>,
        node: &Node,
        leaving: Option<Leaving>,
    ) -> Result<LeaveProgress, SqlError> {
        let cluster = self.store(Self::cluster).await?;
        let mut waiting_for = waiting(node, &cluster, &self.visits.all());
        if let Some(lack) = lack_of_guardians(node, &cluster).filter(|_| !waiting_for.is_empty()) {
            // A key that can return to the wallet needs no new guardian.
            let copies = self.store(|this| this.registry.recovery_copies()).await?;
            let returning = shrink::returning(&cluster, Some(node));
            if returning.is_empty() || returning.iter().any(|it| !copies.contains_key(&it.public_key)) {
                waiting_for.insert(0, lack);
            }
        }
        let why = self.held_back.lock().await.get(&node.public_key).cloned();
        waiting_for.extend(why.map(|why| LeaveWait { node_id: node.node_id.clone(), why }));
        Ok(LeaveProgress {
            status: if leaving.is_some() { "leaving" } else { "staying" }.into(),
            node_id: node.node_id.clone(),
            wg_ip: node.wg_ip.to_string(),
            since: leaving.map(|leaving| rfc3339(leaving.since)),
            waiting_for,
        })
    }

    /// Sends every node its list now. Best effort: the rounds repeat it for those that do not take it.
    pub async fn send_lists(self: &Arc<Self>, agents: &Agents) -> Result<(), ListError> {
        let Some(mesh) = self.mesh.clone() else { return Ok(()) };
        let cluster = self.store(Self::cluster).await?;
        if self.store(|this| this.registry.restored()).await?.is_some() {
            return Ok(());
        }
        let own = self.blocking(move |_| Ok::<_, ListError>(mesh.show()?)).await?;
        let everybody = self.everybody(&own, &cluster)?;
        let nodes = cluster.agents().filter(|node| node.confirmed_at.is_some());
        let lists = nodes.filter_map(|node| Some((node, cluster.list_for(&node.node_id, &everybody).ok()?)));
        let send = |(node, list)| async move {
            visit::prepare(&self.registry, agents, node, &self.visits).await;
            drop(visit::tell(agents, node, &list).await);
        };
        stream::iter(lists).for_each_concurrent(AT_ONCE, send).await;
        Ok(())
    }

    /// The node removes those that left before it from its services first, while it still has a vote; so it must know of them.
    /// Best effort, like the leave command.
    async fn send_last_list(self: &Arc<Self>, agents: &Agents, node: &Node) {
        let node_id = node.node_id.clone();
        let Ok(list) = self.blocking(move |this| this.list_for(&node_id)).await else { return };
        if let Outcome::Failed(error) = visit::tell(agents, node, &list).await {
            tracing::debug!(node_id = node.node_id, %error, "cannot send a leaving node its last peer list");
        }
    }

    async fn hold_back(&self, node: &Node, loss: &Loss) -> FinishError {
        self.held_back.lock().await.insert(node.public_key.clone(), loss.to_string());
        FinishError::LastCopy(loss.to_string())
    }

    /// Lets the node erase itself, and removes peer and row; nothing when somebody else did so already.
    pub async fn finish_leave(self: &Arc<Self>, agents: &Agents, node: &Node) -> Result<(), FinishError> {
        // Again, as the reshare takes time. Outside the lock, so that it never delays a forced leave.
        if let Some(loss) = self.last_copy(agents, node).await? {
            return Err(self.hold_back(node, &loss).await);
        }
        self.held_back.lock().await.remove(&node.public_key);
        let _one_at_a_time = self.finishing.lock().await;
        let id = node.node_id.clone();
        match self.store(move |this| this.registry.leaving()).await?.get(&id) {
            // Whoever revokes it also removes it.
            None | Some(Leaving { how: Leave::Revoked, .. }) => return Ok(()),
            Some(_) => {}
        }
        let enrolled = node.role == Role::Agent;
        if enrolled {
            self.send_last_list(agents, node).await;
            if let Some(loss) = self.command_leave(agents, node).await? {
                return Err(self.hold_back(node, &loss).await);
            }
        }
        let (node_id, public_key) = (node.node_id.clone(), node.public_key.clone());
        self.blocking(move |this| {
            // The peer first: while the row is there it can be tried again. That of a host is not ours.
            if let Some(mesh) = this.mesh.as_ref().filter(|_| enrolled) {
                mesh.remove_peer(&public_key)?;
            }
            this.registry.remove_leaving(&node_id, now())?;
            Ok::<_, FinishError>(())
        })
        .await?;
        tracing::info!(node_id = node.node_id, "removed");
        self.forks_noted.lock().await.remove(&node.public_key);
        self.changed.notify_one();
        // Guardians are told of one that was forced out.
        self.recheck_guardians.notify_one();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authority::Authority;
    use crate::registry::Admissions;
    use orama_protocol::peers::CustodyHolder;

    fn shown(revision: u64, holders: &[u8]) -> Seen {
        let holder = |last: &u8| CustodyHolder {
            node_id: format!("node-10.0.0.{last}"),
            wg_ip: format!("10.0.0.{last}"),
            lost: false,
        };
        let custody = CustodyStatus {
            keeper: "guardians".into(),
            generation: 1,
            begun: 1,
            k: 3,
            n: holders.len() as u8,
            holders: holders.iter().map(holder).collect(),
            state: if holders.contains(&2) { "storing" } else { "settled" }.into(),
            why: None,
            next_try_seconds: None,
            stale: 0,
        };
        Seen::Shown { revision, custody: Some(custody) }
    }

    /// The first of these nodes leaves.
    fn cluster(nodes: Vec<Node>, how: Leave) -> Cluster {
        let leaving = BTreeMap::from([(nodes[0].node_id.clone(), Leaving { since: 0, revision: 7, how })]);
        let (expelled, gone, last) = (vec![], vec![], BTreeMap::new());
        let admissions = Admissions::default();
        Cluster {
            revision: 9,
            nodes,
            leaving,
            expelled,
            gone,
            begins: None,
            authority: Authority::Gateway,
            admissions,
            dismissals: vec![],
            last,
            placements: BTreeMap::new(),
            enrolling: false,
        }
    }

    fn reasons_of(cluster: &Cluster, visits: &BTreeMap<String, Seen>) -> Vec<String> {
        let waits = waiting(&cluster.nodes[0], cluster, visits);
        waits.into_iter().map(|wait| format!("{}: {}", wait.node_id, wait.why)).collect()
    }

    fn reasons(seen: Option<Seen>, told_last: &[u8]) -> Vec<String> {
        let visits = seen.into_iter().map(|seen| ("node-10.0.0.3".to_owned(), seen)).collect();
        let Seen::Shown { custody: Some(custody), .. } = shown(7, told_last) else { panic!("it shows one") };
        let mut cluster = cluster(vec![Node::example(2), Node::example(3)], Leave::Orderly);
        cluster.last.insert("node-10.0.0.3".to_owned(), (0, custody));
        reasons_of(&cluster, &visits)
    }

    #[test]
    fn only_a_node_that_knows_of_the_leave_and_names_others_lets_it_go() {
        assert_eq!(reasons(Some(shown(7, &[3, 4, 5])), &[2]), [""; 0]);
        assert_eq!(reasons(Some(shown(9, &[])), &[2]), [""; 0]);
        for (seen, expected) in [
            (None, "has not been contacted yet"),
            (Some(Seen::Silent("unreachable".into())), "unreachable"),
            (Some(shown(6, &[3, 4, 5])), "does not know of the leave yet"),
            (Some(Seen::Shown { revision: 7, custody: None }), "does not report its guardians"),
            (Some(shown(7, &[2, 4, 5])), "moves its shares: storing"),
        ] {
            assert_eq!(reasons(seen, &[2, 4, 5]), [format!("node-10.0.0.3: {expected}")]);
        }
    }

    #[test]
    fn a_leave_asks_for_a_new_node_when_too_few_guardians_would_stay() {
        let lacks = |nodes: u8, holders: &[u8]| {
            let mut cluster = cluster((2..2 + nodes).map(Node::example).collect(), Leave::Orderly);
            let Seen::Shown { custody: Some(key), .. } = shown(7, holders) else { panic!("it shows one") };
            cluster.last.insert("node-10.0.0.3".to_owned(), (0, key));
            lack_of_guardians(&cluster.nodes[0], &cluster).is_some()
        };
        assert!(lacks(4, &[2, 4, 5]));
        assert!(!lacks(5, &[2, 4, 5]) && !lacks(4, &[]));
    }

    #[test]
    fn nobody_is_waited_for_by_force_or_without_a_guardian() {
        let silent = BTreeMap::new();
        for how in [Leave::Forced, Leave::Revoked] {
            assert_eq!(reasons_of(&cluster(vec![Node::example(2), Node::example(3)], how), &silent), [""; 0]);
        }
        let plain = Node { guardian: false, ..Node::example(2) };
        assert_eq!(reasons_of(&cluster(vec![plain, Node::example(3)], Leave::Orderly), &silent), [""; 0]);
        let enrolling = Node { confirmed_at: None, ..Node::example(3) };
        let others = vec![Node::example(2), enrolling, host()];
        assert_eq!(reasons_of(&cluster(others, Leave::Orderly), &silent), [""; 0]);
    }

    #[test]
    fn in_a_large_cluster_a_node_that_is_down_holds_up_only_the_leave_of_its_committee() {
        let waits = |nodes: u8, committee: &[u8]| {
            let mut cluster = cluster((2..2 + nodes).map(Node::example).collect(), Leave::Orderly);
            let Seen::Shown { custody: Some(key), .. } = shown(7, committee) else { panic!("it shows one") };
            cluster
                .last
                .insert("node-10.0.0.3".to_owned(), (0, CustodyStatus { state: "settled".into(), ..key }));
            let settled = cluster.nodes.iter().map(|node| (node.node_id.clone(), shown(7, &[4, 5, 6])));
            let mut visits: BTreeMap<String, Seen> = settled.collect();
            visits.insert("node-10.0.0.3".to_owned(), Seen::Silent("unreachable".into()));
            reasons_of(&cluster, &visits).len()
        };
        assert_eq!(waits(17, &[4, 5, 6, 7, 8]), 0);
        assert_eq!(waits(17, &[2, 5, 6, 7, 8]), 1);
        assert_eq!(waits(17, &[4, 5, 6, 7]), 1, "too few to spare");
        assert_eq!(waits(16, &[4, 5, 6, 7, 8]), 1, "every guardian may have a share");
    }

    #[test]
    fn a_leader_whose_own_node_was_revoked_sends_lists_without_it() {
        let (mut cluster, own) =
            (cluster(vec![Node::example(3), Node::example(4)], Leave::Orderly), Node::example(2));
        let everybody =
            |it: &Cluster| it.everybody(crate::config::ControlPlane::SelfHosted, own.wg_ip, &own.public_key);
        assert!(everybody(&cluster).is_none(), "it is not adopted");
        cluster.gone.push(own.node_id.clone());
        let peers = everybody(&cluster).unwrap().but("node-10.0.0.3").unwrap();
        assert_eq!(Vec::from_iter(peers.iter().map(|peer| &peer.node_id)), ["node-10.0.0.4"]);
    }

    fn host() -> Node {
        Node { role: Role::Peer, ..Node::example(11) }
    }

    #[test]
    fn a_host_leaves_when_no_key_needs_it_and_none_is_about_to() {
        let seen = |shown: Seen| BTreeMap::from([("node-10.0.0.3".to_owned(), shown)]);
        let mut cluster = cluster(vec![host(), Node::example(3)], Leave::Orderly);
        assert_eq!(reasons_of(&cluster, &BTreeMap::new()), ["node-10.0.0.3: has not been contacted yet"]);
        assert_eq!(
            reasons_of(&cluster, &seen(shown(7, &[11, 4, 5]))),
            ["node-10.0.0.3: moves its shares: settled"]
        );
        // A split over it may be committed after the node was last looked at.
        let Seen::Shown { custody: Some(custody), .. } = shown(7, &[3, 4, 5]) else { panic!("it shows one") };
        let moving = Some(CustodyStatus { state: "reading-back".into(), ..custody });
        let moving = seen(Seen::Shown { revision: 7, custody: moving });
        assert_eq!(reasons_of(&cluster, &moving), ["node-10.0.0.3: moves its shares: reading-back"]);
        let settled = seen(shown(7, &[3, 4, 5]));
        assert_eq!(reasons_of(&cluster, &settled), [""; 0]);
        cluster.enrolling = true;
        assert_eq!(reasons_of(&cluster, &settled).len(), 1);
        cluster.enrolling = false;
        cluster.nodes[1].confirmed_at = None;
        assert_eq!(reasons_of(&cluster, &settled).len(), 1, "its first shares are with hosts");
    }
}

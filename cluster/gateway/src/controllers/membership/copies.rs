//! Whether a node that leaves would take the last copy of any data with it. For cluster pins it asks kubo on each node,
//! since an allocation is no proof of a copy. Making new copies is left to ipfs-cluster.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Error};
use std::net::SocketAddrV4;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use orama_backup::pins::{FORMAT, Pin};
use orama_config::settings::{Document, Settings};
use orama_protocol::agent::Status;
use orama_protocol::statement::Body as _;
use orama_protocol::states::NodePhase;

use super::losses::Kind;
use super::own_data::{self, Loss};
use super::{Membership, last_vote};
use crate::clients::agents::Agents;
use crate::clients::backup::ipfs::Peer;
use crate::clients::backup::{Endpoint, first_of};
use crate::clients::sql::{SqlError, default_if_damaged};
use crate::clients::status;
use crate::registry::{Blocking as _, Leave, Leaving, Node, Role, is_placed, may_run};

/// A node that is silent for longer counts as having no copies.
const PATIENCE: Duration = Duration::from_secs(5);
/// Of one listing. Each takes about 20 bytes of memory.
const PINS_MAX: usize = 2_000_000;

/// The enrolled nodes, and the status of each that answered.
struct Survey {
    nodes: Vec<Node>,
    statuses: Vec<Option<Status>>,
    leaving: BTreeMap<String, Leaving>,
    /// The sequence number that the settings had before the nodes were asked.
    sequence: u64,
}

impl Survey {
    fn status_of(&self, node: &Node) -> Option<&Status> {
        let mut answers = self.nodes.iter().zip(&self.statuses);
        answers.find(|(other, _)| other.node_id == node.node_id)?.1.as_ref()
    }
}

impl Membership {
    /// What would be lost with the node, which must therefore stay for now. Nothing holds back a forced leave, or a
    /// node that was the last when its leave began.
    pub async fn last_copy(self: &Arc<Self>, agents: &Agents, node: &Node) -> Result<Option<Loss>, SqlError> {
        let Some(survey) = self.survey(agents, node).await? else { return Ok(None) };
        if let Some(loss) = self.own_data_of(node, &survey).await? {
            return Ok(Some(loss));
        }
        if let Some(loss) = self.arriving_at(node, &survey).await? {
            return Ok(Some(loss));
        }
        if let Some(loss) = self.last_vote_of(node, &survey).await? {
            return Ok(Some(loss));
        }
        let next =
            "wait until another node has a copy, pin it on more nodes, or force it and lose the content";
        Ok(self.stranded_pin(node, survey).await?.map(|what| Loss { what, next: next.into() }))
    }

    /// Returns the data that only this node has. A node that has begun to leave becomes unreachable when it erases
    /// itself, so its last answer counts from then on.
    async fn own_data_of(self: &Arc<Self>, node: &Node, survey: &Survey) -> Result<Option<Loss>, SqlError> {
        if let Some(own) = survey.status_of(node).filter(|own| own_data::knows_its_data(own)) {
            let (fork, data) = (own_data::fork(own), own_data::lost_with(&node.node_id, own));
            self.note_fork(node, own).await?;
            self.note_loss(node, Kind::OwnData, data.clone()).await?;
            self.note_answer(node, survey.sequence).await?;
            if own.phase != NodePhase::Running {
                return self.reported_loss(node).await;
            }
            // Another leader may have stored a fork that this one never saw.
            self.note_loss(node, Kind::Fork, fork.clone()).await?;
            return Ok(fork.or(data));
        }
        let others = Vec::from_iter(survey.statuses.iter().flatten());
        let known = self.reported_loss(node).await?;
        if !survey.leaving.contains_key(&node.node_id) {
            return Ok(own_data::in_doubt(&node.node_id, &others).or(known));
        }
        let Some(sequence) = self.last_answer(node).await? else {
            return Ok(known.or_else(|| own_data::in_doubt(&node.node_id, &others)));
        };
        let known = known.or_else(|| own_data::without_witness(&others));
        let (revisions, (_, workers)) = (self.settings_since(sequence).await?, self.placement().await?);
        let was_placed =
            |service: &str| revisions.iter().any(|it| is_placed(it, &workers, &node.node_id, service));
        let is_locked = survey.status_of(node).is_some();
        Ok(known.or_else(|| own_data::gained_since_answer(&node.node_id, &others, was_placed, is_locked)))
    }

    /// Returns the data that the settings send to this node, and that its status does not show yet. Once this check has
    /// passed, `statements::homes` refuses further such settings, under the same lock. While the stored settings are
    /// damaged, the gateway accepts none.
    async fn arriving_at(self: &Arc<Self>, node: &Node, survey: &Survey) -> Result<Option<Loss>, SqlError> {
        let stored = self.store(|this| {
            let _alone = this.registry.deciding();
            Ok((default_if_damaged(this.registry.merged_settings())?, this.registry.workers()?))
        });
        let (merged, workers) = stored.await?;
        let settings = merged.document;
        let own = survey.status_of(node).filter(|own| own.own_data.is_some());
        let statuses = own.map_or_else(|| survey.statuses.iter().flatten().collect(), |own| vec![own]);
        let placed = settings.lenient().0;
        let runs = |service: &str| is_placed(&placed, &workers, &node.node_id, service);
        let Some(loss) = own_data::new_home(node, &settings, &statuses, runs) else {
            return Ok(own_data::unfinished_move(node, &settings));
        };
        // The reason is stored, since the node may take the data and go down before its status shows that.
        self.note_loss(node, Kind::OwnData, Some(loss.clone())).await?;
        Ok(Some(loss))
    }

    /// Returns the service that would have no replica or no voter left. A replica may not have all of its data yet.
    async fn last_vote_of(self: &Arc<Self>, node: &Node, survey: &Survey) -> Result<Option<Loss>, SqlError> {
        // In the oldest clusters each node keeps its own data.
        if self.store(|this| this.registry.begins()).await?.is_none() {
            return Ok(None);
        }
        let (settings, workers) = self.placement().await?;
        let members = survey.nodes.iter().zip(&survey.statuses).map(|(other, status)| last_vote::Member {
            node_id: &other.node_id,
            status: status.as_ref(),
            replicas: status.as_ref().map_or(&[], |it| &it.replicas),
            is_leaving: survey.leaving.contains_key(&other.node_id),
            is_worker: workers.contains(&other.node_id),
        });
        let leave = last_vote::Leave {
            node_id: &node.node_id,
            members: members.collect(),
            may_run: |node_id: &str, service: &str| may_run(&settings, &workers, node_id, service),
        };
        if !survey.leaving.contains_key(&node.node_id) {
            return Ok(leave.last_votes().first().map(|service| leave.loss(service, false)));
        }
        let held = self.note_last_votes(node, leave.last_votes()).await?;
        let service = held.iter().find(|service| !leave.is_handed_over(service));
        Ok(service.map(|service| leave.loss(service, true)))
    }

    /// Returns the settings and the workers, which together say where a service may run.
    async fn placement(self: &Arc<Self>) -> Result<(Settings, BTreeSet<String>), SqlError> {
        self.store(|this| Ok((default_if_damaged(this.registry.settings())?, this.registry.workers()?))).await
    }

    /// As [`Self::last_copy`], for a node that keeps its disk but stops storing pins.
    pub async fn last_pin(
        self: &Arc<Self>,
        agents: &Agents,
        node: &Node,
    ) -> Result<Option<String>, SqlError> {
        let Some(survey) = self.survey(agents, node).await? else { return Ok(None) };
        self.stranded_pin(node, survey).await
    }

    /// As [`Self::last_copy`], but only for unshared data and forks, which takes at most [`PATIENCE`].
    pub(super) async fn last_own_data(
        self: &Arc<Self>,
        agents: &Agents,
        node: &Node,
    ) -> Result<Option<Loss>, SqlError> {
        let Some(survey) = self.survey(agents, node).await? else { return Ok(None) };
        self.own_data_of(node, &survey).await
    }

    /// Returns whether [`Self::last_copy`] applies to the node.
    pub(super) async fn can_be_held_back(self: &Arc<Self>, node: &Node) -> Result<bool, SqlError> {
        Ok(self.empty_survey(node).await?.is_some())
    }

    async fn survey(self: &Arc<Self>, agents: &Agents, node: &Node) -> Result<Option<Survey>, SqlError> {
        let Some(survey) = self.empty_survey(node).await? else { return Ok(None) };
        let statuses = join_all(survey.nodes.iter().map(|it| status::agent(agents, it, PATIENCE))).await;
        Ok(Some(Survey { statuses: statuses.into_iter().map(Result::ok).collect(), ..survey }))
    }

    pub(super) async fn enrolled_and_leaving(
        self: &Arc<Self>,
    ) -> Result<(Vec<Node>, BTreeMap<String, Leaving>), SqlError> {
        let (mut nodes, leaving) =
            self.store(|this| Ok((this.registry.nodes()?, this.registry.leaving()?))).await?;
        nodes.retain(|other| other.role == Role::Agent && other.confirmed_at.is_some());
        Ok((nodes, leaving))
    }

    /// Returns a survey without statuses, or `None` if nothing can hold the node back.
    async fn empty_survey(self: &Arc<Self>, node: &Node) -> Result<Option<Survey>, SqlError> {
        let (nodes, leaving) = self.enrolled_and_leaving().await?;
        let is_forced = leaving.get(&node.node_id).is_some_and(|it| it.how != Leave::Orderly);
        if is_forced || nodes.iter().all(|other| other.node_id != node.node_id) {
            return Ok(None);
        }
        // The others may be forced out while a leave waits, which gives up none of this node's data.
        if nodes.len() < 2 && (!leaving.contains_key(&node.node_id) || self.began_as_last(node).await?) {
            return Ok(None);
        }
        let settings = self.store(|this| default_if_damaged(this.registry.statement(Document::KIND))).await?;
        Ok(Some(Survey {
            nodes,
            statuses: Vec::new(),
            leaving,
            sequence: settings.map_or(0, |it| it.sequence),
        }))
    }

    async fn stranded_pin(self: &Arc<Self>, node: &Node, survey: Survey) -> Result<Option<String>, SqlError> {
        let Survey { nodes, statuses, leaving, .. } = survey;
        let (settings, workers) = self.placement().await?;
        let runs = |node: &Node, name: &str| may_run(&settings, &workers, &node.node_id, name);
        let declared = nodes.iter().zip(&statuses).find_map(|(other, status)| {
            let mut services = status.as_ref()?.services.iter().filter(|(name, _)| runs(other, name));
            services.find_map(|(name, service)| {
                let backup = service.backup.as_ref().filter(|it| it.format == FORMAT)?;
                Some((name, backup.port, backup.content_port?))
            })
        });
        let Some((name, port, content_port)) = declared.filter(|(name, ..)| runs(node, name)) else {
            return Ok(None);
        };

        let (mut own, mut others) = (None, Vec::new());
        for (other, _) in
            nodes.iter().zip(&statuses).filter(|(other, status)| status.is_some() && runs(other, name))
        {
            let at = |port| {
                Endpoint::new(self.overlay.address, SocketAddrV4::new(other.wg_ip, port))
                    .with_patience(PATIENCE)
            };
            let peer = Peer { cluster: at(port), kubo: at(content_port) };
            if other.node_id == node.node_id {
                own = Some(peer);
            } else if outlasts(&other.node_id, &node.node_id, &leaving) {
                others.push(peer);
            }
        }
        self.store(move |_| {
            Ok(stranded(own.as_ref(), &others).unwrap_or_else(|error| {
                Some(format!("may have the only copy of a pin: cannot list the pins: {error}"))
            }))
        })
        .await
    }
}

/// Of two nodes that leave, the earlier may rely on the later, so that they neither both go nor wait for each other.
fn outlasts(other: &str, node: &str, leaving: &BTreeMap<String, Leaving>) -> bool {
    match (leaving.get(other), leaving.get(node)) {
        (None, _) => true,
        (Some(_), None) => false,
        (Some(its), Some(own)) => its.how == Leave::Orderly && (its.revision, other) > (own.revision, node),
    }
}

/// Names a pin that none of `others` has. `own` is the node that leaves, if it answers. Blocks.
fn stranded(own: Option<&Peer>, others: &[Peer]) -> io::Result<Option<String>> {
    let hasher = RandomState::new();
    let key = |cid: &str, direct: bool| hasher.hash_one((cid, direct));
    let (source, mut missing) = first_of(own.into_iter().chain(others), |peer| {
        let mut all = HashSet::new();
        peer.cluster_pins(&mut bounded(|pin| {
            all.insert(key(&pin.cid, pin.direct));
        }))?;
        Ok((peer, all))
    })?;
    for peer in others {
        if missing.is_empty() {
            break;
        }
        let listed = peer.local_pins(&mut bounded(|pin| {
            // A recursive pin also keeps the block of a direct one.
            missing.remove(&key(&pin.cid, true));
            missing.remove(&key(&pin.cid, pin.direct));
        }));
        if let Err(error) = listed {
            tracing::debug!(%error, "cannot list the pins of a node");
        }
    }
    let (count, mut found) = (missing.len(), None);
    if count > 0 {
        source.cluster_pins(&mut bounded(|pin| {
            let is_stranded = found.is_none()
                && missing.contains(&key(&pin.cid, pin.direct))
                && own.is_none_or(|own| may_have(own, &pin));
            if is_stranded {
                found = Some(pin.cid);
            }
        }))?;
    }
    Ok(found
        .map(|cid| format!("may have the only copy of {cid:.100} (pins that no other node has: {count})")))
}

/// A pin whose content no node ever had must not hold up every leave.
fn may_have(peer: &Peer, pin: &Pin) -> bool {
    let root = Pin { cid: pin.cid.clone(), direct: true, ..Pin::default() };
    !peer.export(&root).is_err_and(|error| error.to_string().contains("not found locally"))
}

fn bounded(mut each: impl FnMut(Pin)) -> impl FnMut(Pin) -> io::Result<()> {
    let mut left = PINS_MAX;
    move |pin| {
        left = left.checked_sub(1).ok_or_else(|| Error::other(format!("there are over {PINS_MAX}")))?;
        each(pin);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_two_nodes_that_leave_only_one_relies_on_the_other() {
        let leaving = [("a", 8, Leave::Orderly), ("b", 7, Leave::Orderly), ("forced", 9, Leave::Forced)]
            .map(|(id, revision, how)| (id.to_owned(), Leaving { since: 0, revision, how }));
        let leaving = BTreeMap::from(leaving);
        let relied_on = |node| {
            let others = ["a", "b", "forced", "stays"].into_iter();
            Vec::from_iter(others.filter(|other| outlasts(other, node, &leaving)))
        };
        assert_eq!(relied_on("b"), ["a", "stays"]);
        assert_eq!(relied_on("a"), ["stays"]);
        assert_eq!(relied_on("new"), ["stays"]);
    }
}

//! Asks the other nodes for the progress of their trials.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use futures_util::future::join_all;
use orama_protocol::routes::{PROFILE, SETTINGS};
use orama_protocol::statement::Progress;
use orama_protocol::trials::PeerState;

use super::turn::Peer;
use crate::shared::facts::{Facts, KeyReports, LocalNode};
use crate::shared::peers::request;

/// The timeout for all requests to one node in a poll, so that a slow node cannot make the others' replies
/// stale.
const POLL_LIMIT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub enum Answer<T = PeerState> {
    Silent,
    /// The peer does not have the service.
    Absent,
    At(T),
}

/// Queries the other nodes about their trials.
pub trait Peers {
    /// Returns the other nodes' addresses, or `None` until they are known.
    fn others(&self) -> Option<Vec<Ipv4Addr>>;
    fn ask(&self, node: Ipv4Addr, service: &str) -> impl Future<Output = Answer>;
    /// Asks a node for its network's progress. `At(None)` means that it has not read its settings yet.
    fn ask_network(&self, _node: Ipv4Addr) -> impl Future<Output = Answer<Option<Progress>>> {
        async { Answer::Absent }
    }
}

pub struct MeshPeers {
    keys: KeyReports,
    node: LocalNode,
}

impl From<&Facts> for MeshPeers {
    fn from(facts: &Facts) -> Self {
        Self { keys: facts.keys.clone(), node: facts.node.clone() }
    }
}

impl Peers for MeshPeers {
    fn others(&self) -> Option<Vec<Ipv4Addr>> {
        // Until the custody actor has read the header, this node knows no others and would assume that it
        // goes first.
        self.keys.custody()?;
        let node = self.node.get();
        let stay = node.members.iter().filter(|it| it.is_node && !node.departed.contains_key(&it.node_id));
        Some(stay.map(|member| member.wg_ip).collect())
    }

    async fn ask(&self, node: Ipv4Addr, service: &str) -> Answer {
        Answer::of(request(node, PROFILE).of(service).send().await.ok())
    }

    async fn ask_network(&self, node: Ipv4Addr) -> Answer<Option<Progress>> {
        Answer::of(request(node, SETTINGS).send().await.ok())
    }
}

impl<T> Answer<T> {
    fn of(reply: Option<Option<T>>) -> Self {
        reply.map_or(Self::Silent, |body| body.map_or(Self::Absent, Self::At))
    }

    fn reply(self) -> Option<Option<T>> {
        match self {
            Self::Silent => None,
            Self::Absent => Some(None),
            Self::At(body) => Some(Some(body)),
        }
    }
}

/// Asks all nodes in parallel about their network and these services, with one request at a time per node.
pub(super) async fn poll(
    peers: &impl Peers,
    services: &[String],
) -> Option<BTreeMap<Ipv4Addr, Option<Peer>>> {
    let ask = async |node| {
        let mut peer = Peer { network: peers.ask_network(node).await.reply()?.flatten(), ..Peer::default() };
        for service in services {
            peer.services
                .extend(peers.ask(node, service).await.reply()?.map(|state| (service.clone(), state)));
        }
        Some(peer)
    };
    let in_time = async |node| (node, tokio::time::timeout(POLL_LIMIT, ask(node)).await.ok().flatten());
    Some(join_all(peers.others()?.into_iter().map(in_time)).await.into_iter().collect())
}

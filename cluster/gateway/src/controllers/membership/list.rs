//! The peer list that each node is sent. Pure.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use orama_protocol::peers::{PEERS_MAX, Peer};

use crate::registry::{Node, Role};

/// This host as the nodes see it.
#[derive(Clone, Debug)]
pub struct OwnHost {
    pub address: Ipv4Addr,
    pub public_key: String,
    /// `ip:port`.
    pub endpoint: String,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the cluster has {0} hosts, and a peer list holds at most {PEERS_MAX}: remove some")]
pub struct TooMany(usize);

/// Everybody in the cluster, by address.
#[derive(Clone, Debug)]
pub struct Everybody(Vec<Peer>);

impl Everybody {
    /// Nodes that are still enrolling are among them: they store their first shares with the others' guardians.
    /// `own` is `None` on a node that was removed.
    pub fn new(nodes: &[Node], leaving: &BTreeSet<String>, own: Option<&OwnHost>) -> Self {
        let mut hosts: Vec<(Ipv4Addr, Peer)> =
            nodes.iter().map(|node| (node.wg_ip, peer(node, leaving.contains(&node.node_id), own))).collect();
        if let Some(own) = own.filter(|own| hosts.iter().all(|(address, _)| *address != own.address)) {
            let host = Peer {
                node_id: orama_protocol::node_id(own.address),
                wg_ip: own.address.to_string(),
                public_key: own.public_key.clone(),
                endpoint: Some(own.endpoint.clone()),
                guardian: false,
                leaving: false,
                node: false,
                admission: None,
            };
            hosts.push((own.address, host));
        }
        hosts.sort_by_key(|(address, _)| *address);
        Self(hosts.into_iter().map(|(_, peer)| peer).collect())
    }

    pub fn but(&self, node_id: &str) -> Result<Vec<Peer>, TooMany> {
        let peers: Vec<Peer> = self.0.iter().filter(|peer| peer.node_id != node_id).cloned().collect();
        if peers.len() > PEERS_MAX {
            return Err(TooMany(self.0.len()));
        }
        Ok(peers)
    }
}

fn peer(node: &Node, leaving: bool, own: Option<&OwnHost>) -> Peer {
    Peer {
        node_id: node.node_id.clone(),
        wg_ip: node.wg_ip.to_string(),
        public_key: node.public_key.clone(),
        // Whatever was written down for addresses behind our own key, this is where we listen.
        endpoint: Some(match own {
            Some(own) if node.public_key == own.public_key => own.endpoint.clone(),
            Some(_) | None => format!("{}:{}", node.public_ip, node.wg_port),
        }),
        guardian: node.keeps_shares(),
        leaving,
        node: node.role == Role::Agent,
        admission: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(last: u8, role: Role, guardian: bool) -> Node {
        Node { role, guardian, ..Node::example(last) }
    }

    fn own() -> OwnHost {
        OwnHost {
            address: Ipv4Addr::new(10, 0, 0, 1),
            public_key: "own".into(),
            endpoint: "192.0.2.1:51821".into(),
        }
    }

    #[test]
    fn everybody_but_the_node_itself_with_roles() {
        let behind = Node { public_key: "own".into(), ..node(11, Role::Peer, true) };
        let enrolling = Node { confirmed_at: None, ..node(4, Role::Agent, true) };
        let nodes = [behind, node(2, Role::Agent, true), node(3, Role::Agent, false), enrolling];
        let leaving = BTreeSet::from(["node-10.0.0.3".to_owned()]);
        let peers = Everybody::new(&nodes, &leaving, Some(&own())).but("node-10.0.0.2").unwrap();
        let shown: Vec<_> = peers
            .iter()
            .map(|peer| {
                (peer.wg_ip.as_str(), peer.endpoint.as_deref(), peer.guardian, peer.leaving, peer.node)
            })
            .collect();
        assert_eq!(
            shown,
            [
                ("10.0.0.1", Some("192.0.2.1:51821"), false, false, false),
                ("10.0.0.3", Some("192.0.2.3:51820"), false, true, true),
                ("10.0.0.4", Some("192.0.2.4:51820"), false, false, true),
                ("10.0.0.11", Some("192.0.2.1:51821"), true, false, false),
            ]
        );
    }

    #[test]
    fn the_gateway_host_is_listed_once_also_when_it_was_added_as_peer() {
        let nodes = [node(1, Role::Peer, true)];
        let peers = Everybody::new(&nodes, &BTreeSet::new(), Some(&own())).but("x").unwrap();
        assert_eq!((peers.len(), peers[0].guardian), (1, true));
    }

    #[test]
    fn a_list_never_exceeds_what_a_node_takes() {
        let nodes: Vec<Node> = (1..=251).map(|last| node(last, Role::Agent, false)).collect();
        let all = Everybody::new(&nodes, &BTreeSet::new(), Some(&own()));
        assert_eq!(all.but("node-10.0.0.7").unwrap().len(), PEERS_MAX);
        assert_eq!(all.but("somebody else"), Err(TooMany(251)));
    }
}

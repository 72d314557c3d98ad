//! Notices that a node of a self-hosted cluster has a new public address. Most other nodes must hear it there, so one
//! that lies, or that sees it through an address translator, changes nothing. Pure.

use std::collections::BTreeMap;
use std::net::{SocketAddr, SocketAddrV4};

use orama_protocol::agent::WireguardStatus;
use orama_protocol::peers::Endpoints;

use crate::registry::{Node, Role};

/// Where each node heard its peers at its last visit, by node id.
#[derive(Default)]
pub struct Witnesses(BTreeMap<String, Endpoints>);

impl Witnesses {
    /// None: the node did not answer.
    pub fn record(&mut self, node_id: &str, interface: Option<&WireguardStatus>) {
        match interface {
            Some(interface) => self.0.insert(node_id.to_owned(), Endpoints::heard_by(interface)),
            None => self.0.remove(node_id),
        };
    }

    /// The ids and new endpoints of those that have moved.
    pub fn moved(&mut self, nodes: &[Node]) -> Vec<(String, SocketAddrV4)> {
        let agents = || nodes.iter().filter(|node| node.role == Role::Agent);
        self.0.retain(|node_id, _| agents().any(|node| node.node_id == *node_id));
        let others = agents().count().saturating_sub(1);
        let moved = agents().filter_map(|node| {
            let recorded = format!("{}:{}", node.public_ip, node.wg_port);
            let mut votes: BTreeMap<SocketAddrV4, usize> = BTreeMap::new();
            for (_, heard) in self.0.iter().filter(|(witness, _)| **witness != node.node_id) {
                if let Some(SocketAddr::V4(endpoint)) = heard.moved(&node.public_key, &recorded) {
                    *votes.entry(endpoint).or_default() += 1;
                }
            }
            let (endpoint, _) = votes.into_iter().find(|(_, count)| 2 * count > others)?;
            Some((node.node_id.clone(), endpoint))
        });
        moved.collect()
    }
}

#[cfg(test)]
mod tests {
    use orama_protocol::agent::WireguardPeerStatus;

    use super::*;

    #[test]
    fn a_node_has_moved_when_most_others_hear_it_at_the_same_new_address() {
        let nodes: Vec<Node> =
            (1..=5).map(|last| Node { role: Role::Agent, ..Node::example(last) }).collect();
        let mut witnesses = Witnesses::default();
        let mut after = |witness: usize, endpoint: &str, seconds| {
            let peer = WireguardPeerStatus {
                public_key: nodes[0].public_key.clone(),
                endpoint: Some(endpoint.into()),
                allowed_ips: vec![],
                last_handshake_seconds: Some(seconds),
                rx_bytes: 0,
                tx_bytes: 0,
            };
            let interface =
                WireguardStatus { address: String::new(), public_key: String::new(), peers: vec![peer] };
            witnesses.record(&nodes[witness].node_id, Some(&interface));
            witnesses.moved(&nodes)
        };
        for (witness, endpoint, seconds) in [
            (0, "203.0.113.1:51820", 1),
            (1, "203.0.113.1:51820", 1),
            (2, "203.0.113.1:40000", 1),
            (3, "203.0.113.2:51820", 1),
            (4, "203.0.113.1:51820", 180),
        ] {
            assert_eq!(after(witness, endpoint, seconds), [], "after witness {witness}");
        }
        let moved = (nodes[0].node_id.clone(), "203.0.113.1:51820".parse().unwrap());
        assert_eq!(after(4, "203.0.113.1:51820", 1), [moved]);
    }
}

//! Endpoints for nodes that cannot reach each other. After a power outage all may have new public addresses,
//! but each contacts this gateway, whose WireGuard interface records from where. Pure.

use std::collections::BTreeMap;

use orama_protocol::agent::WireguardStatus;
use orama_protocol::peers::{PeerEndpoint, SILENT_SECONDS};

use super::seen::Seen;
use crate::clients::mesh::OwnInterface;
use crate::registry::{Node, Role};

/// By public key: the endpoint from which the peer calls this host, and the one that was written down for it.
pub struct Whereabouts(BTreeMap<String, [String; 2]>);

impl Whereabouts {
    /// Of nodes that this host reaches, as others are silent for everybody, and of all hosts: they have no agent to ask.
    pub fn new(own: &OwnInterface, nodes: &[Node], visits: &BTreeMap<String, Seen>) -> Self {
        let places = nodes.iter().filter_map(|node| {
            let written = format!("{}:{}", node.public_ip, node.wg_port);
            let peer = own.peers.iter().find(|peer| peer.public_key == node.public_key);
            let called = peer.and_then(|peer| peer.endpoint.clone());
            let reached = matches!(visits.get(&node.node_id), Some(Seen::Shown { .. }));
            let called = match node.role {
                Role::Agent => called.filter(|_| reached)?,
                Role::Peer => called.unwrap_or_else(|| written.clone()),
            };
            Some((node.public_key.clone(), [called, written]))
        });
        // Whoever asks us hears us.
        Self(places.filter(|(key, _)| *key != own.public_key).collect())
    }

    /// What may help a node with this interface. Both places in turn: behind an address translator only one is right for
    /// others, and it is not known which.
    pub fn missing_in(&self, interface: &WireguardStatus) -> Vec<PeerEndpoint> {
        let silent = interface
            .peers
            .iter()
            .filter(|peer| peer.last_handshake_seconds.is_none_or(|seconds| seconds >= SILENT_SECONDS));
        let elsewhere = silent.filter_map(|peer| {
            let [called, written] = self.0.get(&peer.public_key)?;
            let other = if peer.endpoint.as_ref() == Some(called) { written } else { called };
            let news = peer.endpoint.as_ref() != Some(other);
            news.then(|| PeerEndpoint { public_key: peer.public_key.clone(), endpoint: other.clone() })
        });
        elsewhere.collect()
    }
}

#[cfg(test)]
mod tests {
    use orama_protocol::agent::WireguardPeerStatus;
    use orama_protocol::mesh_control::MeshPeer;

    use super::*;

    fn node(key: &str, role: Role) -> Node {
        Node { node_id: key.into(), public_key: key.into(), role, ..Node::example(1) }
    }

    #[test]
    fn only_silent_peers_whose_place_is_known_are_named_and_both_places_in_turn() {
        let peer = |key: &str, endpoint: &str| MeshPeer {
            public_key: key.into(),
            endpoint: Some(endpoint.into()),
            allowed_ips: vec![],
            keepalive_seconds: 25,
        };
        let peers = vec![peer("moved", "203.0.113.1:9"), peer("dead", "203.0.113.2:9")];
        let own = OwnInterface { public_key: "own".into(), addresses: vec![], peers };
        let nodes = [
            node("moved", Role::Agent),
            node("dead", Role::Agent),
            node("host", Role::Peer),
            node("own", Role::Peer),
        ];
        let visits = BTreeMap::from([
            ("moved".to_owned(), Seen::Shown { revision: 1, custody: None }),
            ("dead".to_owned(), Seen::Silent("no answer".into())),
        ]);
        let places = Whereabouts::new(&own, &nodes, &visits);
        let told = |key: &str, endpoint: &str, last_handshake_seconds| {
            let peer = WireguardPeerStatus {
                public_key: key.into(),
                endpoint: Some(endpoint.into()),
                allowed_ips: vec![],
                last_handshake_seconds,
                rx_bytes: 0,
                tx_bytes: 0,
            };
            let interface =
                WireguardStatus { address: String::new(), public_key: String::new(), peers: vec![peer] };
            places.missing_in(&interface).pop().map(|peer| peer.endpoint)
        };
        let (former, called, written) = ("198.51.100.1:1", "203.0.113.1:9", "192.0.2.1:51820");
        assert_eq!(told("moved", former, None).as_deref(), Some(called));
        assert_eq!(told("moved", called, Some(180)).as_deref(), Some(written));
        assert_eq!(told("moved", former, Some(179)), None, "it is heard");
        assert_eq!(told("dead", former, None), None);
        assert_eq!(told("host", former, None).as_deref(), Some(written), "where `peer move` says it is");
        assert_eq!(told("host", written, None), None);
        assert_eq!(told("own", former, None), None);
    }
}

//! Configures a machine's WireGuard interface in the kernel's model, by the rules of Linux.

use std::collections::BTreeMap;

use ipnet::Ipv4Net;
use orama_protocol::GUARDIAN_PORT;
use orama_sim_kernel::{Call, Limit, Mesh};

use super::Machine;
use crate::calls::{MeshRequest, Peer, Traffic, reply};

impl Machine {
    pub(super) fn answer_mesh(&self, call: Call, request: MeshRequest) {
        let mut boot = self.0.boot.borrow_mut();
        let read = self.0.host.mesh(|mesh| {
            match request {
                MeshRequest::Up { key, addresses, port, peers } => {
                    // Sessions survive, unless the key changes.
                    let mut kept =
                        mesh.take().filter(|old| old.key == key).map(|old| old.peers).unwrap_or_default();
                    kept.retain(|key, _| peers.iter().any(|peer| peer.key == *key));
                    let mesh =
                        mesh.insert(Mesh { key, addresses, port, peers: kept, limits: boot.limits.clone() });
                    peers.into_iter().for_each(|peer| set_peer(mesh, peer));
                }
                MeshRequest::SetPeer(peer) => set_peer(mesh.as_mut()?, peer),
                MeshRequest::RemovePeer(key) => drop(mesh.as_mut()?.peers.remove(&key)),
                MeshRequest::Restrict(peers) => {
                    let limit = |only| {
                        if only { Limit::OnlyTcp(GUARDIAN_PORT) } else { Limit::NotTcp(GUARDIAN_PORT) }
                    };
                    boot.limits =
                        BTreeMap::from_iter(peers.into_iter().map(|(peer, only)| (peer, limit(only))));
                    mesh.as_mut()?.limits = boot.limits.clone();
                }
                MeshRequest::Read => {
                    return Some(mesh.as_ref()?.peers.iter().map(status).collect::<Vec<_>>());
                }
            }
            None
        });
        drop(boot);
        reply(call, read);
    }
}

fn set_peer(mesh: &mut Mesh, peer: Peer) {
    if peer.key == mesh.key {
        return;
    }
    let allowed: Vec<_> =
        peer.allowed.iter().map(|network| (network.network(), network.prefix_len())).collect();
    // An allowed network belongs to the peer that got it last.
    mesh.peers.values_mut().for_each(|other| other.allowed.retain(|network| !allowed.contains(network)));
    let entry =
        mesh.peers.entry(peer.key).or_insert_with(|| orama_sim_kernel::Peer::new(None, Vec::new(), 0));
    entry.endpoint = peer.endpoint.or(entry.endpoint);
    (entry.allowed, entry.keepalive_seconds) = (allowed, peer.keepalive_seconds);
}

fn status((key, peer): (&[u8; 32], &orama_sim_kernel::Peer)) -> (Peer, Traffic) {
    let mut allowed: Vec<_> =
        peer.allowed.iter().map(|(address, bits)| Ipv4Net::new_assert(*address, *bits)).collect();
    allowed.sort();
    (
        Peer { key: *key, endpoint: peer.endpoint, allowed, keepalive_seconds: peer.keepalive_seconds },
        Traffic { last_handshake: peer.last_handshake, rx_bytes: peer.rx_bytes, tx_bytes: peer.tx_bytes },
    )
}

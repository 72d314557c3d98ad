//! The gateway's WireGuard interface follows the store while the gateway runs, and what it knows of endpoints helps nodes
//! whose addresses changed in a power loss.

use crate::harness::member::{Member, split};
use crate::harness::node::AGENT_TOKEN;
use crate::harness::{Gateway, eventually, public_key};
use orama_protocol::agent::{WireguardPeerStatus, WireguardStatus};
use orama_protocol::mesh_control::MeshPeer;
use orama_protocol::peers::CustodyStatus;

const NODES: [u8; 3] = [5, 6, 7];

async fn cluster() -> (Gateway, Vec<Member>) {
    let mut gateway = Gateway::start().await;
    gateway.stop().await;
    let mut members = vec![];
    for last in NODES {
        gateway.add_node(last, AGENT_TOKEN);
        members.push(Member::start(gateway.overlay(last), gateway.config.agent.port).await);
    }
    (gateway, members)
}

#[actix_web::test]
async fn an_interface_that_was_made_anew_gets_its_peers_back_and_a_peer_that_moved_is_left_alone() {
    let (mut gateway, members) = cluster().await;
    // So that it is looked at every two seconds.
    let holders = [11, 12, 13].map(|last| gateway.overlay(last));
    members[0].custody(CustodyStatus { state: "storing".into(), ..split(3, &holders) });
    gateway.run().await;
    let mut peers = eventually("the peers are set", async || {
        Some(gateway.mesh.peers()).filter(|peers| peers.len() == NODES.len())
    })
    .await;
    // `orama mesh serve` was restarted, and one node has called already, from another address.
    gateway.mesh.forget();
    peers[0].endpoint = Some("198.51.100.9:40000".into());
    gateway.mesh.insert(peers[0].clone());
    eventually("they are set again", async || (gateway.mesh.peers() == peers).then_some(())).await;
    gateway.stop().await;
}

/// Where a node is since the power came back.
fn now_at(last: u8) -> String {
    format!("198.51.100.{last}:51820")
}

/// What a node's interface says: its peers are where the header says, and where that is wrong nobody answers.
fn interface(gateway: &Gateway, known: &[(u8, String, bool)]) -> WireguardStatus {
    let peer = |(last, endpoint, heard): &(u8, String, bool)| WireguardPeerStatus {
        public_key: public_key(*last),
        endpoint: Some(endpoint.clone()),
        allowed_ips: vec![format!("{}/32", gateway.overlay(*last))],
        last_handshake_seconds: heard.then_some(7),
        rx_bytes: 0,
        tx_bytes: 0,
    };
    let peers = known.iter().map(peer).collect();
    WireguardStatus { address: String::new(), public_key: String::new(), peers }
}

#[actix_web::test]
async fn nodes_whose_addresses_all_changed_while_they_were_off_find_each_other() {
    let (mut gateway, members) = cluster().await;
    // Each knows the others' former addresses, and calls the gateway, which has not moved.
    let former = |last: u8| (last, format!("192.0.2.{last}:51820"), false);
    let mut known =
        NODES.map(|own| NODES.into_iter().filter(|last| *last != own).map(former).collect::<Vec<_>>());
    for (index, last) in NODES.into_iter().enumerate() {
        members[index].is_locked(Some(interface(&gateway, &known[index])));
        gateway.mesh.insert(MeshPeer {
            public_key: public_key(last),
            endpoint: Some(now_at(last)),
            allowed_ips: vec![format!("{}/32", gateway.overlay(last))],
            keepalive_seconds: 25,
        });
    }
    gateway.run().await;
    eventually("everybody hears everybody", || {
        for (index, own) in NODES.into_iter().enumerate() {
            for told in members[index].endpoints() {
                let peer =
                    known[index].iter_mut().find(|(last, ..)| public_key(*last) == told.public_key).unwrap();
                if peer.2 {
                    // As the real one: it hears the peer by now, from where that speaks.
                    continue;
                }
                peer.1 = told.endpoint;
                if peer.1 == now_at(peer.0) {
                    peer.2 = true;
                    // Who is called learns from where.
                    let last = peer.0;
                    let other = NODES.iter().position(|other| *other == last).unwrap();
                    let back = known[other].iter_mut().find(|(last, ..)| *last == own).unwrap();
                    (back.1, back.2) = (now_at(own), true);
                }
            }
        }
        for (index, member) in members.iter().enumerate() {
            member.is_locked(Some(interface(&gateway, &known[index])));
        }
        std::future::ready(known.iter().flatten().all(|(_, _, heard)| *heard).then_some(()))
    })
    .await;
    assert!(members.iter().all(|member| member.lists().is_empty()), "a locked node takes no list");
    gateway.stop().await;
}

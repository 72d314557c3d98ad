//! What a revocation reports of each node, and peers that nodes have and the registry does not know.

use orama_protocol::mesh_control::MeshPeer;
use orama_wallet::SecretKey;
use serde_json::{Value, json};

use super::{id, told, told_eventually_above, two_rounds};
use crate::harness::member::Member;
use crate::harness::{Gateway, eventually, public_key};

/// Without guardians, so that only the nodes decide a revocation.
async fn cluster(lasts: &[u8]) -> (Gateway, Vec<Member>) {
    let (gateway, members) = super::cluster(lasts).await;
    gateway.sql("DELETE FROM wireguard_peers WHERE role = 'peer'");
    (gateway, members)
}

async fn revoke(gateway: &Gateway, last: u8) -> (u16, Value) {
    let (status, body) = gateway.post("/v1/node/revoke", json!({ "node_id": id(gateway, last) })).await;
    (status.as_u16(), body)
}

async fn alarm(gateway: &Gateway) -> Option<String> {
    let mut alarms = gateway.report().await.cluster_alarms.into_iter();
    alarms.find(|alarm| alarm.name == "unknown-peer").map(|alarm| alarm.text)
}

#[actix_web::test]
async fn a_node_with_a_forged_revision_drops_a_revoked_node_and_takes_later_lists() {
    let (mut gateway, members) = cluster(&[5, 6, 7]).await;
    gateway.run().await;
    let revision = told(&gateway, &members[1]).await.revision;
    // Far ahead, and the very revision that the revocation will have.
    for (member, forged) in members.iter().zip([revision + 23 * 3600, revision + 1]) {
        member.knows(forged);
        member.has_peer(gateway.overlay(7), &public_key(7));
    }
    // So it believes the forged revision.
    members[0].has_clock_ahead(24 * 3600);
    let (status, body) = revoke(&gateway, 7).await;
    assert_eq!(status, 200, "{body}");
    assert_eq!([members[0].peers(), members[1].peers()], [0, 0]);

    let new = gateway.add_node(8, "token");
    gateway.stop().await;
    gateway.run().await;
    let names_it = async || members[0].last_list()?.peers.into_iter().find(|peer| peer.node_id == new);
    eventually("a later list arrives", names_it).await;
    let own = gateway.registry().peers_revision().unwrap();
    assert!(own < revision + 3600, "the forged revision raised the registry's to {own}");
}

#[actix_web::test]
async fn a_revocation_fails_while_a_reachable_node_keeps_the_peer_and_names_unreachable_ones() {
    let (mut gateway, members) = cluster(&[5, 6, 7, 8]).await;
    members[0].refuses_lists(true);
    members[1].stop().await;
    for member in &members[..3] {
        member.has_peer(gateway.overlay(8), &public_key(8));
    }
    gateway.run().await;
    let (status, body) = revoke(&gateway, 8).await;
    let names = |last| body.to_string().contains(&id(&gateway, last));
    assert!(status == 409 && names(5) && names(6) && !names(7), "{status} {body}");
    assert_eq!(members[2].peers(), 0);

    members[0].refuses_lists(false);
    let (status, body) = revoke(&gateway, 8).await;
    assert_eq!((status, &body["status"], members[0].peers()), (200, &json!("revoked"), 0), "{body}");
    let unreachable = body["unreachable"].as_array().unwrap();
    assert_eq!(Vec::from_iter(unreachable.iter().map(|it| &it["node_id"])), [&json!(id(&gateway, 6))]);
}

#[actix_web::test]
async fn a_peer_that_the_registry_does_not_know_is_an_alarm_and_can_be_revoked() {
    let (mut gateway, members) = cluster(&[5, 6]).await;
    let wallet = SecretKey::from_bytes(&[7; 32]).unwrap();
    for (name, value) in [("cluster", public_key(5)), ("owner_public_key", wallet.public_key().to_string())] {
        gateway.sql(&format!("INSERT INTO settings (name, value) VALUES ('{name}', '{value}')"));
    }
    // A member, the holder of a recovery file, something malformed, and the unknown machine.
    for (last, key) in [(6, public_key(6)), (254, public_key(54)), (41, "\n".into()), (40, public_key(40))] {
        members[0].has_peer(gateway.overlay(last), &key);
    }
    gateway.run().await;
    let (text, node_id) = (eventually("the alarm", async || alarm(&gateway).await).await, id(&gateway, 40));
    assert!(text.contains(&format!("orama node revoke {node_id}")), "{text}");
    assert!(text.contains(&id(&gateway, 5)), "{text}");
    assert!([6, 41, 254].iter().all(|last| !text.contains(&id(&gateway, *last))), "{text}");

    assert_eq!(revoke(&gateway, 40).await.0, 403);
    let asked = gateway.get(&format!("/v1/node/dismissal?node_id={node_id}")).await.1;
    let statement = asked["statement"].as_str().unwrap();
    assert!(statement.contains(&public_key(40)), "{statement}");
    let signed = json!({ "node_id": node_id, "dismissal": wallet.sign(statement).to_string() });
    let (status, body) = gateway.post("/v1/node/revoke", signed).await;
    assert_eq!((status.as_u16(), members[0].peers()), (200, 3), "{body}");
    assert_eq!(told(&gateway, &members[1]).await.dismissals[0].public_key, public_key(40));
    eventually("the alarm ends", async || alarm(&gateway).await.is_none().then_some(())).await;
    assert_eq!(revoke(&gateway, 40).await.0, 200, "a second run");
}

#[actix_web::test]
async fn a_node_cannot_have_an_operators_key_revoked_as_an_unknown_peer() {
    let (mut gateway, members) = cluster(&[5]).await;
    // The gateway has both: an operator, and an unknown machine at the address that the node reports.
    for (last, reported) in [(254, 42), (40, 40)] {
        let (public_key, allowed_ips) = (public_key(last), vec![format!("{}/32", gateway.overlay(last))]);
        members[0].has_peer(gateway.overlay(reported), &public_key);
        gateway.mesh.insert(MeshPeer { public_key, endpoint: None, allowed_ips, keepalive_seconds: 0 });
    }
    gateway.run().await;
    let text = eventually("the alarm", async || alarm(&gateway).await).await;
    let status = revoke(&gateway, 42).await.0;
    assert!(
        gateway.mesh.peers().iter().any(|it| it.public_key == public_key(254)),
        "the operator is cut off"
    );
    assert!(status == 404 && text.contains(&id(&gateway, 40)) && !text.contains(&id(&gateway, 42)), "{text}");
}

#[actix_web::test]
async fn a_node_cannot_keep_raising_the_revision() {
    let (mut gateway, members) = cluster(&[5]).await;
    gateway.sql("UPDATE peers_revision SET revision = 1000");
    members[0].knows(10_000);
    gateway.run().await;
    let raised = told_eventually_above(&members[0], 10_000).await;
    members[0].knows(raised + 10_000);
    two_rounds(&members[0]).await;
    assert_eq!(gateway.registry().peers_revision().unwrap(), raised);
}

//! A registry outage in the middle of an enrollment must not run into any of its timers.

use std::time::Duration;

use futures_util::future::join_all;
use orama_protocol::enroll::{GatewayMessage, NodeMessage};
use serde_json::json;

use super::cluster::{self, Cluster, FIRST, sign};
use super::store::Fault;
use crate::harness::{FakeNode, public_key};

const PATH: &str = "/v1/node/enroll";
const OUTAGE: Duration = Duration::from_secs(50);
const NEW: u8 = 1;

/// The fake node fails after 20 s without a frame, so this also shows that the pings go on.
async fn enroll_through_outage(write: String) {
    let mut site = cluster::site();
    let mut cluster = Cluster::start(&mut site, &[PATH]).await;
    let invite = cluster.post("/v1/node/invite", json!({ "expiry_seconds": 600 })).await;
    let request = json!({
        "code": "AAAAAAAA", "node_ip": "203.0.113.7", "recovery": { "statement": "s", "signature": "ab" },
        "escrow": { "sealed_operator_key": "aa", "receipt_digest": "bb" },
        "admission": { "cluster": public_key(FIRST), "signature": sign(cluster.admission(NEW)) },
    });
    let mut node = FakeNode::waiting(cluster.gateway, "AAAAAAAA", NEW).await;
    cluster.store.state().fault = Some(((write, 0), Fault::Outage));
    let provision = async {
        node.accept().await;
        node.progress("formatting the volume").await;
        node.say(NodeMessage::Recovery { answer: "5ea1ed".into() }).await;
        assert!(matches!(node.hear().await, Some(GatewayMessage::RecoveryKept)));
        node.say(NodeMessage::Provisioned).await;
        assert_eq!(node.closed().await, "enrolled");
    };
    let outage = async {
        super::outage(&cluster).await;
        tokio::time::sleep(OUTAGE).await;
        cluster.store.state().is_down = false;
    };
    let token = invite["token"].as_str().unwrap();
    let (response, (), ()) = tokio::join!(cluster.send("POST", PATH, token, &request), provision, outage);
    assert_eq!(response.unwrap().body["node_id"], cluster.id(NEW));
    assert!(cluster.store.rows("SELECT 1 FROM wireguard_peers WHERE confirmed_at IS NULL").is_empty());
    cluster.stop().await;
}

#[actix_web::test]
async fn an_enrollment_outlasts_an_outage_in_each_of_its_phases() {
    let writes = [
        "UPDATE invite_tokens SET reserved_by = ?,".into(),
        "INSERT INTO wireguard_peers (node_id, wg_ip, public_key,".into(),
        "UPDATE wireguard_peers SET detail = ?".into(),
        "INSERT OR REPLACE INTO settings VALUES recovery".into(),
    ];
    join_all(writes.into_iter().map(enroll_through_outage)).await;
}

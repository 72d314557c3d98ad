//! What a spent invite can still do, and the recovery file that the gateway keeps until its receipt.

use orama_gateway::registry::NodeKey;
use orama_gateway::token;
use orama_protocol::Redacted;
use orama_protocol::enroll::{GatewayMessage, NodeMessage};
use orama_protocol::recovery::{RECEIPT_PATH, RECOVERY_PATH};
use serde_json::{Value, json};

use crate::harness::member::split;
use crate::harness::{FakeNode, Gateway, eventually, read};

const CODE: &str = "ABCD2345";
const NEXT_CODE: &str = "BBBB2345";
const IP: &str = "203.0.113.7";

async fn post(gateway: &Gateway, path: &str, invite: &str, body: Value) -> u16 {
    gateway
        .client
        .post(gateway.url(path))
        .bearer_auth(invite)
        .send_json(&body)
        .await
        .unwrap()
        .status()
        .as_u16()
}

async fn state(gateway: &Gateway, invite: &str) -> Value {
    read(gateway.client.get(gateway.url(RECOVERY_PATH)).bearer_auth(invite).send().await.unwrap()).await.1
}

/// A node that has delivered its recovery key and not committed yet, its invite and its id.
async fn uncommitted(has_escrow: bool) -> (Gateway, FakeNode, String, String) {
    let gateway = Gateway::start().await;
    let (mut node, invite) = (FakeNode::waiting(&gateway, CODE, 1).await, gateway.invite().await);
    let digest = token::digest(&Redacted::new("receipt".into()));
    let escrow = has_escrow.then(|| json!({ "sealed_operator_key": "aa", "receipt_digest": digest }));
    let recovery = json!({ "statement": "s", "signature": "s" });
    let body = json!({ "code": CODE, "node_ip": IP, "recovery": recovery, "escrow": escrow });
    assert_eq!(tokio::join!(post(&gateway, "/v1/node/enroll", &invite, body), node.accept()).0, 200);
    node.say(NodeMessage::Recovery { answer: "5ea1ed".into() }).await;
    assert!(matches!(node.hear().await, Some(GatewayMessage::RecoveryKept)));
    let node_id = format!("node-{}", gateway.overlay(2));
    (gateway, node, invite, node_id)
}

async fn disconnect(gateway: &Gateway, node: FakeNode, invite: &str) {
    drop(node);
    eventually("the socket ends", async || {
        (state(gateway, invite).await["node"]["connected"] == false).then_some(())
    })
    .await;
}

#[actix_web::test]
async fn a_spent_invite_resumes_its_own_machine_and_no_other() {
    let (gateway, node, invite, node_id) = uncommitted(true).await;
    let mut again = FakeNode::waiting(&gateway, NEXT_CODE, 1).await;
    assert_eq!(gateway.enroll(CODE, &invite, IP).await.0, 200, "the response was lost");
    assert_eq!(gateway.enroll(NEXT_CODE, &invite, IP).await.0, 404, "the first socket is still open");
    disconnect(&gateway, node, &invite).await;
    assert_eq!(gateway.enroll(CODE, &invite, IP).await.0, 404, "it is not known to have committed");
    let _other = FakeNode::waiting(&gateway, CODE, 2).await;
    assert_eq!(gateway.enroll(CODE, &invite, IP).await.0, 401);
    assert_eq!(gateway.enroll(NEXT_CODE, &invite, "203.0.113.8").await.0, 401);
    for (code, credential) in [("CCCC2345", "another machine's"), ("DDDD2345", "")] {
        let mut impostor = FakeNode::connect_with(&gateway, credential).await.unwrap();
        impostor.say(crate::harness::node::hello(code, 1)).await;
        assert!(matches!(impostor.hear().await, Some(GatewayMessage::Waiting)));
        assert_eq!(gateway.enroll(code, &invite, IP).await.0, 401, "it only names the key");
    }

    let agent_token = "cd".repeat(32);
    let accept = async {
        again.configured().await;
        again.say(NodeMessage::Accepted { agent_token: Redacted::new(agent_token.clone()) }).await;
    };
    assert_eq!(tokio::join!(gateway.enroll(NEXT_CODE, &invite, IP), accept).0.1["node_id"], node_id);
    let row = gateway.registry().node(&NodeKey::Id(node_id)).unwrap().unwrap();
    assert_eq!(row.agent_token.unwrap().expose(), agent_token);
    assert_eq!(state(&gateway, &invite).await["state"], "none", "the first key opens nothing");
    assert_eq!(gateway.registry().recoveries().unwrap(), []);
}

#[actix_web::test]
async fn nothing_is_offered_after_confirmation_removal_or_expiry() {
    for change in [
        "UPDATE wireguard_peers SET confirmed_at = 1 WHERE role = 'agent'",
        "UPDATE wireguard_peers SET leaving_at = 1, leaving_revision = 1 WHERE role = 'agent'",
        "INSERT INTO expelled SELECT public_key, 1 FROM wireguard_peers WHERE role = 'agent'",
        "DELETE FROM wireguard_peers WHERE role = 'agent'",
        "UPDATE invite_tokens SET expires_at = 1",
        "UPDATE invite_tokens SET reserved_by = 'previous-release'",
    ] {
        let (gateway, node, invite, _) = uncommitted(true).await;
        disconnect(&gateway, node, &invite).await;
        gateway.sql(change);
        let _again = FakeNode::waiting(&gateway, NEXT_CODE, 1).await;
        assert_eq!(gateway.repeat_enroll(NEXT_CODE, &invite, IP).await.0, 401, "{change}");
    }
}

#[actix_web::test]
async fn the_key_of_a_node_that_failed_is_not_handed_out() {
    let (gateway, mut node, invite, _) = uncommitted(true).await;
    node.say(NodeMessage::Failed { reason: "disk full".into() }).await;
    let failed = async || Some(state(&gateway, &invite).await).filter(|state| state["why"] == "disk full");
    assert_eq!(eventually("the failure", failed).await, json!({ "state": "failed", "why": "disk full" }));
}

#[actix_web::test]
async fn the_report_warns_until_the_receipt_if_the_request_had_an_escrow() {
    for has_escrow in [true, false] {
        let (gateway, mut node, invite, node_id) = uncommitted(has_escrow).await;
        assert!(state(&gateway, &invite).await["file"].is_null(), "the volume is not final");
        node.say(NodeMessage::Provisioned).await;
        assert_eq!(node.closed().await, "enrolled");
        let custody = split(3, &[11, 12, 13].map(|last| gateway.overlay(last)));
        gateway.registry().see_custody(&node_id, &custody, 1).unwrap();
        let warns = async || format!("{:?}", gateway.report().await).contains("orama node export-recovery");
        let send = async |receipt| post(&gateway, RECEIPT_PATH, &invite, json!({ "receipt": receipt })).await;
        assert_eq!((send("").await, warns().await), (401, has_escrow));
        assert_eq!(state(&gateway, &invite).await["file"]["answer"] == "5ea1ed", has_escrow);
        for _ in 0..2 {
            assert_eq!((send("receipt").await == 200, warns().await), (has_escrow, false));
        }
    }
}

//! Signed invites at the gateway: what it stores, what it countersigns, and the recovery file that it keeps.

use actix_web::http::StatusCode;
use futures_util::future::join;
use orama_protocol::enroll::{GatewayMessage, NodeMessage};
use orama_protocol::invite::*;
use orama_protocol::recovery::RECOVERY_PATH;
use orama_wallet::SecretKey;
use orama_wallet::invite::{Invite, SignedInvite};
use orama_wallet::statement::{Admission, UtcSeconds, WireguardKey};
use serde_json::{Value, json};

use crate::harness::node::AGENT_TOKEN;
use crate::harness::{FakeNode, Gateway, Setting, public_key, read};

const OWNER: u8 = 7;
const HOLDER: u8 = 8;
/// The WireGuard key of the first node.
const CLUSTER: u8 = 2;

fn key(byte: u8) -> SecretKey {
    SecretKey::from_bytes(&[byte; 32]).unwrap()
}

fn machine(node_id: &str, wireguard: u8) -> Admission {
    let [wireguard, cluster] = [wireguard, CLUSTER].map(|byte| WireguardKey::from_bytes([byte; 32]));
    Admission { node: node_id.parse().unwrap(), wireguard, cluster }
}

/// With one node, which is down.
pub async fn cluster() -> Gateway {
    let gateway = Gateway::start_with(Setting { guardians: 0, ..Setting::default() }).await;
    let (wg_ip, id) = (gateway.overlay(2), public_key(CLUSTER));
    let signature = key(OWNER).sign(&machine(&format!("node-{wg_ip}"), CLUSTER).to_string()).to_string();
    let adoption = json!({
        "node_id": format!("node-{wg_ip}"), "wg_ip": wg_ip, "network": format!("{}/24", gateway.overlay(0)),
        "public_key": id, "endpoint": "192.0.2.7:51820", "agent_token": AGENT_TOKEN,
        "owner_public_key": key(OWNER).public_key().to_string(), "operator_address": gateway.overlay(254),
        "cluster": id, "admissions": { id.clone(): signature },
    });
    assert_eq!(gateway.post("/v1/node/adopt", adoption).await.0, 200);
    gateway
}

#[track_caller]
pub fn refused((status, body): (StatusCode, Value), expected: u16, words: &str) {
    assert!(status == expected && body.to_string().contains(words), "{words}: {status} {body}");
}

async fn draft(gateway: &Gateway, seconds: i64) -> Invite {
    let terms = gateway.post(INVITE_TERMS_PATH, json!({})).await.1;
    let terms: InviteTerms = serde_json::from_value(terms).unwrap();
    let until = jiff::Timestamp::now().as_second() + seconds;
    Invite {
        node: terms.node_id.parse().unwrap(),
        cluster: terms.cluster.parse().unwrap(),
        key: key(HOLDER).public_key().address(),
        countersigner: terms.countersigner.parse().unwrap(),
        certificate: [0; 32],
        operator: WireguardKey::from_bytes([9; 32]),
        seal_to: key(OWNER).public_key(),
        valid_until: UtcSeconds::from_unix_seconds(until.cast_unsigned()).unwrap(),
        worker: true,
    }
}

fn signed(invite: Invite, by: u8) -> SignedInvite {
    SignedInvite::new(invite.clone(), key(by).sign(&invite.to_string())).unwrap()
}

async fn submit(gateway: &Gateway, invite: &SignedInvite) -> (StatusCode, Value) {
    gateway
        .post(SIGNED_INVITE_PATH, json!({ "invite": invite.to_string(), "sealed_operator_key": "aa" }))
        .await
}

/// With its token.
async fn invite(gateway: &Gateway) -> (SignedInvite, String) {
    let invite = signed(draft(gateway, 3600).await, OWNER);
    let (status, body) = submit(gateway, &invite).await;
    assert_eq!(status, 200, "{body}");
    (invite, body["token"].as_str().unwrap().to_owned())
}

/// `by` admits the machine with this key, which waits with this code.
async fn enroll(
    gateway: &Gateway,
    (invite, token): (&SignedInvite, &str),
    by: u8,
    (code, wireguard): (&str, u8),
) -> (StatusCode, Value) {
    let signature = invite.sign(&key(by), &machine(invite.invite().node.as_str(), wireguard).to_string());
    let admission = json!({ "cluster": public_key(CLUSTER), "signature": signature.to_string() });
    let body = json!({ "code": code, "token": token, "node_ip": "203.0.113.7", "admission": admission });
    read(gateway.client.post(gateway.url("/v1/node/enroll")).send_json(&body).await.unwrap()).await
}

#[actix_web::test]
async fn only_the_owners_invite_for_this_cluster_and_a_fresh_node_id_is_stored() {
    let gateway = cluster().await;
    let good = draft(&gateway, 3600).await;
    let at = |seconds: u64| Invite {
        valid_until: UtcSeconds::from_unix_seconds(seconds).unwrap(),
        ..good.clone()
    };
    let until = good.valid_until.unix_seconds();
    for (invite, by, status, words) in [
        (good.clone(), HOLDER, 409, "did not sign"),
        (
            Invite { cluster: WireguardKey::from_bytes([3; 32]), ..good.clone() },
            OWNER,
            409,
            "for this cluster",
        ),
        (Invite { countersigner: good.key, ..good.clone() }, OWNER, 409, "for this cluster"),
        (
            Invite { node: format!("node-{}", gateway.overlay(2)).parse().unwrap(), ..good.clone() },
            OWNER,
            409,
            "reserved",
        ),
        (at(until - 3600), OWNER, 400, "check the clock"),
        (at(until + 31 * 86_400), OWNER, 400, "check the clock"),
    ] {
        refused(submit(&gateway, &signed(invite, by)).await, status, words);
    }
    let good = signed(good, OWNER);
    assert_eq!(submit(&gateway, &good).await.0, 200);
    refused(submit(&gateway, &good).await, 409, "reserved");
    assert_eq!(gateway.get("/v1/node/invite").await.1["invites"].as_array().unwrap().len(), 1);

    // Neither an open invite's id nor that of a node that has left is offered again.
    let gone = gateway.add_node(4, AGENT_TOKEN);
    gateway.registry().remove_agent(&gone).unwrap();
    assert_eq!(good.invite().node.to_string(), format!("node-{}", gateway.overlay(3)));
    assert_eq!(draft(&gateway, 3600).await.node.to_string(), format!("node-{}", gateway.overlay(5)));
}

#[actix_web::test]
async fn one_timely_use_is_countersigned_and_its_recovery_file_waits_for_the_owner() {
    let mut gateway = cluster().await;
    let ((first, token), (second, other_token)) = (invite(&gateway).await, invite(&gateway).await);
    gateway.stop().await;
    gateway.run().await;
    let waiting = ("ABCD2345", 4);
    let mut node = FakeNode::waiting(&gateway, waiting.0, waiting.1).await;
    refused(enroll(&gateway, (&first, &token), OWNER, waiting).await, 409, "did not admit");
    refused(enroll(&gateway, (&first, &token), HOLDER, (waiting.0, 5)).await, 409, "did not admit");
    refused(enroll(&gateway, (&first, &other_token), HOLDER, waiting).await, 409, "this token");
    refused(enroll(&gateway, (&first, &gateway.invite().await), HOLDER, waiting).await, 409, "this token");
    refused(gateway.enroll(waiting.0, &token, "203.0.113.7").await, 409, "wallet");

    let (answer, ()) = join(enroll(&gateway, (&first, &token), HOLDER, waiting), node.accept()).await;
    let node_id = first.invite().node.to_string();
    assert_eq!((answer.0.as_u16(), &answer.1["node_id"]), (200, &json!(node_id)));
    let config = node.config.take().unwrap();
    let secret = gateway.registry().cluster_secret().unwrap();
    assert!(!json!(config).to_string().contains(secret.expose()), "a worker was sent the cluster secret");
    let credentials = orama_config::grant::Credentials::from_text(config.cluster_secret.expose()).unwrap();
    assert!(credentials.cluster_secret().is_none());
    assert_eq!(gateway.registry().workers().unwrap(), [node_id.clone()].into());
    let admission = config.admission.unwrap();
    assert!(machine(&node_id, 4).is_authorized(&admission.signature, key(OWNER).public_key().address()));
    assert_eq!(gateway.registry().admissions().unwrap().of(&public_key(4)).as_ref(), Some(&admission));

    node.say(NodeMessage::Recovery { answer: "5ea1ed".into() }).await;
    assert!(matches!(node.hear().await, Some(GatewayMessage::RecoveryKept)));
    let for_holder = gateway.client.get(gateway.url(RECOVERY_PATH)).bearer_auth(&token).send().await;
    let shown = read(for_holder.unwrap()).await.1;
    assert_eq!(json!([shown["state"], shown["answer"], shown["file"]]), json!(["there", "", null]));
    let file = json!({ "node_id": node_id, "node_ip": "203.0.113.7", "public_key": public_key(4),
        "admission": admission, "sealed_operator_key": "aa", "answer": "5ea1ed" });
    assert_eq!(gateway.get(RECOVERY_FILES_PATH).await.1, json!({ "files": [file] }));
    assert_eq!(gateway.post(RECOVERY_EXPORTED_PATH, json!({ "public_key": public_key(4) })).await.0, 200);
    assert_eq!(gateway.get(RECOVERY_FILES_PATH).await.1, json!({ "files": [] }));

    let next = ("BBBB2345", 5);
    let _node = FakeNode::waiting(&gateway, next.0, next.1).await;
    refused(enroll(&gateway, (&first, &token), HOLDER, next).await, 401, "already used");
    gateway.sql("UPDATE invite_tokens SET expires_at = 1");
    refused(enroll(&gateway, (&second, &other_token), HOLDER, next).await, 401, "expired");
}

#[actix_web::test]
async fn an_open_invite_ends_when_a_machine_is_dismissed_under_its_node_id() {
    let gateway = cluster().await;
    let (invite, token) = invite(&gateway).await;
    gateway.sql(&format!(
        "INSERT INTO dismissals VALUES ('{}', '{}', '00', 1)",
        public_key(5),
        invite.invite().node
    ));
    let _node = FakeNode::waiting(&gateway, "ABCD2345", 4).await;
    refused(enroll(&gateway, (&invite, &token), HOLDER, ("ABCD2345", 4)).await, 409, "reserved");
}

#[actix_web::test]
async fn a_dismissed_key_is_not_enrolled_under_another_node_id() {
    let gateway = cluster().await;
    let (invite, token) = invite(&gateway).await;
    gateway.sql(&format!("INSERT INTO dismissals VALUES ('{}', 'node-10.9.9.9', '00', 1)", public_key(4)));
    let _node = FakeNode::waiting(&gateway, "ABCD2345", 4).await;
    refused(enroll(&gateway, (&invite, &token), HOLDER, ("ABCD2345", 4)).await, 409, "for a new key");
}

#[actix_web::test]
async fn a_node_may_not_commit_if_its_recovery_file_cannot_be_stored() {
    let gateway = cluster().await;
    let (invite, token) = invite(&gateway).await;
    let mut node = FakeNode::waiting(&gateway, "ABCD2345", 4).await;
    let (answer, ()) =
        join(enroll(&gateway, (&invite, &token), HOLDER, ("ABCD2345", 4)), node.accept()).await;
    assert_eq!(answer.0, 200, "{}", answer.1);
    gateway.sql("CREATE TRIGGER full BEFORE INSERT ON settings BEGIN SELECT RAISE(FAIL, 'disk full'); END");
    node.say(NodeMessage::Recovery { answer: "5ea1ed".into() }).await;
    assert!(node.hear().await.is_none(), "the socket closes without an acknowledgement");
}

#[actix_web::test]
async fn without_an_unused_address_the_terms_are_refused_for_good() {
    let gateway = cluster().await;
    for _ in 0..256 {
        let answer = gateway.post(INVITE_TERMS_PATH, json!({})).await;
        if answer.0 != 200 {
            return refused(answer, 409, "no address is free");
        }
    }
    panic!("it reserved more addresses than its network has");
}

#[actix_web::test]
async fn an_invited_node_that_missed_the_acknowledgement_begins_again() {
    let mut gateway = cluster().await;
    let (invite, token) = invite(&gateway).await;
    for (code, answer) in [("ABCD2345", "01d"), ("BBBB2345", "5ea1ed")] {
        let mut node = FakeNode::waiting(&gateway, code, 4).await;
        let (response, ()) =
            join(enroll(&gateway, (&invite, &token), HOLDER, (code, 4)), node.accept()).await;
        assert_eq!(response.1["node_id"], invite.invite().node.as_str());
        assert_eq!(gateway.get(RECOVERY_FILES_PATH).await.1, json!({ "files": [] }));
        node.say(NodeMessage::Recovery { answer: answer.into() }).await;
        assert!(matches!(node.hear().await, Some(GatewayMessage::RecoveryKept)));
        drop(node);
        gateway.stop().await;
        gateway.run().await;
        assert_eq!(gateway.get(RECOVERY_FILES_PATH).await.1["files"][0]["answer"], answer);
    }
}

#[actix_web::test]
async fn a_new_leader_gives_the_address_that_the_owner_has_signed_for() {
    let gateway = cluster().await;
    let (node_id, mut node) =
        (format!("node-{}", gateway.overlay(5)), FakeNode::waiting(&gateway, "ABCD2345", 4).await);
    let signature = key(OWNER).sign(&machine(&node_id, 4).to_string()).to_string();
    let body = json!({
        "code": "ABCD2345", "token": gateway.invite().await, "node_ip": "203.0.113.7",
        "recovery": { "statement": "s", "signature": "s" },
        "admission": { "cluster": public_key(CLUSTER), "signature": signature },
    });
    let sent = gateway.client.post(gateway.url("/v1/node/enroll")).send_json(&body);
    assert_eq!(read(join(sent, node.accept()).await.0.unwrap()).await.1["node_id"], node_id);
}

//! A cluster that began with a node of its owner's wallet: the gateway takes it over, and the wallet keeps the keys of
//! those who join until there are enough guardians among them.

use crate::harness::member::{Member, split};
use crate::harness::node::AGENT_TOKEN;
use crate::harness::{FakeNode, Gateway, Setting, eventually, public_key, read};
use actix_web::http::{Method, StatusCode};
use futures_util::future::join;
use orama_protocol::gateway::{CERTIFICATE_PATH, CLUSTER_PATH};
use orama_wallet::statement::UtcSeconds;
use orama_wallet::{SecretKey, SignIn, statement};
use rustls::pki_types::pem::PemObject as _;
use serde_json::{Value, json};
use sha2::Digest as _;

/// A gateway without any guardian, in a mesh on loopback.
async fn lonely() -> Gateway {
    Gateway::start_with(Setting { guardians: 0, ..Setting::default() }).await
}

fn owner() -> String {
    format!("04{}", "5a".repeat(64))
}

fn adoption(gateway: &Gateway, last: u8, key: u8) -> Value {
    let wg_ip = gateway.overlay(last);
    json!({
        "node_id": format!("node-{wg_ip}"), "wg_ip": wg_ip, "network": format!("{}/24", gateway.overlay(0)),
        "public_key": public_key(key), "endpoint": "192.0.2.7:51820", "agent_token": AGENT_TOKEN,
        "owner_public_key": owner(), "operator_address": gateway.overlay(3),
    })
}

fn wish() -> Value {
    json!({ "statement": "a text\nof two lines", "signature": "ab" })
}

async fn enroll_with_recovery(gateway: &Gateway, code: &str, invite: &str) -> (StatusCode, Value) {
    let body = json!({ "code": code, "token": invite, "node_ip": "203.0.113.7", "recovery": wish() });
    let sent = gateway.client.post(gateway.url("/v1/node/enroll")).send_json(&body).await;
    read(sent.unwrap()).await
}

#[actix_web::test]
async fn a_member_that_claims_holders_everywhere_stops_no_adoption_by_force() {
    let gateway = lonely().await;
    let liar = gateway.add_node(5, AGENT_TOKEN);
    let holders: Vec<Value> =
        (1..=254).map(|last| json!({ "node_id": "n", "wg_ip": gateway.overlay(last).to_string() })).collect();
    let custody = json!({ "keeper": "guardians", "generation": 1, "begun": 1, "k": 3, "n": 254, "holders": holders,
        "state": "settled", "stale": 0 });
    gateway.registry().see_custody(&liar, &serde_json::from_value(custody).unwrap(), 1).unwrap();
    let mut adoption = adoption(&gateway, 2, 2);
    let (status, body) = gateway.post("/v1/node/adopt", adoption.clone()).await;
    assert!(status == 409 && body.to_string().contains(&liar), "{status} {body}");
    adoption["force"] = json!(true);
    assert_eq!(gateway.post("/v1/node/adopt", adoption.clone()).await.0, 200);
    // Nothing else is forced.
    adoption["wg_ip"] = json!(gateway.overlay(5));
    adoption["node_id"] = json!(&liar);
    assert_eq!(gateway.post("/v1/node/adopt", adoption).await.0, 409);
}

#[actix_web::test]
async fn an_adopted_node_is_one_like_others() {
    let gateway = lonely().await;
    let member = Member::start(gateway.overlay(2), gateway.config.agent.port).await;
    member.has_guardian();
    let (status, body) = gateway.post("/v1/node/adopt", adoption(&gateway, 2, 2)).await;
    assert_eq!((status.as_u16(), &body["status"]), (200, &json!("adopted")), "{body}");
    let peers = body["list"]["peers"].as_array().unwrap();
    assert_eq!(peers.len(), 1, "the gateway's own host: {body}");
    assert_eq!((&peers[0]["endpoint"], &peers[0]["guardian"]), (&json!("10.0.2.2:51821"), &json!(false)));
    let peer = gateway.mesh.peers().pop().expect("a WireGuard peer");
    assert_eq!((peer.public_key, peer.endpoint), (public_key(2), Some("192.0.2.7:51820".into())));
    // What the command tells the node is not told again; that its guardian works raises the revision.
    eventually("its guardian is known", async || {
        gateway.registry().nodes().unwrap().first().filter(|node| node.guardian).map(drop)
    })
    .await;
    assert!(gateway.report_of(&format!("node-{}", gateway.overlay(2))).await.unwrap().healthy);

    // The same again, moved to another address; another node at its place; its key at another place.
    let mut moved = adoption(&gateway, 2, 2);
    moved["endpoint"] = json!("192.0.2.8:51820");
    assert_eq!(gateway.post("/v1/node/adopt", moved).await.0, 200);
    assert_eq!(gateway.mesh.peers()[0].endpoint, Some("192.0.2.8:51820".into()));
    for (last, key) in [(2, 9), (4, 2), (1, 9)] {
        let (status, body) = gateway.post("/v1/node/adopt", adoption(&gateway, last, key)).await;
        assert_eq!(status, 409, "{body}");
    }
    let mut other = adoption(&gateway, 4, 4);
    other["owner_public_key"] = json!(format!("04{}", "5b".repeat(64)));
    let (status, body) = gateway.post("/v1/node/adopt", other).await;
    assert!(status == 409 && body["error"].as_str().unwrap().contains("another wallet"), "{body}");
    let mut elsewhere = adoption(&gateway, 4, 4);
    elsewhere["network"] = json!("10.9.0.0/24");
    assert_eq!(gateway.post("/v1/node/adopt", elsewhere).await.0, 409);
    assert_eq!(gateway.post("/v1/node/adopt", json!({ "node_id": "x" })).await.0, 400);
    gateway.mesh.refuse(Some("no"));
    let mut second = adoption(&gateway, 4, 4);
    let (status, body) = gateway.post("/v1/node/adopt", second.clone()).await;
    assert!(status == 409 && body.to_string().contains("this node has its own"), "{body}");
    second["force"] = json!(true);
    assert_eq!(gateway.post("/v1/node/adopt", second).await.0, 503);
    assert_eq!(gateway.registry().nodes().unwrap().len(), 1, "nothing was stored on the way");
}

#[actix_web::test]
async fn the_owners_wallet_alone_opens_the_gateway() {
    let gateway = lonely().await;
    let as_bearer = async |method: Method, path: &str, credential: &str, body: Value| {
        let request = gateway.client.request(method, gateway.url(path));
        let request = request.insert_header(("Authorization", format!("Bearer {credential}")));
        read(request.send_json(&body).await.unwrap()).await
    };
    let key = SecretKey::generate().unwrap();
    let shown = std::fs::read(&gateway.running.as_ref().unwrap().certificate.as_ref().unwrap().1).unwrap();
    let shown = rustls::pki_types::CertificateDer::from_pem_slice(&shown).unwrap();
    let sha256: [u8; 32] = sha2::Sha256::digest(&shown).into();
    let now = || UtcSeconds::from_unix_seconds(jiff::Timestamp::now().as_second() as u64).unwrap();
    let credential = |key: &SecretKey| {
        let sign_in = SignIn::new(key.public_key().address(), sha256, now()).unwrap();
        sign_in.credential(&key.sign(&sign_in.to_string()))
    };
    let report =
        async |credential: &str| as_bearer(Method::GET, "/v1/fleet/report", credential, json!({})).await;
    let (status, body) = report(&credential(&key)).await;
    assert!(status == 401 && body.to_string().contains("knows no owner"), "{status} {body}");

    let mut adoption = adoption(&gateway, 2, 2);
    adoption["owner_public_key"] = json!(key.public_key().to_string());
    assert_eq!(gateway.post("/v1/node/adopt", adoption).await.0, 200);
    assert_eq!(report(&credential(&key)).await.0, 200);
    let (status, body) = report(&credential(&SecretKey::generate().unwrap())).await;
    assert!(status == 401 && body.to_string().contains("is not an operator"), "{status} {body}");

    // A browser's wallet signs for the page's origin, which must be the cluster's whatever the Host header says.
    let node_address = gateway.registry().nodes().unwrap()[0].public_ip.to_string();
    for (origin, status) in
        [("localhost:8443", 200), (&node_address, 200), ("other.example", 401), ("198.51.100.99", 401)]
    {
        let sign_in =
            SignIn::new(key.public_key().address(), sha256, now()).unwrap().at_origin(origin).unwrap();
        let request = gateway.client.get(gateway.url("/v1/fleet/report")).insert_header(("Host", origin));
        let request = request.bearer_auth(sign_in.credential(&key.sign(&sign_in.to_string())));
        assert_eq!(request.send().await.unwrap().status(), status, "{origin}");
    }

    // Another wallet has the role that the owner signed, whatever the store says, and until it is withdrawn.
    let ada = SecretKey::generate().unwrap();
    let (wallet, session) = (ada.public_key().address(), credential(&ada));
    let row = |by: &SecretKey, certificate, stored: &str| {
        let signature = by.sign(&statement::Appointment { wallet, role: "read", certificate }.to_string());
        json!({ "address": wallet.to_string(), "role": stored, "signature": signature.to_string() })
    };
    for forged in [row(&ada, sha256, "read"), row(&key, [0; 32], "read"), row(&key, sha256, "own")] {
        assert_eq!(gateway.post("/v1/operator/wallet", forged.clone()).await.0, 400);
        assert!(gateway.registry().put_operator_wallet(&serde_json::from_value(forged).unwrap()).unwrap());
        assert_eq!(report(&session).await.0, 401);
    }
    assert_eq!(gateway.post("/v1/operator/wallet", row(&key, sha256, "read")).await.0, 200);
    assert_eq!(report(&session).await.0, 200);
    assert_eq!(as_bearer(Method::POST, "/v1/node/invite", &session, json!({})).await.0, 403);
    assert_eq!(gateway.get("/v1/operator/wallet").await.1["wallets"][0]["signature"], "");
    let withdrawn = json!({ "address": wallet.to_string().to_lowercase() });
    assert_eq!(gateway.post("/v1/operator/wallet/withdraw", withdrawn).await.0, 200);
    assert_eq!(report(&session).await.0, 401);

    // Who knows the wallet and nothing else learns the certificate from anybody, and believes only the owner's word for it.
    let cluster = async || read(gateway.client.get(gateway.url(CLUSTER_PATH)).send().await.unwrap()).await;
    assert_eq!(cluster().await.0, 404);
    let vouch = async |key: &SecretKey, sha256| {
        let signature = key.sign(&statement::Certificate(sha256).to_string()).to_string();
        gateway.post(CERTIFICATE_PATH, json!({ "signature": signature })).await.0
    };
    assert_eq!(vouch(&SecretKey::generate().unwrap(), sha256).await, 400);
    assert_eq!(vouch(&key, [0; 32]).await, 400);
    assert_eq!(cluster().await.0, 404);
    assert_eq!(vouch(&key, sha256).await, 200);
    let (status, known) = cluster().await;
    let pem = known["certificate"].as_str().unwrap().as_bytes();
    assert_eq!(status, 200);
    assert_eq!(rustls::pki_types::CertificateDer::from_pem_slice(pem).unwrap(), shown);
    let owner = key.public_key().address();
    assert!(statement::Certificate(sha256).is_signed(known["signature"].as_str().unwrap(), owner));
}

#[actix_web::test]
async fn the_owner_keeps_the_keys_of_those_who_join_before_there_are_guardians() {
    let gateway = lonely().await;
    let mut node = FakeNode::waiting(&gateway, "ABCD2345", 1).await;
    let invite = gateway.invite().await;
    let (status, body) = gateway.enroll("ABCD2345", &invite, "203.0.113.7").await;
    assert!(status == 409 && body["error"].as_str().unwrap().contains("this gateway has 0"), "{body}");
    assert_eq!(gateway.post("/v1/node/adopt", adoption(&gateway, 2, 2)).await.0, 200);
    let (status, body) = gateway.enroll("ABCD2345", &invite, "203.0.113.7").await;
    assert_eq!(status, 409, "{body}");
    for words in ["only the owner's wallet opens the new node", "with --recovery FILE and the wallet"] {
        assert!(body["error"].as_str().unwrap().contains(words), "{body}");
    }
    assert_eq!(gateway.registry().nodes().unwrap().len(), 1, "nothing was stored");
    // The same invite and the same code, with a recovery file.
    let (answer, ()) = join(enroll_with_recovery(&gateway, "ABCD2345", &invite), node.accept()).await;
    assert_eq!(answer.0, 200, "{}", answer.1);
    let wg_ip = gateway.overlay(4).to_string();
    assert_eq!(answer.1["wg_ip"], json!(wg_ip), "the owner's machine has the one before");
    assert_eq!(serde_json::to_value(node.recovery.take()).unwrap(), wish());
    let config = node.config.take().unwrap();
    assert_eq!(config.owner_public_key, Some(owner()));
    assert!(config.peers.iter().all(|peer| !peer.guardian));
    // With five that keep shares the owner keeps the key for a moment only, and nobody needs a file for that.
    gateway.add_guardian(11);
    gateway.add_guardian(12);
    let mut next = FakeNode::waiting(&gateway, "BBBB2345", 5).await;
    for last in 30..33 {
        assert_eq!(gateway.enroll("BBBB2345", &gateway.invite().await, "203.0.113.8").await.0, 409);
        let node = gateway.add_node(last, "token");
        gateway.registry().mark_guardian(&node).unwrap();
    }
    gateway.enroll_node(&mut next, "BBBB2345", "203.0.113.8").await;
    assert_eq!(next.config.take().unwrap().owner_public_key, Some(owner()));
    // With guardians of their own nobody needs the owner.
    gateway.add_guardian(13);
    let mut next = FakeNode::waiting(&gateway, "CCCC2345", 6).await;
    gateway.enroll_node(&mut next, "CCCC2345", "203.0.113.9").await;
    assert_eq!(next.config.take().unwrap().owner_public_key, None);
}

#[actix_web::test]
async fn the_address_of_a_holder_that_is_gone_is_not_given_to_another_node() {
    let mut gateway = Gateway::start().await;
    gateway.stop().await;
    let gone = gateway.add_node(2, AGENT_TOKEN);
    gateway.add_node(3, AGENT_TOKEN);
    let owner = Member::start(gateway.overlay(3), gateway.config.agent.port).await;
    owner.custody(split(3, &[2, 11, 12, 13].map(|last| gateway.overlay(last))));
    gateway.run().await;
    eventually("its custody is known", async || {
        (!gateway.registry().custody_seen().unwrap().is_empty()).then_some(())
    })
    .await;
    let (status, _) = gateway.post("/v1/node/leave", json!({ "node_id": gone, "force": true })).await;
    assert_eq!(status, 200);
    let mut first = FakeNode::waiting(&gateway, "ABCD2345", 1).await;
    let enrolled = gateway.enroll_node(&mut first, "ABCD2345", "203.0.113.7").await;
    assert_eq!(
        enrolled.wg_ip,
        gateway.overlay(4).to_string(),
        "a share is still said to be at the lowest one"
    );
    owner.custody(split(3, &[11, 12, 13].map(|last| gateway.overlay(last))));
    eventually("its shares have moved", async || {
        let seen = gateway.registry().custody_seen().unwrap();
        seen.values().all(|(_, custody)| custody.holders.len() == 3).then_some(())
    })
    .await;
    let mut second = FakeNode::waiting(&gateway, "BBBB2345", 2).await;
    let enrolled = gateway.enroll_node(&mut second, "BBBB2345", "203.0.113.8").await;
    assert_eq!(enrolled.wg_ip, gateway.overlay(5).to_string(), "those of nodes that have left come last");
}

#[actix_web::test]
async fn where_the_owner_admits_each_node_nobody_is_enrolled_without_his_word() {
    let gateway = lonely().await;
    let wallet = SecretKey::from_bytes(&[7; 32]).unwrap();
    let word = |last: u8, key: u8| {
        let node = format!("node-{}", gateway.overlay(last)).parse().unwrap();
        let [wireguard, cluster] = [key, 2].map(|key| public_key(key).parse().unwrap());
        wallet.sign(&statement::Admission { node, wireguard, cluster }.to_string()).to_string()
    };
    let mut first = adoption(&gateway, 2, 2);
    first["owner_public_key"] = json!(wallet.public_key().to_string());
    first["cluster"] = json!(public_key(2));
    first["admissions"] = json!({ public_key(2): word(2, 2), public_key(crate::harness::mesh::OWN): word(1, crate::harness::mesh::OWN) });
    let (status, body) = gateway.post("/v1/node/adopt", first).await;
    assert_eq!(status, 200, "{body}");
    assert_eq!(body["list"]["admission"], json!({ "cluster": public_key(2), "signature": word(2, 2) }));
    assert_eq!(
        body["list"]["peers"][0]["admission"],
        json!(word(1, crate::harness::mesh::OWN)),
        "the gateway's host"
    );

    let invite = gateway.invite().await;
    let place = async |invite: &str| {
        let sent = gateway.client.post(gateway.url("/v1/node/enroll/place")).bearer_auth(invite).send().await;
        read(sent.unwrap()).await
    };
    assert_eq!(place("nonsense").await.0, 401);
    let named = |last: u8| json!({ "place": { "node_id": format!("node-{}", gateway.overlay(last)), "cluster": public_key(2) } });
    for _ in 0..2 {
        assert_eq!(place(&invite).await, (StatusCode::OK, named(4)), "asked again, the same");
    }
    assert_eq!(place(&gateway.invite().await).await.1, named(5), "another invite, another place");
    let mut node = FakeNode::waiting(&gateway, "ABCD2345", 4).await;
    let enroll = async |signature: Option<String>| {
        let admission =
            signature.map(|signature| json!({ "cluster": public_key(2), "signature": signature }));
        let body = json!({ "code": "ABCD2345", "token": invite, "node_ip": "203.0.113.7", "recovery": wish(),
            "admission": admission });
        let sent = gateway.client.post(gateway.url("/v1/node/enroll")).send_json(&body).await;
        read(sent.unwrap()).await
    };
    for (signature, why) in
        [(None, "takes only nodes that its owner's wallet admits"), (Some(word(6, 4)), "did not admit")]
    {
        let (status, body) = enroll(signature).await;
        assert!(status == 409 && body.to_string().contains(why), "{status} {body}");
        drop(node);
        node = FakeNode::waiting(&gateway, "ABCD2345", 4).await;
    }
    let (answer, ()) = join(enroll(Some(word(4, 4))), node.accept()).await;
    assert_eq!(answer.0, 200, "{}", answer.1);
    let config = node.config.take().unwrap();
    assert_eq!(config.admission.unwrap().signature, word(4, 4));
    let signatures: Vec<_> = config.peers.into_iter().map(|peer| peer.admission).collect();
    assert_eq!(signatures, [Some(word(1, crate::harness::mesh::OWN)), Some(word(2, 2))]);
}

#[actix_web::test]
async fn secrets_of_services_are_given_out_but_none_that_leads_the_cluster() {
    let gateway = lonely().await;
    let ask = async |service: &str| gateway.post("/v1/cluster/secret", json!({ "service": service })).await;
    let common = orama_policy::Common::new(gateway.registry().cluster_secret().unwrap().expose(), vec![]);
    assert_eq!(ask("rqlite").await.1["secret"], *common.secret_of("rqlite"));
    for kept in ["gateway", "registry", "operator"] {
        assert_eq!(ask(kept).await.0, 403, "{kept}");
    }
}

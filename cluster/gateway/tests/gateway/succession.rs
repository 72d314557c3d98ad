//! A change of owner at the gateway: when it is stored, and who signs in and signs afterwards.

use orama_config::statement::{draft, of_successions};
use orama_protocol::finalize::Finalize;
use orama_protocol::owner::{OWNER_PATH, OWNER_SIGNED_PATH, SignedTexts};
use orama_protocol::statement::{STATEMENT_PATH, STATEMENTS_PATH};
use orama_wallet::owner::{Holder, Owner, Succession};
use orama_wallet::statement::{Admission, UtcSeconds};
use orama_wallet::{SecretKey, SignIn};
use rustls::pki_types::pem::PemObject as _;
use serde_json::{Value, json};
use sha2::Digest as _;

use crate::harness::node::AGENT_TOKEN;
use crate::harness::{Gateway, Setting, public_key, read};

const FOUNDER: u8 = 7;
/// The WireGuard key of the first node.
const CLUSTER: u8 = 2;

fn key(byte: u8) -> SecretKey {
    SecretKey::from_bytes(&[byte; 32]).unwrap()
}

/// With one node, which is down.
async fn cluster() -> Gateway {
    let gateway = Gateway::start_with(Setting { guardians: 0, ..Setting::default() }).await;
    let (wg_ip, id) = (gateway.overlay(2), public_key(CLUSTER));
    let (node, wireguard) = (format!("node-{wg_ip}").parse().unwrap(), id.parse().unwrap());
    let signature = key(FOUNDER).sign(&Admission { node, wireguard, cluster: wireguard }.to_string());
    let adoption = json!({
        "node_id": format!("node-{wg_ip}"), "wg_ip": wg_ip, "network": format!("{}/24", gateway.overlay(0)),
        "public_key": id, "endpoint": "192.0.2.7:51820", "agent_token": AGENT_TOKEN,
        "owner_public_key": key(FOUNDER).public_key().to_string(), "operator_address": gateway.overlay(254),
        "cluster": id, "admissions": { id.clone(): signature },
    });
    assert_eq!(gateway.post("/v1/node/adopt", adoption).await.0, 200);
    gateway
}

/// Two of these wallets, of which all sign.
async fn next(gateway: &Gateway, owner: &Owner, wallets: [u8; 3]) -> Owner {
    let signed: SignedTexts = serde_json::from_value(gateway.get(OWNER_SIGNED_PATH).await.1).unwrap();
    let holders =
        wallets.map(|byte| key(byte).public_key()).map(|key| Holder { wallet: key.address(), seal_to: key });
    let kept = signed.texts.iter().map(|signed| signed.text.as_str());
    let next = Succession::new((owner, &public_key(CLUSTER)), (2, holders.into()), kept).unwrap();
    next.signed(&wallets.map(|byte| key(byte).sign(&next.text()))).unwrap()
}

async fn submit(gateway: &Gateway, owner: &Owner, expected: u16, words: &str) {
    let (status, body) = gateway.post(STATEMENT_PATH, json!(of_successions(owner))).await;
    assert!(status == expected && body.to_string().contains(words), "{words}: {status} {body}");
}

async fn decide(gateway: &Gateway, sequence: u64, by: &[u8]) -> u16 {
    let mut statement = draft(&public_key(CLUSTER), sequence, &Finalize { release: "1".into() }).unwrap();
    statement.signatures = by.iter().map(|byte| key(*byte).sign(&statement.text()).to_string()).collect();
    gateway.post(STATEMENT_PATH, json!(statement)).await.0.as_u16()
}

async fn signs_in(gateway: &Gateway, wallet: u8) -> bool {
    let pem = std::fs::read(&gateway.running.as_ref().unwrap().certificate.as_ref().unwrap().1).unwrap();
    let certificate = sha2::Sha256::digest(rustls::pki_types::CertificateDer::from_pem_slice(&pem).unwrap());
    let now = UtcSeconds::from_unix_seconds(jiff::Timestamp::now().as_second().cast_unsigned()).unwrap();
    let sign_in = SignIn::new(key(wallet).public_key().address(), certificate.into(), now).unwrap();
    let credential = sign_in.credential(&key(wallet).sign(&sign_in.to_string()));
    let request = gateway.client.get(gateway.url(OWNER_SIGNED_PATH)).bearer_auth(credential);
    request.send().await.unwrap().status() == 200
}

#[actix_web::test]
async fn a_succession_keeps_what_the_cluster_relies_on_and_ends_the_former_owner() {
    let gateway = cluster().await;
    let founder = Owner::from(key(FOUNDER).public_key().address());
    let outdated = next(&gateway, &founder, [FOUNDER, 8, 9]).await;
    assert_eq!(decide(&gateway, 1, &[FOUNDER]).await, 200);
    submit(&gateway, &outdated, 409, "kind finalize").await;

    let second = next(&gateway, &founder, [FOUNDER, 8, 9]).await;
    submit(&gateway, &second, 200, "").await;
    submit(&gateway, &second, 200, "").await;
    submit(&gateway, &outdated, 409, "a different succession 1").await;
    let third = next(&gateway, &second, [8, 9, 10]).await;
    submit(&gateway, &third, 200, "").await;
    submit(&gateway, &second, 409, "older than succession 2").await;

    let public: Value = read(gateway.client.get(gateway.url(OWNER_PATH)).send().await.unwrap()).await.1;
    assert_eq!(public["successions"].as_str(), third.successions());
    assert_eq!(gateway.get(STATEMENTS_PATH).await.1["statements"][0]["kind"], "finalize");
    for by in [&[FOUNDER][..], &[FOUNDER, 8], &[8], &[8, 8]] {
        assert_eq!(decide(&gateway, 2, by).await, 403, "{by:?}");
    }
    assert_eq!(decide(&gateway, 2, &[10, 8]).await, 200);
    assert!(signs_in(&gateway, 10).await && !signs_in(&gateway, FOUNDER).await);
}

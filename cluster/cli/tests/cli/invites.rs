//! `orama node invite` with a wallet, and enrolling with its result on another machine; node and gateway are played.

use std::sync::{Arc, Mutex};

use orama_mesh::PrivateKey;
use orama_wallet::Keystore;
use orama_wallet::invite::InviteSignature;
use orama_wallet::keystore::Cost;
use orama_wallet::statement::Admission;
use serde_json::{Value, json};

use crate::recovery::{INVITE, owner, page};
use crate::support::{FakeGateway, Orama, Ran, Request, error, ok};
use crate::tls::{Authority, SELF_HOSTED};

const NODE: &str = "node-10.0.0.4";
const CLUSTER: &str = "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";

struct Cluster {
    url: String,
    requests: Arc<Mutex<Vec<Request>>>,
    /// The owner's machine.
    orama: Orama,
}

impl Cluster {
    fn start(is_finalized: bool) -> Self {
        let not_finalized = ("POST /v1/node/invite/terms", 409, "signed invites need a finalized release");
        Self::refusing((!is_finalized).then_some(not_finalized))
    }

    /// With a request that it refuses, the status and the message.
    fn refusing(refusal: Option<(&'static str, u16, &'static str)>) -> Self {
        let authority = Authority::named(vec![SELF_HOSTED.into()]);
        let address = owner().public_key().address().to_string();
        let terms = json!({ "node_id": NODE, "cluster": CLUSTER, "owner": address, "countersigner": address,
            "certificate": authority.pem(), "gateways": [] });
        let (url, requests) = authority.gateway_with(SELF_HOSTED, move |request, _| match &*request.line {
            line if let Some((_, status, why)) = refusal.filter(|(refused, ..)| *refused == line) => {
                error(status, why)
            }
            "POST /v1/node/invite/terms" => ok(&terms.to_string()),
            "POST /v1/node/invite" | "POST /v1/node/invite/signed" => {
                ok(&json!({ "token": INVITE, "expires": "soon" }).to_string())
            }
            "POST /v1/node/enroll" => {
                ok(&json!({ "status": "enrolled", "node_id": NODE, "wg_ip": "10.0.0.4" }).to_string())
            }
            "GET /v1/node/enroll/recovery" => ok(r#"{"state":"there","answer":""}"#),
            _ => ok("{}"),
        });
        let orama = Orama::new();
        orama.file("ca", &authority.pem());
        orama.file("wallet", &Keystore::write(&owner(), b"pass", Cost::Cheap).unwrap());
        orama.file("password", "pass\n");
        Self { url, requests, orama }
    }

    fn invite(&self, flags: &str) -> Ran {
        let line = format!("--gateway {} --ca ca --api-key-file api.key node invite {flags}", self.url);
        self.orama.run(&Vec::from_iter(line.split_whitespace()), "")
    }
}

const WALLET: &str = "--keystore wallet --password-file password";

/// On a machine that has nothing but the invite.
fn enroll(invite: &str, node: &FakeGateway, flags: &str) -> Ran {
    let line =
        format!("node enroll --node-ip 127.0.0.1 --node-port {} --token-file - {flags}", node.address.port());
    Orama::new().run(&Vec::from_iter(line.split_whitespace()), invite)
}

#[test]
fn an_invite_alone_enrolls_a_node_and_its_key_reaches_nobody() {
    let (cluster, key) = (Cluster::start(true), PrivateKey::generate());
    let (invite, node) = (cluster.invite(WALLET), page(&key, &owner()));
    let ran = enroll(&invite.out, &node, "");
    assert!(ran.code == 0 && ran.err.contains("export-recovery"), "{invite:?} {ran:?}");

    let requests = cluster.requests.lock().unwrap().clone();
    let posted = requests.iter().find(|request| request.line == "POST /v1/node/enroll").unwrap();
    assert_eq!(posted.authorization, format!("Bearer {INVITE}"));
    let body: Value = serde_json::from_str(&posted.body).unwrap();
    let signature: InviteSignature = body["admission"]["signature"].as_str().unwrap().parse().unwrap();
    let wireguard = key.public().to_string().parse().unwrap();
    let machine = Admission { node: NODE.parse().unwrap(), wireguard, cluster: CLUSTER.parse().unwrap() };
    signature.verify(&machine.to_string(), owner().public_key().address()).unwrap();

    let secret = invite.out.lines().next().unwrap().rsplit('.').next().unwrap();
    assert_eq!(secret.len(), 64);
    assert!(!format!("{requests:?} {:?} {ran:?}", node.requests()).contains(secret));
}

#[test]
fn an_invite_is_not_shown_to_another_cluster_nor_used_on_another_owners_node() {
    let (cluster, other) = (Cluster::start(true), Cluster::start(true));
    let (invite, node) = (cluster.invite(WALLET).out, page(&PrivateKey::generate(), &owner()));
    let ran = enroll(&invite, &node, &format!("--gateway {}", other.url));
    assert!(ran.code == 3 && ran.err.contains("the invite is for another cluster"), "{ran:?}");
    assert!(other.requests.lock().unwrap().is_empty() && node.requests().is_empty());

    let node = page(&PrivateKey::generate(), &orama_wallet::SecretKey::generate().unwrap());
    let ran = enroll(&invite, &node, "");
    assert!(ran.code == 4 && ran.err.contains("it belongs to 0x"), "{ran:?}");
    assert_eq!(node.only_request().line, "GET /");
}

#[test]
fn a_node_that_names_the_gateway_but_does_not_wait_there_gets_its_certificate_once() {
    let cluster = Cluster::refusing(Some(("POST /v1/node/enroll", 404, "no node is waiting with this code")));
    let shown = json!({
        "code": "7K3M9QXZ", "expires": "", "wireguard_public_key": PrivateKey::generate().public().to_string(),
        "gateway": cluster.url, "genesis": { "one_time_key": "00", "owner": owner().public_key().address().to_string() },
    });
    let node = FakeGateway::answering(ok(&shown.to_string()));
    let ran = enroll(&cluster.invite(WALLET).out, &node, "--wait 3s");
    let introductions = node.requests().iter().filter(|request| request.line.starts_with("POST")).count();
    assert_eq!((ran.code, introductions), (5, 1), "{ran:?}");
}

#[test]
fn a_plain_token_is_the_fallback_unless_a_signed_invite_is_required() {
    for (is_finalized, wallet, why) in [(true, "", "no wallet"), (false, WALLET, "finalized")] {
        let cluster = Cluster::start(is_finalized);
        let ran = cluster.invite(wallet);
        assert!(ran.out.starts_with(&format!("token:   {INVITE}\n")) && ran.err.contains(why), "{ran:?}");
        let ran = cluster.invite(&format!("--signed {wallet}"));
        assert!(ran.code != 0 && ran.out.is_empty() && ran.err.contains(why), "{ran:?}");
    }
    let ran = Cluster::start(true).invite(&format!("--plain {WALLET}"));
    assert!(ran.out.contains(INVITE) && ran.err.is_empty(), "{ran:?}");
}

#[test]
fn a_gateway_that_fails_for_a_moment_does_not_turn_the_invite_into_a_plain_token() {
    for refusal in [
        ("POST /v1/node/invite/terms", 503, "the registry does not answer"),
        ("POST /v1/node/invite/terms", 429, "too many requests"),
        ("GET /v1/cluster/owner", 503, "the registry does not answer"),
        // The leader has changed since the terms were given.
        ("POST /v1/node/invite/signed", 409, "is no longer reserved"),
    ] {
        let ran = Cluster::refusing(Some(refusal)).invite(WALLET);
        assert!(ran.code == 1 && ran.out.is_empty() && ran.err.contains(refusal.2), "{ran:?}");
    }
}

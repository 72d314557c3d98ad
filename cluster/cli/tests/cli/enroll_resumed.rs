//! `orama node enroll` after an interruption or a change of leader; node and gateway are played.

use std::cell::RefCell;
use std::net::Ipv4Addr;

use orama_mesh::PrivateKey;
use orama_protocol::genesis::{GenesisConfiguration, GenesisRequest};
use orama_protocol::recovery::RecoveryAnswer;
use orama_wallet::{SecretKey, seal, sealed_to_text};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::recovery::{answer, copy, enroll, owner, page, sealed};
use crate::support::{Answer, FakeGateway, Orama, Request, error, fake_rw, ok};

const NODE: &str = "node-127.9.0.4";
const ENROLL: &str = "POST /v1/node/enroll";
const RECEIPT: &str = "POST /v1/node/enroll/receipt";

/// The node commits at attempt `commits_at`, and each attempt makes a volume. `reply` is the response to each.
fn gateway(node: &PrivateKey, commits_at: usize, reply: Answer, alter: fn(&mut Value)) -> FakeGateway {
    let (node, kept) = (copy(node), RefCell::new((0, json!({ "state": "none" }), Value::Null)));
    FakeGateway::start(move |request, _| {
        let (attempts, state, digest) = &mut *kept.borrow_mut();
        let body: Value = serde_json::from_str(&request.body).unwrap_or_default();
        match request.line.as_str() {
            ENROLL => {
                (*attempts, *digest) = (*attempts + 1, body["escrow"]["receipt_digest"].clone());
                let volume = format!("volume {attempts}");
                let answer = RecoveryAnswer { volume, ..answer(Ipv4Addr::new(127, 9, 0, 4)) };
                let (answer, key) = (sealed(&node, request, &answer), node.public().to_string());
                let signed = &body["recovery"];
                *state = json!({
                    "state": "there", "answer": answer,
                    "node": { "node_id": NODE, "wg_ip": "127.9.0.4", "node_ip": "127.0.0.1", "step": "",
                        "wireguard_public_key": key, "confirmed": *attempts == commits_at, "connected": false },
                    "file": { "node_id": NODE, "node_ip": "127.0.0.1", "public_key": key, "answer": answer,
                        "admission": { "cluster": signed["statement"], "signature": signed["signature"] },
                        "sealed_operator_key": body["escrow"]["sealed_operator_key"] },
                });
                alter(&mut state["file"]);
                return reply.clone();
            }
            RECEIPT => {
                assert_eq!(*digest, orama_protocol::hex(&Sha256::digest(body["receipt"].as_str().unwrap())));
                state["file"].take();
            }
            _ => {}
        }
        ok(&state.to_string())
    })
}

fn accepted() -> Answer {
    ok(&json!({ "status": "enrolled", "node_id": NODE, "wg_ip": "127.9.0.4" }).to_string())
}

fn sent(gateway: &FakeGateway, line: &str) -> Vec<Request> {
    gateway.requests().into_iter().filter(|request| request.line == line).collect()
}

fn text(orama: &Orama, name: &str) -> String {
    std::fs::read_to_string(orama.folder.path().join(name)).unwrap_or_default()
}

fn closed() -> FakeGateway {
    FakeGateway::answering(Answer::Raw(Vec::new()))
}

#[test]
fn a_node_that_begins_again_needs_no_new_signature_and_only_its_last_key_is_kept() {
    let (node, orama) = (PrivateKey::generate(), Orama::new());
    let gateway = gateway(&node, 2, accepted(), |_| {});
    let ran = enroll(&orama, &page(&node, &owner()), &gateway, "kept.toml");
    assert!(ran.code == 0 && text(&orama, "kept.toml").contains("volume 2"), "{ran:?}");
    let attempts = sent(&gateway, ENROLL);
    assert_eq!((&attempts[0].body, sent(&gateway, RECEIPT).len()), (&attempts[1].body, 1));
}

#[test]
fn a_node_that_never_commits_is_not_formatted_for_ever() {
    let (node, orama) = (PrivateKey::generate(), Orama::new());
    let gateway = gateway(&node, 0, accepted(), |_| {});
    let ran = enroll(&orama, &page(&node, &owner()), &gateway, "kept.toml");
    assert_eq!((ran.code, sent(&gateway, ENROLL).len(), &*text(&orama, "kept.toml")), (6, 4, ""), "{ran:?}");
}

#[test]
fn a_second_run_needs_only_the_wallet_and_a_third_changes_nothing() {
    let (node, orama) = (PrivateKey::generate(), Orama::new());
    let gateway = gateway(&node, 1, error(500, "lost"), |_| {});
    assert_ne!(enroll(&Orama::new(), &page(&node, &owner()), &gateway, "kept.toml").code, 0);

    orama.file("taken.toml", "other");
    assert_eq!(enroll(&orama, &closed(), &gateway, "taken.toml").code, 2);
    assert!(sent(&gateway, RECEIPT).is_empty() && text(&orama, "taken.toml") == "other");
    for _ in 0..2 {
        let ran = enroll(&orama, &closed(), &gateway, "kept.toml");
        assert!(ran.code == 0 && ran.err.contains("is already enrolled"), "{ran:?}");
        assert!(text(&orama, "kept.toml").contains("volume 1"));
    }
    assert_eq!([ENROLL, RECEIPT].map(|line| sent(&gateway, line).len()), [1, 1]);
    let ran = enroll(&orama, &closed(), &gateway, "another.toml");
    assert!(ran.code == 1 && ran.err.contains("saved elsewhere"), "{ran:?}");
    let reflashed = enroll(&orama, &page(&PrivateKey::generate(), &owner()), &gateway, "kept.toml");
    assert!(reflashed.code == 4 && reflashed.err.contains("already used"), "{reflashed:?}");
}

#[test]
fn a_file_that_another_wallet_requested_is_refused() {
    let (node, orama) = (PrivateKey::generate(), Orama::new());
    let gateway = gateway(&node, 1, error(500, "lost"), |file| {
        let signature = SecretKey::generate().unwrap().sign(file["admission"]["cluster"].as_str().unwrap());
        file["admission"]["signature"] = signature.to_string().into();
    });
    enroll(&orama, &page(&node, &owner()), &gateway, "kept.toml");
    let ran = enroll(&orama, &closed(), &gateway, "kept.toml");
    assert!(ran.code == 1 && ran.err.contains("did not request"), "{ran:?}");
    assert!(sent(&gateway, RECEIPT).is_empty() && text(&orama, "kept.toml").is_empty());
}

#[test]
fn genesis_fetches_the_token_that_it_missed_or_starts_over_in_the_same_environment() {
    const POST: &str = "POST /v1/agent/enroll/genesis";
    for has_given_up in [false, true] {
        let (key, token) = (PrivateKey::generate().public().to_string(), RefCell::new(None));
        let polls = std::cell::Cell::new(0);
        let node = FakeGateway::start(move |request, _| {
            let body = match request.line.as_str() {
                "GET /" => json!({
                    "code": "7K3M9QXZ", "expires": "", "wireguard_public_key": key,
                    "genesis": { "one_time_key": "07".repeat(32), "owner": owner().public_key().address() },
                }),
                POST => {
                    let signed: GenesisRequest = serde_json::from_str(&request.body).unwrap();
                    let wanted: GenesisConfiguration = serde_json::from_str(&signed.configuration).unwrap();
                    let sealed =
                        sealed_to_text(&seal(&wanted.token_key.parse().unwrap(), &[b'a'; 64]).unwrap());
                    // The first run ends here, before it has stored the token.
                    let sealed = token.replace(Some(sealed.clone())).map_or(String::new(), |_| sealed);
                    json!({ "status": "", "wg_public_key": key, "agent_token_sealed": sealed })
                }
                // The first receipts are lost, and the port closes after the one that arrives.
                line if line.contains('?') => match polls.replace(polls.get() + 1) {
                    3 => json!({ "state": "enrolling", "steps": ["formatting"] }),
                    _ => return Answer::Raw(Vec::new()),
                },
                _ if has_given_up => json!({ "state": "failed", "steps": [], "why": "no receipt" }),
                _ => json!({ "state": "enrolling", "steps": [], "agent_token_sealed": *token.borrow() }),
            };
            ok(&body.to_string())
        });
        let (orama, port) = (Orama::new(), node.address.port());
        let line =
            format!("node enroll --genesis --no-wait --env a --node-ip 127.0.0.1 --node-port {port} --rw");
        let run = || orama.run(&Vec::from_iter(line.split(' ').chain([fake_rw()])), "");
        assert_eq!(run().code, 1);
        assert!(node.requests().iter().all(|request| !request.line.contains('?')), "a false receipt");
        let ran = run();
        assert_eq!((ran.code, sent(&node, POST).len()), (0, 1 + usize::from(has_given_up)), "{ran:?}");
        assert!(ran.err.contains("formatting"), "{ran:?}");
        assert!(text(&orama, ".config/orama/env/a/nodes/node-10.0.0.1.toml").contains(&"a".repeat(64)));
    }
}

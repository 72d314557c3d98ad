//! `orama node trust-disk`: what the owner signs, and when nothing is signed.

use std::cell::RefCell;

use orama_config::statement::{Authority, body};
use orama_protocol::rotate::TrustedDisks;
use orama_protocol::statement::OwnerStatement;
use orama_wallet::SecretKey;
use serde_json::json;

use crate::support::{FakeGateway, Orama, Ran, error, fake_rw, ok};

const SUBMIT: &str = "POST /v1/cluster/statement";

/// Node 2 was demoted, and 3 and 4 have left. While it `is_rotating`, the gateway only stores the statement.
fn cluster(is_rotating: bool) -> FakeGateway {
    let owner = SecretKey::from_bytes(&[0x11; 32]).unwrap().public_key().address();
    let exposed = RefCell::new([2, 3, 4].map(|last| format!("node-10.0.0.{last}")).to_vec());
    FakeGateway::start(move |request, _| match request.line.as_str() {
        "GET /v1/cluster/rotation" => {
            let member =
                json!({ "node_id": "node-10.0.0.2", "public_key": "", "behind": false, "absent": false });
            ok(&json!({ "epoch": 7, "exposed": *exposed.borrow(), "nodes": [member] }).to_string())
        }
        "GET /v1/cluster/statements" => {
            let state = json!({ "cluster": "id", "owner": owner.to_string(), "statements": [], "nodes": {}, "silent": {} });
            ok(&state.to_string())
        }
        SUBMIT => {
            let statement: OwnerStatement = serde_json::from_str(&request.body).unwrap();
            Authority::owner(owner, "id").verify(&statement).unwrap();
            let trusted: TrustedDisks = body(&statement).unwrap();
            exposed
                .borrow_mut()
                .retain(|id| is_rotating || trusted.epoch != 7 || !trusted.nodes.contains(id));
            ok(r#"{"kind":"trusted-disks","sequence":1,"nodes":{}}"#)
        }
        "GET /v1/node/dismissal?node_id=node-10.0.0.3" => ok("{}"),
        _ => error(404, "not found"),
    })
}

fn trust(gateway: &FakeGateway, words: &[&str]) -> Ran {
    Orama::new().at(gateway, &[&["node", "trust-disk"], words, &["--rw", fake_rw()]].concat())
}

#[test]
fn the_owner_signs_once_and_only_for_removed_nodes() {
    let gateway = cluster(false);
    let submitted = || gateway.requests().iter().filter(|request| request.line == SUBMIT).count();
    for (words, code, why) in [
        (&["10.0.0.3"][..], 2, "not confirmed"),
        (&["10.0.0.3", "10.0.0.2", "--yes"], 1, "still a member"),
        (&["10.0.0.3", "10.0.0.9", "--yes"], 5, "no such node was removed"),
    ] {
        let ran = trust(&gateway, words);
        assert!(ran.code == code && ran.err.contains(why) && submitted() == 0, "{ran:?}");
    }
    for _ in 0..2 {
        let ran = trust(&gateway, &["10.0.0.3", "--yes"]);
        assert_eq!(ran.out, "a rotation is still due because of node-10.0.0.2, node-10.0.0.4\n", "{ran:?}");
        assert_eq!((ran.code, submitted()), (0, 1));
    }
}

#[test]
fn a_gateway_that_ignores_the_statement_is_no_success() {
    let ran = trust(&cluster(true), &["node-10.0.0.3", "--yes"]);
    assert!(ran.code == 1 && ran.err.contains("let a running rotation finish"), "{ran:?}");
}

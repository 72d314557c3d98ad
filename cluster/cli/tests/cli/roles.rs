//! `orama node promote` beside another operator's change of role.

use std::cell::Cell;

use orama_protocol::roles::Roles;
use serde_json::{Value, json};

use crate::support::{FakeGateway, Orama, error, ok};

#[test]
fn a_promotion_is_numbered_after_the_roles_that_it_repeats() {
    const CLUSTER: &str = "0123456789abcdef";
    let reads = Cell::new(0);
    let gateway = FakeGateway::start(move |request, _| match request.line.as_str() {
        "GET /v1/node/role" => ok(r#"{"nodes":{"node-10.0.0.4":{"role":"worker","wireguard":"key"}}}"#),
        "GET /v1/cluster/statements" => {
            let others = orama_config::statement::draft(CLUSTER, 1, &Roles::default()).unwrap();
            let stored = Vec::from_iter((reads.replace(1) > 0).then_some(others));
            ok(&json!({ "cluster": CLUSTER, "statements": stored, "nodes": {}, "silent": {} }).to_string())
        }
        _ => error(409, "a different statement with sequence number 1 was accepted before"),
    });
    let ran = Orama::new().at(&gateway, &["node", "promote", "node-10.0.0.4", "--yes"]);
    let posted = gateway.requests().into_iter().find(|request| request.line == "POST /v1/node/role");
    let posted: Value = serde_json::from_str(&posted.unwrap_or_else(|| panic!("{ran:?}")).body).unwrap();
    assert_eq!(posted["statement"]["sequence"], 1, "a later number would undo the other change");
}

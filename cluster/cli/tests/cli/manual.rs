//! The JSON and the exit codes that the manual of release 0.6 promises to scripts.

use orama_protocol::errors::{ErrorCode, Exit};
use orama_testing::manual;
use serde_json::{Value, json};

use crate::support::{FakeGateway, Orama, coded, ok};

/// Records that need more than a gateway.
const NOT_PRINTED_HERE: [&str; 2] = [
    r#"{"sign"}"#,                  // an external signer; `compatibility` expects it
    r#"{"nodes", "without_file"}"#, // an outage of all gateways; `outage` reads only `nodes`
];

/// Node 4 is healthy, and node 5 does not respond.
fn gateway() -> FakeGateway {
    let node = json!({ "node_id": "node-10.0.0.4", "wg_ip": "10.0.0.4", "public_ip": "192.0.2.4", "role": "agent",
        "reachable": true, "healthy": true, "phase": "running", "version": "1.0.0", "uptime_seconds": 60,
        "unhealthy_services": [], "detail": "", "labels": ["eu"] });
    let report = json!({ "at": "2026-01-01T00:00:00Z", "nodes": [node] });
    let logs = json!({ "logs": { "rqlite": { "text": "2026-01-01T00:00:00.000Z ready\n" } }, "cursor": "" });
    FakeGateway::start(move |request, _| match request.line.as_str() {
        "GET /v1/fleet/report" => ok(&report.to_string()),
        line if line.contains("10.0.0.5") => coded(ErrorCode::NodeUnreachable, "no answer"),
        line if line.contains("/logs") => ok(&logs.to_string()),
        _ => ok(r#"{"status":"removed","wg_ip":"10.0.0.4"}"#),
    })
}

#[test]
fn every_record_has_its_fields() {
    let gateway = gateway();
    let mut records = Vec::<Value>::new();
    for command in [
        "node list --json",
        "node status node-10.0.0.5 --json-lines",
        "node logs node-10.0.0.4 --json-lines",
        "node leave node-10.0.0.4 --json --yes",
        "node command stop node-10.0.0.4 --json",
    ] {
        let ran = Orama::new().at(&gateway, &Vec::from_iter(command.split(' ')));
        let printed = ran.out + &ran.err;
        records.extend(serde_json::Deserializer::from_str(&printed).into_iter::<Value>().map(Result::unwrap));
    }
    assert!(records.iter().any(|record| record["code"] == "node_unreachable"), "{records:#?}");
    let code = manual::frozen_page("operate/scripts").code();
    let mut shapes = Vec::from_iter(code.iter().map(|code| code.text.as_str()));
    shapes.retain(|shape| shape.starts_with('{') && !NOT_PRINTED_HERE.contains(shape));
    assert_eq!(shapes.len(), 6);
    for shape in shapes {
        let fits =
            |record: &Value| shape.split('"').skip(1).step_by(2).all(|name| record.get(name).is_some());
        assert!(records.iter().any(fits), "no {shape} in {records:#?}");
    }
}

#[test]
fn the_jq_example_selects_the_public_addresses() {
    let page = manual::frozen_page("operate/scripts");
    assert!(page.text.contains("| jq -r '.nodes[].public_ip'"));
    let line = page.command_lines("orama").into_iter().find(|line| !line.is_inline).unwrap();
    let ran = Orama::new().at(&gateway(), &Vec::from_iter(line.arguments.iter().map(String::as_str)));
    assert_eq!(serde_json::from_str::<Value>(&ran.out).unwrap()["nodes"][0]["public_ip"], "192.0.2.4");
}

#[test]
fn every_exit_code_keeps_its_number() {
    let page = manual::frozen_page("reference/cli");
    for (exit, meaning) in [
        (Exit::Failed, "the operation failed"),
        (Exit::Usage, "the command line or a file it names is invalid"),
        (Exit::Unreachable, "the gateway, node or proxy is unreachable"),
        (Exit::Unauthorized, "not authorized"),
        (Exit::NotFound, "not found"),
        (Exit::Unfinished, "started, but not finished"),
    ] {
        assert!(page.text.contains(&format!("  {}  {meaning}", exit as u8)), "{exit:?}");
    }
}

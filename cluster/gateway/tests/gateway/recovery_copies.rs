//! The cluster's copies of the recovery files: which one is kept, and how they let a cluster shrink.

use orama_protocol::keys::{AGENT_RECOVERY_COPY_PATH, RECOVERY_COPIES_PATH};
use serde_json::{Value, json};

use crate::harness::agent::FakeAgent;
use crate::harness::member::split;
use crate::harness::public_key;
use crate::invites::{cluster, refused};

fn copy(node: u8, file: &str) -> Value {
    json!({ "public_key": public_key(node), "operator_key": public_key(9), "sealed_key": "aa", "file": file })
}

#[actix_web::test]
async fn only_a_copy_that_the_node_verifies_replaces_another() {
    let gateway = cluster().await;
    let agent = FakeAgent::start(gateway.overlay(2), gateway.config.agent.port).await;
    for (verdict, file, kept) in [
        (409, "01", None),
        (503, "02", Some("02")),
        (503, "03", Some("02")),
        (409, "04", Some("02")),
        (200, "05", Some("05")),
    ] {
        agent.answers(verdict, "{}");
        let (status, _) = gateway.post(RECOVERY_COPIES_PATH, copy(2, file)).await;
        let (_, list) = gateway.get(RECOVERY_COPIES_PATH).await;
        assert_eq!((status == 200, list["nodes"][0]["copy"]["file"].as_str()), (kept == Some(file), kept));
    }
    refused(gateway.post(RECOVERY_COPIES_PATH, copy(3, "01")).await, 404, "no enrolled node");
    for file in ["", "xy", &"00".repeat(2049)] {
        refused(gateway.post(RECOVERY_COPIES_PATH, copy(2, file)).await, 400, "too long");
    }
}

#[actix_web::test]
async fn a_leave_that_ends_self_unlocking_needs_each_node_to_verify_its_copy() {
    let gateway = cluster().await;
    let agent = FakeAgent::start(gateway.overlay(2), gateway.config.agent.port).await;
    let (stayer, leaver) = (format!("node-{}", gateway.overlay(2)), gateway.add_node(3, "token"));
    let registry = gateway.registry();
    registry.mark_guardian(&leaver).unwrap();
    registry.see_custody(&stayer, &split(3, &[3, 4, 5].map(|last| gateway.overlay(last))), 1).unwrap();
    let leave = async || gateway.post("/v1/node/leave", json!({ "node_id": leaver })).await;
    let warns = async || format!("{:?}", gateway.report().await).contains("no copy of its recovery file");

    agent.answers(503, "{}");
    assert!(warns().await);
    refused(leave().await, 409, "`orama node export-recovery`");
    assert_eq!(gateway.post(RECOVERY_COPIES_PATH, copy(2, "01")).await.0, 200);
    assert!(!warns().await);
    for (verdict, next) in [(503, format!("leave {stayer} --force")), (409, "export-recovery".into())] {
        agent.answers(verdict, "{}");
        refused(leave().await, 409, &next);
    }
    assert!(agent.heard().iter().flatten().any(|part| part.contains(AGENT_RECOVERY_COPY_PATH)));
    assert!(registry.leaving().unwrap().is_empty());
}

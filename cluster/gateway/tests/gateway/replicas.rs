//! A rebuild takes a lease of the disruption budget, and a leaving node first learns who left before it.

use orama_config::statement::draft;
use orama_protocol::replicas::{REBUILD_PATH, Rebuild};
use serde_json::json;

use crate::harness::Gateway;
use crate::harness::member::Member;
use crate::harness::node::AGENT_TOKEN;

/// Three nodes that run rqlite.
async fn cluster() -> (Gateway, Vec<Member>) {
    let (gateway, mut members) = (Gateway::start().await, vec![]);
    let service = json!({ "state": "running", "healthy": true, "pid": 1, "restarts": 0, "uptime_seconds": 1,
        "reason": "", "seccomp": "enforce" });
    for last in 5..8 {
        let member = Member::start(gateway.overlay(last), gateway.config.agent.port).await;
        member.reports(json!({ "services": { "rqlite": service } }));
        gateway.add_node(last, AGENT_TOKEN);
        members.push(member);
    }
    (gateway, members)
}

#[actix_web::test]
async fn a_rebuild_is_refused_while_another_voter_is_down() {
    let (gateway, members) = cluster().await;
    members[0].stop().await;
    let node = format!("node-{}", gateway.overlay(6));
    let rebuild = Rebuild { node, service: "rqlite".into(), trust_leader: false, begin_before: 0 };
    let mut statement = draft("cluster", 1, &rebuild).unwrap();
    let (status, body) = gateway.post(REBUILD_PATH, json!({ "statement": statement })).await;
    assert!(status == 409 && body.to_string().contains("lose quorum"), "{status} {body}");
    statement.kind = "settings".into();
    assert_eq!(gateway.post(REBUILD_PATH, json!({ "statement": statement })).await.0, 400);
}

#[actix_web::test]
async fn a_leaving_node_is_told_of_the_node_that_left_just_before() {
    let (gateway, members) = cluster().await;
    members[0].stop().await;
    let [dead, leaving] = [5, 6].map(|last| format!("node-{}", gateway.overlay(last)));
    for node_id in [&dead, &leaving] {
        let (status, body) =
            gateway.post("/v1/node/leave", json!({ "node_id": node_id, "force": true })).await;
        assert_eq!(status, 200, "{body}");
    }
    assert_eq!(members[1].last_list().expect("a peer list").gone, [dead]);
}

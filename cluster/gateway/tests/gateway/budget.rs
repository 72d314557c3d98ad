//! The disruption budget through the API, with agents that keep answering as if nothing had happened.

use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::harness::Gateway;
use crate::harness::member::{Member, split};
use crate::harness::node::AGENT_TOKEN;

/// Three nodes that run rqlite and olric.
async fn cluster() -> (Gateway, Vec<Member>) {
    let (gateway, mut members) = (Gateway::start().await, vec![]);
    let service = json!({ "state": "running", "healthy": true, "pid": 1, "restarts": 0, "uptime_seconds": 1,
        "reason": "", "seccomp": "enforce" });
    for last in 5..8 {
        let member = Member::start(gateway.overlay(last), gateway.config.agent.port).await;
        member.reports(json!({ "services": { "rqlite": service, "olric": service } }));
        gateway.add_node(last, AGENT_TOKEN);
        members.push(member);
    }
    (gateway, members)
}

async fn send(gateway: &Gateway, last: u8, command: Value) -> (u16, String) {
    let (status, body) =
        gateway.post(&format!("/v1/node/command?wg_ip={}", gateway.overlay(last)), command).await;
    (status.as_u16(), body["error"].as_str().unwrap_or_default().to_owned())
}

#[actix_web::test]
async fn of_concurrent_commands_one_is_carried_out() {
    let (gateway, members) = cluster().await;
    let commands = [(5, "reboot"), (6, "stop"), (7, "poweroff")];
    let mut answers =
        join_all(commands.map(|(last, action)| send(&gateway, last, json!({ "action": action })))).await;
    answers.sort();
    assert_eq!(answers.iter().map(|(status, _)| *status).collect::<Vec<_>>(), [200, 409, 409], "{answers:?}");
    assert!(answers[1].1.contains("rqlite would lose quorum: 1 of its 3 voters"), "{answers:?}");
    assert_eq!(members.iter().flat_map(Member::commands).count(), 1);
}

#[actix_web::test]
async fn a_lease_outlives_the_gateway_and_binds_every_command_that_is_not_forced() {
    let (mut gateway, members) = cluster().await;
    assert_eq!(send(&gateway, 5, json!({ "action": "restart", "service": "rqlite" })).await.0, 200);
    gateway.stop().await;
    gateway.run().await;
    for (command, expected) in [
        (json!({ "action": "reboot" }), 409),
        (json!({ "action": "stop", "service": "" }), 409),
        (json!({ "action": "stop", "service": "rqlite" }), 409),
        (json!({ "action": "restart", "service": "rqlite" }), 409),
        (json!({ "action": "stop", "service": "olric" }), 200),
        (json!({ "action": "start", "service": "rqlite" }), 200),
        (json!({ "action": "stop", "force": true }), 200),
    ] {
        let (status, error) = send(&gateway, 6, command.clone()).await;
        assert_eq!(status, expected, "{command}: {error}");
    }
    assert_eq!(members[1].commands().len(), 3);
    let (status, body) =
        gateway.post("/v1/node/leave", json!({ "node_id": format!("node-{}", gateway.overlay(7)) })).await;
    assert!(status == 409 && body.to_string().contains("lose quorum"), "{status} {body}");
}

#[actix_web::test]
async fn a_command_that_the_agent_refuses_uses_no_budget() {
    let (gateway, members) = cluster().await;
    members[0].refuses_commands();
    assert_eq!(send(&gateway, 5, json!({ "action": "poweroff" })).await.0, 403);
    assert_eq!(send(&gateway, 6, json!({ "action": "reboot" })).await.0, 200);
}

#[actix_web::test]
async fn a_node_on_trial_counts_as_down_for_what_it_tries() {
    let (gateway, members) = cluster().await;
    let rqlite = json!({ "state": "running", "healthy": true, "restarts": 0, "reason": "", "seccomp": "" });
    let tries =
        |trial: Value| members[0].reports(json!({ "services": { "rqlite": rqlite }, "trials": [trial] }));
    for (trial, doing) in [(json!("network"), "network"), (json!({ "profile": "rqlite" }), "profile")] {
        tries(trial);
        let (status, error) = send(&gateway, 6, json!({ "action": "reboot" })).await;
        assert!(status == 409 && error.contains(&format!("is trying a new {doing}")), "{status} {error}");
    }
    tries(json!({ "profile": "olric" }));
    assert_eq!(send(&gateway, 6, json!({ "action": "reboot" })).await.0, 200);
}

/// What a node answers when it is told to check the shares of a key that is split `k` of these.
pub fn share_check(k: u8, holders: &[std::net::Ipv4Addr], lost: usize, unconfirmed: usize) -> String {
    let mut custody = split(k, holders);
    custody.holders.iter_mut().rev().take(lost).for_each(|holder| holder.lost = true);
    json!({ "custody": custody, "unconfirmed": holders[..unconfirmed] }).to_string()
}

#[actix_web::test]
async fn a_reboot_is_checked_against_the_shares_that_exist_now() {
    let (gateway, mut members) = (Gateway::start().await, vec![]);
    for last in 5..10 {
        members.push(Member::start(gateway.overlay(last), gateway.config.agent.port).await);
        gateway.add_node(last, AGENT_TOKEN);
    }
    let holders: Vec<_> = (6..10).map(|last| gateway.overlay(last)).collect();
    members[0].custody(split(3, &holders));
    // Its own reboot, and that of one of its guardians.
    for (last, lost, unconfirmed, left) in [(5, 4, 0, 0), (5, 1, 1, 2), (6, 1, 0, 2)] {
        members[0].serves("/v1/agent/share-check", share_check(3, &holders, lost, unconfirmed));
        let (status, error) = send(&gateway, last, json!({ "action": "reboot" })).await;
        assert!(status == 409 && error.contains(&format!("{left} of the 3 guardians")), "{status} {error}");
    }
    assert_eq!(members.iter().flat_map(Member::commands).count(), 0);
    // The refusals kept no lease, or only two guardians would count.
    assert_eq!(send(&gateway, 5, json!({ "action": "reboot" })).await.0, 200);
}

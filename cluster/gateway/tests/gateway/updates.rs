//! OS updates: orders of an operator, and the gateway's own.

use crate::harness::member::{Member, split};
use crate::harness::node::AGENT_TOKEN;
use crate::harness::{Gateway, eventually};
use orama_protocol::peers::CustodyStatus;
use orama_protocol::troubles;
use serde_json::{Value, json};

#[actix_web::test]
async fn orders_go_to_the_agent_and_a_reboot_passes_the_guard() {
    let gateway = Gateway::start().await;
    let node_id = gateway.add_node(5, AGENT_TOKEN);
    let agent = Member::start(gateway.overlay(5), gateway.config.agent.port).await;
    let path = format!("/v1/node/update?node_id={node_id}");
    agent.update("1.0.0", json!({ "state": "ready", "why": "x".repeat(999) }));
    let (status, body) = gateway.post(&path, json!({ "order": "check", "version": "1.1.0" })).await;
    assert_eq!((status.as_u16(), body), (200, json!({ "status": "done" })));
    assert_eq!(agent.update_orders(), [json!({ "order": "check", "version": "1.1.0" })]);
    let reported = gateway.report_of(&node_id).await.unwrap().os_update.unwrap();
    assert_eq!(reported.why.unwrap().len(), 300);

    // The guardians of its key are not there.
    agent.custody(split(2, &[gateway.overlay(11), gateway.overlay(12)]));
    let (status, body) = gateway.post(&path, json!({ "order": "apply" })).await;
    assert!(status == 409 && body.to_string().contains("of the 2 guardians it needs"), "{status} {body}");
    assert!(agent.update_orders().is_empty());
    assert_eq!(gateway.post(&path, json!({ "order": "apply", "force": true })).await.0, 200);
    assert_eq!(agent.update_orders(), [json!({ "order": "apply" })]);
    assert_eq!(gateway.post(&path, json!({ "order": "erase" })).await.0, 400);
}

#[actix_web::test]
async fn the_report_has_the_age_of_a_release_whatever_date_a_node_claims() {
    let gateway = Gateway::start().await;
    gateway.add_node(5, AGENT_TOKEN);
    let agent = Member::start(gateway.overlay(5), gateway.config.agent.port).await;
    let ages = async || gateway.get("/v1/fleet/report").await.1["release_ages"].clone();
    assert_eq!(ages().await, Value::Null, "the node reports no date");
    for (date, old) in [(u64::MAX, false), (1, true)] {
        agent.reports(json!({ "version": "1.0.0", "source_date": date }));
        let ages = ages().await;
        assert!(ages[0]["version"] == "1.0.0" && ages[0]["old"] == old, "{ages}");
    }
}

fn new() -> Value {
    json!({ "version": "1.1.0", "sequence": 2, "sha256": "b".repeat(64) })
}

/// The node that is told to reboot next.
async fn next(gateway: &Gateway, members: &[Member]) -> usize {
    eventually("a node is rebooted", || async {
        gateway.report().await;
        members.iter().position(|member| !member.update_orders().is_empty())
    })
    .await
}

#[actix_web::test]
async fn nodes_are_updated_one_after_another_until_one_falls_back() {
    let mut gateway = Gateway::start().await;
    gateway.stop().await;
    gateway.config.owner = Some(orama_wallet::SecretKey::generate().unwrap().public_key());
    gateway.run().await;
    let backup = async || gateway.post("/v1/cluster/backup", json!({ "before_update": true })).await;
    assert_eq!(backup().await.0, 409);
    let all = 5..=9;
    let mut members = vec![];
    for last in all.clone() {
        gateway.add_node(last, AGENT_TOKEN);
        let member = Member::start(gateway.overlay(last), gateway.config.agent.port).await;
        let holders: Vec<_> =
            all.clone().filter(|other| *other != last).map(|other| gateway.overlay(other)).collect();
        member.custody(match last {
            9 => CustodyStatus { keeper: "wallet".into(), k: 0, n: 0, holders: vec![], ..split(0, &[]) },
            // For the guard a node is gone for a minute, however fast it is back.
            _ => split(1, &holders),
        });
        member.update("1.0.0", json!({ "state": "ready", "target": new(), "newest": new() }));
        members.push(member);
    }
    let first = next(&gateway, &members).await;
    let before = std::fs::read_to_string(gateway.folder.path().join("data/before-update.backup")).unwrap();
    assert!(gateway.get("/v1/audit").await.1.to_string().contains("the rollout"));
    let why = |last: usize| {
        let (gateway, id) = (&gateway, format!("node-{}", gateway.overlay(5 + last as u8)));
        async move { gateway.report_of(&id).await.unwrap().os_update.unwrap().why.unwrap_or_default() }
    };
    let other = usize::from(first == 0);
    eventually("the others wait", || async { why(other).await.contains("is healthy again").then_some(()) })
        .await;
    assert!(why(4).await.contains("its owner must unlock it"));

    members[first].update("1.1.0", json!({ "state": "idle", "newest": new() }));
    let second = next(&gateway, &members).await;
    let boot = json!({ "phase": "kernel", "last_lines": ["no root"] });
    let back = json!({ "release": new(), "boots": [boot] });
    members[second].update("1.0.0", json!({ "state": "idle", "newest": new(), "rolled_back": back }));
    let alarm = eventually("it is stopped", || async { gateway.report().await.alarms.pop() }).await;
    assert!(alarm.text.contains("no more nodes get release 1.1.0: node-"), "{}", alarm.text);
    assert!(alarm.text.contains("its last boot ended in phase kernel (no root)"), "{}", alarm.text);
    assert_eq!(gateway.get("/v1/node/alarms").await.1["alarms"][0]["kind"], "update-stopped");
    let third = (0..4).find(|number| ![first, second].contains(number)).unwrap();
    assert!(why(third).await.contains("1.1.0 is stopped"));

    let resume = |version: Option<&str>| json!({ "order": "resume", "version": version.unwrap_or_default() });
    let (status, body) = gateway.post("/v1/fleet/update", resume(None)).await;
    assert!(status == 200 && body["releases"][0]["stopped"].is_string(), "that ends a pause only: {body}");
    assert_eq!(gateway.post("/v1/fleet/update", resume(Some("1.2.0"))).await.0, 404);
    let (status, body) = gateway.post("/v1/fleet/update", resume(Some("1.1.0"))).await;
    assert_eq!((status.as_u16(), &body["releases"][0]["stopped"]), (200, &Value::Null), "{body}");
    assert_eq!((&body["releases"][0]["updated"], &body["releases"][0]["failed"]), (&json!(1), &json!(1)));
    assert_eq!(backup().await.1["archive"], before, "it is from before the first node");
    assert!(
        troubles::of(&gateway.report().await).iter().any(|(kind, _)| *kind == troubles::Kind::RolledBack)
    );
    assert!(![first, second, 4].contains(&next(&gateway, &members).await));
    let (_, body) = gateway.post("/v1/fleet/update", json!({ "order": "pause" })).await;
    assert_eq!(body["paused"], true);
    assert_eq!(gateway.post("/v1/fleet/update", json!({ "order": "apply" })).await.0, 400);
}

#[actix_web::test]
async fn an_operator_stops_a_release_and_only_force_passes_that() {
    let gateway = Gateway::start().await;
    let node_id = gateway.add_node(5, AGENT_TOKEN);
    let agent = Member::start(gateway.overlay(5), gateway.config.agent.port).await;
    // The gateway itself reboots no such node.
    agent.custody(CustodyStatus { keeper: "wallet".into(), k: 0, n: 0, holders: vec![], ..split(0, &[]) });
    agent.update("1.0.0", json!({ "state": "ready", "target": new(), "newest": new() }));
    gateway.report().await;
    let stop = |version: &str| json!({ "order": "pause", "version": version });
    assert_eq!(gateway.post("/v1/fleet/update", stop("1.2.0")).await.0, 404);
    let (_, body) = gateway.post("/v1/fleet/update", stop("1.1.0")).await;
    assert_eq!(
        (&body["paused"], &body["releases"][0]["stopped"]),
        (&json!(false), &json!("an operator ordered it"))
    );
    assert!(gateway.report().await.alarms.is_empty(), "whoever ordered it knows");

    let path = format!("/v1/node/update?node_id={node_id}");
    let (status, body) = gateway.post(&path, json!({ "order": "apply" })).await;
    assert!(status == 409 && body.to_string().contains("release 1.1.0 is stopped"), "{status} {body}");
    assert!(agent.update_orders().is_empty());
    let force = json!({ "order": "apply", "force": true });
    assert_eq!(gateway.post(&path, force.clone()).await.0, 200);
    agent.refuses_updates();
    assert_eq!(gateway.post(&path, force).await.0, 409);
    let resume = json!({ "order": "resume", "version": "1.1.0" });
    let (_, body) = gateway.post("/v1/fleet/update", resume).await;
    assert_eq!((&body["releases"][0]["stopped"], &body["releases"][0]["down"]), (&Value::Null, &json!(1)));
}

#[actix_web::test]
async fn nobody_is_sent_into_a_release_that_the_node_does_not_name() {
    let gateway = Gateway::start().await;
    let node_id = gateway.add_node(5, AGENT_TOKEN);
    let agent = Member::start(gateway.overlay(5), gateway.config.agent.port).await;
    agent.update("1.0.0", json!({ "state": "ready", "target": new(), "newest": new() }));
    agent.hides_status();
    let path = format!("/v1/node/update?node_id={node_id}");
    for force in [false, true] {
        let (status, body) = gateway.post(&path, json!({ "order": "apply", "force": force })).await;
        assert!(
            status == 502 && body.to_string().contains("cannot find out which release"),
            "{status} {body}"
        );
    }
    assert!(agent.update_orders().is_empty());
}

#[actix_web::test]
async fn a_release_can_be_stopped_before_any_node_was_seen() {
    let gateway = Gateway::start().await;
    let node_id = gateway.add_node(5, AGENT_TOKEN);
    let release = serde_json::from_value(new()).unwrap();
    assert!(gateway.registry().take_lease(&node_id, &release, None, 1).unwrap());
    let stop = json!({ "order": "pause", "version": "1.1.0" });
    let (status, body) = gateway.post("/v1/fleet/update", stop).await;
    assert_eq!(
        (status.as_u16(), &body["releases"][0]["stopped"]),
        (200, &json!("an operator ordered it")),
        "{body}"
    );
}

/// Three nodes with 1.1.0 ready, of which the first has been updated, and the gateway has not looked since.
async fn after_the_canary() -> (Gateway, Vec<(String, Member)>) {
    let gateway = Gateway::start().await;
    assert_eq!(gateway.post("/v1/fleet/update", json!({ "order": "pause" })).await.0, 200);
    let mut nodes = vec![];
    for last in 5..8 {
        let node_id = gateway.add_node(last, AGENT_TOKEN);
        let member = Member::start(gateway.overlay(last), gateway.config.agent.port).await;
        member.custody(split(0, &[]));
        member.update("1.0.0", json!({ "state": "ready", "target": new(), "newest": new() }));
        nodes.push((node_id, member));
    }
    nodes[0].1.update("1.1.0", json!({ "state": "idle", "newest": new() }));
    let (registry, now) = (gateway.registry(), jiff::Timestamp::now().as_second());
    assert!(registry.take_lease(&nodes[0].0, &serde_json::from_value(new()).unwrap(), None, now).unwrap());
    registry.end_lease(&nodes[0].0, now, orama_gateway::registry::Outcome::Updated, now).unwrap();
    gateway.report().await;
    (gateway, nodes)
}

#[actix_web::test]
async fn no_step_is_taken_while_an_updated_node_is_unhealthy() {
    let (gateway, nodes) = after_the_canary().await;
    nodes[0].1.guardian_is_down();
    nodes[0].1.reports(json!({ "healthy": false }));
    let path = format!("/v1/node/update?node_id={}", nodes[1].0);
    let (status, body) = gateway.post(&path, json!({ "order": "apply" })).await;
    assert!(status == 409 && body.to_string().contains("has unhealthy vault-guardian"), "{status} {body}");

    gateway.post("/v1/fleet/update", json!({ "order": "resume" })).await;
    let why = gateway.report_of(&nodes[1].0).await.unwrap().os_update.unwrap().why.unwrap();
    assert!(why.contains("has unhealthy vault-guardian"), "{why}");
    let fix = json!({ "version": "1.2.0", "sequence": 3, "sha256": "c".repeat(64) });
    nodes[0].1.update("1.1.0", json!({ "state": "ready", "target": fix, "newest": fix }));
    let members: Vec<Member> = nodes.into_iter().map(|(_, member)| member).collect();
    assert_eq!(next(&gateway, &members).await, 0, "the unhealthy node gets the fix");
}

#[actix_web::test]
async fn a_node_whose_shares_have_just_gone_is_not_updated() {
    let (gateway, nodes) = after_the_canary().await;
    let holders = [gateway.overlay(5)];
    nodes[1].1.custody(split(1, &holders));
    nodes[1].1.serves("/v1/agent/share-check", crate::budget::share_check(1, &holders, 1, 0));
    gateway.post("/v1/fleet/update", json!({ "order": "resume" })).await;
    let members: Vec<Member> = nodes.into_iter().map(|(_, member)| member).collect();
    assert_eq!(next(&gateway, &members).await, 2);
    assert!(members[1].update_orders().is_empty());
}

#[actix_web::test]
async fn a_rollback_takes_the_budget_and_stops_the_release() {
    let (gateway, nodes) = after_the_canary().await;
    let path = format!("/v1/node/rollback?node_id={}", nodes[0].0);
    let stopped = async || gateway.report().await.rollout.unwrap().releases.pop().and_then(|it| it.stopped);
    assert_eq!(gateway.post(&path, json!({ "froce": true })).await.0, 400);
    // A rollback that the agent refuses stops no release.
    assert_eq!((gateway.post(&path, json!({})).await.0.as_u16(), stopped().await), (404, None));

    nodes[0].1.serves("/v1/agent/rollback", r#"{"status":"1.0.0"}"#.into());
    nodes[0].1.custody(split(2, &[gateway.overlay(11), gateway.overlay(12)]));
    let (status, body) = gateway.post(&path, json!({})).await;
    assert!(status == 409 && body.to_string().contains("of the 2 guardians it needs"), "{status} {body}");
    assert!(stopped().await.is_some(), "the rollout must not go on while the rollback waits");
    assert_eq!(gateway.post(&path, json!({ "force": true })).await.0, 200);
    assert_eq!(stopped().await.as_deref(), Some("an operator ordered it"));
}

#[actix_web::test]
async fn a_rollback_stops_the_release_also_after_a_restore_has_deleted_its_lease() {
    let (gateway, nodes) = after_the_canary().await;
    rusqlite::Connection::open(&gateway.config.store)
        .unwrap()
        .execute_batch("DELETE FROM update_leases")
        .unwrap();
    nodes[0].1.serves("/v1/agent/rollback", r#"{"status":"1.0.0"}"#.into());
    let path = format!("/v1/node/rollback?node_id={}", nodes[0].0);
    assert_eq!(gateway.post(&path, json!({ "force": true })).await.0, 200);
    let release = gateway.report().await.rollout.unwrap().releases.pop().unwrap();
    assert_eq!(release.stopped.as_deref(), Some("an operator ordered it"));
}

#[actix_web::test]
async fn a_restored_registry_holds_back_updates_and_rollbacks() {
    let (gateway, nodes) = after_the_canary().await;
    let hold = "INSERT INTO settings VALUES ('restored', 'it was restored')";
    rusqlite::Connection::open(&gateway.config.store).unwrap().execute_batch(hold).unwrap();
    for (route, body) in [("update", json!({ "order": "apply" })), ("rollback", json!({}))] {
        let (status, body) = gateway.post(&format!("/v1/node/{route}?node_id={}", nodes[1].0), body).await;
        assert!(status == 409 && body.to_string().contains("orama cluster resume"), "{status} {body}");
    }
    assert!(nodes[1].1.update_orders().is_empty());
}

#[actix_web::test]
async fn an_update_server_that_no_node_reaches_is_an_alarm() {
    let (gateway, nodes) = after_the_canary().await;
    for error in [json!("answered 503"), Value::Null] {
        nodes[0].1.update("1.1.0", json!({ "state": "idle", "server": { "error": error, "lasting": true } }));
        gateway.report().await;
        gateway.post("/v1/fleet/update", json!({ "order": "pause" })).await;
        let alarms = gateway.report().await.cluster_alarms;
        assert_eq!(alarms.iter().any(|alarm| alarm.name == "update-server"), error.is_string(), "{alarms:?}");
    }
}

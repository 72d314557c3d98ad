//! What guardians hold down reaches the operator, and the operator's answer reaches the guardians.

use crate::harness::agent::FakeAgent;
use crate::harness::held::{TOKEN, cluster, decisions, says, settled_cluster};
use crate::harness::member::Member;
use crate::harness::node::AGENT_TOKEN;
use crate::harness::{Gateway, eventually, public_key};
use orama_protocol::GUARDIAN_PORT;
use orama_protocol::alarms::HEARTBEAT_PATH;
use orama_protocol::gateway::Alarm;
use orama_protocol::mesh_control::MeshPeer;
use orama_protocol::troubles::of_alarm;
use serde_json::json;

#[actix_web::test]
async fn a_held_key_is_an_alarm_and_an_approval_goes_to_the_guardians() {
    let (mut gateway, guardians) = cluster().await;
    let node_id = format!("node-{}", gateway.overlay(4));
    let alarms = eventually("the alarm", async || {
        let (status, body) = gateway.get("/v1/node/alarms").await;
        assert_eq!(status, 200, "{body}");
        body["alarms"].as_array().filter(|alarms| !alarms.is_empty()).cloned()
    })
    .await;
    assert_eq!(alarms.len(), 1, "{alarms:?}");
    assert_eq!(
        alarms[0]["text"],
        format!(
            "{node_id} asks for its key from 198.51.100.7 (usually 203.0.113.4), held at 2 of 2 guardians until \
             2026-01-01T00:10:00Z: was this you? yes: orama node approve {node_id} / no: orama node revoke \
             {node_id}"
        )
    );
    assert_eq!(gateway.report().await.alarms[0].node_id, node_id);

    let (status, body) = gateway.post("/v1/node/approve", json!({ "node_id": node_id })).await;
    assert_eq!((status.as_u16(), &body["status"]), (200, &json!("approved")), "{body}");
    assert_eq!(body["guardians"].as_array().unwrap().len(), 2, "{body}");
    for guardian in &guardians[..2] {
        let expected = json!({ "owner": "a".repeat(64), "decision": "approve", "address": "198.51.100.7" });
        assert_eq!(decisions(guardian), [(format!("Bearer {TOKEN}"), expected)]);
    }
    assert!(guardians[2].heard().is_empty(), "a guardian whose token is not known is not asked");
    let (status, body) = gateway.post("/v1/node/approve", json!({ "node_id": "node-10.9.9.9" })).await;
    assert_eq!(status, 404, "{body}");
    for guardian in &guardians[..2] {
        let mut quiet = says(&gateway, true);
        quiet["holds"] = json!([]);
        guardian.answers(200, quiet.to_string());
    }
    let (status, body) = gateway.post("/v1/node/approve", json!({ "node_id": node_id })).await;
    assert_eq!(status, 409, "{body}");
    // Looking for it was news: the alarm is over.
    assert!(gateway.report().await.alarms.is_empty());
    gateway.stop().await;
}

#[actix_web::test]
async fn a_revoked_node_is_out_at_once_and_every_guardian_is_told_until_it_confirms() {
    let (mut gateway, guardians) = cluster().await;
    let wg_ip = gateway.overlay(4);
    gateway.mesh.insert(MeshPeer {
        public_key: public_key(4),
        endpoint: None,
        allowed_ips: vec![format!("{wg_ip}/32")],
        keepalive_seconds: 0,
    });
    let node_id = format!("node-{wg_ip}");
    guardians[1].answers(200, says(&gateway, false).to_string());
    let (status, body) = gateway.post("/v1/node/revoke", json!({ "node_id": node_id })).await;
    assert_eq!((status.as_u16(), &body["status"]), (200, &json!("revoked")), "{body}");
    let done: Vec<bool> =
        body["guardians"].as_array().unwrap().iter().map(|answer| answer["done"] == true).collect();
    assert_eq!(done, [true, false], "{body}");
    assert!(gateway.mesh.peers().iter().all(|peer| peer.public_key != public_key(4)));
    assert!(gateway.report_of(&node_id).await.is_none());
    let expected = json!({ "owner": "a".repeat(64), "decision": "revoke" });
    assert_eq!(decisions(&guardians[0])[0].1, expected);

    gateway.stop().await;
    guardians.iter().for_each(|guardian| drop(guardian.heard()));
    guardians[1].answers(200, says(&gateway, true).to_string());
    gateway.run().await;
    eventually("the revocation is told again", async || {
        decisions(&guardians[1]).into_iter().find(|(_, decision)| *decision == expected)
    })
    .await;
    eventually("the confirmation is kept", async || {
        let told = &gateway.registry().revocations().unwrap()[0].told;
        (told.len() == 2).then_some(())
    })
    .await;
    assert!(decisions(&guardians[0]).is_empty(), "it has confirmed");
    gateway.stop().await;
}

#[actix_web::test]
async fn a_dead_guardian_is_tried_once_in_a_round_however_many_revocations_it_lacks() {
    const REVOCATIONS: usize = 20;
    let (mut gateway, guardians) = cluster().await;
    gateway.stop().await;
    guardians[1].stop().await;
    let dead = std::net::TcpListener::bind((gateway.overlay(12), orama_protocol::GUARDIAN_PORT)).unwrap();
    let (tried, tries) = std::sync::mpsc::channel();
    std::thread::spawn(move || dead.incoming().try_for_each(|_closed| tried.send(())));
    for number in 0..REVOCATIONS {
        gateway.registry().add_revocation(&format!("{number:064}"), &format!("gone-{number}"), 1).unwrap();
    }
    gateway.run().await;
    eventually("the live guardian has confirmed all", async || {
        let revocations = gateway.registry().revocations().unwrap();
        (revocations.iter().filter(|it| !it.told.is_empty()).count() == REVOCATIONS).then_some(())
    })
    .await;
    let tries = tries.try_iter().count();
    assert!((1..REVOCATIONS / 2).contains(&tries), "{tries}");
    gateway.stop().await;
}

#[actix_web::test]
async fn a_revocation_that_is_cut_off_is_finished_after_a_restart() {
    let (mut gateway, guardians) = cluster().await;
    let wg_ip = gateway.overlay(4);
    let node_id = format!("node-{wg_ip}");
    eventually("its peer is set", async || {
        gateway.mesh.peers().iter().any(|peer| peer.public_key == public_key(4)).then_some(())
    })
    .await;
    // Nobody can say who the node is at the guardians.
    guardians.iter().for_each(|guardian| guardian.answers(500, "{}"));
    let (status, body) = gateway.post("/v1/node/revoke", json!({ "node_id": node_id })).await;
    let said = body["error"].as_str().unwrap();
    assert!(
        status == 409 && said.contains("out of the mesh, but its shares are not deleted"),
        "{status} {said}"
    );
    assert!(gateway.mesh.peers().iter().all(|peer| peer.public_key != public_key(4)));
    assert_eq!(gateway.registry().expelled().unwrap(), [public_key(4)], "the nodes are told");

    gateway.stop().await;
    guardians.iter().for_each(|guardian| guardian.answers(200, says(&gateway, true).to_string()));
    gateway.run().await;
    eventually("the guardians are told", async || {
        let told = gateway.registry().revocations().unwrap();
        told.first().is_some_and(|revocation| revocation.told.len() == 2).then_some(())
    })
    .await;
    eventually("its row is gone", async || {
        gateway.registry().nodes().unwrap().iter().all(|node| node.node_id != node_id).then_some(())
    })
    .await;
    assert!(gateway.mesh.peers().iter().all(|peer| peer.public_key != public_key(4)), "it stays out");
    gateway.stop().await;
}

#[actix_web::test]
async fn a_peer_that_cannot_be_removed_loses_its_shares_now_and_its_place_later() {
    let (mut gateway, guardians) = settled_cluster().await;
    let is_peer = |gateway: &Gateway| gateway.mesh.peers().iter().any(|it| it.public_key == public_key(4));
    eventually("its peer is set", async || is_peer(&gateway).then_some(())).await;
    gateway.mesh.refuse(Some("busy"));
    let node_id = format!("node-{}", gateway.overlay(4));
    let (status, body) = gateway.post("/v1/node/revoke", json!({ "node_id": node_id })).await;
    assert!(status == 503 && body.to_string().contains("still a WireGuard peer"), "{status} {body}");
    assert!(is_peer(&gateway));
    let expected = json!({ "owner": "a".repeat(64), "decision": "revoke" });
    for guardian in &guardians[..2] {
        assert!(decisions(guardian).iter().any(|(_, decision)| *decision == expected));
    }
    gateway.stop().await;
    gateway.mesh.refuse(None);
    gateway.run().await;
    eventually("the peer is removed", async || (!is_peer(&gateway)).then_some(())).await;
    gateway.stop().await;
}

/// With a stolen node's WireGuard key anybody can store something under an identity that nobody has.
#[actix_web::test]
async fn a_decoy_at_the_address_of_a_stolen_node_is_not_revoked_in_its_place() {
    let (mut gateway, guardians) = settled_cluster().await;
    let wg_ip = gateway.overlay(4).to_string();
    let mut decoyed = says(&gateway, true);
    let decoy =
        json!({ "owner": "b".repeat(64), "wg_ip": wg_ip, "present": true, "seen": "2026-01-01T00:09:00Z" });
    decoyed["owners"].as_array_mut().unwrap().push(decoy);
    guardians.iter().for_each(|guardian| guardian.answers(200, decoyed.to_string()));
    let (status, body) = gateway.post("/v1/node/revoke", json!({ "node_id": format!("node-{wg_ip}") })).await;
    assert_eq!(status, 200, "{body}");
    for guardian in &guardians[..2] {
        assert_eq!(decisions(guardian)[0].1, json!({ "owner": "a".repeat(64), "decision": "revoke" }));
    }
    gateway.stop().await;
}

#[actix_web::test]
async fn a_node_that_was_forced_out_gets_no_shares_and_can_still_be_revoked() {
    let (mut gateway, guardians) = settled_cluster().await;
    let node_id = format!("node-{}", gateway.overlay(4));
    let (status, body) = gateway.post("/v1/node/leave", json!({ "node_id": node_id, "force": true })).await;
    assert_eq!((status.as_u16(), &body["status"]), (200, &json!("removed")), "{body}");
    let expected = json!({ "owner": "a".repeat(64), "decision": "revoke" });
    for guardian in &guardians[..2] {
        let is_told = decisions(guardian).iter().any(|(_, decision)| *decision == expected);
        assert!(is_told, "the removal was reported before the guardians knew of it");
    }
    assert!(gateway.registry().expelled().unwrap().is_empty(), "nodes may keep the peer while they need it");
    let (status, body) = gateway.post("/v1/node/revoke", json!({ "node_id": node_id })).await;
    assert_eq!((status.as_u16(), &body["status"]), (200, &json!("revoked")), "{body}");
    assert_eq!(gateway.registry().expelled().unwrap(), [public_key(4)]);
    gateway.stop().await;
}

#[actix_web::test]
async fn a_forced_leave_deletes_the_shares_of_a_node_that_never_reported_its_guardians() {
    let (mut gateway, guardians) = cluster().await;
    assert!(gateway.registry().owners().unwrap().is_empty());
    let leave = json!({ "node_id": format!("node-{}", gateway.overlay(4)), "force": true });
    assert_eq!(gateway.post("/v1/node/leave", leave).await.0, 200);
    let expected = json!({ "owner": "a".repeat(64), "decision": "revoke" });
    for guardian in &guardians[..2] {
        assert!(decisions(guardian).iter().any(|(_, decision)| *decision == expected));
    }
    gateway.stop().await;
}

#[actix_web::test]
async fn an_alarm_reaches_every_target_once_whichever_gateway_leads() {
    const PATH: &str = "/v1/alarms/target";
    let (mut gateway, _guardians) = cluster().await;
    let hook = FakeAgent::start(gateway.overlay(99), GUARDIAN_PORT).await;
    let url = format!("http://{}:{GUARDIAN_PORT}/s3cret", gateway.overlay(99));
    let target = |form: &str, url: &str| json!({ "name": form, "form": form, "url": url });
    assert_eq!(gateway.post(PATH, target("json", "file:///etc/passwd")).await.0, 400);
    assert_eq!(gateway.post(PATH, target("json", &url)).await.0, 200);
    let [_, path, _, body] = eventually("the alarm", async || hook.heard().pop()).await;
    assert_eq!(path, "/s3cret");
    assert!(body.contains(&format!("orama node revoke node-{}", gateway.overlay(4))), "{body}");
    eventually("it is noted", async || gateway.registry().told_troubles("json").unwrap().pop_first()).await;

    gateway.stop().await;
    gateway.run().await;
    eventually("the alarm stands", async || gateway.report().await.alarms.pop()).await;
    for form in ["ntfy", "slack"] {
        assert_eq!(gateway.post(PATH, target(form, &url)).await.0, 200);
        eventually("it hears, too", async || gateway.registry().told_troubles(form).unwrap().pop_first())
            .await;
    }
    assert_eq!(hook.heard().len(), 2, "the first has heard it before");
    let told_at = || gateway.registry().told_troubles("json").unwrap().pop_first().unwrap().1;
    let before = told_at();
    assert_eq!(gateway.post("/v1/alarms/acknowledge", json!({})).await.0, 200);
    assert!(told_at() > 2 * before, "it would be repeated");
    let alarm = gateway.report().await.alarms.remove(0);
    let from_elsewhere = Alarm { address: Some("192.0.2.66".into()), ..alarm.clone() };
    assert_ne!(of_alarm(&alarm), of_alarm(&from_elsewhere), "that would be news");
    assert!(!gateway.get(PATH).await.1.to_string().contains("s3cret"));
    let test = async || gateway.post(&format!("{PATH}/test"), json!({})).await.1.to_string();
    assert_eq!(test().await.matches("arrived").count(), 3);
    let heard = hook.heard();
    assert!(heard.len() == 3 && heard.iter().all(|[.., body]| body.contains("this is a test")), "{heard:?}");
    // A redirect to a login page is no delivery.
    hook.answers(302, "");
    assert_eq!(test().await.matches("302").count(), 3);
    for status in [200, 404] {
        assert_eq!(gateway.post(&format!("{PATH}/remove"), json!({ "name": "ntfy" })).await.0, status);
    }
    gateway.stop().await;
}

#[actix_web::test]
async fn labels_are_in_the_report_and_leave_with_their_node() {
    let (mut gateway, _guardians) = settled_cluster().await;
    let node_id = format!("node-{}", gateway.overlay(4));
    for (node_id, labels, status) in [
        (&*node_id, vec!["old"], 200),
        (&node_id, vec!["eu", "rack-1"], 200),
        (&node_id, vec!["two words"], 400),
        (&node_id, vec!["a"; 9], 400),
        ("nobody", vec![], 404),
    ] {
        assert_eq!(
            gateway.post("/v1/node/label", json!({ "node_id": node_id, "labels": labels })).await.0,
            status
        );
    }
    assert_eq!(gateway.report_of(&node_id).await.unwrap().labels, ["eu", "rack-1"]);
    gateway.post("/v1/node/leave", json!({ "node_id": node_id, "force": true })).await;
    assert!(gateway.registry().labels().unwrap().is_empty());
    gateway.stop().await;
}

#[actix_web::test]
async fn events_come_as_a_stream_until_the_key_is_withdrawn() {
    use futures_util::StreamExt as _;
    let (gateway, _guardians) = cluster().await;
    let (_, made) = gateway.post("/v1/operator/key", json!({ "name": "watcher", "role": "read" })).await;
    let request =
        gateway.client.get(gateway.url("/v1/fleet/events")).bearer_auth(made["key"].as_str().unwrap());
    let mut stream = request.insert_header(("Last-Event-ID", "0")).send().await.unwrap().take(20);
    let mut text = String::new();
    while !["event: verdict", r#""kind":"key""#, "id: 1\nevent: audit"].iter().all(|part| text.contains(part))
    {
        text += str::from_utf8(&stream.next().await.expect(&text).unwrap()).unwrap();
    }
    gateway.post("/v1/operator/key/withdraw", json!({ "name": "watcher" })).await;
    assert!(stream.count().await < 3);
}

#[actix_web::test]
async fn no_order_is_carried_out_that_the_audit_log_did_not_take() {
    let (gateway, guardians) = cluster().await;
    let full = "CREATE TRIGGER full BEFORE INSERT ON audit BEGIN SELECT RAISE(ABORT, 'full'); END";
    rusqlite::Connection::open(&gateway.config.store).unwrap().execute_batch(full).unwrap();
    let (status, _) =
        gateway.post("/v1/node/approve", json!({ "node_id": format!("node-{}", gateway.overlay(4)) })).await;
    assert!(status == 503 && decisions(&guardians[0]).is_empty(), "{status}");
}

const TARGETS: &str = "/v1/alarms/target";

/// A gateway with one healthy node, and a server that takes webhooks or heartbeats at the URL.
async fn watched() -> (Gateway, Member, FakeAgent, String) {
    let gateway = Gateway::start().await;
    gateway.add_node(5, AGENT_TOKEN);
    let agent = Member::start(gateway.overlay(5), gateway.config.agent.port).await;
    let hook = FakeAgent::start(gateway.overlay(99), GUARDIAN_PORT).await;
    let url = format!("http://{}:{GUARDIAN_PORT}/s3cret", gateway.overlay(99));
    (gateway, agent, hook, url)
}

fn with_alarm(text: &str) -> serde_json::Value {
    json!({ "uptime_seconds": 600, "alarms": [text], "named_alarms": [{ "name": "quota-ipfs", "text": text }] })
}

#[actix_web::test]
async fn an_alarm_of_an_agent_reaches_report_and_metrics_and_is_sent_once_until_it_is_resolved() {
    let (gateway, agent, hook, url) = watched().await;
    let node_id = format!("node-{}", gateway.overlay(5));
    // Adding the target again starts a round, which is under way once it has asked the node.
    let rounds = async |count| {
        for _ in 0..count {
            let before = agent.statuses();
            gateway.post(TARGETS, json!({ "name": "hook", "form": "json", "url": url })).await;
            eventually("a round", async || (agent.statuses() > before).then_some(())).await;
        }
    };
    agent.reports(with_alarm("ipfs is at 91 %"));
    let metrics = gateway.client.get(gateway.url("/v1/fleet/metrics")).bearer_auth(&gateway.admin_key);
    let metrics = String::from_utf8(metrics.send().await.unwrap().body().await.unwrap().into()).unwrap();
    assert!(metrics.contains(&format!("_alarm{{node=\"{node_id}\",name=\"quota-ipfs\"}} 1\n")), "{metrics}");
    rounds(1).await;
    let [.., body] = eventually("the alarm", async || hook.heard().pop()).await;
    assert!(body.contains(&format!("{node_id}: ipfs is at 91 %")), "{body}");
    assert!(body.contains("see docs/runbooks/disk-full.md#full (alarm quota-ipfs)"), "{body}");

    for neither_new_nor_resolved in [with_alarm("ipfs is at 92 %"), json!({ "uptime_seconds": 5 })] {
        agent.reports(neither_new_nor_resolved);
        rounds(4).await;
        assert_eq!(hook.heard().len(), 0);
    }
    agent.reports(json!({ "uptime_seconds": 600 }));
    let [.., body] = eventually("its end", async || {
        rounds(1).await;
        hook.heard().pop()
    })
    .await;
    assert!(body.contains(&format!("resolved: {node_id}: alarm quota-ipfs")), "{body}");
}

#[actix_web::test]
async fn the_heartbeat_stops_for_an_outage_and_for_a_problem_that_nobody_has_heard_of() {
    let (gateway, agent, hook, url) = watched().await;
    // Setting the URL sends a heartbeat at once.
    let outcome = async || {
        assert_eq!(gateway.post(HEARTBEAT_PATH, json!({ "url": url })).await.0, 200);
        eventually("an attempt", async || {
            let (_, status) = gateway.get(HEARTBEAT_PATH).await;
            assert!(!status.to_string().contains("s3cret"), "{status}");
            let problem = status["problem"].as_str().map(str::to_owned);
            problem.or(status["last_sent"].is_string().then(|| "sent".into()))
        })
        .await
    };
    assert_eq!(gateway.post(HEARTBEAT_PATH, json!({ "url": "ftp://example.invalid/x" })).await.0, 400);
    assert_eq!(outcome().await, "sent");
    let [method, path, _, body] = hook.heard().remove(0);
    assert!(method == "POST" && path == "/s3cret" && body.contains("1 of 1 nodes healthy"), "{body}");

    agent.reports(json!({ "healthy": false }));
    assert_eq!(outcome().await, "withheld: only 0 of 1 nodes are healthy");
    agent.reports(with_alarm("ipfs is full"));
    let problem = outcome().await;
    assert!(problem.starts_with("withheld") && problem.ends_with("ipfs is full"), "{problem}");
    assert_eq!(hook.heard().len(), 0);
    gateway.post("/v1/alarms/acknowledge", json!({})).await;
    assert_eq!(outcome().await, "sent");

    hook.answers(302, "");
    assert!(outcome().await.starts_with("not delivered"));
    assert!(!gateway.get(orama_protocol::audit::AUDIT_PATH).await.1.to_string().contains("s3cret"));
    for status in [200, 404] {
        assert_eq!(gateway.post(&format!("{HEARTBEAT_PATH}/remove"), json!({})).await.0, status);
    }
    assert!(gateway.get(HEARTBEAT_PATH).await.1["host"].is_null());
}

#[actix_web::test]
async fn an_old_header_is_approved_without_approving_its_address() {
    let (mut gateway, guardians) = cluster().await;
    let (mut list, owner, wg_ip) = (says(&gateway, true), "a".repeat(64), gateway.overlay(4));
    list["holds"] = json!([]);
    guardians[1].answers(200, list.to_string());
    list["old_headers"] = json!([{ "owner": owner, "wg_ip": wg_ip, "address": "198.51.100.7", "asked": 1,
        "newest": 2, "at": "2026-01-01T00:00:00Z", "requests": 1 }]);
    guardians[0].answers(200, list.to_string());
    let (status, body) =
        gateway.post("/v1/node/approve", json!({ "node_id": format!("node-{wg_ip}") })).await;
    assert_eq!(status, 200, "{body}");
    let (_, decision) = decisions(&guardians[0]).remove(0);
    assert!(decision["decision"] == "approve" && decision["address"].is_null(), "{decision}");
    assert_eq!(decisions(&guardians[1]), []);
    gateway.stop().await;
}

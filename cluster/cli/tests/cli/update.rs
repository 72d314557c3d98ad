//! `orama node update`, and what status and report say of updates.

use orama_protocol::errors::ErrorCode;

use crate::support::{Answer, FakeGateway, Orama, coded, error, ok};

/// A node's report; `update` is its `os_update`.
fn node(last: u8, version: &str, update: &str) -> String {
    format!(
        r#"{{"node_id":"node-10.0.0.{last}","wg_ip":"10.0.0.{last}","public_ip":"","role":"agent","reachable":true,"healthy":true,
        "phase":"running","version":"{version}","uptime_seconds":60,"unhealthy_services":[],"detail":"","os_update":{update}}}"#
    )
}

fn report(nodes: &[String]) -> Answer {
    ok(&format!(r#"{{"at":"2026-01-01T00:00:00Z","nodes":[{}]}}"#, nodes.join(",")))
}

const NEW: &str = r#"{"version":"1.1.0","sequence":2,"sha256":"aa"}"#;

fn state(state: &str, more: &str) -> String {
    format!(r#"{{"state":"{state}","target":{NEW},"newest":{NEW}{more}}}"#)
}

#[test]
fn all_nodes_are_a_table_and_one_is_told_whole() {
    let fetching = state(
        "fetching",
        r#","progress":{"chunks_done":40,"chunks":100,"fetched_bytes":2048,
        "saved_bytes":1048576,"seconds_left":65,"sources":[{"from":"node-10.0.0.5","bytes":2048,"left_out":"lied"}]}"#,
    );
    let back = format!(
        r#"{{"state":"idle","newest":{NEW},"rolled_back":{{"release":{NEW},"boots":[{{"phase":"kernel","last_lines":["no\u001b root"]}}]}}}}"#
    );
    let nodes = [node(4, "1.0.0", &fetching), node(5, "1.1.0", &state("idle", "")), node(6, "1.0.0", &back)];
    let status = r#"{"node_id":"node-10.0.0.4","version":"1.0.0","phase":"running","reason":"","healthy":true,"uptime_seconds":1,
        "slot":"a","wireguard":null,"unlock":null,"alarms":[],"services":{},"update":"old words","os_update":UPDATE,
        "agent":{"version":"0.1.0","rss_bytes":1,"root_processes":1,"actor_restarts":{}}}"#;
    let gateway = FakeGateway::start(move |request, _| match request.line.as_str() {
        "GET /v1/fleet/report" => report(&nodes),
        line if line.ends_with("10.0.0.6") => ok(&status.replace("UPDATE", &back)),
        _ => ok(&status.replace("UPDATE", &fetching)),
    });
    let orama = Orama::new();
    let ran = orama.at(&gateway, &["node", "update"]);
    assert_eq!(
        ran.out,
        "\
NODE           VERSION  STATE     UPDATE
node-10.0.0.4  1.0.0    fetching  fetching 1.1.0, 40 %, 1m 5s left
node-10.0.0.5  1.1.0    idle      newest known is 1.1.0
node-10.0.0.6  1.0.0    idle      rolled back from 1.1.0
",
        "{ran:?}"
    );
    let ran = orama.at(&gateway, &["node", "update", "10.0.0.4"]);
    let told = "  2.0 KiB fetched, 1.0 MiB reused from the running release\n  2.0 KiB from node-10.0.0.5, no longer used: lied\n";
    assert!(ran.out.starts_with("node-10.0.0.4 runs 1.0.0\n") && ran.out.contains(told), "{ran:?}");
    let ran = orama.at(&gateway, &["node", "update", "node-10.0.0.6"]);
    assert!(ran.out.contains("boot 1 ended in phase kernel\n    | no  root"), "{ran:?}");
    assert_eq!(orama.at(&gateway, &["node", "update", "10.0.0.9"]).code, 5);

    let ran = orama.at(&gateway, &["node", "status", "node-10.0.0.4"]);
    assert!(ran.out.contains("update   fetching 1.1.0, 40 %"), "{ran:?}");
    let ran = orama.at(&gateway, &["monitor", "report"]);
    assert!(ran.out.contains("\nnode-10.0.0.6 runs 1.0.0, not 1.1.0: rolled back from 1.1.0\n"), "{ran:?}");
    assert!(!ran.out.contains("node-10.0.0.5 runs"), "{ran:?}");
}

#[test]
fn orders_go_to_the_named_nodes_or_to_all_of_them() {
    let gateway = FakeGateway::start(|request, _| match request.line.as_str() {
        "GET /v1/fleet/report" => report(&[node(4, "1.0.0", "null"), node(5, "1.0.0", "null")]),
        line if line.ends_with("node-10.0.0.9") => error(501, "the agent of node-10.0.0.9 is older"),
        _ => ok(r#"{"status":"done"}"#),
    });
    let orama = Orama::new();
    for wrong in [
        &["--check"][..],
        &["--now"],
        &["--all", "n"],
        &["n", "--check", "--now"],
        &["n", "--force"],
        &["n", "--unlock"],
        &["n", "--check", "--unlock"],
        &["n", "--to", "1 2"],
        &["n", "--to", "1.1.0-rc1"],
        &["n", "--stop", "1.1.0"],
        &["n", "--allow", "1.1.0"],
        &["--stop", "1.1.0", "--pause"],
    ] {
        assert_eq!(orama.at(&gateway, &[&["node", "update"], wrong].concat()).code, 2, "{wrong:?}");
    }
    assert!(gateway.requests().is_empty());
    let ran = orama.at(&gateway, &["node", "update", "n", "10.0.0.4", "--pause"]);
    assert_eq!((ran.code, ran.out.as_str()), (0, "n: done\n10.0.0.4: done\n"), "{ran:?}");
    assert_eq!(orama.at(&gateway, &["node", "update", "n", "--to", "1.0.9~rc1"]).code, 0);
    assert_eq!(orama.at(&gateway, &["node", "update", "--all", "--check"]).code, 0);
    let ran = orama.at(&gateway, &["node", "update", "node-10.0.0.9", "--check"]);
    assert!(ran.code == 1 && ran.err.contains("the agent of node-10.0.0.9 is older"), "{ran:?}");
    let sent: Vec<String> =
        gateway.requests().into_iter().map(|request| format!("{} {}", request.line, request.body)).collect();
    assert_eq!(
        sent,
        [
            r#"POST /v1/node/update?node_id=n {"order":"pause"}"#,
            r#"POST /v1/node/update?wg_ip=10.0.0.4 {"order":"pause"}"#,
            r#"POST /v1/node/update?node_id=n {"order":"check","version":"1.0.9~rc1"}"#,
            "GET /v1/fleet/report ",
            r#"POST /v1/node/update?node_id=node-10.0.0.4 {"order":"check"}"#,
            r#"POST /v1/node/update?node_id=node-10.0.0.5 {"order":"check"}"#,
            r#"POST /v1/node/update?node_id=node-10.0.0.9 {"order":"check"}"#,
        ]
    );
}

#[test]
fn all_together_are_paused_at_the_gateway() {
    let answer = r#"{"paused":PAUSED,"releases":[{"version":"1.1.0","sha256":"aa","updated":3,"failed":1,"down":0,"of":9,
        "stopped":"node-10.0.0.4 fell back","stopped_at":null}]}"#;
    let gateway = FakeGateway::start(move |request, _| {
        ok(&answer.replace("PAUSED", if request.body.contains("pause") { "true" } else { "false" }))
    });
    let ran = Orama::new().at(&gateway, &["node", "update", "--all", "--pause"]);
    assert!(
        ran.out.starts_with("1.1.0: 3 of 9 nodes updated, 0 rebooting, 1 failed\n1.1.0 is stopped: node-"),
        "{ran:?}"
    );
    assert!(ran.out.contains(" node update --all --resume`\n"), "{ran:?}");
    let ran = Orama::new().at(&gateway, &["node", "update", "--all", "--resume"]);
    let next = " node update --allow 1.1.0`\n";
    assert!(ran.out.starts_with("updates are not paused\n1.1.0: ") && ran.out.contains(next), "{ran:?}");
    assert_eq!(Orama::new().at(&gateway, &["node", "update", "--stop", "1.1.0"]).code, 0);
    assert_eq!(Orama::new().at(&gateway, &["node", "update", "--allow", "1.1.0"]).code, 0);
    let sent: Vec<String> =
        gateway.requests().into_iter().map(|request| format!("{} {}", request.line, request.body)).collect();
    assert_eq!(
        sent,
        [
            r#"POST /v1/fleet/update {"order":"pause"}"#,
            r#"POST /v1/fleet/update {"order":"resume"}"#,
            r#"POST /v1/fleet/update {"order":"pause","version":"1.1.0"}"#,
            r#"POST /v1/fleet/update {"order":"resume","version":"1.1.0"}"#,
        ]
    );
}

#[test]
fn now_reboots_a_node_when_it_is_ready_and_follows_it() {
    let gateway = FakeGateway::start(|request, before| match (request.line.as_str(), before) {
        ("GET /v1/fleet/report", 1) => report(&[node(4, "1.0.0", &state("ready", ""))]),
        ("GET /v1/fleet/report", _) => report(&[node(4, "1.1.0", &state("idle", ""))]),
        _ => ok(r#"{"status":"rebooting"}"#),
    });
    let ran = Orama::new().at(&gateway, &["node", "update", "node-10.0.0.4", "--now", "--force"]);
    assert_eq!((ran.code, ran.out.as_str()), (0, "node-10.0.0.4 runs 1.1.0\n"), "{ran:?}");
    assert!(ran.err.contains("node-10.0.0.4: 1.1.0 is ready for the next reboot"), "{ran:?}");
    let sent: Vec<String> = gateway.requests().into_iter().map(|request| request.body).collect();
    assert_eq!(sent, [r#"{"order":"check"}"#, "", r#"{"order":"apply","force":true}"#, ""]);
}

/// Who was told to reboot, in this order.
fn rebooted(gateway: &FakeGateway) -> Vec<String> {
    let requests = gateway.requests().into_iter();
    requests.filter(|request| request.body.contains("apply")).map(|request| request.line).collect()
}

#[test]
fn now_boots_the_release_that_is_named_and_no_other() {
    let old = r#"{"state":"ready","target":{"version":"1.0.9","sequence":1,"sha256":"bb"}}"#;
    let gateway = FakeGateway::start(move |request, before| match request.line.as_str() {
        "GET /v1/fleet/report" if before < 6 => {
            report(&[node(4, "1.0.0", old), node(5, "1.0.0", &state("ready", ""))])
        }
        "GET /v1/fleet/report" => report(&[node(4, "1.0.9", r#"{"state":"idle"}"#)]),
        _ => ok(r#"{"status":"done"}"#),
    });
    let arguments = ["node", "update", "--all", "--to", "1.0.9", "--now", "--wait", "20s"];
    let ran = Orama::new().at(&gateway, &arguments);
    assert!(ran.code == 1 && ran.err.contains("node-10.0.0.5 has 1.1.0 ready, not 1.0.9"), "{ran:?}");
    assert_eq!(rebooted(&gateway), ["POST /v1/node/update?node_id=node-10.0.0.4"]);
    let orders = gateway.requests().into_iter().map(|request| request.body);
    assert!(orders.into_iter().any(|body| body == r#"{"order":"apply","version":"1.0.9"}"#));
}

#[test]
fn now_goes_on_without_a_node_that_takes_no_order() {
    let gateway = FakeGateway::start(|request, before| match request.line.as_str() {
        "GET /v1/fleet/report" => {
            let first = if before < 5 {
                node(4, "1.0.0", &state("ready", ""))
            } else {
                node(4, "1.1.0", &state("idle", ""))
            };
            let no_node = node(6, "", "null").replace("running", "failed");
            report(&[first, node(5, "1.0.0", "null"), no_node])
        }
        line if line.ends_with(".5") => error(501, "the agent of node-10.0.0.5 is older"),
        line if line.ends_with(".6") => error(404, "no node node-10.0.0.6"),
        _ => ok(r#"{"status":"done"}"#),
    });
    let ran = Orama::new().at(&gateway, &["node", "update", "--all", "--now", "--wait", "20s"]);
    assert_eq!((ran.code, ran.out.as_str()), (1, "node-10.0.0.4 runs 1.1.0\n"), "{ran:?}");
    assert_eq!(
        ran.err.matches("the agent of node-10.0.0.5 is older").count(),
        2,
        "at once and at the end: {ran:?}"
    );
    assert!(!ran.err.contains("10.0.0.6"), "an enrollment that failed is no node: {ran:?}");
    assert_eq!(rebooted(&gateway), ["POST /v1/node/update?node_id=node-10.0.0.4"]);
}

#[test]
fn now_leads_nobody_into_a_release_that_a_node_fell_back_from() {
    let back = format!(r#"{{"state":"idle","newest":{NEW},"rolled_back":{{"release":{NEW},"boots":[]}}}}"#);
    let gateway = FakeGateway::start(move |request, before| match request.line.as_str() {
        "GET /v1/fleet/report" => {
            let first = if before < 4 { state("ready", "") } else { back.clone() };
            report(&[node(4, "1.0.0", &first), node(5, "1.0.0", &state("ready", ""))])
        }
        _ => ok(r#"{"status":"done"}"#),
    });
    let ran = Orama::new().at(&gateway, &["node", "update", "--all", "--now", "--wait", "20s"]);
    assert!(ran.code == 1 && ran.err.contains("the remaining nodes were not rebooted"), "{ran:?}");
    assert_eq!(rebooted(&gateway), ["POST /v1/node/update?node_id=node-10.0.0.4"]);
}

#[test]
fn now_ends_where_the_release_is_stopped() {
    let rollout = r#"{"paused":false,"releases":[{"version":"1.1.0","sha256":"aa","updated":0,"failed":1,"down":0,"of":2,
        "stopped":"it does not boot","stopped_at":null}]}"#;
    let gateway = FakeGateway::start(move |request, _| match request.line.as_str() {
        "GET /v1/fleet/report" => ok(&format!(
            r#"{{"at":"","nodes":[{}],"rollout":{rollout}}}"#,
            node(4, "1.0.0", &state("ready", ""))
        )),
        _ => ok(r#"{"status":"done"}"#),
    });
    let ran = Orama::new().at(&gateway, &["node", "update", "--all", "--now", "--wait", "20s"]);
    assert!(ran.code == 1 && ran.err.contains("the release is stopped: it does not boot"), "{ran:?}");
    assert!(rebooted(&gateway).is_empty());
}

#[test]
fn a_node_that_must_wait_is_in_nobodys_way() {
    let gateway = FakeGateway::start(|request, before| match request.line.as_str() {
        "GET /v1/fleet/report" if before < 7 => {
            report(&[node(4, "1.0.0", &state("ready", "")), node(5, "1.0.0", &state("ready", ""))])
        }
        "GET /v1/fleet/report" => {
            report(&[node(4, "1.1.0", &state("idle", "")), node(5, "1.1.0", &state("idle", ""))])
        }
        line if line.ends_with(".4") && request.body.contains("apply") => error(409, "a key needs it"),
        _ => ok(r#"{"status":"done"}"#),
    });
    let ran = Orama::new().at(&gateway, &["node", "update", "--all", "--now", "--wait", "20s"]);
    assert!(ran.code == 0 && ran.err.contains("node-10.0.0.4 must wait: a key needs it"), "{ran:?}");
    let path = "POST /v1/node/update?node_id=node-10.0.0";
    assert_eq!(rebooted(&gateway), [format!("{path}.4"), format!("{path}.5")]);
}

/// Nodes 4 (healthy) and 5 (unhealthy) run 1.1.0, and 6 was never updated. Node 4 answers its first command with `first`.
fn rolling_back(phase: &'static str, first: fn() -> Answer) -> FakeGateway {
    let state = std::sync::Mutex::new((false, vec![]));
    FakeGateway::start(move |request, _| {
        let (asked, back) = &mut *state.lock().unwrap();
        let last = request.line.chars().last().and_then(|last| last.to_digit(10)).unwrap_or(0);
        if request.line.starts_with("POST /v1/node/rollback") {
            if last == 4 && !std::mem::replace(asked, true) {
                return first();
            }
            back.push(last);
            return ok(r#"{"status":"1.0.0"}"#);
        }
        let is_back = back.contains(&last);
        let status = serde_json::json!({ "node_id": "n", "reason": "", "uptime_seconds": 1, "slot": "a",
            "phase": if last == 4 && !is_back { phase } else { "running" },
            "version": if is_back || last == 6 { "1.0.0" } else { "1.1.0" }, "healthy": is_back || last != 5,
            "boot_id": format!("boot-{last}-{is_back}"), "alarms": [], "services": {}, "update": "",
            "os_update": { "state": "idle", "rolled_back": is_back.then(|| serde_json::json!({
                "release": { "version": "1.1.0", "sequence": 2, "sha256": "aa" }, "boots": [] })) },
            "agent": { "version": "1", "rss_bytes": 1, "root_processes": 1, "actor_restarts": {} } });
        match request.line.as_str() {
            "GET /v1/fleet/report" => report(&[4, 5, 6].map(|last| node(last, "1.1.0", "null"))),
            "GET /v1/cluster/statements" => {
                ok(r#"{"cluster":"0123456789abcdef","statements":[],"nodes":{},"silent":{}}"#)
            }
            "POST /v1/cluster/statement" => ok(r#"{"kind":"rollback","sequence":1,"nodes":{}}"#),
            _ => ok(&status.to_string()),
        }
    })
}

fn posts(gateway: &FakeGateway) -> Vec<String> {
    let posts = gateway.requests().into_iter().filter(|request| request.line.starts_with("POST"));
    posts.map(|request| format!("{} {}", request.line, request.body)).collect()
}

#[test]
fn a_rollback_is_signed_once_and_waits_for_the_budget() {
    let gateway = rolling_back("running", || coded(ErrorCode::OverBudget, "no quorum"));
    let orama = Orama::new();
    for wrong in [
        &[][..],
        &["--all"],
        &["--at", "file"],
        &["--all", "--at", "file", "--force"],
        &["n", "--from", "1 2"],
    ] {
        assert_eq!(orama.at(&gateway, &[&["node", "rollback"], wrong].concat()).code, 2, "{wrong:?}");
    }
    assert_eq!(posts(&gateway), [""; 0], "not without confirmation");
    let ran = orama.at(&gateway, &["node", "rollback", "--all", "--yes"]);
    assert!(
        ran.code == 0 && ran.out.contains("rolled back node-10.0.0.5, node-10.0.0.4 from 1.1.0"),
        "{ran:?}"
    );
    let sent = posts(&gateway);
    assert!(
        sent[0].contains("boot-4-false") && sent[0].contains("boot-5-false") && !sent[0].contains("boot-6")
    );
    let command = |last| format!(r#"POST /v1/node/rollback?node_id=node-10.0.0.{last} {{"force":false}}"#);
    assert_eq!(sent[1..], [5, 4, 4].map(command));

    let again = orama.at(&gateway, &["node", "rollback", "--all", "--yes"]);
    assert!(again.code == 1 && again.err.contains("no chosen node runs 1.1.0 any more"), "{again:?}");
}

#[test]
fn a_node_that_the_rollout_updates_meanwhile_is_rolled_back_too() {
    let back = std::sync::Mutex::new(vec![]);
    let gateway = FakeGateway::start(move |request, _| {
        let (mut back, last) = (back.lock().unwrap(), request.line.chars().last().unwrap());
        back.extend(request.line.starts_with("POST /v1/node/rollback").then_some(last));
        let is_updated = !back.contains(&last) && (last == '4' || !back.is_empty());
        let status = serde_json::json!({ "node_id": "n", "reason": "", "uptime_seconds": 1, "slot": "a", "phase": "running",
            "version": if is_updated { "1.1.0" } else { "1.0.0" }, "healthy": true, "boot_id": is_updated.to_string(),
            "alarms": [], "services": {}, "update": "",
            "os_update": { "state": "ready", "target": { "version": "1.1.0", "sequence": 2, "sha256": "aa" } },
            "agent": { "version": "1", "rss_bytes": 1, "root_processes": 1, "actor_restarts": {} } });
        match request.line.as_str() {
            "GET /v1/fleet/report" => report(&[4, 5].map(|last| node(last, "1.1.0", "null"))),
            "GET /v1/cluster/statements" => {
                ok(r#"{"cluster":"0123456789abcdef","statements":[],"nodes":{},"silent":{}}"#)
            }
            "POST /v1/cluster/statement" => ok(r#"{"kind":"rollback","sequence":1,"nodes":{}}"#),
            _ => ok(&status.to_string()),
        }
    });
    let ran = Orama::new().at(&gateway, &["node", "rollback", "--all", "--yes"]);
    assert!(ran.code == 0 && ran.out.contains("rolled back node-10.0.0.4, node-10.0.0.5"), "{ran:?}");
}

#[test]
fn a_node_that_refuses_its_rollback_fails_the_command() {
    let gateway = rolling_back("running", || error(409, "the other slot holds no previous release"));
    let ran = Orama::new().at(&gateway, &["node", "rollback", "--all", "--yes"]);
    assert!(
        ran.code == 1 && ran.err.contains("node-10.0.0.4") && ran.err.contains("no previous release"),
        "{ran:?}"
    );
    assert_eq!(posts(&gateway).len(), 3, "a refusal is not retried");
}

#[test]
fn a_locked_node_is_not_waited_for_in_a_rollback() {
    for (phase, code, commands) in [("waiting-for-peers", 1, 2), ("running", 0, 3)] {
        let gateway = rolling_back(phase, || coded(ErrorCode::NodeLocked, "the volume is not open"));
        let ran = Orama::new().at(&gateway, &["node", "rollback", "--all", "--yes"]);
        assert_eq!((ran.code, posts(&gateway).len() - 1), (code, commands), "{phase}: {ran:?}");
    }
}

#[test]
fn an_update_without_a_gateway_must_be_forced_and_takes_no_other_command() {
    let gateway = FakeGateway::start(|_, _| error(500, "not to be asked"));
    let orama = Orama::new();
    let run =
        |flags: &[&str]| orama.at(&gateway, &[&["node", "update", "--at", "no-such-file"], flags].concat());
    for wrong in [
        &[][..],
        &["--now"],
        &["--force"],
        &["--force", "--check"],
        &["--now", "--force", "--all"],
        &["--now", "--force", "--to", "1.1.0"],
    ] {
        let ran = run(wrong);
        assert!(ran.code == 2 && ran.err.contains("--at"), "{wrong:?}: {ran:?}");
    }
    let ran = run(&["--now", "--force"]);
    assert!(ran.code != 0 && ran.err.contains("no-such-file"), "{ran:?}");
    assert_eq!(gateway.requests().len(), 0);
}

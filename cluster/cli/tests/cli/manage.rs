//! Status, logs, commands, leave, invites and the fleet report.

use orama_protocol::errors::ErrorCode;
use orama_wallet::keystore::Cost;
use orama_wallet::{Keystore, SecretKey};

use crate::support::{API_KEY, Answer, FakeGateway, Orama, Request, coded, error, ok};
use crate::tls::{Authority, SELF_HOSTED};

fn report(nodes: &str) -> Answer {
    ok(&format!(r#"{{"at":"2026-01-01T00:00:00Z","nodes":[{nodes}]}}"#))
}

/// The requests without those for the fleet report, from which a leave learns what it changes.
fn besides_reports(gateway: &FakeGateway) -> Vec<Request> {
    gateway.requests().into_iter().filter(|request| request.line != "GET /v1/fleet/report").collect()
}

const GOOD: &str = r#"{"node_id":"node-10.0.0.4","wg_ip":"10.0.0.4","public_ip":"192.0.2.4","role":"agent","reachable":true,
    "healthy":true,"phase":"running","version":"1.0.0","uptime_seconds":3700,"unhealthy_services":[],"detail":""}"#;
const BAD: &str = r#"{"node_id":"node-10.0.0.5","wg_ip":"10.0.0.5","public_ip":"192.0.2.5","role":"agent","reachable":true,
    "healthy":false,"phase":"degraded","version":"1.0.0","uptime_seconds":60,"unhealthy_services":["rqlite"],"detail":""}"#;
const PEER: &str = r#"{"node_id":"host-1","wg_ip":"10.0.0.1","public_ip":"192.0.2.1","role":"peer","reachable":false,
    "healthy":false,"phase":"","version":"","uptime_seconds":null,"unhealthy_services":[],"detail":""}"#;
const DOWN_GUARDIAN: &str = r#"{"node_id":"host-2","wg_ip":"10.0.0.2","public_ip":"192.0.2.2","role":"peer","reachable":false,
    "healthy":false,"phase":"","version":"","uptime_seconds":null,"unhealthy_services":[],"detail":"the guardian is down"}"#;
const STATUS: &str = r#"{"node_id":"node-10.0.0.4","version":"1.0.0","phase":"running","reason":"","healthy":true,
    "uptime_seconds":10,"slot":"a","wireguard":null,"unlock":null,"alarms":[],"services":{},"update":"",
    "agent":{"version":"0.1.0","rss_bytes":1048576,"root_processes":1,"actor_restarts":{}},"field_of_tomorrow":1}"#;

#[test]
fn the_report_is_a_table_and_its_exit_code_the_health_of_the_fleet() {
    let gateway = FakeGateway::answering(report(&format!("{PEER},{GOOD}")));
    let ran = Orama::new().at(&gateway, &["monitor", "report"]);
    assert_eq!((ran.code, ran.err.as_str()), (0, ""));
    let expected = "\
NODE           WG IP     PUBLIC IP  REACHABLE  PHASE     VERSION  SERVICES     UP     DETAIL
host-1         10.0.0.1  192.0.2.1  -          no agent  -        -            -
node-10.0.0.4  10.0.0.4  192.0.2.4  yes        running   1.0.0    all healthy  1h 1m

1 of 1 nodes healthy at 2026-01-01T00:00:00Z in cluster ";
    assert!(ran.out.starts_with(expected) && ran.out.contains(&gateway.url()), "{ran:?}");
    let gateway = FakeGateway::answering(report(&format!("{DOWN_GUARDIAN},{GOOD}")));
    let ran = Orama::new().at(&gateway, &["monitor", "report"]);
    assert_eq!(ran.code, 0, "a host is not a node: {ran:?}");
    assert!(ran.out.contains("192.0.2.2  NO ") && ran.out.contains("the guardian is down"), "{ran:?}");

    let gateway = FakeGateway::answering(report(&format!("{GOOD},{BAD}")));
    let ran = Orama::new().at(&gateway, &["monitor", "report"]);
    assert_eq!(ran.code, 1);
    assert!(
        ran.out.contains("unhealthy: rqlite")
            && ran.err.contains("node-10.0.0.5 (service rqlite) is not healthy"),
        "{ran:?}"
    );
    let ran = Orama::new().at(&gateway, &["--json", "monitor", "report"]);
    assert_eq!(ran.code, 1);
    let json: serde_json::Value = serde_json::from_str(&ran.out).unwrap();
    assert_eq!(json["nodes"][1]["phase"], "degraded");
}

#[test]
fn an_invite_is_asked_for_and_shown() {
    let gateway = FakeGateway::answering(ok(r#"{"token":"aa11bb22","expires":"2026-01-02T00:00:00Z"}"#));
    let orama = Orama::new();
    let ran = orama.at(&gateway, &["node", "invite", "--expiry", "24h"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.out.contains("token:   aa11bb22\nexpires: 2026-01-02T00:00:00Z (in 1d 0h)"), "{ran:?}");
    let request = gateway.only_request();
    assert_eq!(request.line, "POST /v1/node/invite");
    assert_eq!(request.authorization, format!("Bearer {API_KEY}"));
    assert_eq!(request.body, r#"{"expiry_seconds":86400,"created_by":""}"#);

    let ran = orama.at(&gateway, &["--json", "node", "invite"]);
    assert_eq!(ran.out.trim(), r#"{"token":"aa11bb22","expires":"2026-01-02T00:00:00Z"}"#, "as received");
    for expiry in ["59s", "31d", "soon", "0", "-1h"] {
        let ran = orama.at(&gateway, &["node", "invite", &format!("--expiry={expiry}")]);
        assert_eq!(ran.code, 2, "{expiry}: {ran:?}");
    }
    assert_eq!(gateway.requests().len(), 2);
}

#[test]
fn status_is_passed_through_in_json_and_rendered_for_people() {
    let warned = r#""custody":{"keeper":"guardians","generation":4,"k":3,"n":5,"reachable":2,"state":"settled","seen":null,
        "warnings":["LOCKED OUT at the next reboot"]}"#;
    let node = format!("{},{warned}}}", GOOD.trim_end_matches('}'));
    let gateway =
        FakeGateway::start(
            move |request, _| {
                if request.line.contains("report") { report(&node) } else { ok(STATUS) }
            },
        );
    let orama = Orama::new();
    let ran = orama.at(&gateway, &["node", "status", "--node-id", "node-10.0.0.4"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(
        ran.out.starts_with("node     node-10.0.0.4, healthy\nphase    running\nup       10s\n"),
        "{ran:?}"
    );
    let key = "key      2 of 5 guardians reachable, 3 needed; LOCKED OUT at the next reboot\n";
    assert!(ran.out.ends_with(key), "{ran:?}");
    let ran = orama.at(&gateway, &["node", "status", "--wg-ip", "10.0.0.4", "--json"]);
    assert_eq!(ran.out.trim_end(), STATUS, "as received, with fields this command does not know");
    let dated = FakeGateway::answering(ok(&STATUS.replacen('{', r#"{"source_date":1,"#, 1)));
    let ran = orama.at(&dated, &["node", "status", "node-10.0.0.4"]);
    assert!(ran.code == 0 && ran.out.contains("\nage      warning: release "), "{ran:?}");
    let lines: Vec<String> = gateway.requests().into_iter().map(|request| request.line).collect();
    assert_eq!(
        lines,
        [
            "GET /v1/node/status?node_id=node-10.0.0.4",
            "GET /v1/fleet/report",
            "GET /v1/node/status?wg_ip=10.0.0.4"
        ]
    );
    let gateway = FakeGateway::answering(ok(&STATUS.replace(r#""healthy":true"#, r#""healthy":false"#)));
    for command in [&["node", "status", "n", "--json"][..], &["node", "command", "status", "n"]] {
        let ran = orama.at(&gateway, command);
        assert!(ran.code == 1 && ran.err.contains("n is not healthy") && !ran.out.is_empty(), "{ran:?}");
    }
}

#[test]
fn without_a_terminal_a_leave_needs_yes() {
    let gateway = FakeGateway::answering(ok(r#"{"status":"removed","wg_ip":"10.0.0.4"}"#));
    for flags in [&[][..], &["--force"]] {
        let ran = Orama::new().at(&gateway, &[&["node", "leave", "node-10.0.0.4"], flags].concat());
        assert!(
            ran.code == 2 && ran.err.contains("its data is erased") && ran.err.contains("--yes"),
            "{ran:?}"
        );
    }
    assert!(besides_reports(&gateway).is_empty());
}

#[test]
fn without_a_terminal_the_other_disruptive_node_commands_proceed_with_a_warning() {
    let done = ok(r#"{"status":"done","node_id":"node-10.0.0.4","wg_ip":"10.0.0.4","guardians":[]}"#);
    let orama = Orama::new();
    for (command, consequence) in [
        (&["node", "revoke", "node-10.0.0.4"][..], "its key shares are deleted"),
        (&["node", "command", "poweroff", "node-10.0.0.4"], "will power off"),
        (&["node", "command", "stop", "node-10.0.0.4"], "all services of node-10.0.0.4 will stop"),
    ] {
        let gateway = FakeGateway::answering(done.clone());
        let ran = orama.at(&gateway, command);
        assert!(ran.code == 0 && ran.err.contains(consequence) && ran.err.contains("warning"), "{ran:?}");
        let sent = besides_reports(&gateway);
        assert!(
            sent.len() == 1 && sent[0].line.starts_with("POST") && ran.err.contains(&gateway.url()),
            "{ran:?}"
        );
        assert!(!orama.at(&gateway, &[command, &["--yes"]].concat()).err.contains("warning"));
    }
    let gateway = FakeGateway::answering(done);
    assert_eq!(orama.at(&gateway, &["operator", "key", "withdraw", "ci"]).code, 2);
    assert_eq!(orama.at(&gateway, &["node", "command", "stop", "n", "--yes"]).code, 0);
    assert_eq!(orama.at(&gateway, &["node", "command", "stop", "n", "--service", "rqlite"]).code, 0);
    assert_eq!(orama.at(&gateway, &["node", "command", "start", "n"]).code, 0);
    let bodies: Vec<String> = gateway.requests().into_iter().map(|request| request.body).collect();
    let one = r#"{"action":"stop","service":"rqlite"}"#;
    assert_eq!(bodies, [r#"{"action":"stop"}"#, one, r#"{"action":"start"}"#]);
}

#[test]
fn open_invites_are_listed_and_withdrawn() {
    let gateway = FakeGateway::start(|request, _| match request.line.as_str() {
        "GET /v1/node/invite" => {
            ok(r#"{"invites":[{"id":"0123456789ab","created_by":"ann","expires":"2026-01-02T00:00:00Z"}]}"#)
        }
        _ if request.body.contains("0123456789ab") => ok(r#"{"id":"0123456789ab"}"#),
        _ => error(404, "the invite token is not known to this gateway"),
    });
    let orama = Orama::new();
    let ran = orama.at(&gateway, &["node", "invite", "list"]);
    let table = "ID            EXPIRES               CREATED BY\n0123456789ab  2026-01-02T00:00:00Z  ann\n";
    assert_eq!((ran.code, ran.out.as_str()), (0, table), "{ran:?}");
    let ran = orama.at(&gateway, &["node", "invite", "withdraw", "0123456789ab"]);
    assert_eq!((ran.code, ran.out.as_str()), (0, "invite 0123456789ab is withdrawn\n"), "{ran:?}");
    assert_eq!(orama.at(&gateway, &["node", "invite", "withdraw", "other"]).code, 5);
    assert_eq!(gateway.requests()[1].line, "POST /v1/node/invite/withdraw");
}

fn logs(excerpts: &str) -> Answer {
    ok(&format!(r#"{{"logs":{excerpts},"cursor":""}}"#))
}

#[test]
fn logs_of_one_service_come_bare_and_of_several_with_headings() {
    let gateway = FakeGateway::start(|request, _| {
        if request.line.contains("service=") {
            logs(r#"{"rqlite":{"text":"one\ntwo\u001b[31m\n"}}"#)
        } else {
            logs(r#"{"agent":{"text":"a\n"},"rqlite":{"text":"r\n"}}"#)
        }
    });
    let orama = Orama::new();
    let ran = orama.at(&gateway, &["node", "logs", "--node-id", "n", "--service", "rqlite", "--lines", "5"]);
    assert_eq!((ran.code, ran.out.as_str()), (0, "one\ntwo\u{fffd}[31m\n"));
    let ran = orama.at(&gateway, &["node", "logs", "--node-id", "n"]);
    assert_eq!(ran.out, "==> agent <==\na\n==> rqlite <==\nr\n");
    let lines: Vec<String> = gateway.requests().into_iter().map(|request| request.line).collect();
    assert_eq!(
        lines,
        [
            "GET /v1/node/logs/search?node_id=n&lines=5&service=rqlite",
            "GET /v1/node/logs/search?node_id=n&lines=100"
        ]
    );
}

#[test]
fn several_nodes_are_asked_at_once_and_each_line_says_whose_it_is() {
    let gateway = FakeGateway::start(|request, _| match &request.line {
        line if line.contains("fleet/report") => report(&format!("{GOOD},{BAD},{PEER}")),
        line if line.contains("10.0.0.5") => error(502, "no answer"),
        _ => logs(r#"{"agent":{"text":""},"rqlite":{"text":"one\ntwo\n"}}"#),
    });
    let ran = Orama::new().at(&gateway, &["node", "logs", "--all", "--grep", "o"]);
    assert_eq!(ran.out, "node-10.0.0.4 rqlite: one\nnode-10.0.0.4 rqlite: two\n", "{ran:?}");
    assert!(ran.code == 1 && ran.err.contains("1 of 2 nodes: node-10.0.0.5"), "{ran:?}");
    let ran = Orama::new().at(&gateway, &["node", "logs", "n", "m", "--service", "agent", "--json"]);
    assert!(ran.code == 0 && ran.out.matches("rqlite").count() == 2, "{ran:?}");
}

#[test]
fn refusals_are_a_table_with_patches_or_the_answer_as_received() {
    let answer = r##"{"refusals":[{"service":"rqlite","syscall":"socket","number":41,"args":[16,3,0,0,0,0],
        "call":"socket(AF_NETLINK, SOCK_RAW, 0)","action":"errno EPERM","count":12,"first_seen":"2026-01-01T00:00:00Z",
        "last_seen":"2026-01-01T00:00:09Z","rule":"rqlite.toml:40","patch":"x"}],"patches":{"rqlite":"# seen 12 times\n"}}"##;
    let gateway = FakeGateway::answering(ok(answer));
    let orama = Orama::new();
    let ran = orama.at(&gateway, &["node", "refusals", "--node-id", "n", "--service", "rqlite"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.out.contains("rqlite   12     errno EPERM  2026-01-01T00:00:09Z  rqlite.toml:40"), "{ran:?}");
    assert!(ran.out.ends_with("append this to the profile of rqlite:\n# seen 12 times\n"), "{ran:?}");
    let ran = orama.at(&gateway, &["node", "refusals", "--wg-ip", "10.0.0.4", "--json"]);
    assert_eq!(ran.out.trim_end(), answer);
    let lines: Vec<String> = gateway.requests().into_iter().map(|request| request.line).collect();
    assert_eq!(
        lines,
        ["GET /v1/node/refusals?node_id=n&service=rqlite", "GET /v1/node/refusals?wg_ip=10.0.0.4"]
    );
}

#[test]
fn a_service_that_a_node_does_not_have_is_not_found() {
    let gateway =
        FakeGateway::answering(coded(ErrorCode::InvalidService, "service must be one of rqlite, or all"));
    for what in ["logs", "refusals"] {
        let ran = Orama::new().at(&gateway, &["node", what, "n", "--service", "nosuch"]);
        assert!(ran.code == 5 && ran.err.contains("must be one of rqlite"), "{ran:?}");
    }
}

#[test]
fn logs_and_refusals_of_a_malformed_node_id_are_not_found() {
    let gateway = FakeGateway::answering(error(400, "node_id is not a node id"));
    for what in ["logs", "refusals"] {
        let ran = Orama::new().at(&gateway, &["node", what, "n"]);
        assert!(ran.code == 5 && ran.err.contains("is not a node id"), "{ran:?}");
    }
}

#[test]
fn commands_go_to_the_node_and_its_refusals_come_back() {
    let gateway = FakeGateway::answering(ok(r#"{"status":"restarted"}"#));
    let orama = Orama::new();
    let ran = orama.at(&gateway, &["node", "command", "restart", "--node-id", "n", "--service", "rqlite"]);
    assert_eq!((ran.code, ran.out.as_str()), (0, "n: rqlite restarted\n"));
    let ran = orama.at(&gateway, &["node", "restart", "--node-id", "n", "--service", "rqlite"]);
    assert_eq!(ran.code, 0);
    let ran = orama.at(&gateway, &["node", "command", "reboot", "--wg-ip", "10.0.0.4"]);
    assert_eq!(ran.code, 0);
    let requests = gateway.requests();
    assert_eq!(requests[0].line, "POST /v1/node/command?node_id=n");
    assert_eq!(requests[0].body, r#"{"action":"restart","service":"rqlite"}"#);
    assert_eq!(requests[0].body, requests[1].body);
    assert_eq!(
        (requests[2].line.as_str(), requests[2].body.as_str()),
        ("POST /v1/node/command?wg_ip=10.0.0.4", r#"{"action":"reboot"}"#)
    );

    let gateway = FakeGateway::answering(error(400, "no service olric on this node"));
    let ran = orama.at(&gateway, &["node", "restart", "--node-id", "n", "--service", "olric"]);
    assert_eq!(ran.code, 1);
    assert!(
        ran.err.contains("cannot restart olric on n: ") && ran.err.contains("no service olric on this node"),
        "{ran:?}"
    );
}

#[test]
fn leave_names_the_node_by_id_and_finds_it_by_address() {
    let gateway = FakeGateway::start(|request, _| match request.line.as_str() {
        "GET /v1/fleet/report" => report(&format!("{PEER},{GOOD}")),
        _ => ok(r#"{"status":"removed","wg_ip":"10.0.0.4"}"#),
    });
    let orama = Orama::new();
    let ran = orama.at(&gateway, &["node", "leave", "--yes", "--node-id", "node-10.0.0.4"]);
    assert_eq!(
        (ran.code, ran.out.as_str()),
        (0, "node-10.0.0.4 is removed and no longer part of the cluster\n")
    );
    let ran = orama.at(&gateway, &["node", "leave", "--yes", "--wg-ip", "10.0.0.4"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    for request in besides_reports(&gateway) {
        assert_eq!(
            (request.line.as_str(), request.body.as_str()),
            ("POST /v1/node/leave", r#"{"node_id":"node-10.0.0.4"}"#)
        );
    }
    // 10.0.0.1 is a host without an agent: nothing that could leave.
    for address in ["10.0.0.9", "10.0.0.1"] {
        assert_eq!(orama.at(&gateway, &["node", "leave", "--yes", "--wg-ip", address]).code, 5);
    }
    let ran = orama.at(&gateway, &["node", "leave", "--yes", "192.0.2.4"]);
    assert!(ran.code == 5 && ran.err.contains("the public address of node-10.0.0.4"), "{ran:?}");
}

#[test]
fn a_leave_under_an_external_gateway_warns_of_too_few_guardians() {
    let key = r#""custody":{"keeper":"guardians","generation":1,"k":3,"n":4,"reachable":4,"state":"settled","warnings":[]}"#;
    let gateway = FakeGateway::start(move |request, _| match request.line.as_str() {
        "GET /v1/fleet/report" => report(&format!("{GOOD},{},{key}}}", BAD.trim_end_matches('}'))),
        _ => ok(r#"{"status":"removed","wg_ip":"10.0.0.4"}"#),
    });
    let ran = Orama::new().at(&gateway, &["node", "leave", "--yes", "node-10.0.0.4"]);
    assert!(ran.code == 0 && ran.err.contains("no guardian to spare"), "{ran:?}");
}

#[test]
fn the_owners_wallet_signs_the_removal_and_nothing_else() {
    const TEXT: &str = "OramaOS dismissal 1\nnode node-10.0.0.4\nwireguard AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI=\n\
        cluster AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";
    let owner = || SecretKey::from_bytes(&[7; 32]).unwrap();
    let signature = owner().sign(TEXT).to_string();
    let gateway = |text: String| {
        let signature = signature.clone();
        FakeGateway::start(move |request, _| match request.line.as_str() {
            "GET /v1/node/dismissal?node_id=node-10.0.0.4" => {
                ok(&serde_json::json!({ "statement": text }).to_string())
            }
            _ if !request.body.contains(&signature) => {
                coded(ErrorCode::OwnerSignatureNeeded, "it needs the word of the owner")
            }
            "POST /v1/node/revoke" => ok(r#"{"status":"revoked","node_id":"node-10.0.0.4","guardians":[]}"#),
            _ => ok(r#"{"status":"removed","wg_ip":"10.0.0.4"}"#),
        })
    };
    let orama = Orama::new();
    orama.file("owner.json", &Keystore::write(&owner(), b"pass word", Cost::Cheap).unwrap());
    orama.file("password", "pass word");
    let wallet = ["--keystore", "owner.json", "--password-file", "password"];
    let good = gateway(TEXT.into());
    for order in [["node", "leave", "--yes", "node-10.0.0.4"], ["node", "revoke", "--yes", "node-10.0.0.4"]] {
        let ran = orama.at(&good, &[&order[..], &wallet].concat());
        assert_eq!(ran.code, 0, "{ran:?}");
        assert!(ran.err.contains("signing the removal of node-10.0.0.4"), "{ran:?}");
    }
    for wrong in [TEXT.replace("10.0.0.4", "10.0.0.5"), TEXT.replace("dismissal", "admission")] {
        let gateway = gateway(wrong);
        let ran = orama.at(&gateway, &[&["node", "leave", "--yes", "node-10.0.0.4"][..], &wallet].concat());
        assert!(ran.code == 1 && ran.err.contains("nothing was signed"), "{ran:?}");
        assert_eq!(besides_reports(&gateway).len(), 2);
    }
}

#[test]
fn a_leave_that_takes_time_is_followed_until_the_gateway_forgets_the_node() {
    const LEAVING: &str = r#"{"status":"leaving","node_id":"node-10.0.0.4","wg_ip":"10.0.0.4",
        "since":"2026-01-01T00:00:00Z","waiting_for":[{"node_id":"node-10.0.0.5","why":"moves its shares: storing"}]}"#;
    let gateway = FakeGateway::start(|request, before| match (request.line.as_str(), before) {
        ("POST /v1/node/leave", _) => Answer::Json(202, LEAVING.into()),
        (_, 2) => ok(LEAVING),
        (_, 3) => error(503, "the registry has no leader"),
        _ => error(404, "no node node-10.0.0.4"),
    });
    let orama = Orama::new();
    let ran = orama.at(&gateway, &["node", "leave", "--yes", "node-10.0.0.4"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert_eq!(ran.out, "node-10.0.0.4 is removed and no longer part of the cluster\n");
    assert_eq!(ran.err.matches("node-10.0.0.5: moves its shares: storing").count(), 1, "{ran:?}");
    let lines: Vec<String> = gateway.requests().into_iter().map(|request| request.line).collect();
    let look = "GET /v1/node/leave?node_id=node-10.0.0.4";
    assert_eq!(lines, ["GET /v1/fleet/report", "POST /v1/node/leave", look, look, look]);

    let gateway = FakeGateway::answering(Answer::Json(202, LEAVING.into()));
    let ran = orama.at(&gateway, &["node", "leave", "--yes", "node-10.0.0.4", "--no-wait"]);
    assert_eq!((ran.code, besides_reports(&gateway).len()), (0, 1), "{ran:?}");
    let ran = orama.at(&gateway, &["node", "leave", "--yes", "node-10.0.0.4", "--wait", "3s", "--force"]);
    assert_eq!(ran.code, 6, "{ran:?}");
    assert!(ran.err.contains("had not left after 3s") && !ran.err.contains("--force"), "{ran:?}");
    assert_eq!(besides_reports(&gateway)[1].body, r#"{"node_id":"node-10.0.0.4","force":true}"#);
}

#[test]
fn without_the_recovery_files_a_leave_is_refused_or_asks_for_them_again() {
    const FETCH: &str = "GET /v1/node/recovery";
    for (size, flag, code) in [(6, "--no-wait", 0), (6, "--wait=1s", 6), (5, "--no-wait", 1)] {
        let nodes =
            Vec::from_iter((1..=size).map(|last| GOOD.replace("10.0.0.4", &format!("10.0.0.{last}"))));
        let (cluster, orama) = (Authority::named(vec![SELF_HOSTED.into()]), Orama::new());
        let (url, requests) =
            cluster.gateway_with(SELF_HOSTED, move |request, _| match request.line.as_str() {
                "GET /v1/fleet/report" => report(&nodes.join(",")),
                line if line.starts_with(FETCH) => error(500, "not now"),
                line if line.contains("/v1/node/leave") => ok(
                    r#"{"status":"leaving","node_id":"node-10.0.0.4","wg_ip":"10.0.0.4","waiting_for":[]}"#,
                ),
                _ => error(404, "no such route"),
            });
        orama.file("cluster.pem", &cluster.pem());
        let add = ["env", "add", "a", &url, "--ca", "cluster.pem", "--api-key-file", "api.key"];
        assert_eq!(orama.run(&add, "").code, 0);

        let ran = orama.run(&["node", "leave", "--yes", "node-10.0.0.4", flag], "");
        assert!(ran.code == code && ran.err.contains("may lack recovery files"), "{ran:?}");
        let requests = requests.lock().unwrap();
        let mut later = requests.iter().skip_while(|request| request.line != "POST /v1/node/leave");
        match size {
            5 => assert!(later.next().is_none(), "the keys of four nodes would return to the wallet"),
            _ => assert!(later.any(|request| request.line == FETCH), "{flag}"),
        }
    }
}

#[test]
fn a_leave_needs_the_recovery_copies_of_only_the_nodes_that_stay() {
    for (damaged, is_refused) in [("node-10.0.0.4", false), ("node-10.0.0.3", true)] {
        let nodes = Vec::from_iter((1..=5).map(|last| GOOD.replace("10.0.0.4", &format!("10.0.0.{last}"))));
        let copy = serde_json::json!({ "public_key": "", "operator_key": "", "sealed_key": "", "file": "" });
        let node = serde_json::json!({ "node_id": damaged, "public_key": "", "public_ip": "", "copy": copy });
        let copies = serde_json::json!({ "nodes": [node], "writable": true }).to_string();
        let (cluster, orama) = (Authority::named(vec![SELF_HOSTED.into()]), Orama::new());
        let (url, _) = cluster.gateway_with(SELF_HOSTED, move |request, _| match request.line.as_str() {
            "GET /v1/fleet/report" => report(&nodes.join(",")),
            "GET /v1/node/recovery" => ok(r#"{"files":[]}"#),
            "GET /v1/node/recovery/copies" => ok(&copies),
            line if line.contains("/v1/node/leave") => {
                ok(r#"{"status":"leaving","node_id":"node-10.0.0.4","wg_ip":"10.0.0.4","waiting_for":[]}"#)
            }
            _ => error(404, "no such route"),
        });
        orama.file("cluster.pem", &cluster.pem());
        let add = ["env", "add", "a", &url, "--ca", "cluster.pem", "--api-key-file", "api.key"];
        assert_eq!(orama.run(&add, "").code, 0);

        let ran = orama.run(&["node", "leave", "--yes", "node-10.0.0.4", "--no-wait"], "");
        assert_eq!(ran.err.contains("would need its recovery file"), is_refused, "{ran:?}");
        assert_eq!(ran.code, i32::from(is_refused), "{ran:?}");
    }
}

#[test]
fn a_leave_that_waits_for_a_dead_node_suggests_removing_that_one() {
    let gateway = FakeGateway::start(|request, _| {
        let dead = GOOD.replace("10.0.0.4", "10.0.0.5").replace("\"reachable\":true", "\"reachable\":false");
        match request.line.as_str() {
            "GET /v1/fleet/report" => report(&format!("{GOOD},{dead}")),
            _ => ok(r#"{"status":"leaving","node_id":"node-10.0.0.4","wg_ip":"10.0.0.4","waiting_for":[]}"#),
        }
    });
    let ran = Orama::new().at(&gateway, &["node", "leave", "--yes", "node-10.0.0.4", "--wait", "1s"]);
    assert!(ran.code == 6 && ran.err.contains("leave node-10.0.0.5 --force"), "{ran:?}");
}

#[test]
fn a_leave_that_is_refused_beside_a_dead_node_suggests_removing_that_one() {
    let gateway = FakeGateway::start(|request, _| {
        let dead = GOOD.replace("10.0.0.4", "10.0.0.5").replace("\"reachable\":true", "\"reachable\":false");
        match request.line.as_str() {
            "GET /v1/fleet/report" => report(&format!("{GOOD},{dead}")),
            _ => coded(ErrorCode::OverBudget, "rqlite would lose quorum"),
        }
    });
    let ran = Orama::new().at(&gateway, &["node", "leave", "--yes", "node-10.0.0.4"]);
    assert!(ran.code == 1 && ran.err.contains("leave node-10.0.0.5 --force"), "{ran:?}");
}

#[test]
fn a_guarded_reboot_says_what_to_do_and_force_is_passed_on() {
    let reason =
        "without this node the key of node-10.0.0.5 would be left with 2 of the 3 guardians it needs";
    let gateway = FakeGateway::start(move |request, _| {
        if request.body.contains("force") {
            ok(r#"{"status":"rebooting"}"#)
        } else {
            coded(ErrorCode::KeysAtRisk, reason)
        }
    });
    let orama = Orama::new();
    for (command, cannot, forced) in [
        (
            &["node", "command", "reboot", "node-10.0.0.4"][..],
            "cannot reboot node-10.0.0.4: ",
            "with --force the nodes named above cannot unlock after a reboot until enough guardians are back",
        ),
        (
            &["node", "leave", "--yes", "node-10.0.0.4"],
            "cannot remove node-10.0.0.4: ",
            "with --force a node named above may never unlock after its next reboot",
        ),
    ] {
        let ran = orama.at(&gateway, command);
        assert_eq!(ran.code, 1);
        for said in [cannot, "the key of node-10.0.0.5", forced] {
            assert!(ran.err.contains(said), "{said}: {ran:?}");
        }
    }
    let ran = orama.at(&gateway, &["node", "command", "reboot", "10.0.0.4", "--force"]);
    assert_eq!((ran.code, ran.out.as_str()), (0, "the node at 10.0.0.4: rebooting\n"));
    let last = gateway.requests().pop().unwrap();
    assert_eq!(last.line, "POST /v1/node/command?wg_ip=10.0.0.4");
    assert_eq!(last.body, r#"{"action":"reboot","force":true}"#);

    let gateway = FakeGateway::answering(error(409, "node-10.0.0.4 has the only copy of a pin"));
    let ran = orama.at(&gateway, &["node", "leave", "--yes", "node-10.0.0.4"]);
    assert!(ran.err.contains("only copy") && !ran.err.contains("never unlock"), "{ran:?}");

    let gateway = FakeGateway::answering(coded(ErrorCode::OverBudget, "over the disruption budget"));
    let ran = orama.at(&gateway, &["node", "leave", "--yes", "node-10.0.0.4"]);
    assert!(ran.err.contains("if the message says that a key would have too few guardians"), "{ran:?}");
}

#[test]
fn the_report_shows_who_keeps_each_key() {
    let with = |last: u8, custody: &str| {
        let node = GOOD.replace("10.0.0.4", &format!("10.0.0.{last}"));
        format!("{},{custody}}}", node.trim_end_matches('}'))
    };
    let good = r#""custody":{"keeper":"guardians","generation":4,"k":3,"n":5,"reachable":5,"state":"settled","seen":null,"warnings":[]}"#;
    let wallet = r#""leaving":true,"custody":{"keeper":"wallet","generation":0,"k":0,"n":0,"reachable":0,"state":"settled",
        "seen":"2026-01-01T00:00:00Z","warnings":["only the owner's wallet opens this node"]}"#;
    let gateway = FakeGateway::answering(report(&format!("{},{}", with(4, good), with(5, wallet))));
    let ran = Orama::new().at(&gateway, &["monitor", "report"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    let keys = "\
KEY OF         HELD BY    GENERATION  THRESHOLD  REACHABLE  STATE    WARNINGS
node-10.0.0.4  guardians  4           3 of 5     5          settled  -
node-10.0.0.5  wallet     -           -          -          settled  only the owner's wallet opens this node; as of 2026-01-01T00:00:00Z
";
    assert!(ran.out.contains(keys) && ran.out.contains("running, leaving"), "{}", ran.out);

    let locked = good.replace("\"reachable\":5", "\"reachable\":2");
    let gateway = FakeGateway::answering(report(&with(4, &locked)));
    let ran = Orama::new().at(&gateway, &["monitor", "report"]);
    assert_eq!(ran.code, 1);
    assert!(ran.err.contains("too few guardians are reachable to unlock node-10.0.0.4"), "{ran:?}");

    let scarce = good.replace("\"reachable\":5", "\"reachable\":3");
    let gateway = FakeGateway::answering(report(&with(4, &scarce)));
    let ran = Orama::new().at(&gateway, &["monitor", "report"]);
    assert!(
        ran.code == 1 && ran.err.contains("no guardian to spare for the key of node-10.0.0.4"),
        "{ran:?}"
    );
}

#[test]
fn the_list_of_nodes_has_their_addresses_and_succeeds_whatever_their_health() {
    let named =
        GOOD.replace(r#""detail":"""#, r#""detail":"","name":"berlin","labels":["eu"],"worker":true"#);
    let (orama, gateway) = (Orama::new(), FakeGateway::answering(report(&format!("{PEER},{named},{BAD}"))));
    let ran = orama.at(&gateway, &["node", "list"]);
    let expected = "\
NODE           NAME    ROLE           STATE     MESH IP   PUBLIC IP  VERSION  LABELS
node-10.0.0.4  berlin  worker         healthy   10.0.0.4  192.0.2.4  1.0.0    eu
node-10.0.0.5  -       control-plane  degraded  10.0.0.5  192.0.2.5  1.0.0    -
";
    assert_eq!((ran.code, ran.out.as_str()), (0, expected), "{ran:?}");

    let parse = |text: &str| serde_json::from_str::<serde_json::Value>(text).unwrap();
    let labelled = |label| parse(&orama.at(&gateway, &["node", "list", "--json", "--label", label]).out);
    assert_eq!(labelled("eu")["nodes"].as_array().unwrap().len(), 1);
    assert_eq!(labelled("eu")["nodes"][0]["public_ip"], "192.0.2.4");
    assert_eq!(labelled("us"), serde_json::json!({ "nodes": [] }));
    let lines = Vec::from_iter(orama.at(&gateway, &["node", "list", "--json-lines"]).out.lines().map(parse));
    assert_eq!((lines.len(), &lines[1]["node"]), (2, &"node-10.0.0.5".into()));
    assert_eq!(lines[1]["result"]["labels"], serde_json::json!([]));
}

#[test]
fn help_groups_the_commands_by_job() {
    let help = Orama::new().run(&["--help"], "").out;
    assert!(help.contains("Commands to check health: start with `orama status`\n  status  "), "{help}");
    let cluster = help.lines().find(|line| line.starts_with("  cluster ")).unwrap();
    assert!(cluster.contains("recover") && cluster.contains("rotate"), "{cluster}");
    assert!(Orama::new().run(&["node", "--help"], "").out.contains("Commands to remove nodes:"));
    // Grouping hides the commands from clap's own list, which must not affect suggestions or completions.
    assert!(Orama::new().run(&["statsu"], "").err.contains("'status'"));
    assert!(Orama::new().run(&["completion", "bash"], "").out.contains("trust-disk"));
}

#[test]
fn help_lists_the_exit_codes() {
    let ran = Orama::new().run(&["--help"], "");
    assert_eq!(ran.code, 0);
    assert!(ran.out.contains("Exit codes:") && ran.out.contains("  4  not authorized"), "{}", ran.out);
    for command in [&["node", "enroll"][..], &["node", "leave"], &["monitor", "report"], &["mesh", "serve"]] {
        assert_eq!(Orama::new().run(&[command, &["--help"]].concat(), "").code, 0, "{command:?}");
    }
}

#[test]
fn an_alarm_is_shown_and_answered() {
    let alarm = r#"{"node_id":"node-10.0.0.4","wg_ip":"10.0.0.4","kind":"held","address":"198.51.100.7",
        "usual_address":"203.0.113.4","since":"2026-01-01T00:00:00Z","until":"2026-01-01T00:10:00Z","guardians":4,
        "of_guardians":5,"text":"node-10.0.0.4 asks for its key:\u001b[2J was this you?"}"#;
    let answer = ok(&format!(r#"{{"at":"2026-01-01T00:00:00Z","nodes":[{GOOD}],"alarms":[{alarm}]}}"#));
    let gateway = FakeGateway::answering(answer);
    let ran = Orama::new().at(&gateway, &["monitor", "report"]);
    assert_eq!(ran.code, 1, "{ran:?}");
    assert!(ran.out.starts_with("ALARM: node-10.0.0.4 asks for its key: [2J was this you?\nNODE"), "{ran:?}");
    assert!(ran.err.contains("alarm about node-10.0.0.4"), "{ran:?}");

    let gateway = FakeGateway::start(|request, _| {
        let status = if request.line.contains("approve") { "approved" } else { "revoked" };
        ok(&format!(
            r#"{{"status":"{status}","node_id":"node-10.0.0.4","guardians":[
                {{"node_id":"g1","done":true,"answer":"{status}"}},
                {{"node_id":"g2","done":false,"answer":"no answer in 10 s"}}]}}"#
        ))
    });
    let orama = Orama::new();
    let ran = orama.at(&gateway, &["node", "approve", "node-10.0.0.4"]);
    assert_eq!(
        ran.out, "node-10.0.0.4 is approved at 1 of 2 guardians\n  g2: no answer in 10 s\n",
        "{ran:?}"
    );
    let ran = orama.at(&gateway, &["node", "approve", "node-10.0.0.4", "--address", "198.51.100.7"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    let ran = orama.at(&gateway, &["node", "revoke", "--yes", "--node-id", "node-10.0.0.4"]);
    assert!(ran.out.ends_with("the gateway retries the others until they confirm\n"), "{ran:?}");
    let sent: Vec<(String, String)> =
        gateway.requests().into_iter().map(|request| (request.line, request.body)).collect();
    let sent: Vec<(&str, &str)> = sent.iter().map(|(line, body)| (line.as_str(), body.as_str())).collect();
    assert_eq!(
        sent,
        [
            ("POST /v1/node/approve", r#"{"node_id":"node-10.0.0.4"}"#),
            ("POST /v1/node/approve", r#"{"node_id":"node-10.0.0.4","address":"198.51.100.7"}"#),
            ("POST /v1/node/revoke", r#"{"node_id":"node-10.0.0.4"}"#),
        ]
    );
    let ran = orama.at(&gateway, &["node", "approve", "node-10.0.0.4", "--address", "home"]);
    assert_eq!(ran.code, 2, "{ran:?}");
}

#[test]
fn a_key_is_made_for_somebody_printed_alone_and_withdrawn() {
    let gateway = FakeGateway::start(|request, _| match request.line.as_str() {
        "POST /v1/operator/key" => ok(r#"{"name":"grafana","role":"read","key":"abcd"}"#),
        "GET /v1/operator/key" => ok(
            r#"{"keys":[{"name":"grafana","role":"read","made_by":"first","made_at":"2026-01-01T00:00:00Z"}]}"#,
        ),
        _ => ok(r#"{"name":"grafana"}"#),
    });
    let orama = Orama::new();
    let made = orama.at(&gateway, &["operator", "key", "create", "grafana", "--role", "read"]);
    assert_eq!((made.code, made.out.as_str()), (0, "abcd\n"), "{made:?}");
    let list = orama.at(&gateway, &["operator", "key", "list"]);
    assert!(list.out.contains("grafana") && list.out.contains("first"), "{list:?}");
    assert_eq!(orama.at(&gateway, &["operator", "key", "withdraw", "grafana", "--yes"]).code, 0);
    let sent: Vec<_> = gateway.requests().into_iter().map(|request| request.body).collect();
    assert_eq!(sent, [r#"{"name":"grafana","role":"read"}"#, "", r#"{"name":"grafana"}"#]);
}

/// Nodes 4 and 5, labelled `eu`, and 6. After its order a node seems untouched once, then nobody answers, then it is back, unless it is `lost`.
fn rebooting(lost: &'static str) -> FakeGateway {
    let looks = std::sync::Mutex::new(std::collections::BTreeMap::<String, u32>::new());
    FakeGateway::start(move |request, _| {
        let mut looks = looks.lock().unwrap();
        if let Some(id) = request.line.strip_prefix("POST /v1/node/command?node_id=node-") {
            assert!(looks.values().all(|since| *since > 2), "the one before is not back");
            if looks.contains_key(lost) {
                return coded(ErrorCode::OverBudget, "two of three would be down");
            }
            looks.insert(id.into(), 0);
            return ok(r#"{"status":"rebooting"}"#);
        }
        looks.values_mut().for_each(|since| *since += 1);
        if looks.values().any(|since| *since == 2) {
            return error(503, "no leader");
        }
        let nodes = [("10.0.0.4", "eu"), ("10.0.0.5", "eu"), ("10.0.0.6", "us")].map(|(ip, label)| {
            let uptime = if looks.get(ip) > Some(&2) { 0 } else { 3700 };
            let node =
                GOOD.replace("10.0.0.4", ip).replace("3700", &format!(r#"{uptime},"labels":["{label}"]"#));
            if uptime == 0 && ip == lost {
                node.replace("\"healthy\":true", "\"healthy\":false")
            } else {
                node
            }
        });
        report(&nodes.join(","))
    })
}

#[test]
fn a_rolling_reboot_waits_for_each_node_and_stops_at_one_that_stays_sick() {
    let run = |gateway: &FakeGateway, line: &str| {
        let ran = Orama::new().at(gateway, &format!("node reboot {line}").split(' ').collect::<Vec<_>>());
        (ran.code, gateway.requests().iter().filter(|request| request.line.starts_with("POST")).count())
    };
    let gateway = rebooting("");
    assert_eq!(run(&gateway, "--all"), (2, 0));
    assert_eq!(run(&gateway, "--rolling --label ue"), (5, 0));
    assert_eq!(run(&gateway, "--rolling 10.0.0.4 10.0.0.55"), (5, 0));
    assert_eq!(run(&gateway, "--rolling --label eu"), (0, 2));
    let gateway = rebooting("10.0.0.4");
    assert_eq!(run(&gateway, "--rolling --all --wait 4s"), (6, 1));
    let ran = Orama::new().at(&gateway, &["node", "reboot", "10.0.0.5", "--wait", "1s"]);
    assert!(ran.code == 6 && ran.err.contains("two of three would be down"), "{ran:?}");
}

#[test]
fn several_nodes_wait_for_the_budget_and_one_is_refused() {
    let over =
        || coded(ErrorCode::OverBudget, "over the disruption budget: without it, rqlite would lose quorum");
    let refusing_once = || {
        FakeGateway::start(
            move |_, before| if before == 1 { over() } else { ok(r#"{"status":"restarted"}"#) },
        )
    };
    let gateway = refusing_once();
    let ran = Orama::new().at(&gateway, &["node", "restart", "a", "b", "--service", "rqlite"]);
    assert!(ran.code == 0 && ran.err.contains("cannot restart rqlite on b yet"), "{ran:?}");
    assert_eq!(gateway.requests().len(), 3);

    let gateway = FakeGateway::answering(over());
    let ran = Orama::new().at(&gateway, &["node", "restart", "a", "--service", "rqlite"]);
    assert!(ran.code == 1 && ran.err.contains("lose quorum") && ran.err.contains("--force"), "{ran:?}");
    Orama::new().at(&gateway, &["node", "restart", "a", "--service", "rqlite", "--force"]);
    let sent: Vec<_> = gateway.requests().iter().map(|request| request.body.contains("force")).collect();
    assert_eq!(sent, [false, true]);
}

#[test]
fn a_reboot_waits_until_the_gateways_budget_allows_it() {
    let commands = std::sync::atomic::AtomicU32::new(0);
    let gateway = FakeGateway::start(move |request, _| {
        let is_command = request.line.starts_with("POST");
        match (is_command, commands.fetch_add(is_command.into(), std::sync::atomic::Ordering::Relaxed)) {
            (true, 0) => {
                coded(ErrorCode::OverBudget, "over the disruption budget: node-10.0.0.5 is rebooting")
            }
            (true, _) => ok(r#"{"status":"rebooting"}"#),
            (false, commands) => {
                let node = GOOD.replace("3700", if commands < 2 { "3700" } else { "0" });
                let down =
                    GOOD.replace("10.0.0.4", "10.0.0.5").replace("\"healthy\":true", "\"healthy\":false");
                ok(&format!(r#"{{"at":"","nodes":[{node},{down}],"cluster":{{"name":"c","id":"0"}}}}"#))
            }
        }
    });
    let ran = Orama::new().at(&gateway, &["node", "reboot", "10.0.0.4", "--wait", "20s"]);
    assert!(ran.code == 0 && ran.err.contains("node-10.0.0.5 is rebooting"), "{ran:?}");
}

#[test]
fn completion_and_manual_know_the_commands() {
    let orama = Orama::new();
    assert!(orama.run(&["completion", "bash"], "").out.contains("--rolling"));
    assert_eq!(orama.run(&["man", "pages"], "").code, 0);
    assert!(
        std::fs::read_to_string(orama.folder.path().join("pages/orama-node-reboot.1"))
            .unwrap()
            .contains("rolling")
    );
}

#[test]
fn a_revocation_names_the_nodes_that_may_still_have_the_peer() {
    let revoke = ["node", "revoke", "--yes", "node-10.0.0.4"];
    let gateway =
        FakeGateway::answering(ok(r#"{"status":"revoked","node_id":"node-10.0.0.4","guardians":[],
            "unreachable":[{"node_id":"node-10.0.0.5","why":"timeout"}]}"#));
    let ran = Orama::new().at(&gateway, &revoke);
    assert!(ran.code == 0 && ran.err.contains("node-10.0.0.5 is unreachable"), "{ran:?}");
    let gateway =
        FakeGateway::answering(error(409, "node-10.0.0.4 is revoked, but still a peer of node-10.0.0.6"));
    let ran = Orama::new().at(&gateway, &revoke);
    assert!(
        ran.code == 1 && ran.err.contains("10.0.0.6") && ran.err.contains("run this command again"),
        "{ran:?}"
    );
}

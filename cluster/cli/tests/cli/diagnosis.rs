//! `node logs`, `node doctor` and `node inspect`.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::support::{Answer, FakeGateway, Orama, error, ok};

fn page(excerpt: Value, cursor: &str) -> Answer {
    ok(&json!({ "logs": { "rqlite": excerpt }, "cursor": cursor }).to_string())
}

/// Follows until a line ends with `last`. Returns the lines without their prefix, and stderr.
fn follow(gateway: &FakeGateway, last: &str) -> (Vec<String>, String) {
    let orama = Orama::new();
    let mut child = Command::new(env!("CARGO_BIN_EXE_orama"))
        .args(["--gateway", &gateway.url(), "--api-key-file", "api.key", "node", "logs", "n", "--follow"])
        .env_clear()
        .env("HOME", orama.folder.path())
        .current_dir(orama.folder.path())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = Vec::new();
    for line in BufReader::new(child.stdout.take().unwrap()).lines() {
        lines.push(line.unwrap().split_once("rqlite: ").unwrap().1.to_owned());
        if lines.last().unwrap() == last {
            break;
        }
    }
    child.kill().unwrap();
    (lines, String::from_utf8(child.wait_with_output().unwrap().stderr).unwrap())
}

#[test]
fn the_node_searches_and_its_pages_are_joined_up_to_the_requested_lines() {
    let gateway = FakeGateway::start(|_, before| match before {
        0 => page(json!({ "text": "a b 1\n", "remaining": 2, "earlier": 40 }), "x/"),
        1 => page(json!({ "text": "a b 2\n", "remaining": 9 }), "y/"),
        _ => page(json!({ "text": "a b 3\na b written later\n", "remaining": 7 }), "z/"),
    });
    let ran = Orama::new().at(&gateway, &["node", "logs", "n", "--grep", "a b", "--lines", "3"]);
    assert_eq!((ran.code, ran.out.as_str()), (0, "a b 1\na b 2\na b 3\n"), "{ran:?}");
    assert!(ran.err.contains("40 earlier matching lines are not shown"), "{ran:?}");
    assert_eq!(
        gateway.requests()[2].line,
        "GET /v1/node/logs/search?node_id=n&lines=3&grep=a%20b&cursor=y%2F"
    );
}

#[test]
fn a_log_that_was_rotated_or_cannot_be_read_says_so() {
    for (excerpt, says) in [
        (json!({ "rotated": true, "oldest": "2026-01-02T00:00:00Z" }), "no older lines before 2026-01-02"),
        (json!({ "error": "the volume is locked" }), "rqlite: the volume is locked"),
    ] {
        let gateway = FakeGateway::answering(page(excerpt, ""));
        let ran = Orama::new().at(&gateway, &["node", "logs", "n", "--since", "2026-01-01T00:00Z"]);
        assert!(ran.code == 0 && ran.err.contains(says), "{ran:?}");
    }
}

#[test]
fn json_lines_have_one_record_per_log_line() {
    let gateway = FakeGateway::answering(page(json!({ "text": "2026-01-01T00:00:00.000Z a b\n" }), ""));
    let ran = Orama::new().at(&gateway, &["node", "logs", "n", "--json-lines"]);
    let expected =
        json!({ "node": "n", "service": "rqlite", "time": "2026-01-01T00:00:00.000Z", "line": "a b" });
    assert_eq!(serde_json::from_str::<Value>(&ran.out).unwrap(), expected, "{ran:?}");
}

#[test]
fn following_prints_a_whole_burst_and_announces_a_gap() {
    let gateway =
        FakeGateway::start(|request, _| match request.line.split_once("cursor=").map(|parts| parts.1) {
            None => page(json!({ "text": "x\n".repeat(1500), "remaining": 1500 }), "a"),
            Some("a") => page(json!({ "text": "x\n".repeat(1500), "remaining": 1 }), "b"),
            Some(_) => page(json!({ "text": "end\n", "gap": true }), "c"),
        });
    let (lines, err) = follow(&gateway, "end");
    assert!(lines.len() == 3001 && err.contains("lines may be missing here"), "{} {err}", lines.len());
}

#[test]
fn the_doctor_prints_the_fix_and_fails_only_for_a_failed_check() {
    for (result, code) in [("failed", 1), ("warning", 0), ("from-the-future", 0)] {
        let check = json!({ "name": "dns", "target": "192.0.2.1", "result": result, "detail": "a\u{1b}b", "fix": "open port 53" });
        let gateway = FakeGateway::answering(ok(&json!({ "checks": [check] }).to_string()));
        let ran = Orama::new().at(&gateway, &["node", "doctor", "n"]);
        assert!(
            ran.code == code && ran.out.ends_with("a b\n\nTo fix dns 192.0.2.1: open port 53\n"),
            "{ran:?}"
        );
        assert_eq!(gateway.only_request().line, "GET /v1/node/diagnosis?node_id=n&topic=doctor");
    }
}

#[test]
fn an_inspection_is_a_table_and_an_unknown_node_is_not_found() {
    let disks = json!({ "disks": [{ "name": "volume", "used_bytes": 3_u64 << 30, "used_inodes": 7 }], "notes": ["cut short"] });
    let ran =
        Orama::new().at(&FakeGateway::answering(ok(&disks.to_string())), &["node", "inspect", "disks", "n"]);
    assert!(ran.code == 0 && ran.out.contains("volume  3.0 GiB") && ran.err.contains("cut short"), "{ran:?}");
    let gateway = FakeGateway::answering(error(404, "not found"));
    assert_eq!(Orama::new().at(&gateway, &["node", "inspect", "sockets", "gone"]).code, 5);
}

#[test]
fn status_names_a_step_that_leads_on_and_fails_only_with_check() {
    for (reachable, phase, code, next) in [
        (true, "running", 0, "1 of 1 nodes healthy"),
        (false, "running", 1, "node leave node-10.0.0.4 --force"),
        (true, "waiting-for-owner", 1, "node unlock --all"),
    ] {
        let node = json!({
            "node_id": "node-10.0.0.4", "wg_ip": "10.0.0.4", "public_ip": "192.0.2.4", "role": "agent",
            "reachable": reachable, "healthy": code == 0, "phase": phase, "version": "1.0.0", "uptime_seconds": 1,
            "unhealthy_services": [], "detail": "",
        });
        // An old release is shown, and changes no exit code.
        let ages = json!([{ "version": "1.0.0", "source_date": 1, "days": 400, "old": true }]);
        let report = json!({ "at": "", "nodes": [node], "release_ages": ages });
        let gateway = FakeGateway::answering(ok(&report.to_string()));
        let ran = Orama::new().at(&gateway, &["status", "--once"]);
        assert!(ran.code == 0 && ran.out.contains(next), "{ran:?}");
        for command in [["status", "--check"], ["monitor", "report"]] {
            let ran = Orama::new().at(&gateway, &command);
            assert!(
                ran.code == code && ran.out.contains("warning: release 1.0.0 is 400 days old"),
                "{ran:?}"
            );
        }
        let ran = Orama::new().at(&gateway, &["status", "--json"]);
        assert_eq!(serde_json::from_str::<Value>(&ran.out).unwrap()["release_ages"], ages);
    }
    let empty = FakeGateway::answering(ok(crate::tls::REPORT));
    assert_eq!(Orama::new().at(&empty, &["status", "--check"]).code, 1);
}

#[test]
fn a_name_that_is_taken_comes_with_the_command_that_frees_it() {
    let gateway = FakeGateway::answering(error(409, "another node has this name"));
    let ran = Orama::new().at(&gateway, &["node", "name", "node-10.0.0.4", "berlin"]);
    assert!(ran.code == 1 && ran.err.contains("node name berlin ''`"), "{ran:?}");
}

//! Which requests are repeated while the leader changes, and which are not.

use std::cell::Cell;
use std::path::Path;
use std::time::{Duration, Instant};

use orama_backup::frames::Frame;
use orama_protocol::backup::{DUMP_FILE, RESTORE_BEGIN_PATH, RESTORE_SWITCH_PATH};
use orama_protocol::errors::ErrorCode;
use orama_testing::net::reserved_port;
use orama_wallet::{SecretKey, archive};

use crate::support::{Answer, FakeGateway, Orama, Ran, Request, coded, error, fake_rw, ok, unavailable};

const RENAME: &str = "cluster rename new";
const START: &str = "node command start n";
const CUT: Answer = Answer::Raw(Vec::new());

/// The last answer repeats.
fn run(line: &str, answers: Vec<Answer>) -> (Ran, Vec<Request>) {
    let gateway = FakeGateway::start(move |_, before| answers[before.min(answers.len() - 1)].clone());
    (Orama::new().at(&gateway, &Vec::from_iter(line.split(' '))), gateway.requests())
}

#[test]
fn a_write_keeps_its_key_through_an_election_and_lost_responses() {
    let half = Answer::Raw(b"HTTP/1.1 200 X\r\ncontent-length: 9\r\n\r\n{".into());
    let (ran, requests) =
        run(&format!("--json {RENAME}"), vec![unavailable(), unavailable(), CUT, half, ok("{}")]);
    assert_eq!((ran.code, &*ran.out, requests.len()), (0, "{}\n", 5), "{ran:?}");
    assert_eq!(ran.err.matches(r#"{"progress":"waiting for the cluster to elect a leader"}"#).count(), 1);
    assert!(requests.iter().all(|it| it.headers == requests[0].headers && it.headers["prefer"] == "wait=5"));
    let (_, next) = run(RENAME, vec![ok("{}")]);
    assert_ne!(next[0].headers["idempotency-key"], requests[0].headers["idempotency-key"]);
}

#[test]
fn the_code_decides_and_retry_after_sets_the_pause() {
    let (ran, requests) = run(RENAME, vec![error(503, "the registry has no leader"), ok("{}")]);
    assert_eq!((ran.code, requests.len()), (1, 1), "{ran:?}");
    let later =
        b"HTTP/1.1 503 X\r\nretry-after: 2\r\nconnection: close\r\n\r\n{\"code\":\"registry_unavailable\"}";
    let began = Instant::now();
    assert_eq!(run(RENAME, vec![Answer::Raw(later.into()), ok("{}")]).0.code, 0);
    assert!(began.elapsed() >= Duration::from_secs(2));
}

#[test]
fn a_command_or_stream_is_repeated_if_refused_but_not_if_its_response_is_lost() {
    for line in [START, "backup create"] {
        let (ran, requests) = run(line, vec![unavailable(), CUT, ok("{}")]);
        assert_eq!((ran.code, requests.len()), (3, 2), "{ran:?}");
        assert!(ran.err.contains("may have been carried out"), "{ran:?}");
    }
}

#[test]
fn a_wrong_address_is_not_waited_for() {
    let closes = FakeGateway::answering(CUT).url();
    let refuses = format!("http://127.0.0.1:{}", reserved_port());
    for (url, line) in [(&closes, RENAME), (&refuses, START), (&refuses, "node leave --yes node-10.0.0.4")] {
        let line = format!("--gateway {url} --api-key-file api.key {line}");
        let ran = Orama::new().run(&Vec::from_iter(line.split(' ')), "");
        assert!(ran.code == 3 && !ran.err.contains("waiting") && !ran.err.contains("carried out"), "{ran:?}");
    }
}

#[test]
fn diagnosis_reports_an_outage_instead_of_waiting_for_its_end() {
    std::thread::scope(|scope| {
        for line in ["status --once", "monitor report", "node status n", "node logs n", "node doctor n"] {
            scope.spawn(move || {
                let (ran, requests) = run(line, vec![unavailable()]);
                assert!(ran.code == 1 && requests.len() < 30, "{line}: {} {ran:?}", requests.len());
            });
        }
    });
}

#[test]
fn a_node_that_has_left_is_told_from_one_that_never_existed() {
    let gateway = FakeGateway::start(|request, _| match &*request.line {
        "GET /v1/fleet/report" => ok(crate::tls::REPORT),
        "GET /v1/node/dismissal?node_id=node-10.0.0.4" => ok("{}"),
        _ => error(404, "no node"),
    });
    let leave = |node| Orama::new().at(&gateway, &["node", "leave", "--yes", node]).code;
    assert_eq!(["node-10.0.0.4", "10.0.0.4", "node-10.0.0.5", "10.0.0.5"].map(leave), [0, 0, 5, 5]);
}

fn with_registry_backup() -> Orama {
    let (orama, owner) = (Orama::new(), SecretKey::from_bytes(&[0x11; 32]).unwrap().public_key());
    let dump = String::from(r#"{"schema":1,"certificate":"","tables":{}}"#);
    orama.file("backup", &archive::seal(&owner, &[(DUMP_FILE.into(), dump.into())].into()).unwrap());
    orama
}

#[test]
fn a_restore_starts_over_with_a_new_leader_but_not_after_it_was_replaced() {
    let orama = with_registry_backup();
    for (has_new_leader, code_and_begins) in [(true, (0, 2)), (false, (1, 1))] {
        let is_lost = Cell::new(false);
        let gateway = FakeGateway::start(move |request, _| match request.line.split_once(' ').unwrap() {
            ("GET", _) => {
                let challenge = format!("{:0<8}{}", has_new_leader && is_lost.get(), is_lost.get());
                ok(&format!(
                    r#"{{"challenge":"{challenge}","statement_cluster":"id","cluster_id":"","signer":""}}"#
                ))
            }
            ("PUT", _) if !is_lost.replace(true) => error(409, "no such restore"),
            (_, RESTORE_SWITCH_PATH) => {
                Answer::Raw([&b"HTTP/1.1 200 X\r\n\r\n"[..], &Frame::Done(b"{}".into()).encode()].concat())
            }
            _ => ok("{}"),
        });
        let ran = orama
            .at(&gateway, &["cluster", "restore", "backup", "--new-cluster", "--yes", "--rw", fake_rw()]);
        let begins = gateway.requests().iter().filter(|it| it.line.ends_with(RESTORE_BEGIN_PATH)).count();
        assert_eq!((ran.code, begins), code_and_begins, "{ran:?}");
    }
}

#[test]
fn only_the_second_run_of_an_unanswered_restore_accepts_that_it_is_done() {
    let orama = with_registry_backup();
    let has_failed = Cell::new(false);
    let gateway = FakeGateway::start(move |_, _| match has_failed.replace(true) {
        false => error(503, "the leader did not answer"),
        true => coded(ErrorCode::AlreadyRestored, "it was restored before"),
    });
    let run = |()| orama.at(&gateway, &["cluster", "restore", "backup", "--yes", "--rw", fake_rw()]).code;
    assert_eq!([(); 3].map(run), [1, 0, 1]);
}

/// The tunnel's sleep stands in for the read timeout of a UDP socket that returns at once.
#[test]
fn only_the_wait_helper_sleeps() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let (mut open, mut sleeping) = (vec![source.clone()], Vec::new());
    while let Some(path) = open.pop() {
        if path.is_dir() {
            open.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
        } else {
            let name = path.strip_prefix(&source).unwrap().display().to_string();
            sleeping.extend(std::fs::read_to_string(&path).unwrap().matches("sleep(").map(|_| name.clone()));
        }
    }
    sleeping.sort();
    assert_eq!(sleeping, ["clients/tunnel.rs", "wait.rs"], "use `Wait`");
}

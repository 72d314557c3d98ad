//! A task's output is a data stream: it arrives unchanged, or `task run` fails.

use std::process::Command;
use std::sync::Mutex;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::support::{Answer, FakeGateway, Orama, error, ok};

const RUN: [&str; 4] = ["task", "run", "shop", "dump"];
const OUTPUT: [&str; 4] = ["task", "output", "shop", "dump"];
const AS_JSON: [&str; 5] = ["--json", "task", "output", "shop", "dump"];

fn piece(bytes: &[u8], end: usize, state: &str) -> Answer {
    ok(&json!({ "id": "a", "state": state, "data": STANDARD.encode(bytes), "end": end }).to_string())
}

/// Each run of `dump` succeeds, and `read` has its output from an offset on.
fn gateway(read: impl Fn(usize) -> Answer + Send + 'static) -> FakeGateway {
    let last_id = Mutex::new(json!("a"));
    FakeGateway::start(move |request, _| {
        if let Some((_, offset)) = request.line.split_once("&offset=") {
            return read(offset.parse().unwrap());
        }
        let mut id = last_id.lock().unwrap();
        let is_start = request.line == "POST /v1/service/task/run";
        if is_start {
            *id = serde_json::from_str::<Value>(&request.body).unwrap()["id"].clone();
        }
        let run = json!({ "id": *id, "state": "succeeded", "node_id": "node-10.0.0.4" });
        let task = json!({ "service": "shop", "task": "dump", "runs": [run] });
        let answer = if is_start { task } else { json!({ "tasks": [task] }) };
        ok(&answer.to_string())
    })
}

fn in_pieces(bytes: &[u8], piece_bytes: usize) -> FakeGateway {
    let bytes = bytes.to_vec();
    gateway(move |offset| {
        let end = bytes.len().min(offset + piece_bytes);
        piece(&bytes[offset..end], end, if end == bytes.len() { "succeeded" } else { "running" })
    })
}

#[test]
fn every_byte_reaches_a_pipe_wherever_the_pieces_end() {
    let bytes = b"\x1f\x8b\0\xff\r\n\x1b[0m\xe2\x82\xac\xc0\n\n\xe2\x82";
    for piece_bytes in [1, 2, 3, bytes.len()] {
        let orama = Orama::new();
        let ran = Command::new(env!("CARGO_BIN_EXE_orama"))
            .args(["--gateway", &in_pieces(bytes, piece_bytes).url(), "--api-key-file", "api.key"])
            .args(OUTPUT)
            .env_clear()
            .env("HOME", orama.folder.path())
            .current_dir(orama.folder.path())
            .output()
            .unwrap();
        assert!(ran.status.success(), "{ran:?}");
        assert_eq!(ran.stdout, bytes, "pieces of {piece_bytes}");
    }
}

#[test]
fn json_has_the_bytes_of_output_that_is_not_text() {
    for (bytes, text, encoded) in
        [("a€".as_bytes(), "a€", None), (b"a\xff".as_slice(), "a\u{fffd}", Some("Yf8="))]
    {
        let ran = Orama::new().at(&in_pieces(bytes, 2), &AS_JSON);
        let answer: Value = serde_json::from_str(&ran.out).unwrap();
        assert_eq!((ran.code, &answer["is_complete"]), (0, &json!(true)), "{ran:?}");
        assert_eq!((answer["output"].as_str(), answer["output_base64"].as_str()), (Some(text), encoded));
    }
}

#[test]
fn a_missing_part_fails_only_a_run_into_a_pipe() {
    let cut = json!({ "id": "a", "state": "succeeded", "data": "Yg==", "end": 2, "is_cut": true });
    for (first, second, printed) in [
        (piece(b"a", 9, "running"), piece(b"b", 10, "succeeded"), "ab"),
        (piece(b"a", 1, "running"), piece(b"b", 10, "succeeded"), "ab"),
        (piece(b"a", 1, "running"), ok(&cut.to_string()), "ab"),
        (piece(b"a", 1, "running"), error(404, "no such run"), "a"),
    ] {
        let gateway = gateway(move |offset| if offset == 0 { first.clone() } else { second.clone() });
        for (command, code) in [(RUN, 1), (OUTPUT, 0)] {
            let ran = Orama::new().at(&gateway, &command);
            assert_eq!((ran.code, ran.out.as_str()), (code, printed), "{ran:?}");
            assert!(ran.err.contains("the service's log"), "{ran:?}");
            assert_eq!(ran.err.contains("cannot print the whole output of dump"), code == 1, "{ran:?}");

            let ran = Orama::new().at(&gateway, &[&["--json"][..], &command[..]].concat());
            let answer: Value = serde_json::from_str(&ran.out).unwrap();
            assert_eq!((ran.code, &answer["is_complete"]), (0, &json!(false)), "{ran:?}");
        }
    }
}

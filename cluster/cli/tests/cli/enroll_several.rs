//! `orama node enroll` with several addresses and no invite; nodes and gateway are played.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Mutex;

use orama_protocol::errors::ErrorCode;
use serde_json::{Value, json};

use crate::support::{FakeGateway, Orama, Request, coded, error, ok, serve};

/// The pages of nodes at 127.0.0.1 and 127.0.0.2, and their common port.
fn nodes() -> u16 {
    let page = || ok(r#"{"code":"7K3M9QXZ","expires":""}"#);
    let port = FakeGateway::answering(page()).address.port();
    let second = TcpListener::bind(("127.0.0.2", port)).unwrap();
    std::thread::spawn(move || {
        second
            .incoming()
            .flatten()
            .for_each(|stream| serve(stream, &|_: &Request, _| page(), &Mutex::default()))
    });
    port
}

/// Refuses the first enrollment that it is asked for.
fn gateway() -> FakeGateway {
    let (spent, refusal) = (RefCell::new(BTreeMap::new()), RefCell::new(Some(error(409, "not now"))));
    FakeGateway::start(move |request, before| match request.line.as_str() {
        "POST /v1/node/invite" => {
            ok(&json!({ "token": format!("invite-{before}"), "expires": "" }).to_string())
        }
        "POST /v1/node/enroll" => refusal.take().unwrap_or_else(|| {
            let ip = serde_json::from_str::<Value>(&request.body).unwrap()["node_ip"].take();
            let node = json!({
                "status": "enrolled", "node_id": format!("node-{before}"), "wg_ip": "10.0.0.4", "node_ip": ip,
                "step": "", "wireguard_public_key": "", "confirmed": true, "connected": false,
            });
            spent.borrow_mut().insert(request.authorization.clone(), node.clone());
            ok(&node.to_string())
        }),
        _ => ok(&json!({ "state": "none", "node": spent.borrow().get(&request.authorization) }).to_string()),
    })
}

#[test]
fn one_failure_does_not_stop_the_others_and_a_second_run_resumes() {
    let (orama, gateway, port) = (Orama::new(), gateway(), nodes());
    let run = |line: &str| orama.run(&Vec::from_iter(line.split(' ')), "");
    let sent = |line: &str| Vec::from_iter(gateway.requests().into_iter().filter(|it| it.line == line));
    assert_eq!(run(&format!("env add a {} --api-key-file api.key", gateway.url())).code, 0);
    let enroll = format!("node enroll --no-wait --node-port {port} --node-ip 127.0.0.1 127.0.0.2:51821");

    let ran = run(&enroll);
    assert!(
        ran.code == 1 && ran.err.contains("not now") && ran.err.contains("1 of 2 nodes: 127.0.0.1"),
        "{ran:?}"
    );
    assert!(sent("POST /v1/node/enroll")[1].body.contains(r#""wireguard_port":51821"#));

    let ran = run(&format!("--json-lines {enroll}"));
    assert!(ran.code == 0 && ran.out.lines().count() == 2 && ran.err.contains("already enrolled"), "{ran:?}");
    assert_eq!(["POST /v1/node/invite", "POST /v1/node/enroll"].map(|line| sent(line).len()), [2, 3]);
    assert_eq!(orama.folder.path().join(".config/orama/env/a/invites").read_dir().unwrap().count(), 0);
}

#[test]
fn what_fits_only_one_node_is_refused_before_any_request() {
    let gateway = gateway();
    for (flags, expected) in [
        ("127.0.0.1,127.0.0.2 --token abc", "with an invite"),
        ("127.0.0.1 --node-ip 127.0.0.2 --recovery file", "with --recovery"),
        ("127.0.0.1 127.0.0.2 --genesis --no-wait", "with --genesis --no-wait"),
        ("127.0.0.1 127.0.0.1:51821", "given twice"),
        ("127.0.0.1:0", "1 to 65535"),
    ] {
        let line = format!("node enroll --node-port {} --node-ip {flags}", gateway.address.port());
        let ran = Orama::new().at(&gateway, &Vec::from_iter(line.split(' ')));
        assert!(ran.code == 2 && ran.err.contains(expected), "{flags}: {ran:?}");
    }
    assert!(gateway.requests().is_empty());
}

#[test]
fn the_code_and_not_the_message_decides_whether_a_saved_invite_is_deleted() {
    for (refusal, is_deleted) in [
        (coded(ErrorCode::InviteUnusable, "it has expired"), true),
        (coded(ErrorCode::InviteInUse, "the invite is busy"), false),
        (coded(ErrorCode::Unauthorized, "the invite is fine, but something else is not"), false),
    ] {
        let gateway = FakeGateway::start(move |request, before| match request.line.as_str() {
            "POST /v1/node/invite" => {
                ok(&json!({ "token": format!("invite-{before}"), "expires": "" }).to_string())
            }
            "POST /v1/node/enroll" => refusal.clone(),
            _ => ok(r#"{"state":"none"}"#),
        });
        let node = FakeGateway::answering(ok(r#"{"code":"7K3M9QXZ","expires":""}"#));
        let orama = Orama::new();
        let run = |line: &str| orama.run(&Vec::from_iter(line.split(' ')), "");
        assert_eq!(run(&format!("env add a {} --api-key-file api.key", gateway.url())).code, 0);
        let port = node.address.port();
        let enroll = format!("node enroll --env a --no-wait --node-ip 127.0.0.1 --node-port {port}");
        let [first, second] = [run(&enroll), run(&enroll)];
        assert_eq!((first.code, second.code), (4, 4), "{first:?} {second:?}");
        let invites = gateway.requests().iter().filter(|it| it.line == "POST /v1/node/invite").count();
        assert_eq!(invites, if is_deleted { 2 } else { 1 }, "{first:?}");
    }
}

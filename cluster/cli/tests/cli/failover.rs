//! A self-hosted cluster in which some gateways hang or are degraded.

use std::net::{Shutdown, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use orama_testing::net::reserved_port;

use crate::support::{Answer, Orama, Ran, accept_with, ok};
use crate::tls::{Authority, REPORT, SELF_HOSTED};

const START: &str = "node command start n";

fn degraded(status: u16, body: &str) -> Answer {
    let head = "orama-degraded: the registry has no leader\r\nconnection: close";
    Answer::Raw(
        format!("HTTP/1.1 {status} X\r\n{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len()).into(),
    )
}

fn run(authority: &Authority, urls: &[&str], line: &str) -> Ran {
    let orama = Orama::new();
    orama.file("ca.pem", &authority.pem());
    let line = format!("--gateway {} --ca ca.pem --api-key-file api.key {line}", urls.join(","));
    orama.run(&line.split(' ').collect::<Vec<_>>(), "")
}

fn authority() -> Authority {
    Authority::named(vec![SELF_HOSTED.into()])
}

#[test]
fn a_gateway_that_hangs_is_passed_over_before_the_connection_times_out() {
    let (authority, hangs) = (authority(), TcpListener::bind("127.0.0.1:0").unwrap());
    let (url, _) = authority.gateway(SELF_HOSTED);
    let began = Instant::now();
    let ran = run(&authority, &[&format!("https://{}", hangs.local_addr().unwrap()), &url], "monitor report");
    assert_eq!(ran.code, 0, "{ran:?}");
    orama_testing::wait::assert_sooner_than(Duration::from_secs(10), began, "the command");
}

/// Leaves the first connection unanswered, and forwards the others to the gateway.
fn slow_at_first(url: &str) -> String {
    let (gateway, mut first) = (url.replace("https://", ""), None::<TcpStream>);
    let address = accept_with(move |client| {
        if first.is_none() {
            first = Some(client);
            return;
        }
        let server = TcpStream::connect(gateway.as_str()).unwrap();
        for (mut from, mut to) in
            [(client.try_clone().unwrap(), server.try_clone().unwrap()), (server, client)]
        {
            std::thread::spawn(move || {
                let _until_closed = std::io::copy(&mut from, &mut to);
                let _already_closed = to.shutdown(Shutdown::Write);
            });
        }
    });
    format!("https://{address}")
}

#[test]
fn gateways_that_are_all_slow_are_tried_again_and_one_gets_the_command_once() {
    let authority = authority();
    let [(one, to_one), (other, to_other)] =
        [(); 2].map(|()| authority.gateway_with(SELF_HOSTED, |_, _| ok(r#"{"status":"done"}"#)));
    let ran = run(&authority, &[&slow_at_first(&one), &slow_at_first(&other)], START);
    let requests = to_one.lock().unwrap().len() + to_other.lock().unwrap().len();
    assert_eq!((ran.code, requests), (0, 1), "{ran:?}");
}

#[test]
fn an_untrusted_certificate_is_reported_before_a_gateway_that_does_not_answer() {
    let (stranger, _) = authority().gateway(SELF_HOSTED);
    let dead = format!("https://127.0.0.1:{}", reserved_port());
    for urls in [[&*dead, &*stranger], [&*stranger, &*dead]] {
        let ran = run(&authority(), &urls, "monitor report");
        let says = format!("the TLS certificate of {stranger}/v1/fleet/report is not trusted");
        assert!(ran.code == 3 && ran.err.contains(&says), "{ran:?}");
    }
}

#[test]
fn a_gateway_that_is_cut_off_is_left_for_one_that_is_not() {
    let authority = authority();
    let (cut_off, _) =
        authority.gateway_with(SELF_HOSTED, |request, _| match request.line.starts_with("GET") {
            true => degraded(200, REPORT),
            false => degraded(503, r#"{"error":"no"}"#),
        });
    let (sound, requests) = authority.gateway_with(SELF_HOSTED, |request, _| {
        ok(if request.line.starts_with("GET") { REPORT } else { r#"{"status":"done"}"# })
    });
    for (line, sent) in
        [("monitor report", "GET /v1/fleet/report"), (START, "POST /v1/node/command?node_id=n")]
    {
        let ran = run(&authority, &[&cut_off, &sound], line);
        assert!(ran.code == 0 && !ran.err.contains("degraded"), "{ran:?}");
        let requests = std::mem::take(&mut *requests.lock().unwrap());
        let seen: Vec<_> = requests.iter().map(|it| (&*it.line, it.authorization.is_empty())).collect();
        assert_eq!(seen, [("GET /v1/cluster", true), (sent, false)]);
    }
}

#[test]
fn a_refused_command_waits_for_the_new_leader_and_one_that_was_carried_out_is_not_repeated() {
    let authority = authority();
    let (url, requests) = authority.gateway_with(SELF_HOSTED, |_, before| match before {
        0 | 1 => degraded(503, r#"{"error":"no"}"#),
        _ => degraded(200, r#"{"status":"starting"}"#),
    });
    let ran = run(&authority, &[&url], START);
    assert_eq!((ran.code, requests.lock().unwrap().len()), (0, 3), "{ran:?}");
    assert_eq!(ran.err.matches("degraded: the registry has no leader").count(), 1, "{ran:?}");
}

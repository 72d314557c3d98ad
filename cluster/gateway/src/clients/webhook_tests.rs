use std::io::{BufRead as _, BufReader, Write as _};

use super::*;

#[test]
fn a_long_message_reaches_ntfy_shortened_and_says_so() {
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/topic", server.local_addr().unwrap());
    let cluster = Some(ClusterInfo { name: "mainnet".into(), id: String::new() });
    let notification = Notification { cluster, text: "€".repeat(5000), needs: vec![], over: vec![] };
    let sender = std::thread::spawn(move || deliver(AlarmForm::Ntfy, &url, notification));
    let mut stream = BufReader::new(server.accept().unwrap().0);
    let head: Vec<_> =
        stream.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
    let mut body = vec![0; length.parse().unwrap()];
    stream.read_exact(&mut body).unwrap();
    stream.get_mut().write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").unwrap();
    sender.join().unwrap().unwrap();
    assert!(body.len() < NTFY_LIMIT_BYTES && String::from_utf8(body).unwrap().ends_with(SHORTENED));
    assert!(head.contains(&"title: OramaOS: mainnet".to_owned()), "{head:?}");
}

#[test]
fn a_heartbeat_is_delivered_only_if_the_service_accepts_it() {
    let no_route = (404, "Cannot POST /s3cret");
    for (responses, refusal) in [
        (vec![(200, "OK")], None),
        (vec![(202, "")], None),
        (vec![(200, "OK (not found)")], Some("not found")),
        (vec![(200, "OK (rate limited)\n")], Some("rate limited")),
        (vec![(302, "")], Some("302")),
        (vec![(405, ""), (200, "")], None),
        (vec![no_route, (200, r#"{"ok":true}"#)], None),
        (vec![no_route, (200, r#"{"ok": false, "msg": "s3cret"}"#)], Some("refused")),
        (vec![no_route, (200, "<!DOCTYPE html><title>Dashboard</title>")], Some("web page")),
        (vec![no_route, (404, "")], Some("404")),
    ] {
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/s3cret", server.local_addr().unwrap());
        let service = std::thread::spawn(move || {
            for ((status, body), method) in responses.into_iter().zip(["POST", "GET"]) {
                let stream = server.accept().unwrap().0;
                let lines = BufReader::new(&stream).lines().map(Result::unwrap);
                assert!(Vec::from_iter(lines.take_while(|line| !line.is_empty()))[0].starts_with(method));
                let response = format!("HTTP/1.1 {status} X\r\nconnection: close\r\n\r\n{body}");
                (&stream).write_all(response.as_bytes()).unwrap();
            }
        });
        match (send_ping(&url, "").map_err(without_url), refusal) {
            (Err(why), Some(expected)) => assert!(why.contains(expected) && !why.contains("s3cret"), "{why}"),
            (sent, refusal) => assert_eq!((sent, refusal), (Ok(()), None)),
        }
        service.join().unwrap();
    }
}

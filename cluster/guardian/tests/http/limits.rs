//! Clients that ask too often, send too much, or take their time.

use std::io::Write as _;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use nix::sys::socket::{setsockopt, sockopt};
use orama_testing::net::read_until_closed;
use orama_testing::wait::assert_sooner_than;
use serde_json::json;
use vault_guardian::ServeError;

use crate::client::{Guardian, SECOND_NS, connect, folder, identity, path, read_answer, start, start_with};

/// How long the guardian waits for a request's head, and then for its body.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

#[test]
fn the_121st_request_of_a_minute_is_refused() {
    let folder = folder();
    let guardian = start_with(folder.path(), |_| ());
    let token = guardian.session(&identity('a'));
    for request in 0..120 {
        // Whatever it asks for.
        let status = if request % 2 == 0 {
            guardian.list(&token).status
        } else {
            guardian.post("/x", &json!(1)).status
        };
        assert_eq!(status, if request % 2 == 0 { 200 } else { 404 }, "request {request}");
        guardian.sleep(SECOND_NS / 10);
    }
    let refused = guardian.list(&token);
    assert_eq!(refused.status, 429);
    assert_eq!(refused.error(), "more than 120 requests in 60 s, try again in 48 s");
    assert!(refused.head.to_lowercase().contains("retry-after: 48"), "{}", refused.head);
    guardian.sleep(48 * SECOND_NS);
    assert_eq!(guardian.list(&token).status, 200);
}

#[test]
fn each_of_120_operations_may_open_its_own_session() {
    let folder = folder();
    let guardian = start_with(folder.path(), |_| ());
    for operation in 0..120 {
        assert_eq!(guardian.list(&guardian.session(&identity('a'))).status, 200, "operation {operation}");
    }
    let refused = guardian.post("/v2/vault/auth/challenge", &json!({ "identity": identity('a') }));
    assert_eq!(refused.status, 429);
    assert!(refused.error().starts_with("more than 240 requests in 60 s"), "{}", refused.error());
}

#[test]
fn an_oversized_body_is_refused_whether_announced_or_not() {
    let folder = folder();
    let guardian = start(folder.path());
    let token = guardian.session(&identity('a'));
    let body = vec![b' '; (1 << 20) + 1];
    let answer = guardian.send("PUT", &path("one"), Some(&token), &body);
    assert_eq!((answer.status, answer.error()), (400, "the body is larger than 1048576 bytes"));

    let mut stream = connect(guardian.address);
    let head = format!(
        "PUT {} HTTP/1.1\r\nHost: g\r\nX-Session-Token: {token}\r\nTransfer-Encoding: chunked\r\n\r\n",
        path("one")
    );
    let began = Instant::now();
    stream.write_all(head.as_bytes()).unwrap();
    for _ in 0..20 {
        let mut chunk = b"10000\r\n".to_vec();
        chunk.extend(vec![b' '; 0x10000]);
        chunk.extend(b"\r\n");
        if stream.write_all(&chunk).is_err() {
            break;
        }
    }
    let answer = read_answer(stream);
    assert_eq!((answer.status, answer.error()), (400, "the body is larger than 1048576 bytes"));
    assert_sooner_than(READ_TIMEOUT, began, "the end of the connection");
}

#[test]
fn slow_clients_are_dropped_and_do_not_hinder_others() {
    let folder = folder();
    let guardian = start(folder.path());
    let token = guardian.session(&identity('a'));
    let began = Instant::now();
    let mut half_heads: Vec<TcpStream> = (0..50).map(|_| connect(guardian.address)).collect();
    for stream in &mut half_heads {
        stream.write_all(b"GET /v2/vault/secrets HT").unwrap();
    }
    let mut silent = connect(guardian.address);
    let head = format!(
        "PUT {} HTTP/1.1\r\nHost: g\r\nX-Session-Token: {token}\r\nContent-Length: 100\r\n\r\n{{",
        path("one")
    );
    silent.write_all(head.as_bytes()).unwrap();
    assert_eq!(guardian.put(&token, "two", b"x", 1).status, 200);
    assert_sooner_than(READ_TIMEOUT, began, "a write beside slow clients");

    read_until_closed(&half_heads[0]);
    let answer = read_until_closed(&silent);
    assert!(answer.starts_with("HTTP/1.1 400") && answer.contains("did not arrive within 10 s"), "{answer}");
    assert_eq!(guardian.get(&token, "one").status, 404);
}

/// More than the guardian keeps open, and they say nothing.
#[test]
fn silent_connections_keep_nobody_out() {
    let folder = folder();
    let guardian = start(folder.path());
    let silent: Vec<TcpStream> = (0..500).map(|_| connect(guardian.address)).collect();
    guardian.session(&identity('a'));
    assert_eq!(read_until_closed(&silent[0]), "", "it was not evicted, but timed out");
}

#[test]
fn a_client_that_leaves_does_no_harm() {
    let folder = folder();
    let guardian = start(folder.path());
    let token = guardian.session(&identity('a'));
    for _ in 0..20 {
        let mut stream = connect(guardian.address);
        let head = format!(
            "PUT {} HTTP/1.1\r\nHost: g\r\nX-Session-Token: {token}\r\nContent-Length: 100\r\n\r\n{{",
            path("one")
        );
        stream.write_all(head.as_bytes()).unwrap();
    }
    assert_eq!(guardian.get(&token, "one").status, 404);
    assert_eq!(guardian.put(&token, "one", b"x", 1).status, 200);
}

#[test]
fn what_is_no_http_is_closed() {
    let folder = folder();
    let guardian = start(folder.path());
    for bytes in [&b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"[..], b"GET\r\n\r\n", b"\0\0\0\0\r\n\r\n"] {
        let mut stream = connect(guardian.address);
        stream.write_all(bytes).unwrap();
        let answer = read_until_closed(&stream);
        assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 4"), "{answer}");
    }
    assert_eq!(guardian.list(&guardian.session(&identity('a'))).status, 200);
}

/// Nobody reads, nobody sends the end of a chunked body: the guardian still gets rid of the connection.
#[test]
fn a_body_without_end_holds_no_connection() {
    let folder = folder();
    let guardian = start(folder.path());
    for path in ["/nowhere", "/v2/vault/secrets", "/v2/vault/secrets/one"] {
        let mut stream = connect(guardian.address);
        let head =
            format!("GET {path} HTTP/1.1\r\nHost: g\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n");
        stream.write_all(head.as_bytes()).unwrap();
        let answer = read_until_closed(&stream);
        assert!(answer.starts_with("HTTP/1.1 40"), "{answer}");
    }
}

/// Connections of the guardian that are open or still have something to send, by the kernel's account.
fn open_connections(guardian: &Guardian) -> usize {
    let port = format!(":{:04X}", guardian.address.port());
    let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let open = |line: &&str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        // 01 is established, 04 is closed by us with data left.
        fields[1].ends_with(&port) && matches!(fields[3], "01" | "04")
    };
    table.lines().filter(open).count()
}

#[test]
fn a_client_that_does_not_read_is_dropped() {
    let folder = folder();
    let guardian = start(folder.path());
    let token = guardian.session(&identity('a'));
    assert_eq!(guardian.put(&token, "large", &vec![7; 512 * 1024], 1).status, 200);
    let mut deaf = Vec::new();
    for _ in 0..5 {
        let mut stream = connect(guardian.address);
        // The kernel must not take the whole answer on the client's behalf.
        setsockopt(&stream, sockopt::RcvBuf, &4096).unwrap();
        let head = format!("GET {} HTTP/1.1\r\nHost: g\r\nX-Session-Token: {token}\r\n\r\n", path("large"));
        stream.write_all(head.as_bytes()).unwrap();
        deaf.push(stream);
    }
    assert_eq!(guardian.put(&token, "small", b"x", 1).status, 200);
    assert_eq!(guardian.share(&token, "small"), b"x");
    assert!(open_connections(&guardian) >= 5, "the answers fitted into the clients' buffers");
    // The send timeout is 20 s; the rest is for a busy machine.
    let patience = Instant::now() + Duration::from_secs(90);
    while open_connections(&guardian) > 0 {
        assert!(Instant::now() < patience, "{} connections are still open", open_connections(&guardian));
        std::thread::sleep(Duration::from_millis(500));
    }
    drop(deaf);
}

#[test]
fn every_address_at_once_only_when_asked_for() {
    let folder = folder();
    for listen in ["0.0.0.0:0", "[::]:0"] {
        let config = vault_guardian::Config::new(listen.parse().unwrap(), folder.path());
        assert!(matches!(vault_guardian::serve(config), Err(ServeError::Anywhere(_))), "{listen}");
    }
    let guardian = start_with(folder.path(), |config| {
        config.listen = "0.0.0.0:0".parse().unwrap();
        config.listen_anywhere = true;
    });
    assert_eq!(
        crate::client::request(([127, 0, 0, 1], guardian.address.port()).into(), "GET", "/", None, b"")
            .status,
        404
    );
}

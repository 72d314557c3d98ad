//! The proxy variables, against a small HTTP and SOCKS proxy on loopback.

use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpStream};
use std::sync::{Arc, Mutex};

use orama_testing::net::reserved_port;

use crate::support::{FakeGateway, Orama, Ran, accept_with, ok};
use crate::tls::{Authority, REPORT, SELF_HOSTED};

/// Connects to the requested port on loopback, whatever the host. The password `wrong` is refused.
struct FakeProxy {
    address: SocketAddr,
    /// What each client asked for, with its credentials.
    seen: Arc<Mutex<Vec<String>>>,
}

/// What the client asked for, the port, and what to send there first.
type Handshake = (String, u16, Vec<u8>);

impl FakeProxy {
    fn start() -> Self {
        let seen = Arc::new(Mutex::new(Vec::new()));
        let log = Arc::clone(&seen);
        let address = accept_with(move |mut client| {
            let handshake = match take(&mut client, 1)[0] {
                4 => Some(socks4(&mut client)),
                5 => socks5(&mut client),
                first => http(first, &mut client),
            };
            let Some((asked, port, first)) = handshake else { return };
            log.lock().unwrap().push(asked);
            let Ok(mut server) = TcpStream::connect((Ipv4Addr::LOCALHOST, port)) else { return };
            server.write_all(&first).unwrap();
            relay(client.try_clone().unwrap(), server.try_clone().unwrap());
            relay(server, client);
        });
        Self { address, seen }
    }

    fn seen(&self) -> Vec<String> {
        self.seen.lock().unwrap().clone()
    }
}

fn relay(mut from: TcpStream, mut to: TcpStream) {
    std::thread::spawn(move || io::copy(&mut from, &mut to).and(to.shutdown(Shutdown::Write)));
}

fn take(client: &mut TcpStream, count: u8) -> Vec<u8> {
    let mut bytes = vec![0; count.into()];
    client.read_exact(&mut bytes).unwrap();
    bytes
}

fn until(client: &mut TcpStream, end: &str) -> String {
    let mut text = String::new();
    while !text.ends_with(end) {
        text.push(take(client, 1)[0].into());
    }
    text.trim_end_matches(end).to_owned()
}

fn counted(client: &mut TcpStream) -> String {
    let length = take(client, 1)[0];
    String::from_utf8(take(client, length)).unwrap()
}

fn ipv4(client: &mut TcpStream) -> String {
    Ipv4Addr::from(<[u8; 4]>::try_from(take(client, 4)).unwrap()).to_string()
}

fn port(client: &mut TcpStream) -> u16 {
    u16::from_be_bytes(take(client, 2).try_into().unwrap())
}

fn http(first: u8, client: &mut TcpStream) -> Option<Handshake> {
    let head = format!("{}{}\r\n\r\n", char::from(first), until(client, "\r\n\r\n"));
    let mut headers = head.lines().filter_map(|line| line.split_once(": Basic"));
    let login = headers.find(|(name, _)| name.eq_ignore_ascii_case("proxy-authorization"));
    let login = login.map_or("", |(_, login)| login);
    // me:wrong
    if login == " bWU6d3Jvbmc=" {
        client.write_all(b"HTTP/1.1 407 Who\r\ncontent-length: 0\r\n\r\n").unwrap();
        return None;
    }
    let (method, target) = head.split_once(" HTTP/").unwrap().0.split_once(' ').unwrap();
    let authority = target.trim_start_matches("http://").split('/').next().unwrap();
    let mut forwarded = head.replacen(&format!("http://{authority}"), "", 1).into_bytes();
    if method == "CONNECT" {
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
        forwarded.clear();
    }
    Some((
        format!("{method} {target}{login}"),
        authority.rsplit(':').next().unwrap().parse().unwrap(),
        forwarded,
    ))
}

fn socks4(client: &mut TcpStream) -> Handshake {
    assert_eq!(take(client, 1), [1]);
    let (port, address, _user) = (port(client), ipv4(client), until(client, "\0"));
    let host = if address == "0.0.0.1" { until(client, "\0") } else { address };
    client.write_all(&[0, 90, 0, 0, 0, 0, 0, 0]).unwrap();
    (format!("SOCKS4 {host}:{port}"), port, Vec::new())
}

fn socks5(client: &mut TcpStream) -> Option<Handshake> {
    let mut login = String::new();
    if counted(client).contains('\u{2}') {
        client.write_all(&[5, 2]).unwrap();
        assert_eq!(take(client, 1), [1]);
        login = format!(" {}:{}", counted(client), counted(client));
        client.write_all(&[1, u8::from(login.ends_with("wrong"))]).unwrap();
        if login.ends_with("wrong") {
            return None;
        }
    } else {
        client.write_all(&[5, 0]).unwrap();
    }
    let host = if take(client, 4) == [5, 1, 0, 1] { ipv4(client) } else { counted(client) };
    let port = port(client);
    client.write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0]).unwrap();
    Some((format!("SOCKS5 {host}:{port}{login}"), port, Vec::new()))
}

fn report(authority: &Authority, url: &str, variables: &[(&str, String)]) -> Ran {
    let orama = variables.iter().fold(Orama::new(), |orama, (name, value)| orama.variable(name, value));
    orama.file("ca.pem", &authority.pem());
    orama.run(&["monitor", "report", "--gateway", url, "--ca", "ca.pem", "--api-key-file", "api.key"], "")
}

#[test]
fn every_kind_of_proxy_carries_both_kinds_of_gateway() {
    for (authority, name) in
        [(Authority::new(), "localhost"), (Authority::named(vec![SELF_HOSTED.into()]), SELF_HOSTED)]
    {
        let url = authority.gateway(name).0.replace("127.0.0.1", "localhost");
        for (variable, prefix, expected) in [
            ("HTTPS_PROXY", "http://", "CONNECT localhost:PORT"),
            ("https_proxy", "me:p%40ss@", "CONNECT localhost:PORT bWU6cEBzcw=="),
            ("ALL_PROXY", "socks5://", "SOCKS5 127.0.0.1:PORT"),
            ("all_proxy", "socks5h://me:p%40ss@", "SOCKS5 localhost:PORT me:p@ss"),
            ("all_proxy", "socks4://", "SOCKS4 127.0.0.1:PORT"),
            ("all_proxy", "socks4a://", "SOCKS4 localhost:PORT"),
        ] {
            let proxy = FakeProxy::start();
            let ran = report(&authority, &url, &[(variable, format!("{prefix}{}", proxy.address))]);
            assert_eq!(ran.code, 0, "{name} {prefix}: {ran:?}");
            assert_eq!(proxy.seen(), [expected.replace("PORT", url.rsplit(':').next().unwrap())]);
        }
    }
}

#[test]
fn failover_and_the_pin_work_through_a_proxy() {
    let (cluster, proxy) = (Authority::named(vec![SELF_HOSTED.into()]), FakeProxy::start());
    let ((good, _), (stranger, overheard)) =
        (cluster.gateway(SELF_HOSTED), Authority::new().gateway(SELF_HOSTED));
    let urls = format!("127.0.0.1:{},{stranger},{good}", reserved_port());
    let ran = report(&cluster, &urls, &[("https_proxy", proxy.address.to_string())]);
    assert_eq!((ran.code, proxy.seen().len(), overheard.lock().unwrap().len()), (0, 3, 0), "{ran:?}");
}

#[test]
fn a_failing_proxy_is_named_and_never_bypassed() {
    let cluster = Authority::named(vec![SELF_HOSTED.into()]);
    let ((url, requests), proxy, dead) =
        (cluster.gateway(SELF_HOSTED), FakeProxy::start().address, reserved_port());
    for (value, code, expected) in [
        (
            format!("127.0.0.1:{dead}"),
            3,
            format!("proxy http://127.0.0.1:{dead} (https_proxy) did not connect to"),
        ),
        (format!("socks5://me:wrong@127.0.0.1:{dead}"), 3, format!("proxy socks5://127.0.0.1:{dead}")),
        (format!("me:wrong@{proxy}"), 3, "responded 407".to_owned()),
        (format!("socks5://me:wrong@{proxy}"), 3, "authentication failed".to_owned()),
        (format!("ftp://me:wrong@{proxy}"), 2, "cannot use the proxy in https_proxy".to_owned()),
    ] {
        let ran = report(&cluster, &url, &[("https_proxy", value)]);
        assert!(ran.code == code && ran.err.contains(&expected) && !ran.err.contains("wrong"), "{ran:?}");
    }
    assert!(requests.lock().unwrap().is_empty());
    let exempt = [("https_proxy", format!("127.0.0.1:{dead}")), ("no_proxy", "127.0.0.0/8".to_owned())];
    assert_eq!(report(&cluster, &url, &exempt).code, 0);
}

#[test]
fn an_unencrypted_api_key_never_goes_to_a_proxy() {
    let proxy = FakeProxy::start();
    let orama = Orama::new().variable("all_proxy", proxy.address.to_string());
    assert_eq!(orama.at(&FakeGateway::answering(ok(REPORT)), &["monitor", "report"]).code, 0);
    assert!(proxy.seen().is_empty());
}

#[test]
fn enrollment_reaches_the_node_through_the_proxy() {
    let node = FakeGateway::answering(ok(r#"{"code":"7K3M9QXZ","expires":"2026-01-01T00:00:00Z"}"#));
    let gateway =
        FakeGateway::answering(ok(r#"{"status":"enrolled","node_id":"node-10.0.0.4","wg_ip":"10.0.0.4"}"#));
    let port = node.address.port().to_string();
    let enroll = |variable, value| {
        let arguments =
            ["node", "enroll", "--node-ip", "localhost", "--node-port", &port, "--token", "abc", "--no-wait"];
        Orama::new().variable(variable, value).at(&gateway, &arguments)
    };
    for (variable, prefix, expected) in [
        ("http_proxy", "me:p%40ss@", format!("GET {}/ bWU6cEBzcw==", node.url())),
        ("ALL_PROXY", "socks5://", format!("SOCKS5 {}", node.address)),
    ] {
        let proxy = FakeProxy::start();
        let ran = enroll(variable, format!("{prefix}{}", proxy.address));
        assert_eq!((ran.code, proxy.seen()), (0, vec![expected]), "{ran:?}");
    }
    assert!(gateway.requests()[1].body.contains(r#""node_ip":"127.0.0.1""#));
    for value in
        [format!("127.0.0.1:{}", reserved_port()), format!("me:wrong@{}", FakeProxy::start().address)]
    {
        let ran = enroll("http_proxy", value);
        assert!(
            ran.code == 3 && ran.err.contains("(http_proxy)") && ran.err.contains("check the proxy"),
            "{ran:?}"
        );
    }
}

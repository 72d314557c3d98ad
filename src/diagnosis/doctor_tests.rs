use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, UdpSocket};

use super::*;

const OK: CheckResult = CheckResult::Ok;

/// A resolver on loopback that knows `good.test` only, or responds to everything with `rcode`.
async fn resolver(rcode: u8) -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    tokio::spawn(async move {
        let mut packet = [0; 512];
        while let Ok((length, client)) = socket.recv_from(&mut packet).await {
            let known = packet[12..length] == *b"\x04good\x04test\0\0\x01\0\x01";
            packet[2] |= 0x80;
            (packet[3], packet[7]) = if known || rcode != 0 { (rcode, 1) } else { (3, 0) };
            socket.send_to(&packet[..length], client).await.unwrap();
        }
    });
    address
}

#[tokio::test]
async fn each_resolver_is_judged_and_one_that_works_makes_the_others_warnings() {
    let (working, refusing) = (resolver(0).await, resolver(5).await);
    let silent = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let expect = async |resolvers: &[SocketAddr], names: &[&str], expected: &[(CheckResult, &str)]| {
        let checks = dns(resolvers, &names.iter().map(|name| name.to_string()).collect::<Vec<_>>()).await;
        assert_eq!(checks.len(), expected.len());
        for (check, (result, fix)) in checks.iter().zip(expected) {
            assert!(check.result == *result && check.fix.contains(fix), "{check:?}");
        }
    };
    expect(&[silent.local_addr().unwrap(), working], &["good.test"], &[(Warning, "UDP port 53"), (OK, "")])
        .await;
    expect(&[refusing], &["good.test"], &[(Failed, "set working resolvers")]).await;
    expect(&[working], &["good.test.", "typo.test"], &[(Warning, "spelling of typo.test")]).await;
    expect(&[], &["good.test"], &[(Failed, "DHCP")]).await;
    expect(&[working], &[], &[(Skipped, "")]).await;
}

#[actix_web::test]
async fn an_update_server_without_a_release_is_told_from_a_broken_one() {
    for (response, result, says) in [
        ("404 Not Found\r\ncontent-length: 0\r\n\r\n", Warning, "no release"),
        ("302 Found\r\ncontent-length: 0\r\n\r\n", Failed, "redirects"),
        ("200 OK\r\ncontent-length: 6\r\n\r\n<html>", Failed, "/v1/latest"),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://user:hunter2@{}", listener.local_addr().unwrap());
        let serve = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
            stream.write_all(format!("HTTP/1.1 {response}").as_bytes()).await.unwrap();
        };
        let (check, ()) = tokio::join!(update_server(Some(&url)), serve);
        assert!(check.result == result && check.detail.contains(says) && !check.fix.is_empty(), "{check:?}");
        assert!(!format!("{check:?}").contains("hunter2"));
    }
}

#[test]
fn a_peer_is_judged_by_its_session_and_the_largest_echo() {
    let members = [Member { wg_ip: [10, 0, 0, 3].into(), node_id: "node-10.0.0.3".into(), is_node: true }];
    for (ip, has_endpoint, age, size, expected) in [
        ("10.0.0.3", true, Some(5), 1420, &[OK, OK][..]),
        ("10.0.0.3", true, Some(5), 1340, &[OK, OK]),
        ("10.0.0.3", true, Some(5), 1280, &[OK, Failed]),
        ("10.0.0.3", true, Some(5), 0, &[OK, Failed]),
        ("10.0.0.3", true, Some(181), 0, &[Failed]),
        ("10.0.0.3", false, None, 0, &[Failed]),
        // The remaining cases are an operator's machine.
        ("10.0.0.254", false, None, 0, &[Skipped]),
        ("10.0.0.254", true, Some(9000), 0, &[Warning]),
        ("10.0.0.254", true, Some(5), 0, &[OK, Skipped]),
    ] {
        let peer = WireguardPeerStatus {
            public_key: "key".into(),
            endpoint: has_endpoint.then(|| "192.0.2.1:51820".into()),
            allowed_ips: vec![format!("{ip}/32")],
            last_handshake_seconds: age,
            rx_bytes: 0,
            tx_bytes: 0,
        };
        let checks = judge(&peer, &members, &Ok([(ip.parse().unwrap(), size)].into()));
        assert_eq!(checks.iter().map(|check| check.result).collect::<Vec<_>>(), expected, "{checks:?}");
        assert!(checks.iter().all(|check| check.fix.is_empty() == matches!(check.result, OK | Skipped)));
    }
}

#[test]
fn an_old_release_is_only_a_warning() {
    for (days, result) in [(89, OK), (9000, Warning)] {
        let check = release("1.0.0", 7, 7 + days * 86_400);
        assert!(check.result == result && check.detail.contains(&format!("{days} days old")), "{check:?}");
        assert_eq!(check.fix.is_empty(), result == OK);
    }
}

//! What people without a credential try against a gateway, and who must not notice.

use std::net::Ipv4Addr;

use crate::harness::stranger::{ENROLL, Stranger};
use crate::harness::{FakeNode, Gateway};
use orama_testing::wait::LIMIT;
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

#[actix_web::test]
async fn a_thousand_unfinished_requests_keep_no_operator_out() {
    let gateway = Gateway::start().await;
    let unfinished = format!("{ENROLL} 1000\r\n\r\n{{");
    let _crowd = Stranger::of(&gateway).crowd(&[Ipv4Addr::LOCALHOST], 1024, unfinished.as_bytes()).await;
    assert_eq!(gateway.get("/v1/fleet/report").await.0, 200);
}

/// A request that had expired would have been answered with 408.
#[actix_web::test]
async fn a_newcomer_does_not_wait_until_an_unfinished_request_expires() {
    let gateway = Gateway::start().await;
    let (stranger, unfinished) = (Stranger::of(&gateway), format!("{ENROLL} 1000\r\n\r\n{{"));
    let mut held = stranger.call(Ipv4Addr::LOCALHOST, unfinished.as_bytes()).await.unwrap();
    let _newcomers = stranger.overflow().await;
    let mut answer = Vec::new();
    timeout(LIMIT, held.read_to_end(&mut answer)).await.expect("the connection is held").ok();
    assert_eq!(String::from_utf8_lossy(&answer), "");
}

#[actix_web::test]
async fn one_open_invite_keeps_no_operator_out() {
    let gateway = Gateway::start().await;
    let invite = gateway.invite().await;
    let body = format!("{{\"token\":\"{invite}\"}}");
    let wrong = format!("{ENROLL} {}\r\n\r\n{body}", body.len());
    let mut crowd = Stranger::of(&gateway).crowd(&[Ipv4Addr::LOCALHOST], 520, wrong.as_bytes()).await;
    for stream in &mut crowd {
        // Answered, so that whatever the invite is good for has happened.
        let _ = timeout(LIMIT, stream.read(&mut [0; 16])).await;
    }
    assert_eq!(gateway.get("/v1/fleet/report").await.0, 200);
}

#[actix_web::test]
async fn sockets_from_many_addresses_take_no_nodes_place() {
    let gateway = Gateway::start().await;
    let mut early = FakeNode::waiting(&gateway, "ABCD2345", 1).await;
    let addresses: Vec<Ipv4Addr> = (2..34).map(|last| Ipv4Addr::new(127, 0, 0, last)).collect();
    let upgrade = "GET /v1/node/enroll/socket HTTP/1.1\r\nHost: gateway\r\nConnection: Upgrade\r\n\
                   Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
                   Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
    let crowd = Stranger::of(&gateway).crowd(&addresses, 20, upgrade.as_bytes()).await;
    assert!(crowd.len() > 256, "they did get in: {}", crowd.len());
    let mut late = FakeNode::waiting(&gateway, "BBBB2345", 2).await;
    for (node, code) in [(&mut early, "ABCD2345"), (&mut late, "BBBB2345")] {
        gateway.enroll_node(node, code, "203.0.113.7").await;
    }
}

/// A whole rack behind one address may wait, and HTTP/2 would be a way around every count of connections.
#[actix_web::test]
async fn one_address_may_have_many_nodes_but_one_connection_is_one_request() {
    let gateway = Gateway::start().await;
    let mut rack = Vec::new();
    for number in 0..40u8 {
        rack.push(FakeNode::waiting(&gateway, &format!("ABCD23{number:02}"), number + 1).await);
    }
    gateway.enroll_node(&mut rack[0], "ABCD2300", "203.0.113.7").await;
    let stream = Stranger::of(&gateway).call(Ipv4Addr::LOCALHOST, b"").await.unwrap();
    assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"http/1.1"[..]));
}

#[actix_web::test]
async fn a_body_that_does_not_come_is_not_waited_for() {
    let gateway = Gateway::start().await;
    let unfinished = format!("{ENROLL} 1000\r\n\r\n{{");
    let mut stream = Stranger::of(&gateway).call(Ipv4Addr::LOCALHOST, unfinished.as_bytes()).await.unwrap();
    let mut answer = Vec::new();
    let end = timeout(LIMIT, stream.read_to_end(&mut answer)).await;
    end.expect("the connection is held").ok();
    assert!(answer.starts_with(b"HTTP/1.1 408"), "{}", String::from_utf8_lossy(&answer));
}

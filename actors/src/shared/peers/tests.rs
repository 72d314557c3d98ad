use actix_web::{HttpResponse, web};
use orama_protocol::routes::{MEMBERS, PROFILE, STATEMENTS};
use tokio::io::AsyncWriteExt as _;

use super::*;

#[actix::test]
async fn a_handler_without_a_row_is_closed_and_replies_are_bounded() {
    let node = orama_testing::net::reserved_address();
    let profile = async |service: web::Path<String>| match service.as_str() {
        "fine" => HttpResponse::Ok().json("text"),
        "large" => HttpResponse::Ok().json("x".repeat(PROFILE.reply_limit_bytes)),
        "moved" => HttpResponse::Found().insert_header(("location", "/profiles/fine")).body("a\x1b[2J"),
        _ => HttpResponse::Ok().body("{"),
    };
    let server = serve(node, move |app| {
        app.route(PROFILE.path, web::get().to(profile));
        app.route("/unlisted", web::get().to(async || web::Json("text")));
        app.route(MEMBERS.path, web::post().to(async || web::Json("text")));
    });
    actix_rt::spawn(server.unwrap());
    let ask = async |service| request(node, PROFILE).of(service).send::<String>().await;
    assert_eq!(ask("fine").await.unwrap().unwrap(), "text");
    assert!(matches!(ask("large").await, Err(PeerError::Malformed)));
    assert!(matches!(ask("torn").await, Err(PeerError::Malformed)));
    assert!(matches!(ask("moved").await, Err(PeerError::Refused(302, text)) if !text.contains('\x1b')));
    assert!(matches!(request(node, STATEMENTS).send::<String>().await, Ok(None)));

    let (client, origin) =
        (client(orama_testing::wait::LIMIT, None), format!("http://{node}:{RELEASE_PORT}"));
    for unlisted in [client.get(format!("{origin}/unlisted")), client.post(format!("{origin}/members"))] {
        assert_eq!(unlisted.send().await.unwrap().status(), 404);
    }
}

#[actix::test]
async fn a_reply_that_never_ends_times_out() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let asked = request(Ipv4Addr::LOCALHOST, PROFILE).on_port(listener.local_addr().unwrap().port());
    let stall = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n\"a").await.unwrap();
        stream
    };
    let (reply, _stream) = tokio::join!(asked.of("a").send::<String>(), stall);
    assert!(matches!(reply, Err(PeerError::Unreachable(_))), "{reply:?}");
}

/// A caller that asks one peer after the other may run out of time after the first.
#[test]
fn every_peer_comes_first_whatever_the_batch() {
    for length in 1..=32 {
        let peers = Vec::from_iter(0..length);
        for count in 1..=12 {
            let mut turns = RoundRobin::new();
            let mut firsts = Vec::from_iter((0..length).map(|_| turns.next(&peers, count)[0]));
            firsts.sort_unstable();
            assert_eq!(firsts, peers, "in batches of {count}");
        }
    }
}

#[test]
fn every_peer_gets_its_turn() {
    let mut turns = RoundRobin::new();
    let mut asked: Vec<u8> = (0..5).flat_map(|_| turns.next(&[1, 2, 3, 4, 5], 2)).collect();
    asked.sort_unstable();
    assert_eq!(asked, [1, 1, 2, 2, 3, 3, 4, 4, 5, 5]);
    assert_eq!((turns.next(&[7], 3), turns.next::<u8>(&[], 3)), (vec![7], vec![]));
}

//! The routes of `orama connect`. The table of routes has its own tests of who may call them.

use futures_util::StreamExt as _;
use orama_backup::frames::Frame;
use orama_protocol::audit::AUDIT_PATH;
use orama_protocol::services::{
    CONNECT_DELIVERED_PATH, CONNECT_INPUT_PATH, CONNECT_PATH, CONNECT_WINDOW_HEADER, Connected, WINDOW_FULL,
};
use serde_json::json;
use tokio::task::JoinHandle;

use super::{PATIENCE, PORT, instance, list, listing, spawn, timeout};
use crate::harness::Gateway;

/// With the further frames, once the stream has ended.
async fn open(gateway: &Gateway, key: &str) -> (Connected, JoinHandle<Vec<Frame>>) {
    let request = gateway.client.post(gateway.url(CONNECT_PATH)).bearer_auth(key);
    let mut response = request.send_json(&json!({ "service": "app", "port": PORT })).await.unwrap();
    assert_eq!(response.status(), 200);
    let first = response.next().await.unwrap().unwrap();
    let Frame::Begin(connected) = Frame::read(&mut &first[..]).unwrap() else { panic!("{first:?}") };
    let rest = spawn(async move {
        let body = timeout(PATIENCE, response.body()).await.unwrap().unwrap();
        let mut rest = &body[..];
        std::iter::from_fn(|| Frame::read(&mut rest).ok()).collect::<Vec<_>>()
    });
    (serde_json::from_str(&connected).unwrap(), rest)
}

async fn key(gateway: &Gateway, name: &str, role: &str) -> String {
    let (_, made) = gateway.post("/v1/operator/key", json!({ "name": name, "role": role })).await;
    made["key"].as_str().unwrap().to_owned()
}

#[actix_web::test]
async fn a_connection_is_audited_carries_both_directions_and_ends_with_its_credential() {
    let gateway = Gateway::start().await;
    let (_agent, ada) = (instance(&gateway, 2).await, key(&gateway, "ada", "own").await);
    list(&gateway, json!({ "app": listing(&gateway, &[2]) }));
    let (connected, rest) = open(&gateway, &ada).await;
    assert_eq!(connected.node_id, format!("node-{}", gateway.overlay(2)));
    let url = gateway.url(&format!("{CONNECT_INPUT_PATH}?id={}", connected.id));
    // More than any other request may have.
    let sent = vec![b'x'; 1 << 20];
    for (key, body, status) in [(&gateway.admin_key, Vec::new(), 404_u16), (&ada, sent.clone(), 200)] {
        let answer = gateway.client.put(url.as_str()).bearer_auth(key).send_body(body).await.unwrap();
        assert_eq!(answer.status(), status);
    }
    let frames = rest.await.unwrap();
    assert!(matches!(frames.last(), Some(Frame::Done(_))));
    let data = frames.into_iter().flat_map(|it| if let Frame::Data(bytes) = it { bytes } else { Vec::new() });
    assert!(data.eq([2].into_iter().chain(sent)));
    let log = gateway.get(AUDIT_PATH).await.1;
    let mut entries = log["entries"].as_array().unwrap().iter();
    let what = format!("{CONNECT_PATH} service=\"app\" port={PORT}");
    assert!(entries.any(|entry| entry["who"] == "ada" && entry["what"] == what), "{log}");

    let (_, rest) = open(&gateway, &ada).await;
    assert_eq!(gateway.post("/v1/operator/key/withdraw", json!({ "name": "ada" })).await.0, 200);
    assert!(!matches!(rest.await.unwrap().last(), Some(Frame::Done(_))));
}

#[actix_web::test]
async fn a_connection_with_a_window_sends_only_heartbeats_until_more_is_delivered() {
    const WINDOW: usize = 1000;
    let gateway = Gateway::start().await;
    let (_agent, ada) = (instance(&gateway, 2).await, key(&gateway, "ada", "own").await);
    list(&gateway, json!({ "app": listing(&gateway, &[2]) }));
    let open = async |window: &str| {
        let request = gateway.client.post(gateway.url(CONNECT_PATH)).bearer_auth(&ada);
        request
            .insert_header((CONNECT_WINDOW_HEADER, window))
            .send_json(&json!({ "service": "app" }))
            .await
            .unwrap()
    };
    for invalid in ["0", "-1", "1k", "18446744073709551616"] {
        assert_eq!(open(invalid).await.status(), 400, "{invalid}");
    }
    let (mut response, mut unread) = (open(&WINDOW.to_string()).await, Vec::new());
    let mut next_frame = async || loop {
        if let Ok(frame) = Frame::read(&mut &unread[..]) {
            unread.drain(..frame.encode().len());
            return frame;
        }
        unread.extend(response.next().await.unwrap().unwrap());
    };
    let Frame::Begin(connected) = next_frame().await else { panic!("no first frame") };
    let Connected { id, window_bytes, .. } = serde_json::from_str(&connected).unwrap();
    assert_eq!(window_bytes, Some(WINDOW as u64));

    // This reads until the count is reached, and then until a heartbeat shows that no more data was ready.
    let mut received = 0;
    let mut receive_exactly = async |expected: usize| loop {
        match next_frame().await {
            Frame::Data(bytes) => received += bytes.len(),
            Frame::Progress(_) if received < expected => {}
            other => return (received, other),
        }
    };
    let report = async |key: &str, bytes: u64| {
        let request = gateway.client.post(gateway.url(CONNECT_DELIVERED_PATH)).bearer_auth(key);
        request.send_json(&json!({ "id": id, "bytes": bytes })).await.unwrap().status()
    };
    let heartbeat = || Frame::Progress(WINDOW_FULL.into());
    assert_eq!(report(&gateway.admin_key, u64::MAX).await, 404, "another operator's report");
    for bytes in [600, 500] {
        assert_eq!(report(&ada, bytes).await, 200);
    }
    let input = gateway.client.put(gateway.url(&format!("{CONNECT_INPUT_PATH}?id={id}"))).bearer_auth(&ada);
    assert_eq!(input.send_body(vec![b'x'; 3 * WINDOW]).await.unwrap().status(), 200);
    assert_eq!(receive_exactly(WINDOW + 600).await, (WINDOW + 600, heartbeat()));
    assert_eq!(report(&ada, 700).await, 200);
    assert_eq!(receive_exactly(WINDOW + 700).await, (WINDOW + 700, heartbeat()));
    assert_eq!(report(&ada, u64::MAX).await, 200);
    assert_eq!(receive_exactly(usize::MAX).await, (3 * WINDOW + 1, Frame::Done(b"{}".to_vec())));
    assert!(!gateway.get(AUDIT_PATH).await.1.to_string().contains(CONNECT_DELIVERED_PATH));
}

#[actix_web::test]
async fn only_an_owner_reaches_only_listed_ports_of_healthy_instances() {
    let gateway = Gateway::start().await;
    let _agent = instance(&gateway, 2).await;
    let (app, registry) = (listing(&gateway, &[2]), json!({ "nodes": [gateway.overlay(2)] }));
    let (unready, nowhere) = (app.clone(), listing(&gateway, &[]));
    list(&gateway, json!({ "app": app, "registry": registry, "unready": unready, "nowhere": nowhere }));
    for (asked, expected) in [
        (json!({ "service": "app", "port": 9997 }), 400),
        (json!({ "service": "registry", "port": PORT }), 409),
        (json!({ "service": "agent" }), 404),
        (json!({ "service": "nowhere" }), 404),
        (json!({ "service": "unready" }), 503),
    ] {
        assert_eq!(gateway.post(CONNECT_PATH, asked.clone()).await.0.as_u16(), expected, "{asked}");
    }
    let request =
        gateway.client.post(gateway.url(CONNECT_PATH)).bearer_auth(key(&gateway, "bo", "operate").await);
    assert_eq!(request.send_json(&json!({ "service": "app" })).await.unwrap().status(), 403);
}

#[actix_web::test]
async fn another_copy_is_reached_only_by_its_name_even_while_the_serving_one_is_down() {
    let gateway = Gateway::start().await;
    // Node 2 serves, and is off. Node 4 claims a service that is not placed there.
    let _agents = (instance(&gateway, 3).await, instance(&gateway, 4).await);
    let node_id = |last| format!("node-{}", gateway.overlay(last));
    for serving in [&[2][..], &[]] {
        let mut app = listing(&gateway, serving);
        app["others"] = json!([gateway.overlay(3)]);
        list(&gateway, json!({ "app": app }));
        assert!(super::visit(&gateway).await.is_none());
        for (named, status) in [(None, 503), (Some(node_id(4)), 404), (Some(node_id(3)), 200_u16)] {
            let request = gateway.client.post(gateway.url(CONNECT_PATH)).bearer_auth(&gateway.admin_key);
            let response = request.send_json(&json!({ "service": "app", "node_id": named })).await.unwrap();
            assert_eq!(response.status(), status, "{serving:?} {named:?}");
        }
    }
}

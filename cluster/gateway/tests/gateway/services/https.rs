//! The proxy for services with `[https]`. `host_proxy` compares its treatment of unusual requests with Caddy's.

use std::time::Duration;

use actix_web::rt::spawn;
use bytes::Bytes;
use futures_util::stream;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::{http1, http2};
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use orama_testing::wait::until;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};

use super::PATIENCE;
use crate::harness::site::{self, AnyBody, Instance, NAME};
use crate::harness::{Gateway, Setting, eventually, read};

const PROTOCOLS: [&str; 2] = ["http/1.1", "h2"];

struct Site {
    gateway: Gateway,
    certificate: String,
}

enum Visitor {
    One(http1::SendRequest<AnyBody>),
    Two(http2::SendRequest<AnyBody>),
}

impl Site {
    async fn start(nodes: &[u8]) -> (Self, Vec<Instance>) {
        let (gateway, mut instances) = (Gateway::start().await, Vec::new());
        for node in nodes {
            instances.push(Instance::start(&gateway, *node).await);
        }
        site::list(&gateway, &json!({ "shop": site::listing(&gateway, nodes) }));
        let [certificate, _] = site::install(&gateway).await;
        (Self { gateway, certificate }, instances)
    }

    async fn visit(&self, protocol: &str) -> Visitor {
        Visitor::on(site::connect(self.gateway.public.unwrap(), &self.certificate, protocol).await).await
    }

    async fn traffic(&self) -> Value {
        read(self.gateway.client.get(self.gateway.local_url("/v1/sites/traffic")).send().await.unwrap())
            .await
            .1["shop"]
            .take()
    }
}

impl Visitor {
    async fn on(stream: tokio_rustls::client::TlsStream<TcpStream>) -> Self {
        if stream.get_ref().1.alpn_protocol() == Some(b"h2") {
            let (sender, connection) =
                http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
            spawn(connection);
            Self::Two(sender)
        } else {
            let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.unwrap();
            spawn(connection.with_upgrades());
            Self::One(sender)
        }
    }

    async fn send(&mut self, path: &str, headers: &[(&str, &str)], body: AnyBody) -> Response<Incoming> {
        let method = if hyper::body::Body::is_end_stream(&body) { "GET" } else { "POST" };
        let request = headers
            .iter()
            .fold(Request::builder().method(method), |it, (name, value)| it.header(*name, *value));
        match self {
            Self::One(sender) => {
                sender.ready().await.unwrap();
                sender.send_request(request.uri(path).header("host", NAME).body(body).unwrap()).await
            }
            Self::Two(sender) => {
                sender.send_request(request.uri(format!("https://{NAME}{path}")).body(body).unwrap()).await
            }
        }
        .unwrap()
    }

    async fn get(&mut self, path: &str) -> Response<Incoming> {
        self.send(path, &[], AnyBody::default()).await
    }
}

async fn seen(response: Response<Incoming>) -> Value {
    assert_eq!(response.status(), 200);
    serde_json::from_slice(&response.collect().await.unwrap().to_bytes()).unwrap()
}

#[actix_web::test]
async fn the_service_learns_the_visitors_address_and_nothing_that_the_visitor_claims() {
    let (site, _instances) = Site::start(&[2]).await;
    let claims = [
        "x-forwarded-for",
        "x_forwarded_for",
        "x-forwarded-proto",
        "x-forwarded-port",
        "x-real-ip",
        "forwarded",
    ];
    let sent =
        [&claims.map(|name| (name, "192.0.2.1"))[..], &[("cookie", "a=1"), ("cookie", "b=2")]].concat();
    for (protocol, cookie) in PROTOCOLS.into_iter().zip([json!(["a=1", "b=2"]), json!(["a=1; b=2"])]) {
        let response = site.visit(protocol).await.send("/a%2Fb?c=%20", &sent, AnyBody::default()).await;
        let headers = response.headers();
        assert!(
            headers.get_all("set-cookie").iter().eq(["a=1", "b=2"]) && !headers.contains_key("keep-alive")
        );
        let seen = seen(response).await;
        let expected = json!({
            "host": [NAME], "x-forwarded-host": [NAME], "x-forwarded-for": ["127.0.0.1"], "x-real-ip": ["127.0.0.1"],
            "x-forwarded-proto": ["https"], "cookie": cookie,
        });
        assert_eq!((&seen["line"], &seen["headers"]), (&json!("GET /a%2Fb?c=%20 HTTP/1.1"), &expected));
        let response =
            site.visit(protocol).await.send("/", &[("x-many", "1"); 101], AnyBody::default()).await;
        assert_eq!(response.status(), 431);
    }
}

#[actix_web::test]
async fn only_a_node_can_name_another_visitor_and_a_worker_does() {
    let (site, _instances) = Site::start(&[2]).await;
    let (config, port) = (site::trusting(&site.certificate, "h2"), 8443);
    let mut forged = TcpStream::connect(site.gateway.public.unwrap()).await.unwrap();
    forged.write_all(b"PROXY TCP4 192.0.2.1 192.0.2.2 1 443\r\n").await.unwrap();
    assert!(site::handshake(forged, &config).await.is_err());

    // All gateways have the same port, here each on an address of its own.
    let Site { mut gateway, .. } = site;
    gateway.stop().await;
    let [own, worker] = [1, 3].map(|last| std::net::SocketAddr::from((gateway.overlay(last), port)));
    gateway.config.public.as_mut().unwrap().listen = own;
    gateway.run().await;
    let agent =
        crate::harness::agent::FakeAgent::start(gateway.overlay(1), orama_protocol::update::RELEASE_PORT)
            .await;
    agent.answers(200, r#"{"gateway":"unready"}"#);
    site::list(
        &gateway,
        &json!({ "shop": site::listing(&gateway, &[2]), "registry": { "nodes": [gateway.overlay(1)] } }),
    );
    let (mut config_of_worker, empty) = (gateway.config.clone(), gateway.folder.path().join("empty.key"));
    std::fs::write(&empty, "").unwrap();
    let public = config_of_worker.public.as_mut().unwrap();
    (public.listen, public.identity) = (worker, Some((empty.clone(), empty)));
    (config_of_worker.overlay.address, config_of_worker.mesh.as_mut().unwrap().endpoint) =
        (gateway.overlay(3), None);
    let running = orama_gateway::start(config_of_worker, None).await.unwrap();
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 9], 0).into()).unwrap();
    let stream = site::handshake(socket.connect(worker).await.unwrap(), &config).await.unwrap();
    assert_eq!(
        seen(Visitor::on(stream).await.get("/").await).await["headers"]["x-forwarded-for"],
        json!(["127.0.0.9"])
    );
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 9], 0).into()).unwrap();
    let mut forged = socket.connect(worker).await.unwrap();
    forged.write_all(b"PROXY TCP4 192.0.2.1 192.0.2.2 1 443\r\n").await.unwrap();
    assert!(tokio::time::timeout(PATIENCE, site::handshake(forged, &config)).await.unwrap().is_err());
    running.stop().await;
}

#[actix_web::test]
async fn large_bodies_events_and_another_protocol_pass_as_they_arrive() {
    let (site, instances) = Site::start(&[2]).await;
    for protocol in PROTOCOLS {
        let mut visitor = site.visit(protocol).await;
        let frames = stream::iter((0..128).map(|byte| Ok(Frame::data(Bytes::from(vec![byte; 65_536])))));
        let hash = (0..128).fold(Sha256::new(), |hash, byte| hash.chain_update([byte; 65_536]));
        let response = visitor.send("/", &[], StreamBody::new(frames).boxed_unsync()).await;
        assert_eq!(seen(response).await["sha256"], orama_protocol::hex(&hash.finalize()));
        assert_eq!(visitor.get("/bytes").await.collect().await.unwrap().to_bytes(), vec![7; 32 << 20]);

        let mut events = visitor.get("/events").await.into_body();
        assert_eq!(events.frame().await.unwrap().unwrap().into_data().unwrap(), "data: 0\n\n");
        instances[0].permits.add_permits(1);
        assert_eq!(events.collect().await.unwrap().to_bytes(), "data: 1\n\n");
    }
    let upgrade = [("connection", "keep-alive, Upgrade"), ("upgrade", "websocket")];
    let response = site.visit("http/1.1").await.send("/socket", &upgrade, AnyBody::default()).await;
    assert_eq!(
        (response.status().as_u16(), &response.headers()["upgrade"]),
        (101, &"websocket".parse().unwrap())
    );
    let (mut from, mut to) = tokio::io::split(TokioIo::new(hyper::upgrade::on(response).await.unwrap()));
    let (sent, mut echoed) = (vec![9; 4 << 20], Vec::new());
    let write = async { to.write_all(&sent).await.and(to.shutdown().await) };
    tokio::try_join!(write, from.read_to_end(&mut echoed)).unwrap();
    assert!(echoed == sent);
}

#[actix_web::test]
async fn instances_share_the_load_and_the_gateways_own_comes_first() {
    let (site, instances) = Site::start(&[2, 1]).await;
    let mut visitor = site.visit("h2").await;
    eventually("the local instance", async || {
        (seen(visitor.get("/").await).await["node"] == 1).then_some(())
    })
    .await;
    let (mut held, before) =
        (site.visit("http/1.1").await, instances[0].requests() + instances[1].requests());
    let held = spawn(async move { seen(held.get("/hold").await).await });
    until("the long request", || instances[0].requests() + instances[1].requests() > before).await;
    eventually("the other instance", async || {
        (seen(visitor.get("/").await).await["node"] == 2).then_some(())
    })
    .await;
    instances[1].permits.add_permits(1);
    assert_eq!(held.await.unwrap()["node"], 1);
    assert_eq!(seen(visitor.get("/").await).await["node"], 1);
}

#[actix_web::test]
async fn a_request_waits_for_an_instance_and_is_never_sent_twice() {
    let (site, _) = Site::start(&[]).await;
    let mut shop = site::listing(&site.gateway, &[2, 3, 4]);
    site::list(&site.gateway, &json!({ "shop": shop }));
    // This agent reports a service whose port refuses.
    let closed = crate::harness::agent::FakeAgent::start(
        site.gateway.overlay(2),
        orama_protocol::update::RELEASE_PORT,
    )
    .await;
    closed.answers(200, r#"{"shop":"ready"}"#);
    let mut visitor = site.visit("h2").await;
    let waiting = spawn(async move { (seen(visitor.get("/").await).await, visitor) });
    until("the search", || !closed.heard().is_empty()).await;
    let instances = [Instance::start(&site.gateway, 3).await, Instance::start(&site.gateway, 4).await];
    let (_, mut visitor) = waiting.await.unwrap();
    assert_eq!(visitor.get("/drop").await.status(), 502);
    assert_eq!(instances[0].requests() + instances[1].requests(), 2);

    (shop["nodes"], shop["wait_seconds"]) = (json!([]), json!(1));
    site::list(&site.gateway, &json!({ "shop": shop }));
    assert_eq!(site.visit("h2").await.get("/").await.status(), 503);
    let traffic = site.traffic().await;
    assert_eq!((&traffic["responses"], &traffic["failures"]), (&json!([0, 1, 0, 0, 2]), &json!(2)));
}

#[actix_web::test]
async fn the_agent_learns_of_failing_requests_unless_the_service_is_turned_off() {
    let (site, _instances) = Site::start(&[2]).await;
    let failing = async || {
        let report = json!({ "node_id": "node-10.0.0.1", "version": "1", "uptime_seconds": 5, "healthy": true,
            "services": {}, "timestamp": "2026-01-01T00:00:00Z" });
        let request = site.gateway.client.post(site.gateway.local_url("/v1/node/health"));
        read(request.send_json(&report).await.unwrap()).await.1["failing"].take()
    };
    let mut visitor = site.visit("h2").await;
    assert_eq!(visitor.get("/").await.status(), 200);
    for _ in 0..10 {
        assert_eq!(failing().await, Value::Null);
        assert_eq!(visitor.get("/drop").await.status(), 502);
    }
    let expected = json!({ "shop": { "total": 11, "failed": 10 } });
    assert_eq!(failing().await, expected);

    let mut off = site::listing(&site.gateway, &[]);
    off["wait_seconds"] = json!(0);
    site::list(&site.gateway, &json!({ "shop": off }));
    assert_eq!(site.visit("h2").await.get("/").await.status(), 503);
    assert_eq!(failing().await, expected);
}

#[actix_web::test]
async fn a_stopping_gateway_finishes_its_requests_and_sends_its_visitors_elsewhere() {
    let (mut site, instances) = Site::start(&[2]).await;
    let (address, mut held) = (site.gateway.public.unwrap(), Vec::new());
    for protocol in PROTOCOLS {
        let mut visitor = site.visit(protocol).await;
        held.push(spawn(async move { visitor.get("/hold").await }));
    }
    let mut busy = site.visit("http/1.1").await;
    until("both requests", || instances[0].requests() == 2).await;
    let stopped = spawn(async move { site.gateway.stop().await });
    let is_told = async || {
        let response = busy.get("/").await;
        let is_last = response.headers().get("connection").is_some_and(|it| it == "close");
        seen(response).await;
        is_last.then_some(())
    };
    eventually("the announcement", is_told).await;
    assert!(TcpStream::connect(address).await.is_err() && !stopped.is_finished());
    instances[0].permits.add_permits(2);
    for response in held {
        seen(response.await.unwrap()).await;
    }
    stopped.await.unwrap();
}

#[actix_web::test]
async fn a_slow_head_is_dropped_and_operators_get_in_meanwhile() {
    let (site, instances) = Site::start(&[2]).await;
    let mut slow = site::connect(site.gateway.public.unwrap(), &site.certificate, "http/1.1").await;
    slow.write_all(b"GET / HTTP/1.1\r\nHost: shop.test\r\nX: ").await.unwrap();
    assert_eq!(site.gateway.get("/v1/fleet/report").await.0, 200);
    let drip = async {
        while slow.write_all(b"x").await.is_ok() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(2 * PATIENCE, drip).await.unwrap();
    assert_eq!(instances[0].requests(), 0);
}

#[actix_web::test]
async fn plain_http_is_redirected_while_the_directory_asks_for_it() {
    let mut gateway = Gateway::configure(Setting::default());
    let address = std::net::SocketAddr::from((gateway.overlay(1), 8080));
    gateway.config.public.as_mut().unwrap().listen.set_ip(address.ip());
    gateway.run().await;
    let mut shop = site::listing(&gateway, &[]);
    shop["redirect_port"] = address.port().into();
    site::list(&gateway, &json!({ "shop": shop }));
    let ask = async |request: &str| {
        let (mut stream, mut answer) = (TcpStream::connect(address).await.ok()?, String::new());
        stream
            .write_all(request.as_bytes())
            .await
            .and(stream.read_to_string(&mut answer).await)
            .ok()
            .map(|_| answer)
    };
    let answer =
        eventually("port 80", async || ask("POST //a?b=%20 HTTP/1.1\r\nHost: shop.test:80\r\n\r\n").await)
            .await;
    assert!(
        answer.starts_with("HTTP/1.1 308") && answer.contains("Location: https://shop.test//a?b=%20\r\n"),
        "{answer}"
    );
    assert!(ask("GET / HTTP/1.1\r\nHost: other.test\r\n\r\n").await.unwrap().starts_with("HTTP/1.1 404"));
    site::list(&gateway, &json!({}));
    eventually("the closed port", async || TcpStream::connect(address).await.err()).await;
}

#[actix_web::test]
async fn status_says_why_a_name_has_no_certificate_and_when_one_expires() {
    let gateway = Gateway::start().await;
    let mut shop = site::listing(&gateway, &[]);
    shop["names"] = json!([NAME, "shop.example.com"]);
    site::list(&gateway, &json!({ "shop": shop }));
    let alarm = async |part: &str| {
        let alarms = gateway.report().await.cluster_alarms;
        let mut alarms = alarms.into_iter().filter(|it| it.name.starts_with("certificate-"));
        alarms.next().filter(|it| {
            it.name == "certificate-shop.example.com" && it.text.contains(part) && alarms.next().is_none()
        })
    };
    eventually("the reason", async || alarm("use a name that you own").await).await;
    let stranger = rcgen::generate_simple_self_signed([NAME.to_owned()]).unwrap().cert.pem();
    let refused = site::handshake(
        TcpStream::connect(gateway.public.unwrap()).await.unwrap(),
        &site::trusting(&stranger, "h2"),
    )
    .await;
    assert!(refused.unwrap_err().to_string().contains("invalid peer certificate"), "it shows one of its own");

    let (key, mut old) = (
        rcgen::KeyPair::generate().unwrap(),
        rcgen::CertificateParams::new(["shop.example.com".into()]).unwrap(),
    );
    old.not_after = rcgen::date_time_ymd(2020, 1, 1);
    let given = json!({ "name": "Shop.example.com", "certificate": old.self_signed(&key).unwrap().pem(), "key": key.serialize_pem() });
    assert_eq!(gateway.post("/v1/cluster/public-certificate", given).await.0, 200);
    eventually("the expiry", async || alarm("expired at 2020-01-01T00:00:00Z: install a new one").await)
        .await;
    assert_eq!(gateway.registry().public_certificate().unwrap(), None);
    site::list(&gateway, &json!({}));
    eventually("its removal", async || {
        gateway.registry().site_certificates().unwrap().is_empty().then_some(())
    })
    .await;
    assert!(alarm("").await.is_none());
}

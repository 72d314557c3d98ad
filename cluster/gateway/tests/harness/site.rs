//! A service with `[https]`: its entry in the directory, played instances, and a visitor's connection.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use actix_web::rt::spawn;
use bytes::Bytes;
use futures_util::stream;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use orama_protocol::services::DIRECTORY_FILE;
use orama_protocol::update::RELEASE_PORT;
use orama_testing::Process;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_rustls::client::TlsStream;

use super::Gateway;
use super::agent::FakeAgent;

pub const NAME: &str = "shop.test";
pub const PORT: u16 = 8000;

pub type AnyBody = UnsyncBoxBody<Bytes, Infallible>;

pub fn listing(gateway: &Gateway, nodes: &[u8]) -> Value {
    let nodes = Vec::from_iter(nodes.iter().map(|last| gateway.overlay(*last)));
    json!({ "nodes": nodes, "names": [NAME], "https_port": PORT, "wait_seconds": 600 })
}

pub fn list(gateway: &Gateway, directory: &Value) {
    let file = gateway.folder.path().join(DIRECTORY_FILE);
    orama_files::replace(&file, directory.to_string().as_bytes(), 0o644).unwrap();
}

/// Gives the listed service a certificate, and returns that and its key.
pub async fn install(gateway: &Gateway) -> [String; 2] {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let made = rcgen::CertificateParams::new([NAME.to_owned()]).unwrap().self_signed(&key).unwrap();
    let [certificate, key] = [made.pem(), key.serialize_pem()];
    let given = json!({ "name": NAME, "certificate": certificate, "key": key });
    let (status, body) = gateway.post("/v1/cluster/public-certificate", given).await;
    assert_eq!(status, 200, "{body}");
    [certificate, key]
}

pub fn trusting(certificate: &str, protocol: &str) -> Arc<rustls::ClientConfig> {
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()).unwrap();
    let mut config = orama_config::trust::client().with_root_certificates(roots).with_no_client_auth();
    config.alpn_protocols = vec![protocol.into()];
    config.resumption = rustls::client::Resumption::disabled();
    Arc::new(config)
}

pub async fn handshake(
    stream: TcpStream,
    config: &Arc<rustls::ClientConfig>,
) -> std::io::Result<TlsStream<TcpStream>> {
    stream.set_nodelay(true)?;
    tokio_rustls::TlsConnector::from(Arc::clone(config)).connect(NAME.try_into().unwrap(), stream).await
}

pub async fn connect(address: SocketAddr, certificate: &str, protocol: &str) -> TlsStream<TcpStream> {
    handshake(TcpStream::connect(address).await.unwrap(), &trusting(certificate, protocol)).await.unwrap()
}

/// It answers with what it has received, as JSON. Some paths do more:
/// `/hold` waits for a permit first, `/events` between its two events, `/drop` closes the connection, `/bytes` sends
/// 32 MiB, and `/socket` changes the protocol and echoes.
#[derive(Clone)]
pub struct Instance {
    pub agent: FakeAgent,
    pub permits: Arc<Semaphore>,
    requests: Arc<AtomicUsize>,
    number: u8,
}

impl Instance {
    pub async fn start(gateway: &Gateway, number: u8) -> Self {
        let address = gateway.overlay(number);
        let (agent, listener) =
            (FakeAgent::start(address, RELEASE_PORT).await, TcpListener::bind((address, PORT)).await);
        agent.answers(200, r#"{"shop":"ready"}"#);
        let this = Self { agent, permits: Arc::new(Semaphore::new(0)), requests: Arc::default(), number };
        let (instance, listener) = (this.clone(), listener.unwrap());
        spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let instance = instance.clone();
                let service = hyper::service::service_fn(move |request| instance.clone().answer(request));
                stream.set_nodelay(true).unwrap();
                spawn(
                    hyper::server::conn::http1::Builder::new()
                        .serve_connection(TokioIo::new(stream), service)
                        .with_upgrades(),
                );
            }
        });
        this
    }

    pub fn requests(&self) -> usize {
        self.requests.load(SeqCst)
    }

    async fn answer(self, mut request: Request<Incoming>) -> Result<Response<AnyBody>, std::io::Error> {
        self.requests.fetch_add(1, SeqCst);
        let response = Response::builder()
            .header("keep-alive", "timeout=5")
            .header("set-cookie", "a=1")
            .header("set-cookie", "b=2");
        match request.uri().path() {
            "/hold" => self.permits.acquire().await.unwrap().forget(),
            "/drop" => return Err(std::io::Error::other("it has crashed")),
            "/bytes" => {
                let frames =
                    stream::iter((0..512).map(|_| Ok(Frame::data(Bytes::from_static(&[7; 65_536])))));
                return Ok(response.body(StreamBody::new(frames).boxed_unsync()).unwrap());
            }
            "/events" => {
                let events = stream::unfold((0, self.permits), async |(sent, permits)| {
                    permits.acquire_many(sent % 2).await.unwrap().forget();
                    (sent < 2).then(|| {
                        (Ok(Frame::data(Bytes::from(format!("data: {sent}\n\n")))), (sent + 1, permits))
                    })
                });
                return Ok(response.body(StreamBody::new(events).boxed_unsync()).unwrap());
            }
            "/socket" => {
                let upgraded = hyper::upgrade::on(&mut request);
                spawn(async move {
                    let (mut from, mut to) = tokio::io::split(TokioIo::new(upgraded.await.unwrap()));
                    tokio::io::copy(&mut from, &mut to).await
                });
                let response = Response::builder()
                    .status(101)
                    .header("connection", "upgrade")
                    .header("upgrade", "websocket");
                return Ok(response.body(AnyBody::default()).unwrap());
            }
            _ => {}
        }
        let ((head, mut body), mut hash, mut headers) =
            (request.into_parts(), Sha256::new(), BTreeMap::<_, Vec<_>>::new());
        while let Some(frame) = body.frame().await {
            hash.update(frame.map_err(std::io::Error::other)?.into_data().unwrap_or_default());
        }
        for (name, value) in &head.headers {
            headers.entry(name.as_str()).or_default().push(String::from_utf8_lossy(value.as_bytes()));
        }
        let seen = json!({
            "node": self.number, "line": format!("{} {} {:?}", head.method, head.uri, head.version), "headers": headers,
            "sha256": orama_protocol::hex(&hash.finalize()),
        });
        Ok(response.body(Full::from(seen.to_string()).boxed_unsync()).unwrap())
    }
}

/// Returns the command of a program that `cargo xtask` has unpacked from Debian's package.
pub fn packaged(program: &str) -> Command {
    let packages = PathBuf::from(std::env::var_os("ORAMA_TEST_PACKAGES").expect("set by `cargo xtask`"));
    let mut command = Command::new(packages.join(program));
    command
        .env("LD_LIBRARY_PATH", packages.join("usr/lib/x86_64-linux-gnu"))
        .stdin(Stdio::null())
        .stderr(Stdio::null());
    command
}

/// Starts Caddy as a proxy with this certificate and key. It keeps enough idle connections for a benchmark.
pub fn caddy(folder: &Path, pair: &[String; 2], port: u16, service: SocketAddr) -> Process {
    let text = format!(
        "{{\nadmin off\nauto_https off\n}}\n{NAME}:{port} {{\ntls site.pem site.pem\nreverse_proxy {service} {{\n\
         transport http {{\nkeepalive_idle_conns_per_host 256\n}}\n}}\n}}\n"
    );
    std::fs::write(folder.join("site.pem"), pair.concat())
        .and_then(|()| std::fs::write(folder.join("Caddyfile"), text))
        .unwrap();
    Process(packaged("usr/bin/caddy").arg("run").env("HOME", folder).current_dir(folder).spawn().unwrap())
}

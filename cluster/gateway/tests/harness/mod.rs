//! A gateway in this process with everything around it played on loopback: the owner of the mesh, nodes, agents.
//! Every gateway has its own /24 of 127.0.0.0/8 as overlay, so tests run beside each other.

#![allow(dead_code)]

pub mod agent;
pub mod held;
pub mod member;
pub mod mesh;
pub mod node;
pub mod site;
pub mod stranger;

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use actix_tls::connect::{Resolve, Resolver};
use actix_web::http::StatusCode;
use awc::{Client, Connector};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::future::LocalBoxFuture;
use orama_gateway::registry::{Node, Registry, Role};
use orama_gateway::{Config, Running};
use orama_protocol::enroll::EnrollResponse;
use orama_protocol::gateway::{FleetReport, InviteResponse, NodeReport};
use orama_testing::net::Port;
pub use orama_testing::wait::eventually;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde_json::{Value, json};

pub use mesh::FakeMesh;
pub use node::FakeNode;

pub struct Gateway {
    pub folder: tempfile::TempDir,
    pub config: Config,
    pub running: Option<Running>,
    /// Where it serves, in this process or in one of its own.
    pub public: Option<SocketAddr>,
    /// The name in its URL.
    pub host: &'static str,
    pub client: Client,
    pub admin_key: String,
    pub mesh: FakeMesh,
    /// First three octets of the mesh.
    octets: [u8; 3],
    /// Reserves the agents' port, and with it the mesh's addresses.
    _agent_port: Port,
}

/// What differs between tests.
pub struct Setting {
    pub mesh: bool,
    pub guardians: u8,
    /// First three octets of the mesh; none: loopback, so that agents can be played there.
    pub overlay: Option<[u8; 3]>,
    /// The test plays the owner of the mesh itself, at this socket in the folder.
    pub own_mesh: Option<fn(&Path)>,
    /// Where the registry is; none: in a SQLite of its own.
    pub rqlite: Vec<String>,
}

impl Default for Setting {
    fn default() -> Self {
        Self { mesh: true, guardians: 3, overlay: None, own_mesh: None, rqlite: vec![] }
    }
}

pub fn public_key(number: u8) -> String {
    STANDARD.encode([number; 32])
}

impl Gateway {
    pub async fn start() -> Self {
        Self::start_with(Setting::default()).await
    }

    pub async fn start_with(setting: Setting) -> Self {
        let mut gateway = Self::configure(setting);
        gateway.run().await;
        gateway
    }

    /// It does not run yet.
    pub fn configure(setting: Setting) -> Self {
        let _ = orama_config::trust::provider().install_default();
        let folder = tempfile::tempdir().unwrap();
        let agent_port = Port::reserve();
        let octets = setting.overlay.unwrap_or(agent_port.network());
        let mesh = FakeMesh::new(folder.path());
        match setting.own_mesh {
            Some(listen) => listen(&folder.path().join("mesh.sock")),
            None if setting.mesh => mesh.listen(),
            None => {}
        }
        let text = configuration(folder.path(), octets, agent_port.number(), &setting);
        // For the commands that run beside the gateway.
        std::fs::write(folder.path().join("gateway.toml"), &text).unwrap();
        let config = Config::parse("test.toml", &text).unwrap();
        let gateway = Self {
            host: "127.0.0.1",
            folder,
            config,
            running: None,
            public: None,
            client: Client::default(),
            admin_key: String::new(),
            mesh,
            octets,
            _agent_port: agent_port,
        };
        for number in 0..setting.guardians {
            gateway.add_guardian(11 + number);
        }
        gateway
    }

    /// Starts (again) on the same folder.
    pub async fn run(&mut self) {
        let running = orama_gateway::start(self.config.clone(), None).await.unwrap();
        self.client = trusting(&running.certificate.as_ref().unwrap().1);
        let key = std::fs::read_to_string(self.folder.path().join("data/admin.key")).unwrap();
        self.admin_key = key.trim().to_owned();
        self.public = running.public;
        self.running = Some(running);
    }

    pub async fn stop(&mut self) {
        self.running.take().unwrap().stop().await;
    }

    pub fn overlay(&self, last: u8) -> Ipv4Addr {
        Ipv4Addr::new(self.octets[0], self.octets[1], self.octets[2], last)
    }

    pub fn registry(&self) -> Registry {
        orama_gateway::open_registry(&self.config).unwrap()
    }

    pub fn sql(&self, text: &str) {
        let store = rusqlite::Connection::open(self.folder.path().join("data/gateway.db")).unwrap();
        store.execute_batch(text).unwrap();
    }

    pub fn add_guardian(&self, last: u8) {
        let wg_ip = self.overlay(last);
        let stored = self.registry().put_peer(&Node {
            node_id: format!("node-{wg_ip}"),
            wg_ip,
            public_key: public_key(200),
            public_ip: Ipv4Addr::new(192, 0, 2, 200),
            wg_port: 51820,
            agent_token: None,
            confirmed_at: None,
            guardian: true,
            role: Role::Peer,
            phase: "peer".into(),
            detail: String::new(),
        });
        assert!(stored.unwrap());
    }

    /// A confirmed node with an agent token, as an enrollment leaves it.
    pub fn add_node(&self, last: u8, token: &str) -> String {
        let (registry, wg_ip) = (self.registry(), self.overlay(last));
        let node_id = format!("node-{wg_ip}");
        let digest = format!("test-invite-{last}");
        registry.add_invite(&digest, "test", i64::MAX, 0).unwrap();
        registry.reserve_invite(&digest, "test", 0).unwrap().unwrap();
        let node = Node {
            node_id: node_id.clone(),
            wg_ip,
            public_key: public_key(last),
            public_ip: Ipv4Addr::new(192, 0, 2, last),
            wg_port: 51820,
            agent_token: Some(orama_protocol::Redacted::new(token.to_owned())),
            confirmed_at: None,
            guardian: false,
            role: Role::Agent,
            phase: String::new(),
            detail: String::new(),
        };
        assert!(registry.enroll(&node, &digest, "test", 1).unwrap());
        registry.confirm(&node_id, 2).unwrap();
        node_id
    }

    pub fn url(&self, path: &str) -> String {
        format!("https://{}:{}{path}", self.host, self.public.unwrap().port())
    }

    pub fn local_url(&self, path: &str) -> String {
        format!("http://{}{path}", self.running.as_ref().unwrap().local.unwrap())
    }

    /// As the operator, with the admin key.
    pub async fn get(&self, path: &str) -> (StatusCode, Value) {
        let sent = self.client.get(self.url(path)).bearer_auth(&self.admin_key).send().await;
        read(sent.unwrap()).await
    }

    pub async fn post(&self, path: &str, body: Value) -> (StatusCode, Value) {
        let sent = self.client.post(self.url(path)).bearer_auth(&self.admin_key).send_json(&body).await;
        read(sent.unwrap()).await
    }

    pub async fn invite(&self) -> String {
        let (status, body) = self.post("/v1/node/invite", json!({ "expiry_seconds": 3600 })).await;
        assert_eq!(status, 200, "{body}");
        serde_json::from_value::<InviteResponse>(body).unwrap().token.expose().to_owned()
    }

    /// As `orama node enroll` does it.
    pub async fn enroll(&self, code: &str, invite: &str, node_ip: &str) -> (StatusCode, Value) {
        let body = json!({ "code": code, "token": invite, "node_ip": node_ip });
        let request = self.client.post(self.url("/v1/node/enroll")).bearer_auth(invite);
        read(request.send_json(&body).await.unwrap()).await
    }

    /// As a client that repeats its requests.
    pub async fn repeat_enroll(&self, code: &str, invite: &str, node_ip: &str) -> (StatusCode, Value) {
        let request = self.client.post(self.url("/v1/node/enroll")).bearer_auth(invite);
        let request = request.insert_header(("Idempotency-Key", "0123456789abcdef"));
        read(request.send_json(&json!({ "code": code, "node_ip": node_ip })).await.unwrap()).await
    }

    /// Enrolls the node up to `Registered`.
    pub async fn enroll_node(&self, node: &mut FakeNode, code: &str, node_ip: &str) -> EnrollResponse {
        let invite = self.invite().await;
        let (answer, ()) =
            futures_util::future::join(self.enroll(code, &invite, node_ip), node.accept()).await;
        assert_eq!(answer.0, 200, "{}", answer.1);
        serde_json::from_value(answer.1).unwrap()
    }

    pub async fn report(&self) -> FleetReport {
        let (status, body) = self.get("/v1/fleet/report").await;
        assert_eq!(status, 200, "{body}");
        serde_json::from_value(body).unwrap()
    }

    pub async fn report_of(&self, node_id: &str) -> Option<NodeReport> {
        self.report().await.nodes.into_iter().find(|node| node.node_id == node_id)
    }
}

fn configuration(folder: &Path, octets: [u8; 3], agent_port: u16, setting: &Setting) -> String {
    let network = octets.map(|octet| octet.to_string()).join(".");
    let control: PathBuf = folder.join("mesh.sock");
    let section = format!("[mesh]\ncontrol = \"{}\"\nendpoint = \"10.0.2.2:51821\"\n", control.display());
    format!(
        "[public]\nlisten = \"127.0.0.1:0\"\n[local]\nlisten = \"127.0.0.1:0\"\n\
         [store]\npath = \"{}/data/gateway.db\"\n{}\
         [overlay]\nnetwork = \"{network}.0/24\"\naddress = \"{network}.1\"\n\
         [agent]\nport = {agent_port}\n[updates]\nwave_pause_minutes = 0\n{}",
        folder.display(),
        if setting.rqlite.is_empty() { String::new() } else { format!("rqlite = {:?}\n", setting.rqlite) },
        if setting.mesh { section } else { String::new() },
    )
}

/// Resolves every name to 127.0.0.1.
struct Loopback;

impl Resolve for Loopback {
    fn lookup<'a>(
        &'a self,
        _: &'a str,
        port: u16,
    ) -> LocalBoxFuture<'a, Result<Vec<SocketAddr>, Box<dyn Error>>> {
        Box::pin(async move { Ok(vec![(Ipv4Addr::LOCALHOST, port).into()]) })
    }
}

/// A client that believes this certificate and no other.
pub fn trusting(certificate: &Path) -> Client {
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(certificate).unwrap()).unwrap();
    let mut config = orama_config::trust::client().with_root_certificates(roots).with_no_client_auth();
    // WebSockets need HTTP/1.1. Not `max_http_version`: it throws this whole configuration away.
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    let tcp = actix_tls::connect::Connector::new(Resolver::custom(Loopback)).service();
    // No connection is used twice: the gateway may close an idle one just as the next request is sent.
    let connector = Connector::new().connector(tcp).conn_keep_alive(std::time::Duration::ZERO);
    Client::builder()
        .connector(connector.rustls_0_23(Arc::new(config)))
        .timeout(std::time::Duration::from_secs(60))
        .disable_redirects()
        .finish()
}

pub async fn read<S>(mut response: awc::ClientResponse<S>) -> (StatusCode, Value)
where
    S: futures_util::Stream<Item = Result<actix_web::web::Bytes, awc::error::PayloadError>> + Unpin,
{
    let status = response.status();
    if response.headers().get("content-type").is_some_and(|kind| kind == "text/event-stream") {
        return (status, "it does not end".into());
    }
    let body = response.body().limit(4 << 20).await.unwrap();
    let text = String::from_utf8_lossy(&body).into_owned();
    (status, serde_json::from_slice(&body).unwrap_or(Value::String(text)))
}

/// Whether who calls by this name and trusts nothing but this certificate gets through.
pub async fn reaches(gateway: &Gateway, name: &str, trusted: &str) -> bool {
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(trusted.as_bytes()).unwrap()).unwrap();
    let config = orama_config::trust::client().with_root_certificates(roots).with_no_client_auth();
    let socket = tokio::net::TcpStream::connect((
        "127.0.0.1",
        gateway.running.as_ref().unwrap().public.unwrap().port(),
    ));
    let name = rustls::pki_types::ServerName::try_from(name.to_owned()).unwrap();
    tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, socket.await.unwrap()).await.is_ok()
}

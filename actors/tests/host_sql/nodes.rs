//! Three real nodes and their client. Only node 1 votes, so that on an overloaded machine no election leaves
//! the outcome of a request unknown. The chaos scenario tests elections.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use awc::http::StatusCode;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use orama_policy::{Common, JoinAs};
use serde_json::Value;

use super::cluster::{Cluster, SECRET, TEMPORARY};
use super::program;
use super::request::Request;

pub const ALL: [u8; 3] = [1, 2, 3];
/// The timeout for a request. It allows for the slowest one, on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

pub fn password() -> String {
    Common::new(SECRET, Vec::new()).secret_of("rqlite").to_string()
}

pub struct Nodes {
    cluster: Cluster,
    client: awc::Client,
}

impl Nodes {
    pub async fn start(network: u8) -> Self {
        let module = Path::new(env!("CARGO_MANIFEST_DIR")).join("../services/rqlite");
        let tags = "osusergo,netgo,sqlite_omit_load_extension";
        let package = "github.com/rqlite/rqlite/v8/cmd/rqlited";
        let program = program::built(&module, package, (true, tags), Path::new(TEMPORARY).join("rqlited"));
        let client =
            awc::Client::builder().timeout(PATIENCE).basic_auth("client", Some(&password())).finish();
        let nodes = Self { cluster: Cluster::new("rqlite", program, network), client };
        nodes.cluster.set_members(&ALL);
        for node in ALL {
            nodes.launch(node).await;
        }
        nodes
    }

    pub fn address(&self, node: u8) -> SocketAddr {
        (self.cluster.ip(node), 4001).into()
    }

    async fn launch(&self, node: u8) {
        self.cluster.start(node, (node != 1).then_some(JoinAs::Replica), &[]);
        self.reaches_leader(node).await;
    }

    async fn reaches_leader(&self, node: u8) {
        let read = async || {
            assert!(!self.cluster.has_exited(node), "node {node} has exited");
            self.get(node, "/db/query?level=strong&q=SELECT+1").await.filter(|text| text.contains("[[1]]"))
        };
        self.cluster.wait("a read through the leader", read).await;
    }

    /// Kills the node, which then restores its snapshot and replays its log.
    pub async fn restart(&self, node: u8) {
        self.cluster.cut(node);
        self.launch(node).await;
        for node in ALL {
            self.reaches_leader(node).await;
        }
    }

    /// Takes a snapshot of all acknowledged writes. It retries, since Raft refuses while another snapshot is
    /// being taken.
    pub async fn snapshot(&self, node: u8) {
        self.settle().await;
        let url = format!("http://{}/snapshot?trailing_logs=1", self.address(node));
        let take = async || self.client.post(&url).send().await.ok()?.status().is_success().then_some(());
        self.cluster.wait("a snapshot", take).await;
    }

    /// Waits until every node has applied all that was acknowledged.
    pub async fn settle(&self) {
        let applied = async |node| {
            let status: Value = serde_json::from_str(&self.get(node, "/status").await?).unwrap();
            status["store"]["fsm_index"].as_u64()
        };
        let leader = applied(1).await.expect("the leader's status");
        for node in [2, 3] {
            let caught_up = async || applied(node).await.filter(|index| *index >= leader);
            self.cluster.wait("a replica that has caught up", caught_up).await;
        }
    }

    pub async fn get(&self, node: u8, path: &str) -> Option<String> {
        let mut response =
            self.client.get(format!("http://{}{path}", self.address(node))).send().await.ok()?;
        let body = response.body().limit(usize::MAX).await.ok()?;
        response.status().is_success().then(|| String::from_utf8(body.to_vec()).unwrap())
    }

    /// Sends the request and returns its results. It is repeated only on "leader not found", which a replica
    /// that has missed heartbeats returns without forwarding anything.
    pub async fn send(&self, node: u8, request: &Request) -> Vec<Value> {
        let (url, body) = (format!("http://{}{}", self.address(node), request.path), request.body());
        let post = async || {
            let sent = self.client.post(&url).content_type(request.content_type()).send_body(body.clone());
            let mut response = sent.await.expect(&body);
            let text = response.body().limit(usize::MAX).await.expect(&body);
            let refused = response.status() == StatusCode::SERVICE_UNAVAILABLE;
            (!(refused && text.starts_with(b"leader not found"))).then_some(text)
        };
        let text = self.cluster.wait("a leader", post).await;
        let response: Value = serde_json::from_slice(&text).unwrap_or_default();
        assert!(response.is_object() && response["error"].is_null(), "{url} {body}: {text:?}");
        response["results"].as_array().cloned().unwrap_or_default()
    }

    /// Disconnects before the last byte of the body, and waits until the node has dealt with that.
    pub fn send_truncated(&self, node: u8, request: &Request) {
        let (address, body) = (self.address(node), request.body());
        let text = format!(
            "POST {} HTTP/1.1\r\nHost: {address}\r\nAuthorization: Basic {}\r\nContent-Type: {}\r\n\
             Content-Length: {}\r\n\r\n{body}",
            request.path,
            STANDARD.encode(format!("client:{}", password())),
            request.content_type(),
            body.len(),
        );
        let (mut stream, mut response) = (TcpStream::connect(address).unwrap(), String::new());
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.write_all(&text.as_bytes()[..text.len() - 1]).unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        stream.read_to_string(&mut response).unwrap();
        assert!(response.starts_with("HTTP/1.1 400"), "{} {body}: {response}", request.path);
    }
}

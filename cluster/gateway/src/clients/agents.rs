//! Calls to the agents over the mesh: plain HTTP with a bearer token, bounded in time and size, without redirects.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use actix_web::http::header::{CONTENT_TYPE, HeaderValue};
use actix_web::http::{Method, StatusCode};
use actix_web::web::Bytes;
use awc::Client;
use orama_protocol::BODY_LIMIT_BYTES;
use orama_protocol::delta::Outline;
use orama_protocol::peers::{DELTA_QUERY, PeerList};
use orama_protocol::statement::{AGENT_STATEMENTS_PATH, STATEMENTS_LIMIT_BYTES};

use super::transport;
use crate::config::{self, Config};
use crate::node::Node;

pub struct Agents {
    client: Client,
    port: u16,
    timeout: Duration,
    /// The last peer list that each node accepted from this client, if the node takes deltas.
    lists: RefCell<BTreeMap<Ipv4Addr, Outline>>,
}

pub enum Ask<'a> {
    /// Path with query.
    Get(&'a str),
    Post(&'a str, Bytes),
    Put(&'a str, Bytes),
}

pub struct Reply {
    pub status: StatusCode,
    pub content_type: Option<HeaderValue>,
    pub body: Bytes,
}

#[derive(Debug, thiserror::Error)]
pub enum AskError {
    #[error("the agent of {node} at {address} is unreachable: {reason}")]
    Unreachable { node: String, address: String, reason: String },
    #[error("the agent of {node} at {address} did not answer in {seconds} s")]
    Timeout { node: String, address: String, seconds: u64 },
    #[error("the answer of the agent of {node} at {address} cannot be forwarded: {reason}")]
    Answer { node: String, address: String, reason: String },
    #[error("{node} has no agent")]
    NoAgent { node: String },
}

impl Agents {
    /// One per worker thread: the client is not shared between threads.
    pub fn new(config: &Config) -> Self {
        let config::Agent { port, timeout } = config.agent;
        Self {
            client: transport::client(config.overlay.address, timeout),
            port,
            timeout,
            lists: RefCell::default(),
        }
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// `limit` is for callers that cannot wait as long as the configuration says.
    pub async fn ask(&self, node: &Node, ask: Ask<'_>, limit: Option<Duration>) -> Result<Reply, AskError> {
        self.ask_for(node, ask, limit.map_or(self.timeout, |limit| limit.min(self.timeout))).await
    }

    /// For a command that is known to take longer than the configuration allows.
    pub async fn ask_for(&self, node: &Node, ask: Ask<'_>, limit: Duration) -> Result<Reply, AskError> {
        let late = || AskError::Timeout {
            node: node.node_id.clone(),
            address: self.address(node),
            seconds: limit.as_secs(),
        };
        tokio::time::timeout(limit, self.exchange(node, ask, limit)).await.map_err(|_| late())?
    }

    /// Sends only the difference from the node's last list, and the whole list if the node cannot rebuild it.
    pub async fn send_list(&self, node: &Node, list: &PeerList, limit: Duration) -> Result<Reply, AskError> {
        let text = serde_json::to_string(list).unwrap_or_default();
        let outline = Outline::of(&text);
        let put = async |path: &str, body: Bytes| self.ask(node, Ask::Put(path, body), Some(limit)).await;
        let delta = self.lists.borrow().get(&node.wg_ip).map(|last| last.delta(&text));
        let reply = match delta.and_then(|delta| serde_json::to_vec(&delta).ok()) {
            Some(delta) => Some(put(&format!("/v1/agent/peers?{DELTA_QUERY}"), delta.into()).await?),
            None => None,
        };
        // A node that has rebooted lacks the list that the delta is based on.
        let reply = match reply.filter(|reply| reply.status != StatusCode::BAD_REQUEST) {
            Some(reply) => reply,
            None => put("/v1/agent/peers", text.into()).await?,
        };
        let answer: serde_json::Value = serde_json::from_slice(&reply.body).unwrap_or_default();
        match answer["digest"] == outline.digest() {
            true => self.lists.borrow_mut().insert(node.wg_ip, outline),
            false => self.lists.borrow_mut().remove(&node.wg_ip),
        };
        Ok(reply)
    }

    /// Of the last list that the node accepted from this client.
    pub fn list_digest(&self, node: &Node) -> Option<String> {
        self.lists.borrow().get(&node.wg_ip).map(|last| last.digest().to_owned())
    }

    fn address(&self, node: &Node) -> String {
        format!("{}:{}", node.wg_ip, self.port)
    }

    async fn exchange(&self, node: &Node, ask: Ask<'_>, limit: Duration) -> Result<Reply, AskError> {
        let (name, address) = (|| node.node_id.clone(), self.address(node));
        let Some(token) = &node.agent_token else { return Err(AskError::NoAgent { node: name() }) };
        let request = |method, path: &str| {
            // Later than the caller's limit, whose error says more.
            let request = self.client.request(method, format!("http://{address}{path}")).timeout(limit * 2);
            request.bearer_auth(token.expose())
        };
        let json = (CONTENT_TYPE, "application/json");
        let has_statements =
            matches!(&ask, Ask::Get(path) if path.starts_with(AGENT_STATEMENTS_PATH) && path.contains('?'));
        let sent = match ask {
            Ask::Get(path) => request(Method::GET, path).send(),
            Ask::Post(path, body) => request(Method::POST, path).insert_header(json).send_body(body),
            Ask::Put(path, body) => request(Method::PUT, path).insert_header(json).send_body(body),
        };
        let mut response = sent.await.map_err(|error| AskError::Unreachable {
            node: name(),
            address: address.clone(),
            reason: error.to_string(),
        })?;
        let status = response.status();
        let content_type = response.headers().get(CONTENT_TYPE).cloned();
        let body = response
            .body()
            .limit(if has_statements { STATEMENTS_LIMIT_BYTES } else { BODY_LIMIT_BYTES })
            .await;
        let body =
            body.map_err(|error| AskError::Answer { node: name(), address, reason: error.to_string() })?;
        Ok(Reply { status, content_type, body })
    }
}

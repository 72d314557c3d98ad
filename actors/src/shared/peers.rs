//! The client and server for requests between agents. The routes and their limits come from
//! `orama_protocol::routes`. A reply is only a hint: the caller must verify a signature before it changes
//! anything durable.

mod server;

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use actix_service::fn_service;
use actix_tls::connect::{ConnectError, ConnectInfo, Connection};
use actix_web::web::Bytes;
use awc::http::{Method, StatusCode, Uri};
use orama_keyshare::printable;
use orama_protocol::routes::Route;
use orama_protocol::update::RELEASE_PORT;
use serde::Serialize;
use serde::de::DeserializeOwned;
pub(crate) use server::serve;

use crate::describe;

/// The connection timeout. It is short, so that a peer that is off does not use up a route's whole timeout.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, thiserror::Error)]
pub(crate) enum PeerError {
    #[error("no reply: {0}")]
    Unreachable(String),
    /// The peer answered with this error status. The text is the start of its response body.
    #[error("refused with status {0}: {1}")]
    Refused(u16, String),
    #[error("the reply is malformed or too large")]
    Malformed,
}

/// Builds a client that follows no redirect, so that a peer cannot make this node send a request elsewhere. A
/// password is sent with basic authentication as the user `agent`.
pub(crate) fn client(timeout: Duration, password: Option<&str>) -> awc::Client {
    let connect = fn_service(async |asked: ConnectInfo<Uri>| {
        let host = asked.hostname().trim_matches(['[', ']']);
        let stream = orama_runtime::connect((host, asked.port())).await.map_err(ConnectError::Io)?;
        stream.set_nodelay(true).map_err(ConnectError::Io)?;
        Ok(Connection::new(asked.request().clone(), stream))
    });
    let connector = awc::Connector::new().connector(connect).timeout(CONNECT_TIMEOUT.min(timeout)).limit(0);
    let builder = awc::Client::builder().connector(connector).timeout(timeout).disable_redirects();
    match password {
        Some(_) => builder.basic_auth("agent", password).finish(),
        None => builder.finish(),
    }
}

/// One request to another node. Its result is `None` if the node has no such route or nothing to send.
pub(crate) struct Request {
    route: Route,
    address: SocketAddr,
    path: String,
}

/// Starts a request to the server that `node`'s agent runs for its peers.
pub(crate) fn request(node: Ipv4Addr, route: Route) -> Request {
    Request { route, address: (node, RELEASE_PORT).into(), path: route.path.into() }
}

impl Request {
    /// Fills the path's parameter.
    pub fn of(self, argument: &str) -> Self {
        Self { path: self.route.path_with(argument), ..self }
    }

    /// Adds a query string. The value is not escaped, so it must be URL-safe.
    pub fn with(self, name: &str, value: &str) -> Self {
        Self { path: format!("{}?{name}={value}", self.path), ..self }
    }

    pub fn on_port(mut self, port: u16) -> Self {
        self.address.set_port(port);
        self
    }

    pub async fn send<T: DeserializeOwned>(self) -> Result<Option<T>, PeerError> {
        parse(self.exchange(awc::ClientRequest::send).await?)
    }

    pub async fn send_json<T: DeserializeOwned>(self, body: &impl Serialize) -> Result<Option<T>, PeerError> {
        parse(self.fetch(body).await?)
    }

    /// Like [`Self::send_json`], for a reply that is not JSON.
    pub async fn fetch(self, body: &impl Serialize) -> Result<Option<Bytes>, PeerError> {
        self.exchange(|request| request.send_json(body)).await
    }

    async fn exchange(
        self,
        send: impl FnOnce(awc::ClientRequest) -> awc::SendClientRequest,
    ) -> Result<Option<Bytes>, PeerError> {
        let Self { route, address, path } = self;
        let method = Method::from_bytes(route.method.as_bytes()).unwrap_or_default();
        let client = client(route.timeout, None);
        let exchange = async {
            let sent = send(client.request(method, format!("http://{address}{path}")).force_close()).await;
            let mut reply = sent.map_err(|error| PeerError::Unreachable(describe(&error)))?;
            let body = reply.body().limit(route.reply_limit_bytes).await.map_err(|error| match error {
                awc::error::PayloadError::Overflow => PeerError::Malformed,
                error => PeerError::Unreachable(describe(&error)),
            });
            match reply.status() {
                StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED | StatusCode::NO_CONTENT => Ok(None),
                StatusCode::OK => body.map(Some),
                status => {
                    Err(PeerError::Refused(status.as_u16(), printable(&String::from_utf8_lossy(&body?))))
                }
            }
        };
        let late = |_| PeerError::Unreachable(format!("timed out after {} s", route.timeout.as_secs()));
        tokio::time::timeout(route.timeout, exchange).await.map_err(late)?
    }
}

fn parse<T: DeserializeOwned>(body: Option<Bytes>) -> Result<Option<T>, PeerError> {
    body.map(|body| serde_json::from_slice(&body).map_err(|_| PeerError::Malformed)).transpose()
}

/// Chooses which peers to ask. It starts at a random position, so that nodes do not all ask the same peer.
pub(crate) struct RoundRobin(usize);

impl RoundRobin {
    pub fn new() -> Self {
        Self(orama_runtime::jitter() as usize)
    }

    /// The next `count` of `peers`, each at most once. Within as many calls as there are peers, each comes first.
    pub fn next<T: Clone>(&mut self, peers: &[T], count: usize) -> Vec<T> {
        let first = self.0.checked_rem(peers.len()).unwrap_or(0);
        // A step that shares a divisor with the number of peers would never land on some of them.
        let is_coprime =
            |step: &usize| !(2..=*step).any(|it| step.is_multiple_of(it) && peers.len().is_multiple_of(it));
        self.0 = first + (1..=count).rfind(is_coprime).unwrap_or(1);
        peers.iter().cycle().skip(first).take(count.min(peers.len())).cloned().collect()
    }
}

#[cfg(test)]
mod tests;

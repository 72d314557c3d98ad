//! Plain HTTP to a node: to its enrollment port without a credential, or inside WireGuard with one.

use std::net::Ipv4Addr;
use std::time::Duration;

use orama_protocol::Redacted;
use serde::Serialize;
use ureq::Agent;
use ureq::config::Config;
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::Connector;

use super::route::Route;
use super::{CallError, Client, config, with_headers};
use crate::failure::Failure;

pub struct NodeClient {
    client: Client,
    token: Option<Redacted>,
}

impl NodeClient {
    /// Uses `http_proxy` or `all_proxy` if one is set.
    pub fn enrollment_port(ip: Ipv4Addr, port: u16) -> Result<Self, Failure> {
        let base = format!("http://{ip}:{port}");
        let route = Route::to_node(&base)?;
        let agent = route.agent(node_config(route.proxy()));
        Ok(Self { client: Client::new(agent, base, Some(route)), token: None })
    }

    /// Uses only this connector, and never a proxy.
    pub fn in_mesh(connector: impl Connector, base: String, token: Redacted) -> Self {
        let agent = Agent::with_parts(node_config(None), connector, DefaultResolver::default());
        Self { client: Client::new(agent, base, None), token: Some(token) }
    }

    /// A client for another server of the same node. It shares the connector, and sends no token.
    pub fn without_token_at(&self, base: String) -> Self {
        Self { client: Client::new(self.client.agent.clone(), base, None), token: None }
    }

    pub fn get(&self, path: &str) -> Result<Vec<u8>, CallError> {
        self.client.get(path, self.token.as_ref())
    }

    pub fn get_within(&self, path: &str, limit: Duration) -> Result<Vec<u8>, CallError> {
        let client = &self.client;
        let request =
            with_headers(client.agent.get(format!("{}{path}", client.base)), self.token.as_ref(), &[]);
        let sent = request.config().timeout_global(Some(limit)).build().call();
        client.body(path, client.accept(path, sent)?)
    }

    pub fn post(&self, path: &str, body: &impl Serialize) -> Result<Vec<u8>, CallError> {
        self.client.send(Agent::post::<String>, path, body, self.token.as_ref())
    }

    pub fn post_with(
        &self,
        path: &str,
        headers: &[(&str, String)],
        body: &impl Serialize,
    ) -> Result<Vec<u8>, CallError> {
        let post = |agent: &Agent, url: String| {
            headers.iter().fold(agent.post(url), |request, (name, value)| request.header(*name, value))
        };
        self.client.send(post, path, body, self.token.as_ref())
    }

    pub fn put(&self, path: &str, body: &impl Serialize) -> Result<Vec<u8>, CallError> {
        self.client.send(Agent::put::<String>, path, body, self.token.as_ref())
    }
}

/// One request per connection: a node closes idle ones quickly.
fn node_config(proxy: Option<ureq::Proxy>) -> Config {
    config().proxy(proxy).max_idle_connections(0).build()
}

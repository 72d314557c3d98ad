//! A node as its neighbours see it: port 9999 on its public address, its agent and its services on the mesh.
//! Owns addresses and paths; says nothing about what the answers should be.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use orama_protocol::enroll::RegistrationCode;

use crate::http::{Answer, HttpError, Request, send};
use crate::net::Namespace;
use crate::vm::public_address;

/// rqlite's HTTP port.
const RQLITE_PORT: u16 = 4001;
const REGISTRY_PORT: u16 = 4011;
/// The node computes slowly under emulation, but answers.
pub const PATIENCE: Duration = Duration::from_secs(20);

/// Where a node that is not enrolled shows its code.
pub fn enrollment() -> SocketAddr {
    enrollment_at(public_address())
}

/// The same for one of several machines, by its public address.
pub fn enrollment_at(public: Ipv4Addr) -> SocketAddr {
    SocketAddr::from((public, orama_protocol::ENROLL_PORT))
}

/// Where the agent must never answer.
pub fn public_agent() -> SocketAddr {
    SocketAddr::from((public_address(), orama_protocol::AGENT_PORT))
}

pub fn agent(address: Ipv4Addr) -> SocketAddr {
    SocketAddr::from((address, orama_protocol::AGENT_PORT))
}

/// The code that the node shows.
pub fn registration_code(network: &Namespace) -> Result<Option<RegistrationCode>, HttpError> {
    registration_code_at(network, public_address())
}

pub fn registration_code_at(
    network: &Namespace,
    public: Ipv4Addr,
) -> Result<Option<RegistrationCode>, HttpError> {
    let answer = send(network, enrollment_at(public), &Request::get("/"), PATIENCE)?;
    Ok(serde_json::from_slice(&answer.body).ok())
}

/// True when nobody behind the forwarded port takes a request. QEMU itself accepts every connection and drops it
/// when the node refuses, so an accepted connection says nothing.
pub fn is_closed(network: &Namespace, address: SocketAddr) -> bool {
    matches!(
        send(network, address, &Request::get("/"), PATIENCE),
        Err(HttpError::Closed { .. } | HttpError::Connect { .. } | HttpError::Send { .. })
    )
}

/// A client of the nodes' rqlite.
pub struct Database {
    network: Arc<Namespace>,
    /// The header's value.
    pub authorization: String,
    port: u16,
}

impl Database {
    pub fn new(network: Arc<Namespace>, password: &str) -> Self {
        Self::at(network, RQLITE_PORT, "client", password)
    }

    /// A client of the registry, as the gateways are.
    pub fn registry(network: Arc<Namespace>, password: &str) -> Self {
        Self::at(network, REGISTRY_PORT, "gateway", password)
    }

    fn at(network: Arc<Namespace>, port: u16, user: &str, password: &str) -> Self {
        Self {
            network,
            authorization: format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))),
            port,
        }
    }

    pub fn execute(&self, address: Ipv4Addr, statement: &str) -> Result<Answer, HttpError> {
        self.post(address, "/db/execute", &[statement])
    }

    /// For a client that retries: a node that forwards it waits only a second for a leader that may just have died.
    pub fn execute_soon(&self, address: Ipv4Addr, statement: &str) -> Result<Answer, HttpError> {
        self.post(address, "/db/execute?timeout=1s", &[statement])
    }

    /// The same for several statements, all or nothing.
    pub fn transact_soon(&self, address: Ipv4Addr, statements: &[&str]) -> Result<Answer, HttpError> {
        self.post(address, "/db/execute?transaction&timeout=1s", statements)
    }

    pub fn query(&self, address: Ipv4Addr, statement: &str) -> Result<Answer, HttpError> {
        self.post(address, "/db/query?level=strong", &[statement])
    }

    /// What this node's own copy says, without asking the leader.
    pub fn query_replica(&self, address: Ipv4Addr, statement: &str) -> Result<Answer, HttpError> {
        self.post(address, "/db/query?level=none", &[statement])
    }

    pub fn get(&self, address: Ipv4Addr, path: &str) -> Result<Answer, HttpError> {
        let request = Request { headers: &[("Authorization", &self.authorization)], ..Request::get(path) };
        send(&self.network, SocketAddr::from((address, self.port)), &request, PATIENCE)
    }

    pub fn post(&self, address: Ipv4Addr, path: &str, statements: &[&str]) -> Result<Answer, HttpError> {
        let body = serde_json::json!(statements).to_string();
        let headers = [("Content-Type", "application/json"), ("Authorization", &self.authorization)];
        let request = Request { method: "POST", path, headers: &headers, body: body.as_bytes() };
        send(&self.network, SocketAddr::from((address, self.port)), &request, PATIENCE)
    }
}

//! Opens a session at a guardian: finds its port, answers its challenge, and builds the one request that
//! follows. The client chooses the identity and sets the time limit.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use awc::ClientRequest;
use awc::http::Method;
use awc::http::header::DATE;
use orama_keyshare::collector::Failure;
use orama_protocol::GUARDIAN_PORT;
use orama_protocol::guardian::{self, Challenge, ChallengeRequest, SESSION_HEADER, SessionRequest};

use super::connections;
use super::http::{answer, send_json};
use super::proof::{Operation, ProofKey};

/// Upstream moved its guardian from [`GUARDIAN_PORT`] to this port.
const UPSTREAM_PORT: u16 = 10106;
/// A session takes three requests: the challenge, its answer, and the operation.
const REQUESTS: u8 = 3;

pub(super) struct Session {
    client: awc::Client,
    address: SocketAddr,
    token: String,
    /// Proofs carry the time of the guardian's challenge, so that a wrong clock cannot lock the node out.
    guardian_seconds: i128,
    /// Upstream's guardian sends no `Date` header, and every release of ours does. Telling them apart by
    /// that costs no request.
    pub is_upstream: bool,
}

impl Session {
    /// With `has_fallback`, tries upstream's port if the default one is closed. The result is not remembered,
    /// because a guardian can be upgraded or downgraded between any two requests.
    pub async fn open(
        address: SocketAddr,
        has_fallback: bool,
        identity: &str,
        timeout: Duration,
    ) -> Result<Self, Failure> {
        let error = match connections::client(address, REQUESTS, timeout).await {
            Ok(client) => return Self::authenticate(client, address, identity).await,
            Err(error) => error,
        };
        let moved = SocketAddr::new(address.ip(), UPSTREAM_PORT);
        if has_fallback
            && address.port() == GUARDIAN_PORT
            && error.kind() == ErrorKind::ConnectionRefused
            && let Ok(client) = connections::client(moved, REQUESTS, timeout).await
        {
            // An unrelated program may have that port. Its errors must not count as a lost share.
            let unreachable = |failure| Failure::Unreachable(format!("port {UPSTREAM_PORT}: {failure}"));
            return Self::authenticate(client, moved, identity).await.map_err(unreachable);
        }
        Err(Failure::Unreachable(error.to_string()))
    }

    async fn authenticate(client: awc::Client, address: SocketAddr, identity: &str) -> Result<Self, Failure> {
        let ask = ChallengeRequest { identity: identity.to_owned() };
        let response = send_json(client.post(url(address, "auth/challenge")), &ask).await?;
        let is_upstream = !response.headers().contains_key(DATE);
        let Challenge { nonce, created_ns, tag } = answer(response).await?;
        let echo = SessionRequest { identity: ask.identity, nonce, created_ns, tag };
        let session: guardian::Session =
            answer(send_json(client.post(url(address, "auth/session")), &echo).await?).await?;
        let token = format!("{}:{}:{}", session.identity, session.expiry_ns, session.tag);
        if !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Failure::Malformed("its session is not printable".into()));
        }
        Ok(Self { client, address, token, guardian_seconds: created_ns / 1_000_000_000, is_upstream })
    }

    pub fn request(&self, method: Method, path: &str) -> ClientRequest {
        self.client.request(method, url(self.address, path)).insert_header((SESSION_HEADER, &*self.token))
    }

    /// The request for an operation, signed if a key is given.
    pub fn request_for(&self, operation: Operation<'_>, key: Option<&ProofKey>) -> ClientRequest {
        let request = match operation {
            Operation::Put { name, .. } => self.request(Method::PUT, &format!("secrets/{name}")),
            Operation::Get { name } => self.request(Method::GET, &format!("secrets/{name}")),
            Operation::Delete { name } => self.request(Method::DELETE, &format!("secrets/{name}")),
            Operation::List => self.request(Method::GET, "secrets"),
        };
        let proof = key.into_iter().flat_map(|key| key.headers(operation, self.guardian_seconds));
        proof.fold(request, ClientRequest::insert_header)
    }
}

fn url(address: SocketAddr, path: &str) -> String {
    format!("http://{address}/v2/vault/{path}")
}

//! The HTTP client for gateways and nodes: bounded in time and size, and without redirects.
//! It knows status codes and error bodies; the commands interpret the responses.

mod error;
mod failover;
mod node;
mod proxy;
mod route;
mod stream;
mod tcp;
pub mod url;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use orama_config::settings::deployers::Key;
use orama_protocol::backup::{BACKUP_PATH, DUMP_LIMIT_BYTES};
use orama_protocol::errors::{ErrorCode, ErrorResponse};
use orama_protocol::gateway::CLUSTER_PATH;
use orama_protocol::retry::OUTAGE_LIMIT;
use orama_protocol::statement::{
    AGENT_STATEMENTS_PATH, SETTINGS_HISTORY_PATH, STATEMENT_SECRETS_PATH, STATEMENTS_PATH,
};
use orama_protocol::{BODY_LIMIT_BYTES, Redacted};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};
use ureq::config::ConfigBuilder;
use ureq::http::{HeaderValue, Response};
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::typestate::{AgentScope, WithBody};
use ureq::{Agent, Body, RequestBuilder};

pub use self::error::CallError;
pub use self::failover::PATIENCE;
use self::failover::{BRIEF_PATIENCE, Headers, Sent};
pub use self::node::NodeClient;
use self::route::Route;
pub use self::stream::Frames;
use crate::failure::{Exit, Failure};
use crate::text;

const NODE_TIMEOUT: Duration = Duration::from_secs(60);
/// The gateway waits up to 50 s for an agent, an enrolling node or the whole cluster, and also for its registry.
const CALL_TIMEOUT: Duration = Duration::from_secs(65 + OUTAGE_LIMIT.as_secs());
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Shorter than the pause of any polling: a kept connection to a gateway that has died would hang until `CALL_TIMEOUT`.
const IDLE_LIMIT: Duration = Duration::from_millis(400);

/// The name in the certificate of a self-hosted cluster (`orama_policy::Common`).
const SELF_HOSTED_NAME: &str = "gateway.orama.internal";

/// Which certificates to accept.
pub enum Trust {
    System,
    /// The only CA, in PEM.
    Only(Vec<u8>),
}

/// A gateway, and the credential for it.
#[derive(Clone)]
pub struct Gateway {
    client: Client,
    key: Option<Redacted>,
    /// The deployer's key that was given as the credential. `key` is then only its token.
    deployer: Option<Arc<Key>>,
    /// SHA-256 of the certificate, if the cluster is self-hosted.
    pin: Option<[u8; 32]>,
    cluster: String,
    /// Why changes are refused.
    ambiguity: Option<String>,
}

impl Gateway {
    /// For a self-hosted cluster, `urls` may be a comma-separated list.
    pub fn new(urls: &str, trust: Trust, key: Option<Redacted>) -> Result<Self, Failure> {
        let (roots, pin) = match trust {
            Trust::System => (RootCerts::PlatformVerifier, None),
            Trust::Only(pem) => (RootCerts::from(certificates(&pem)?), pin(&String::from_utf8_lossy(&pem))),
        };
        Self::with_tls(urls, TlsConfig::builder().root_certs(roots).build(), pin, key)
    }

    /// A gateway whose certificate is not known yet. Send it no secret, and believe only what is signed.
    pub fn unknown(url: &str) -> Result<Self, Failure> {
        Self::with_tls(url, TlsConfig::builder().disable_verification(true).build(), None, None)
    }

    fn with_tls(
        urls: &str,
        tls: TlsConfig,
        pin: Option<[u8; 32]>,
        key: Option<Redacted>,
    ) -> Result<Self, Failure> {
        let route = if pin.is_some() { Route::to_any(urls)? } else { Route::to_gateway(urls)? };
        let cluster = route.url().to_owned();
        let base = if pin.is_some() { format!("https://{SELF_HOSTED_NAME}") } else { cluster.clone() };
        let agent = route.agent(
            config().tls_config(tls).max_idle_age(IDLE_LIMIT).timeout_global(Some(CALL_TIMEOUT)).build(),
        );
        let client = Client { patience: Some(PATIENCE), ..Client::new(agent, base, Some(route)) };
        let damaged = |why| Failure::new(Exit::Usage, why).next("copy its file again");
        let deployer = key.as_ref().map_or(Ok(None), Key::parse).map_err(damaged)?.map(Arc::new);
        let key = deployer.as_deref().map(Key::token).or(key);
        Ok(Self { client, key, deployer, pin, cluster, ambiguity: None })
    }

    /// A copy that repeats each request for this long. A loop with a deadline of its own gives zero.
    pub fn with_patience(&self, patience: Duration) -> Self {
        let mut copy = self.clone();
        copy.client.patience = Some(patience);
        copy
    }

    /// A copy that reports an outage instead of waiting for its end.
    pub fn for_diagnosis(&self) -> Self {
        self.with_patience(BRIEF_PATIENCE)
    }

    /// With an `ambiguity`, reads work and changes are refused.
    pub fn selected_as(self, cluster: String, ambiguity: Option<String>) -> Self {
        Self { cluster, ambiguity, ..self }
    }

    /// With an application's name, the cluster's statements come without the other applications' records. That spares a
    /// new version the cost of reading them all, but no check against the others is possible then.
    pub fn only_for(&self, application: Option<&str>) -> Self {
        let mut gateway = self.clone();
        gateway.client.application = application.map(str::to_owned);
        gateway
    }

    /// The cluster as the operator selected it, such as `devnet (https://192.0.2.1)`.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    pub fn check_unambiguous(&self) -> Result<(), CallError> {
        self.ambiguity.clone().map_or(Ok(()), |text| Err(CallError::Ambiguous(text)))
    }

    /// Whether the cluster is self-hosted.
    pub fn is_of_nodes(&self) -> bool {
        self.pin.is_some()
    }

    /// What a new node needs to reach a self-hosted cluster: a gateway that answers, and the pin.
    pub fn own(&self) -> Option<(&str, [u8; 32])> {
        let pin = self.pin?;
        let _any_answer = self.client.get(CLUSTER_PATH, None);
        Some((self.client.route.as_ref()?.url(), pin))
    }

    /// Only an external gateway can be reached without it.
    pub fn uses_tls(&self) -> bool {
        self.client.base.starts_with("https:")
    }

    /// Whether any request of this command has got through.
    pub fn was_reached(&self) -> bool {
        self.client.has_reached.load(Ordering::Relaxed)
    }

    pub fn deployer(&self) -> Option<&Key> {
        self.deployer.as_deref()
    }

    pub fn has_key(&self) -> bool {
        self.key.is_some()
    }

    /// A file name that is the same for all gateways of a cluster.
    pub fn cluster_name(&self) -> String {
        base16ct::lower::encode_string(&self.pin.unwrap_or_else(|| Sha256::digest(&self.client.base).into()))
    }

    pub fn get(&self, path: &str) -> Result<Vec<u8>, CallError> {
        self.client.get(path, self.key.as_ref())
    }

    /// Gets without waiting for a leader.
    pub fn poll(&self, path: &str) -> Result<Vec<u8>, CallError> {
        self.with_patience(Duration::ZERO).get(path)
    }

    /// Gets and decodes; `doing` starts the error message.
    pub fn read<T: DeserializeOwned>(&self, path: &str, doing: &str) -> Result<T, Failure> {
        self.get(path).and_then(|body| decode(path, &body)).map_err(|error| error.into_failure(doing))
    }

    /// Gets with an invite token in place of the API key.
    pub fn get_with_invite(&self, path: &str, token: &Redacted) -> Result<Vec<u8>, CallError> {
        self.client.get(path, Some(token))
    }

    /// Sends bytes with a request that can be repeated.
    pub fn put_bytes(&self, limit: Duration, path: &str, bytes: &[u8]) -> Result<Vec<u8>, CallError> {
        self.check_unambiguous()?;
        let client = &self.client;
        let send = |more: Headers<'_>| {
            let request = client
                .agent
                .put(format!("{}{path}", client.base))
                .config()
                .timeout_global(Some(limit))
                .build();
            with_headers(request, self.key.as_ref(), more)
                .content_type("application/octet-stream")
                .send(bytes)
        };
        let path = path.split('?').next().unwrap_or(path);
        client.call(path, true, send, |response| client.body(path, response))
    }

    pub fn post(&self, path: &str, body: &impl Serialize) -> Result<Vec<u8>, CallError> {
        self.check_unambiguous()?;
        self.client.send(Agent::post::<String>, path, body, self.key.as_ref())
    }

    /// Posts without waiting for a leader, and gives up after `limit`.
    pub fn post_within(&self, limit: Duration, path: &str, body: &impl Serialize) -> Result<(), CallError> {
        self.check_unambiguous()?;
        let post = |agent: &Agent, url: String| agent.post(url).config().timeout_global(Some(limit)).build();
        self.with_patience(Duration::ZERO).client.send(post, path, body, self.key.as_ref()).map(drop)
    }

    /// Posts with an invite token in place of the API key.
    pub fn post_enroll(
        &self,
        path: &str,
        body: &impl Serialize,
        token: &Redacted,
    ) -> Result<Vec<u8>, CallError> {
        self.check_unambiguous()?;
        self.client.send(Agent::post::<String>, path, body, Some(token))
    }
}

fn config() -> ConfigBuilder<AgentScope> {
    Agent::config_builder()
        .http_status_as_error(false)
        .max_redirects(0)
        // `Route` handles proxies.
        .proxy(None)
        .timeout_connect(Some(CONNECT_TIMEOUT))
        .timeout_global(Some(NODE_TIMEOUT))
}

/// Requests to one origin.
#[derive(Clone)]
struct Client {
    agent: Agent,
    base: String,
    /// None inside the mesh.
    route: Option<Route>,
    /// How long a request is repeated. None: this is a node, which gets each request once.
    patience: Option<Duration>,
    has_reached: Arc<AtomicBool>,
    /// See [`Gateway::only_for`].
    application: Option<String>,
}

impl Client {
    fn new(agent: Agent, base: String, route: Option<Route>) -> Self {
        Self { agent, base, route, patience: None, has_reached: Arc::default(), application: None }
    }

    fn get(&self, path: &str, key: Option<&Redacted>) -> Result<Vec<u8>, CallError> {
        let request = || self.agent.get(format!("{}{path}", self.base));
        self.call(path, true, |more| with_headers(request(), key, more).call(), |it| self.body(path, it))
    }

    fn send(
        &self,
        method: impl Fn(&Agent, String) -> RequestBuilder<WithBody>,
        path: &str,
        body: &impl Serialize,
        key: Option<&Redacted>,
    ) -> Result<Vec<u8>, CallError> {
        let request = || method(&self.agent, format!("{}{path}", self.base)).content_type("application/json");
        // Serialized here, because the library would leave a copy of a key or token in memory.
        let body = zeroize::Zeroizing::new(serde_json::to_vec(body).expect("wire types are JSON"));
        self.call(
            path,
            false,
            |more| with_headers(request(), key, more).send(&body[..]),
            |it| self.body(path, it),
        )
    }

    /// For error messages.
    fn url(&self, path: &str) -> String {
        self.route.as_ref().map_or_else(|| format!("{}{path}", self.base), |route| route.describe(path))
    }

    fn body(&self, path: &str, mut response: Response<Body>) -> Result<Vec<u8>, CallError> {
        // A backup is a dump in hex, and a few files.
        let limit = match path.split('?').next().unwrap_or(path) {
            STATEMENTS_PATH | STATEMENT_SECRETS_PATH | SETTINGS_HISTORY_PATH | AGENT_STATEMENTS_PATH => {
                DUMP_LIMIT_BYTES
            }
            BACKUP_PATH => 3 * DUMP_LIMIT_BYTES,
            orama_protocol::keys::RECOVERY_COPIES_PATH | orama_protocol::owner::OWNER_SIGNED_PATH => {
                DUMP_LIMIT_BYTES
            }
            _ => BODY_LIMIT_BYTES as u64,
        };
        let body = response.body_mut().with_config().limit(limit).read_to_vec();
        body.map_err(|error| CallError::of(self.url(path), error))
    }

    /// Returns the response if it is a success, and otherwise the refusal in it.
    fn accept(&self, path: &str, sent: Sent) -> Result<Response<Body>, CallError> {
        let url = self.url(path);
        let response = match sent {
            Ok(response) if !response.status().is_success() => response,
            other => return other.map_err(|error| CallError::of(url, error)),
        };
        let status = response.status().as_u16();
        let mut fields: Map<String, Value> =
            serde_json::from_slice(&self.body(path, response)?).unwrap_or_default();
        let no_reason = match status {
            407 => {
                let what = format!("cannot reach {url}: the proxy answered 407, authentication required");
                return Err(CallError::Proxy(what));
            }
            300..400 => "a redirect, which is not followed",
            _ => "no reason given",
        };
        // A code counts even without a message.
        fields.entry("error").or_insert_with(|| no_reason.into());
        let (code, error) = match serde_json::from_value::<ErrorResponse>(fields.into()) {
            Ok(refusal) => (refusal.code(status), text::printable(&refusal.error, 500)),
            Err(_) => (ErrorCode::of_status(status), no_reason.to_owned()),
        };
        Err(CallError::Status { url, status, code, error })
    }
}

fn with_headers<B>(
    request: RequestBuilder<B>,
    key: Option<&Redacted>,
    more: Headers<'_>,
) -> RequestBuilder<B> {
    let request = request.header("accept", "application/json");
    let request = more.iter().fold(request, |request, (name, value)| request.header(*name, value));
    let Some(key) = key else { return request };
    let text = zeroize::Zeroizing::new(format!("Bearer {}", key.expose()));
    match HeaderValue::from_str(&text) {
        Ok(mut value) => {
            value.set_sensitive(true);
            request.header("authorization", value)
        }
        // Only a hand-edited file holds such a credential; the server answers 401.
        Err(_) => request,
    }
}

pub fn decode<T: DeserializeOwned>(url: &str, body: &[u8]) -> Result<T, CallError> {
    serde_json::from_slice(body).map_err(|source| CallError::Malformed { url: url.to_owned(), source })
}

/// The SHA-256 that identifies a self-hosted cluster, if the text holds its certificate and no other.
pub fn pin(pem: &str) -> Option<[u8; 32]> {
    let [certificate] = &certificates(pem.as_bytes()).ok()?[..] else { return None };
    let name = SELF_HOSTED_NAME.as_bytes();
    certificate
        .der()
        .windows(name.len())
        .any(|part| part == name)
        .then(|| Sha256::digest(certificate.der()).into())
}

/// SHA-256 of the only certificate. A second one would be trusted too, although no signature covers it.
pub fn fingerprint(pem: &[u8]) -> Result<[u8; 32], Failure> {
    match &certificates(pem)?[..] {
        [only] => Ok(Sha256::digest(only.der()).into()),
        several => {
            let what = format!("expected one gateway certificate, found {}", several.len());
            Err(Failure::new(Exit::Unauthorized, what))
        }
    }
}

pub fn certificates(pem: &[u8]) -> Result<Vec<Certificate<'static>>, Failure> {
    let found = orama_config::trust::certificates(pem)
        .map_err(|error| Failure::new(Exit::Usage, format!("the CA file is not PEM: {error}")))?;
    if found.is_empty() {
        return Err(Failure::new(Exit::Usage, "the CA file has no certificate in it"));
    }
    Ok(found.iter().map(|der| Certificate::from_der(der).to_owned()).collect())
}

//! HTTP to the gateway and, for the registration code, to a node: bounded in time and size, no redirects.
//! Knows status codes and error bodies; what an answer means is for the commands.

mod nodes;

use std::net::ToSocketAddrs as _;
use std::time::Duration;

use orama_protocol::gateway::CLUSTER_PATH;
use orama_protocol::{BODY_LIMIT_BYTES, ErrorBody, Redacted};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest as _, Sha256};
use ureq::config::Config;
use ureq::http::{HeaderValue, Response, Uri};
use ureq::tls::{Certificate, PemItem, RootCerts, TlsConfig, parse_pem};
use ureq::typestate::WithBody;
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::Connector;
use ureq::{Agent, Body, RequestBuilder};

use self::nodes::Nodes;
use crate::failure::{Exit, Failure};
use crate::text;

/// One call, in seconds. The gateway waits up to 50 s for an agent, a node that enrolls or the whole cluster.
const CALL_SECONDS: u64 = 60;
/// Opening a connection, in seconds.
const CONNECT_SECONDS: u64 = 10;

/// In the certificate of all nodes' gateways (`orama_policy::Common`).
const OWN_NAME: &str = "gateway.orama.internal";

/// Whose certificates are good.
pub enum Trust {
    System,
    /// PEM text of the only CA.
    Only(Vec<u8>),
}

/// Why a call brought no usable answer.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    #[error("cannot reach {0}")]
    Unreachable(String, #[source] ureq::Error),
    #[error("{0} did not answer in time")]
    Timeout(String),
    #[error("the TLS certificate of {0} is not trusted")]
    Untrusted(String, #[source] ureq::Error),
    #[error("{0} answered with more than {BODY_LIMIT_BYTES} bytes")]
    TooLarge(String),
    #[error("{url} answered {status}: {error}")]
    Status { url: String, status: u16, error: String },
    #[error("the answer of {url} is not understood")]
    Malformed {
        url: String,
        #[source]
        source: serde_json::Error,
    },
}

impl CallError {
    /// Whether asking again may help: the gateway restarts, or its registry elects a leader.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Unreachable(..) | Self::Timeout(_) | Self::Status { status: 503, .. })
    }

    /// As a failure of the command, with what to do about it.
    pub fn into_failure(self, doing: &str) -> Failure {
        let (exit, next) = match &self {
            Self::Unreachable(..) => {
                (Exit::Unreachable, "check the address, and that it is up and not behind a firewall")
            }
            Self::Timeout(_) => {
                (Exit::Unreachable, "try again; if it stays so, check the gateway and its mesh")
            }
            Self::Untrusted(..) => {
                (Exit::Unreachable, "give the gateway's CA with --ca FILE, or check whom you are talking to")
            }
            Self::TooLarge(_) | Self::Malformed { .. } => {
                (Exit::Failed, "check that this is an Orama gateway of a matching version")
            }
            Self::Status { status, .. } => match status {
                401 | 403 => {
                    (Exit::Unauthorized, "check the credential and that it is meant for this gateway")
                }
                404 => (Exit::NotFound, "see `orama monitor report` for the nodes there are"),
                502 | 504 => (
                    Exit::Unreachable,
                    "the gateway got no good answer from the node: see `orama monitor report`",
                ),
                429 => (Exit::Failed, "wait a minute, then try again"),
                _ => (Exit::Failed, "see the message; the gateway's log has more"),
            },
        };
        let cause = Failure::because(exit, &self);
        Failure::new(exit, format!("{doing}: {}", cause.what())).next(next)
    }
}

/// A gateway, and how to authenticate to it.
pub struct Gateway {
    agent: Agent,
    base: String,
    key: Option<Redacted>,
    own: Option<Own>,
}

/// The gateway of a cluster's own nodes.
struct Own {
    nodes: Nodes,
    /// SHA-256 of the certificate that all of them have.
    fingerprint: [u8; 32],
}

impl Gateway {
    /// `urls` are several, separated by commas, for a cluster whose nodes have a gateway each.
    pub fn new(urls: &str, trust: Trust, key: Option<Redacted>) -> Result<Self, Failure> {
        if let Trust::Only(pem) = &trust
            && let Some(certificate) = own_certificate(&certificates(pem)?)
        {
            return Self::of_nodes(urls, certificate, key);
        }
        let (base, secure) = check_url(urls)?;
        let roots = match trust {
            Trust::System => RootCerts::PlatformVerifier,
            Trust::Only(pem) => RootCerts::from(certificates(&pem)?),
        };
        let tls = TlsConfig::builder().root_certs(roots).build();
        let mut config = Agent::config_builder()
            .tls_config(tls)
            .http_status_as_error(false)
            .max_redirects(0)
            .timeout_connect(Some(Duration::from_secs(CONNECT_SECONDS)));
        if !secure {
            // Loopback: a proxy would take it for its own.
            config = config.proxy(None);
        }
        Ok(Self { agent: config.build().into(), base, key, own: None })
    }

    fn of_nodes(
        urls: &str,
        certificate: Certificate<'static>,
        key: Option<Redacted>,
    ) -> Result<Self, Failure> {
        let mut found_at = Vec::new();
        for url in urls.split(',').map(str::trim) {
            let (url, _) = check_url(url)?;
            let uri: Uri = url.parse().expect("a checked URL");
            let host = uri.host().unwrap_or_default();
            let found = (host, uri.port_u16().unwrap_or(443)).to_socket_addrs();
            found_at.extend(found.into_iter().flatten().map(|address| (url.clone(), address)));
        }
        if found_at.is_empty() {
            return Err(Failure::new(Exit::Unreachable, format!("cannot find the gateway {urls}"))
                .next("check the name, or give a node's address"));
        }
        let fingerprint = Sha256::digest(certificate.der()).into();
        let tls = TlsConfig::builder().root_certs(RootCerts::from([certificate])).build();
        let config = Agent::config_builder()
            .tls_config(tls)
            .http_status_as_error(false)
            .max_redirects(0)
            .proxy(None)
            .timeout_connect(Some(Duration::from_secs(CONNECT_SECONDS)));
        let nodes = Nodes::new(found_at);
        let agent = Agent::with_parts(config.build(), nodes.clone(), nodes.clone());
        let own = Some(Own { nodes, fingerprint });
        Ok(Self { agent, base: format!("https://{OWN_NAME}"), key, own })
    }

    /// One whose certificate nobody knows yet. Nothing secret is sent there, and nothing believed that is not signed.
    pub fn unknown(url: &str) -> Result<Self, Failure> {
        let (base, _) = check_url(url)?;
        let tls = TlsConfig::builder().disable_verification(true).build();
        let config = Agent::config_builder()
            .tls_config(tls)
            .http_status_as_error(false)
            .max_redirects(0)
            .timeout_connect(Some(Duration::from_secs(CONNECT_SECONDS)));
        Ok(Self { agent: config.build().into(), base, key: None, own: None })
    }

    /// Whether it is that of a cluster's own nodes.
    pub fn is_of_nodes(&self) -> bool {
        self.own.is_some()
    }

    /// How a new node may be told to call the gateway of a cluster's own nodes: one that answers, and the SHA-256
    /// of its certificate.
    pub fn own(&self) -> Option<(&str, [u8; 32])> {
        let Own { nodes, fingerprint } = self.own.as_ref()?;
        let _any_answer = self.get_as(CLUSTER_PATH, None);
        Some((nodes.url()?, *fingerprint))
    }

    pub fn has_key(&self) -> bool {
        self.key.is_some()
    }

    pub fn get(&self, path: &str) -> Result<Vec<u8>, CallError> {
        self.get_as(path, self.key.as_ref())
    }

    /// Gets and reads; `doing` is what cannot be done without.
    pub fn read<T: DeserializeOwned>(&self, path: &str, doing: &str) -> Result<T, Failure> {
        self.get(path).and_then(|body| decode(path, &body)).map_err(|error| error.into_failure(doing))
    }

    /// The same for all gateways of a cluster, as a file's name.
    pub fn cluster_name(&self) -> String {
        orama_protocol::hex(
            &self.own.as_ref().map_or_else(|| Sha256::digest(&self.base).into(), |own| own.fingerprint),
        )
    }

    /// Gets with an invite token in place of the API key.
    pub fn get_with_invite(&self, path: &str, token: &Redacted) -> Result<Vec<u8>, CallError> {
        self.get_as(path, Some(token))
    }

    fn get_as(&self, path: &str, key: Option<&Redacted>) -> Result<Vec<u8>, CallError> {
        let url = format!("{}{path}", self.base);
        let mut request =
            self.agent.get(&url).config().timeout_global(Some(Duration::from_secs(CALL_SECONDS))).build();
        if let Some(key) = key {
            request = request.header("authorization", bearer_header(key));
        }
        accept(&url, request.header("accept", "application/json").call())
    }

    pub fn post(&self, path: &str, body: &impl Serialize) -> Result<Vec<u8>, CallError> {
        self.post_as(path, body, self.key.as_ref())
    }

    /// Posts with an invite token in place of the API key.
    pub fn post_enroll(
        &self,
        path: &str,
        body: &impl Serialize,
        token: &Redacted,
    ) -> Result<Vec<u8>, CallError> {
        self.post_as(path, body, Some(token))
    }

    fn post_as(
        &self,
        path: &str,
        body: &impl Serialize,
        key: Option<&Redacted>,
    ) -> Result<Vec<u8>, CallError> {
        let url = format!("{}{path}", self.base);
        let mut request =
            self.agent.post(&url).config().timeout_global(Some(Duration::from_secs(CALL_SECONDS))).build();
        if let Some(key) = key {
            request = request.header("authorization", bearer_header(key));
        }
        // Ours, not the library's: it would leave a copy of an invite token in memory.
        let body = zeroize::Zeroizing::new(serde_json::to_vec(body).expect("wire types are JSON"));
        let request = request.header("accept", "application/json").content_type("application/json");
        accept(&url, request.send(&body[..]))
    }
}

/// `GET` of a node's own page, over plain HTTP and without a credential.
pub fn get_from_node(url: &str) -> Result<Vec<u8>, CallError> {
    NodeClient::direct().get(url, None)
}

/// Plain HTTP to a node itself: to its public page without a credential, or inside of WireGuard with one.
pub struct NodeClient {
    agent: Agent,
}

impl NodeClient {
    pub fn direct() -> Self {
        Self { agent: node_config().into() }
    }

    /// By connections of this connector only, whatever address a URL names.
    pub fn through(connector: impl Connector) -> Self {
        Self { agent: Agent::with_parts(node_config(), connector, DefaultResolver::default()) }
    }

    pub fn get(&self, url: &str, token: Option<&Redacted>) -> Result<Vec<u8>, CallError> {
        let mut request = self.agent.get(url).header("accept", "application/json");
        if let Some(token) = token {
            request = request.header("authorization", bearer_header(token));
        }
        accept(url, request.call())
    }

    pub fn post(
        &self,
        url: &str,
        body: &impl Serialize,
        token: Option<&Redacted>,
    ) -> Result<Vec<u8>, CallError> {
        self.send(self.agent.post(url), url, body, token)
    }

    pub fn put(
        &self,
        url: &str,
        body: &impl Serialize,
        token: Option<&Redacted>,
    ) -> Result<Vec<u8>, CallError> {
        self.send(self.agent.put(url), url, body, token)
    }

    fn send(
        &self,
        request: RequestBuilder<WithBody>,
        url: &str,
        body: &impl Serialize,
        token: Option<&Redacted>,
    ) -> Result<Vec<u8>, CallError> {
        let mut request = request.header("accept", "application/json");
        if let Some(token) = token {
            request = request.header("authorization", bearer_header(token));
        }
        // Ours, not the library's: it would leave a copy of a key in memory.
        let body = zeroize::Zeroizing::new(serde_json::to_vec(body).expect("wire types are JSON"));
        accept(url, request.content_type("application/json").send(&body[..]))
    }
}

fn node_config() -> Config {
    Agent::config_builder()
        .http_status_as_error(false)
        .max_redirects(0)
        .proxy(None)
        // A node closes idle connections sooner than the next request comes.
        .max_idle_connections(0)
        .timeout_connect(Some(Duration::from_secs(CONNECT_SECONDS)))
        .timeout_global(Some(Duration::from_secs(CALL_SECONDS)))
        .build()
}

/// Reads an answer as the type it should have.
pub fn decode<T: DeserializeOwned>(url: &str, body: &[u8]) -> Result<T, CallError> {
    serde_json::from_slice(body).map_err(|source| CallError::Malformed { url: url.to_owned(), source })
}

fn bearer_header(key: &Redacted) -> HeaderValue {
    let text = zeroize::Zeroizing::new(format!("Bearer {}", key.expose()));
    // `connection::bearer` let only printable ASCII in.
    let mut value = HeaderValue::from_str(&text).expect("a checked credential fits into a header");
    value.set_sensitive(true);
    value
}

fn accept(url: &str, result: Result<Response<Body>, ureq::Error>) -> Result<Vec<u8>, CallError> {
    let mut response = result.map_err(|error| classify(url, error))?;
    let status = response.status().as_u16();
    let body = response
        .body_mut()
        .with_config()
        .limit(BODY_LIMIT_BYTES as u64)
        .read_to_vec()
        .map_err(|error| classify(url, error))?;
    if (200..300).contains(&status) {
        return Ok(body);
    }
    let error = match serde_json::from_slice::<ErrorBody>(&body) {
        Ok(body) => text::printable(&body.error, 500),
        Err(_) if (300..400).contains(&status) => "a redirect, which is not followed".to_owned(),
        Err(_) => "no reason given".to_owned(),
    };
    Err(CallError::Status { url: url.to_owned(), status, error })
}

fn classify(url: &str, error: ureq::Error) -> CallError {
    match error {
        ureq::Error::Timeout(_) => CallError::Timeout(url.to_owned()),
        ureq::Error::BodyExceedsLimit(_) => CallError::TooLarge(url.to_owned()),
        error if is_certificate_error(&error) => CallError::Untrusted(url.to_owned(), error),
        error => CallError::Unreachable(url.to_owned(), error),
    }
}

fn is_certificate_error(error: &ureq::Error) -> bool {
    let refused = |error: &rustls::Error| matches!(error, rustls::Error::InvalidCertificate(_));
    match error {
        ureq::Error::Rustls(error) => refused(error),
        // The handshake's errors come wrapped in one of I/O.
        ureq::Error::Io(error) => {
            error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()).is_some_and(refused)
        }
        _ => false,
    }
}

/// The certificate of a cluster's own gateways, when it is the only one.
fn own_certificate(all: &[Certificate<'static>]) -> Option<Certificate<'static>> {
    let [certificate] = all else { return None };
    let names_it = certificate.der().windows(OWN_NAME.len()).any(|part| part == OWN_NAME.as_bytes());
    names_it.then(|| certificate.clone())
}

/// SHA-256 of the only certificate: whatever else stood in the text would be trusted as well, and nobody vouches for it.
pub fn fingerprint(pem: &[u8]) -> Result<[u8; 32], Failure> {
    match &certificates(pem)?[..] {
        [only] => Ok(Sha256::digest(only.der()).into()),
        several => {
            let what = format!("expected the certificate of a gateway alone, not {} of them", several.len());
            Err(Failure::new(Exit::Unauthorized, what))
        }
    }
}

fn certificates(pem: &[u8]) -> Result<Vec<Certificate<'static>>, Failure> {
    let mut found = Vec::new();
    for item in parse_pem(pem) {
        match item {
            Ok(PemItem::Certificate(certificate)) => found.push(certificate),
            Ok(_) => {}
            Err(error) => return Err(Failure::new(Exit::Usage, format!("the CA file is not PEM: {error}"))),
        }
    }
    if found.is_empty() {
        return Err(Failure::new(Exit::Usage, "the CA file has no certificate in it"));
    }
    Ok(found)
}

/// The URL without its last slash, and whether it is TLS. Without TLS only this machine is spoken to: a bearer
/// token must not cross a network in the clear.
fn check_url(url: &str) -> Result<(String, bool), Failure> {
    let wrong = |why: &str| {
        Failure::new(Exit::Usage, format!("gateway {url:?}: {why}"))
            .next("write it as https://gateway.example.com")
    };
    let uri: Uri = url.parse().map_err(|_| wrong("not a URL"))?;
    let host = uri.host().ok_or_else(|| wrong("no host in it"))?;
    if uri.authority().is_some_and(|authority| authority.as_str().contains('@')) {
        return Err(wrong("credentials do not belong into a URL"));
    }
    if uri.query().is_some() {
        return Err(wrong("a query does not belong into it"));
    }
    let bare = host.trim_matches(['[', ']']);
    let loopback = bare == "localhost" || bare.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback());
    match uri.scheme_str() {
        Some("https") => Ok((url.trim_end_matches('/').to_owned(), true)),
        Some("http") if loopback => Ok((url.trim_end_matches('/').to_owned(), false)),
        Some("http") => Err(wrong("plain http is taken for this machine only, use https")),
        _ => Err(wrong("the scheme must be https")),
    }
}

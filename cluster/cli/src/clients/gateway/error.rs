//! Why an HTTP call failed, and the exit code and next step for each cause. Those of a server's refusal come
//! from the table in `orama_protocol::errors`.

use std::io::ErrorKind;
use std::net::Ipv4Addr;

use orama_protocol::BODY_LIMIT_BYTES;
use orama_protocol::errors::ErrorCode;
use ureq::http::Uri;

use super::proxy::ProxyError;
use crate::failure::{Exit, Failure, NoGateway};

/// The first two octets of the loopback addresses at which `orama dev up` runs its gateways.
const DEVELOPMENT_NETWORK: [u8; 2] = [127, 77];

#[derive(Debug, thiserror::Error)]
pub enum CallError {
    #[error("cannot reach {0}")]
    Unreachable(String, #[source] ureq::Error),
    #[error("{0}")]
    Proxy(String),
    #[error("{0} did not answer in time")]
    Timeout(String),
    /// The request is not safe to repeat.
    #[error("the response was lost, so the request may have been carried out")]
    Lost(#[source] Box<Self>),
    #[error("the TLS certificate of {0} is not trusted")]
    Untrusted(String, #[source] ureq::Error),
    #[error("{0} answered with more than {BODY_LIMIT_BYTES} bytes")]
    TooLarge(String),
    #[error("{url} answered {status}: {error}")]
    Status { url: String, status: u16, code: ErrorCode, error: String },
    #[error("the response of {url} is not understood")]
    Malformed {
        url: String,
        #[source]
        source: serde_json::Error,
    },
    /// Nothing was sent.
    #[error("two clusters are selected: {0}")]
    Ambiguous(String),
}

impl CallError {
    pub(super) fn of(url: String, error: ureq::Error) -> Self {
        if let Some(proxy) = inner::<ProxyError>(&error) {
            return Self::Proxy(proxy.to_string());
        }
        match error {
            ureq::Error::Timeout(_) => Self::Timeout(url),
            ureq::Error::BodyExceedsLimit(_) => Self::TooLarge(url),
            error if is_untrusted(&error) => Self::Untrusted(url, error),
            error => Self::Unreachable(url, error),
        }
    }

    /// Whether a retry may help: the gateway is restarting, or its registry is electing a leader.
    pub fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Unreachable(..)
                | Self::Proxy(_)
                | Self::Timeout(_)
                | Self::Lost(_)
                | Self::Status { status: 503, .. }
        )
    }

    /// Whether the disruption budget refused: the request may succeed once other nodes are back.
    pub fn is_over_budget(&self) -> bool {
        self.code() == Some(ErrorCode::OverBudget)
    }

    /// Why the server refused, if it did.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Status { status: 400.., code, .. } => Some(*code),
            _ => None,
        }
    }

    /// `doing` is the start of the message, such as "cannot sign in".
    pub fn into_failure(self, doing: &str) -> Failure {
        let (exit, next) = match &self {
            Self::Unreachable(url, error) => (Exit::Unreachable, after_no_connection(url, error)),
            Self::Proxy(_) => (
                Exit::Unreachable,
                "check the proxy and the address, or list the host in no_proxy to connect directly",
            ),
            Self::Timeout(_) => (
                Exit::Unreachable,
                "try again; if it persists, check that the host is up and that no firewall blocks it",
            ),
            Self::Lost(_) => (Exit::Unreachable, "check `orama status` before you run the command again"),
            Self::Untrusted(..) => (
                Exit::Unreachable,
                "check that this is the right cluster, or give its CA with --ca FILE; after a rotation, run `orama login`",
            ),
            Self::TooLarge(_) | Self::Malformed { .. } => {
                (Exit::Failed, "check that this is an Orama gateway of a compatible version")
            }
            Self::Ambiguous(_) => (Exit::Usage, "select one of them; nothing was changed"),
            Self::Status { status: ..400, .. } => (Exit::Failed, "check the gateway's URL"),
            Self::Status { code, .. } => (code.exit(), code.next_step()),
        };
        let mut failure = self.with_next(doing, exit, next);
        let is_untrusted = matches!(self, Self::Untrusted(..));
        if let Self::Unreachable(url, _) | Self::Timeout(url) | Self::Untrusted(url, _) = self {
            failure.no_gateway = Some(Box::new(NoGateway { url, is_untrusted }));
        }
        failure
    }

    pub fn with_next(&self, doing: &str, exit: Exit, next: &str) -> Failure {
        let mut failure = Failure::new(exit, format!("{doing}: {}", orama_failure::chain(self))).next(next);
        failure.code = self.code();
        failure.is_unavailable = matches!(self, Self::Status { status: 503, .. });
        failure
    }
}

/// A host that refuses a connection is up and reachable, so a firewall is an unlikely cause.
fn after_no_connection(url: &str, error: &ureq::Error) -> &'static str {
    let is_refused = matches!(error, ureq::Error::Io(error) if error.kind() == ErrorKind::ConnectionRefused);
    let host = url.parse::<Uri>().ok().and_then(|url| url.host()?.parse::<Ipv4Addr>().ok());
    match host {
        _ if !is_refused => "check the address, that the host is up, and that no firewall blocks it",
        Some(host) if host.octets().starts_with(&DEVELOPMENT_NETWORK) => {
            "the development cluster is not running: start it with `orama dev up --detach`, or select another \
             cluster with `orama env use NAME`"
        }
        _ => "nothing listens there: check the address and the port, and that the server is running",
    }
}

/// Errors of the proxy and of the TLS handshake arrive inside an I/O error.
fn inner<E: std::error::Error + 'static>(error: &ureq::Error) -> Option<&E> {
    let ureq::Error::Io(error) = error else { return None };
    error.get_ref()?.downcast_ref()
}

pub(super) fn is_untrusted(error: &ureq::Error) -> bool {
    let tls =
        if let ureq::Error::Rustls(error) = error { Some(error) } else { inner::<rustls::Error>(error) };
    matches!(tls, Some(rustls::Error::InvalidCertificate(_)))
}

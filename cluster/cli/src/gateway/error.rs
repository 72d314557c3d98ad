//! Why an HTTP call failed, and the exit code and next step for each cause.

use orama_protocol::BODY_LIMIT_BYTES;
use orama_protocol::gateway::OVER_BUDGET;

use super::proxy::ProxyError;
use crate::failure::{Exit, Failure, NoGateway};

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
    Status { url: String, status: u16, error: String },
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
        matches!(self, Self::Status { status: 409, error, .. } if error.starts_with(OVER_BUDGET))
    }

    /// `doing` is the start of the message, such as "cannot sign in".
    pub fn into_failure(self, doing: &str) -> Failure {
        let (exit, next) = match &self {
            Self::Unreachable(..) => {
                (Exit::Unreachable, "check the address, that the host is up, and that no firewall blocks it")
            }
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
            _ if self.is_over_budget() => {
                (Exit::Failed, "see `orama status`; --force overrides the budget, at the risk of an outage")
            }
            Self::Status { status, error, .. } => after_status(*status, error),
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
        failure.is_unavailable = matches!(self, Self::Status { status: 503, .. });
        failure
    }
}

/// A refusal names its own cause; only a failure of the gateway has details in its log.
fn after_status(status: u16, error: &str) -> (Exit, &'static str) {
    match status {
        300..=399 => (Exit::Failed, "check the gateway's URL"),
        401 => (
            Exit::Unauthorized,
            "check that the credential is for this cluster and has not expired; `orama login` renews a sign-in",
        ),
        403 => (Exit::Unauthorized, "use a credential or wallet that is allowed to do this"),
        404 if error.contains("node") => (Exit::NotFound, "`orama status` lists the nodes and their ids"),
        404 => {
            (Exit::NotFound, "check the name; if it is right, the gateway may be too old for this command")
        }
        429 => (Exit::Failed, "wait a minute, then try again"),
        502 | 504 => (
            Exit::Unreachable,
            "check at its provider that the node is on, at the public address in `orama monitor report`; see docs/runbooks/node-unreachable.md",
        ),
        503 => (Exit::Failed, "see `orama status`, and try again"),
        500.. => (
            Exit::Failed,
            "read the gateway's log: `orama node logs --all --service gateway`, or on an external gateway's host",
        ),
        _ => (Exit::Failed, "correct what the message names, then run the command again"),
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

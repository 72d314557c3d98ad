//! How a command fails: an exit code, what happened, and the next step.

use std::fmt;

use orama_protocol::errors::ErrorCode;
pub use orama_protocol::errors::Exit;

/// The part of `orama --help` that explains [`Exit`]. clap itself exits with 2 on a usage error.
pub const EXIT_CODES_HELP: &str = "\
Exit codes:
  0  success
  1  the operation failed, a node is unhealthy, or a key has no guardian to spare
  2  the command line or a file it names is invalid
  3  the gateway, node or proxy is unreachable, or a TLS certificate is not trusted
  4  not authorized: API key or invite token missing, wrong, used or expired
  5  not found: no such node, service, environment, profile, invite or release
  6  started, but not finished when the wait timed out: check again later";

/// A failed command.
#[derive(Debug)]
pub struct Failure {
    pub exit: Exit,
    /// Why a server refused, if one did. Callers decide by this, never by the message.
    pub code: Option<ErrorCode>,
    /// The server answered 503: the same request may work in a moment.
    pub is_unavailable: bool,
    /// Set if no server answered, so that the nodes can be asked why.
    pub no_gateway: Option<Box<NoGateway>>,
    what: String,
    next: Option<String>,
}

/// A request that got no response.
#[derive(Debug)]
pub struct NoGateway {
    pub url: String,
    /// A server was there, with another certificate.
    pub is_untrusted: bool,
}

impl Failure {
    pub fn new(exit: Exit, what: impl Into<String>) -> Self {
        Self { exit, code: None, is_unavailable: false, no_gateway: None, what: what.into(), next: None }
    }

    /// A failure whose text is the error and its causes.
    pub fn because(exit: Exit, error: &dyn std::error::Error) -> Self {
        Self::new(exit, orama_failure::chain(error))
    }

    /// Adds what the reader can do about it. The caller knows best, so the nodes are then not asked.
    pub fn next(mut self, next: impl Into<String>) -> Self {
        (self.next, self.no_gateway) = (Some(next.into()), None);
        self
    }

    pub fn with_code(self, code: ErrorCode) -> Self {
        Self { code: Some(code), ..self }
    }

    /// Adds a step after the one that it may have.
    pub(crate) fn and_then(mut self, step: &str) -> Self {
        let first = self.next.take().map(|first| format!("{first}; ")).unwrap_or_default();
        self.next(first + step)
    }

    /// What happened, without what to do next.
    pub fn what(&self) -> &str {
        &self.what
    }

    pub fn to_json(&self) -> serde_json::Value {
        let mut json =
            serde_json::json!({ "error": self.what, "next": self.next, "exit_code": self.exit as u8 });
        if let Some(code) = self.code {
            json["code"] = code.name().into();
        }
        json
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "error: {}", self.what)?;
        match &self.next {
            Some(next) => write!(f, "\n  next: {next}"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
#[path = "failure_tests.rs"]
mod tests;

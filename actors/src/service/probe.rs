//! Probes a service once, by a TCP connection or an HTTP request. The service actor decides how often to probe
//! and for how long.

use std::time::Duration;

use awc::error::SendRequestError;
use awc::http::StatusCode;
use futures_util::StreamExt as _;

/// What a probe connects to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// A `host:port` that must accept a connection.
    Tcp(String),
    /// A URL that must return 2xx.
    Http(String),
    /// A URL that must return 2xx with the public name `host`, or else with its address as `Host`.
    NamedHttp { url: String, host: String },
    /// A URL that must return anything but 5xx with the public name `host`.
    Site { url: String, host: String },
}

#[derive(Debug, thiserror::Error)]
pub enum ProbeError {
    #[error("{0} timed out")]
    TimedOut(String),
    #[error("cannot connect to {0}: {1}")]
    Connect(String, String),
    #[error("{0} gave no HTTP answer: {1}")]
    NoAnswer(String, String),
    #[error("{0} answered {1}")]
    Status(String, u16),
    /// Like `Status`, with a quote from the response body.
    #[error("{0} answered {1}: {2}")]
    Explained(String, u16, String),
    #[error("{0} failed: {1}")]
    Command(String, String),
}

impl ProbeError {
    /// Returns the HTTP status, if the service has answered.
    pub(super) fn status(&self) -> Option<u16> {
        match self {
            Self::Status(_, status) | Self::Explained(_, status, _) => Some(*status),
            Self::TimedOut(_) | Self::Connect(..) | Self::NoAnswer(..) | Self::Command(..) => None,
        }
    }
}

/// The most bytes kept of an error response or of a command's output. The next constant limits how much is shown.
pub(super) const ANSWER_LIMIT_BYTES: usize = 4096;
const QUOTE_CHARS: usize = 120;

/// Probes the target once, with `limit` as the timeout.
pub async fn check(target: &Target, limit: Duration) -> Result<(), ProbeError> {
    let name = match target {
        Target::Tcp(name) | Target::Http(name) => name.clone(),
        Target::NamedHttp { url, host } | Target::Site { url, host } => format!("{url} (Host: {host})"),
    };
    let request = |url, host| Request { name: &name, url, host, limit };
    let attempt = async {
        match target {
            Target::Tcp(address) => match orama_runtime::connect(address).await {
                Ok(_) => Ok(()),
                Err(error) => Err(ProbeError::Connect(address.clone(), error.to_string())),
            },
            Target::Http(url) => request(url.as_str(), None).send(StatusCode::is_success).await,
            Target::NamedHttp { url, host } => {
                request(url.as_str(), Some(host.as_str())).send(StatusCode::is_success).await
            }
            Target::Site { url, host } => {
                request(url.as_str(), Some(host.as_str())).send(|it| !it.is_server_error()).await
            }
        }
    };
    let result = tokio::time::timeout(limit, attempt).await;
    let result = result.unwrap_or_else(|_| Err(ProbeError::TimedOut(name.clone())));
    // Ask again without the public name: the server may have the probe's path only in its default virtual host.
    if let (Target::NamedHttp { url, .. }, Err(_)) = (target, &result) {
        let by_address = request(url.as_str(), None).send(StatusCode::is_success);
        if let Ok(Ok(())) = tokio::time::timeout(limit, by_address).await {
            return Ok(());
        }
    }
    result
}

struct Request<'a> {
    /// What errors call it.
    name: &'a str,
    url: &'a str,
    /// With a public name, the request looks like one from the gateway's proxy.
    host: Option<&'a str>,
    limit: Duration,
}

impl Request<'_> {
    async fn send(self, passes: fn(&StatusCode) -> bool) -> Result<(), ProbeError> {
        // The client's own timeouts must not fire before the caller's, so that every timeout is `TimedOut`.
        let connector = awc::Connector::new().timeout(self.limit.saturating_mul(2));
        let client =
            awc::Client::builder().connector(connector).disable_timeout().disable_redirects().finish();
        let mut request = client.get(self.url).insert_header(("connection", "close"));
        if let Some(host) = self.host {
            request = request
                .insert_header(("host", host))
                .insert_header(("x-forwarded-host", host))
                .insert_header(("x-forwarded-proto", "https"))
                .insert_header(("user-agent", "orama-probe"));
        }
        let name = self.name.to_owned();
        let mut response = match request.send().await {
            Ok(response) => response,
            Err(error @ SendRequestError::Connect(_)) => {
                return Err(ProbeError::Connect(name, error.to_string()));
            }
            Err(error) => return Err(ProbeError::NoAnswer(name, error.to_string())),
        };
        if passes(&response.status()) {
            return Ok(());
        }
        let mut body = Vec::new();
        while body.len() < ANSWER_LIMIT_BYTES
            && let Some(Ok(chunk)) = response.next().await
        {
            body.extend_from_slice(&chunk);
        }
        let status = response.status().as_u16();
        Err(match quote(&body) {
            Some(text) => ProbeError::Explained(name, status, text),
            None => ProbeError::Status(name, status),
        })
    }
}

/// Returns the telling part of an answer: the title of a web page, or else the last line. Of an answer that reaches
/// the limit, whose end is unknown, it returns the first line.
pub(super) fn quote(answer: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(&answer[..answer.len().min(ANSWER_LIMIT_BYTES)]);
    let title = text.split_once("<title>").and_then(|(_, rest)| rest.split_once("</title>"));
    let mut lines = text.trim().lines();
    let part = match title {
        Some((title, _)) => Vec::from_iter(title.trim().lines().map(str::trim)).join(" "),
        None if answer.len() >= ANSWER_LIMIT_BYTES => lines.next()?.to_owned(),
        // rqlite lists its checks as `[+]...`, and ends with the one that failed.
        None => lines.next_back()?.trim_start_matches("[+]").to_owned(),
    };
    let shown = String::from_iter(part.chars().filter(|c| !c.is_control()).take(QUOTE_CHARS));
    (!shown.is_empty()).then_some(shown)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quote_is_a_title_or_a_line() {
        let long = "x".repeat(ANSWER_LIMIT_BYTES);
        for (answer, expected) in [
            (" \n".to_owned(), None),
            ("[+]node ok\n[+]no leader\n".into(), Some("no leader")),
            (format!("<html>\n<title>DisallowedHost\n   at /</title>{long}"), Some("DisallowedHost at /")),
            (format!("first\n{long}"), Some("first")),
            (long.clone(), Some(&long[..QUOTE_CHARS])),
        ] {
            assert_eq!(quote(answer.as_bytes()).as_deref(), expected);
        }
    }
}

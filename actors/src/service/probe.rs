//! Probes a service once, by a TCP connection or an HTTP request that must return 2xx. The service actor
//! decides how often to probe and for how long.

use std::time::Duration;

/// What a probe connects to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// A `host:port` that must accept a connection.
    Tcp(String),
    /// A URL that must return 2xx.
    Http(String),
}

#[derive(Debug, thiserror::Error)]
pub enum ProbeError {
    #[error("{0} timed out")]
    TimedOut(String),
    #[error("cannot connect to {0}: {1}")]
    Connect(String, String),
    #[error("{0} answered {1}")]
    Status(String, u16),
    /// Like `Status`, with the last line of the response body.
    #[error("{0} answered {1}: {2}")]
    Explained(String, u16, String),
}

/// The most bytes read of an error response. The next constant limits how much of it is shown.
const BODY_LIMIT_BYTES: usize = 4096;
const EXPLANATION_CHARS: usize = 120;

/// Probes the target once, with `limit` as the timeout.
pub async fn check(target: &Target, limit: Duration) -> Result<(), ProbeError> {
    let (Target::Tcp(name) | Target::Http(name)) = target;
    let attempt = async {
        match target {
            Target::Tcp(address) => match orama_runtime::connect(address).await {
                Ok(_) => Ok(()),
                Err(error) => Err(ProbeError::Connect(address.clone(), error.to_string())),
            },
            Target::Http(url) => get(url, limit).await,
        }
    };
    tokio::time::timeout(limit, attempt).await.unwrap_or_else(|_| Err(ProbeError::TimedOut(name.clone())))
}

async fn get(url: &str, limit: Duration) -> Result<(), ProbeError> {
    // The client's own timeouts must not fire before the caller's, so that every timeout is `TimedOut`.
    let connector = awc::Connector::new().timeout(limit.saturating_mul(2));
    let client = awc::Client::builder().connector(connector).disable_timeout().disable_redirects().finish();
    let response = client.get(url).insert_header(("connection", "close")).send().await;
    let mut response = response.map_err(|error| ProbeError::Connect(url.into(), error.to_string()))?;
    if response.status().is_success() {
        return Ok(());
    }
    let status = response.status().as_u16();
    let body = response.body().limit(BODY_LIMIT_BYTES).await.unwrap_or_default();
    let body = String::from_utf8_lossy(&body);
    // rqlite lists its checks as `[+]...`, and ends with the one that failed.
    let last = body.trim().lines().next_back().unwrap_or_default().trim_start_matches("[+]");
    match last.chars().filter(|c| !c.is_control()).take(EXPLANATION_CHARS).collect::<String>() {
        nothing if nothing.is_empty() => Err(ProbeError::Status(url.into(), status)),
        explanation => Err(ProbeError::Explained(url.into(), status, explanation)),
    }
}

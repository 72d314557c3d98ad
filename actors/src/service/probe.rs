//! Asks a service whether it is there: a TCP connection or an HTTP answer in the 200s. Owns one attempt; how often
//! and how long is the service actor's.

use std::time::Duration;

/// What is asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// `host:port` that accepts a connection.
    Tcp(String),
    /// A URL that answers 2xx.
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
    /// As `Status`, with the last line of the answer.
    #[error("{0} answered {1}: {2}")]
    Explained(String, u16, String),
}

/// Most of a failed answer that is read, and most of it that is shown.
const BODY_LIMIT_BYTES: usize = 4096;
const EXPLANATION_CHARS: usize = 120;

/// One attempt, at most `limit` long.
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
    // The caller's limit is the only one, so that every timeout is reported as one.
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

//! Posts a notification to a webhook, as JSON or in the format of Slack or ntfy.

use std::io::Read as _;

use orama_protocol::cluster::ClusterInfo;
use orama_protocol::gateway::{AlarmForm, Need};
use serde_json::json;
use ureq::tls::RootCerts;

use super::internet;

/// ntfy treats a longer body as an attachment, which most servers reject.
const NTFY_LIMIT_BYTES: usize = 4096;
/// How much of a response is read.
const RESPONSE_LIMIT_BYTES: u64 = 4096;
const SHORTENED: &str = "\n[shortened: `orama status` shows everything]";

pub struct Notification {
    pub cluster: Option<ClusterInfo>,
    pub text: String,
    pub needs: Vec<Need>,
    /// Problems that are resolved.
    pub over: Vec<String>,
}

/// No error contains the URL, which is a secret.
pub async fn post(
    form: AlarmForm,
    url: orama_protocol::Redacted,
    notification: Notification,
) -> Result<(), String> {
    internet::call(move || deliver(form, url.expose(), notification)).await.map_err(without_url)
}

/// Posts a heartbeat with one line of plain text. No error contains the URL.
pub async fn ping(url: orama_protocol::Redacted, text: String) -> Result<(), String> {
    internet::call(move || send_ping(url.expose(), &text)).await.map_err(without_url)
}

fn send_ping(url: &str, text: &str) -> Result<(), ureq::Error> {
    let client = internet::client(RootCerts::WebPki);
    let body = match accepted(client.post(url).send(text)?) {
        // Uptime Kuma 1.x has a route only for GET.
        Err(ureq::Error::StatusCode(404 | 405 | 501)) => accepted(client.get(url).call()?),
        posted => posted,
    }?;
    // Login pages and dashboards answer 200 for any path.
    if body.starts_with("<!doctype html") || body.starts_with("<html") {
        return Err(std::io::Error::other("the response is a web page; check the URL").into());
    }
    Ok(())
}

fn without_url(error: ureq::Error) -> String {
    match error {
        ureq::Error::BadUri(_) => "the address is malformed".to_owned(),
        ureq::Error::Io(error) => error.to_string(),
        error => error.to_string(),
    }
}

fn deliver(
    form: AlarmForm,
    url: &str,
    Notification { cluster, text, needs, over }: Notification,
) -> Result<(), ureq::Error> {
    let post = internet::client(RootCerts::WebPki).post(url);
    let answer = match form {
        AlarmForm::Json => {
            post.send_json(json!({ "cluster": cluster, "text": text, "needs": needs, "over": over }))?
        }
        AlarmForm::Slack => post.send_json(json!({ "text": text }))?,
        AlarmForm::Ntfy | AlarmForm::Mail => {
            let priority = if needs.is_empty() { "default" } else { "high" };
            let title =
                cluster.map_or_else(|| "OramaOS".into(), |cluster| format!("OramaOS: {}", cluster.name));
            post.header("Title", title).header("Priority", priority).send(fit_ntfy(text))?
        }
    };
    accepted(answer).map(drop)
}

/// The start of the body, in lower case. Healthchecks.io and Uptime Kuma report refusals there, with status 200.
/// Errors do not quote it, as it may repeat the URL.
fn accepted(answer: ureq::http::Response<ureq::Body>) -> Result<String, ureq::Error> {
    if !answer.status().is_success() {
        return Err(ureq::Error::StatusCode(answer.status().as_u16()));
    }
    let mut body = Vec::new();
    answer.into_body().into_reader().take(RESPONSE_LIMIT_BYTES).read_to_end(&mut body)?;
    let body = String::from_utf8_lossy(&body).trim().to_ascii_lowercase();
    let why = match &*body {
        "ok (not found)" => "the service answered \"not found\"; check the URL",
        "ok (rate limited)" => "the service answered \"rate limited\"; use the URL for this cluster only",
        _ if serde_json::from_str::<serde_json::Value>(&body).is_ok_and(|json| json["ok"] == false) => {
            "the service refused it; check the URL, and that its monitor is not paused"
        }
        _ => return Ok(body),
    };
    Err(std::io::Error::other(why).into())
}

/// Stays below the limit: ntfy counts a body that reaches it as too long.
fn fit_ntfy(mut text: String) -> String {
    if text.len() >= NTFY_LIMIT_BYTES {
        text.truncate(text.floor_char_boundary(NTFY_LIMIT_BYTES - 1 - SHORTENED.len()));
        text.push_str(SHORTENED);
    }
    text
}

#[cfg(test)]
#[path = "webhook_tests.rs"]
mod tests;

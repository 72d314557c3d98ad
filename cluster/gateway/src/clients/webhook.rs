//! Posts a notification to a webhook, as JSON or in the format of Slack or ntfy.

use orama_protocol::cluster::ClusterInfo;
use orama_protocol::gateway::{AlarmForm, Need};
use serde_json::json;
use ureq::tls::RootCerts;

use super::internet;

/// ntfy treats a longer body as an attachment, which most servers reject.
const NTFY_LIMIT_BYTES: usize = 4096;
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
    let post = move || accepted(&internet::client(RootCerts::WebPki).post(url.expose()).send(text)?);
    internet::call(post).await.map_err(without_url)
}

fn without_url(error: ureq::Error) -> String {
    match error {
        ureq::Error::BadUri(_) => "the address is malformed".to_owned(),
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
    accepted(&answer)
}

fn accepted(answer: &ureq::http::Response<ureq::Body>) -> Result<(), ureq::Error> {
    if answer.status().is_success() { Ok(()) } else { Err(ureq::Error::StatusCode(answer.status().as_u16())) }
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
mod tests {
    use std::io::{BufRead as _, BufReader, Read as _, Write as _};

    use super::*;

    #[test]
    fn a_long_message_reaches_ntfy_shortened_and_says_so() {
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/topic", server.local_addr().unwrap());
        let cluster = Some(ClusterInfo { name: "mainnet".into(), id: String::new() });
        let notification = Notification { cluster, text: "€".repeat(5000), needs: vec![], over: vec![] };
        let sender = std::thread::spawn(move || deliver(AlarmForm::Ntfy, &url, notification));
        let mut stream = BufReader::new(server.accept().unwrap().0);
        let head: Vec<_> =
            stream.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
        let mut body = vec![0; length.parse().unwrap()];
        stream.read_exact(&mut body).unwrap();
        stream.get_mut().write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").unwrap();
        sender.join().unwrap().unwrap();
        assert!(body.len() < NTFY_LIMIT_BYTES && String::from_utf8(body).unwrap().ends_with(SHORTENED));
        assert!(head.contains(&"title: OramaOS: mainnet".to_owned()), "{head:?}");
    }
}

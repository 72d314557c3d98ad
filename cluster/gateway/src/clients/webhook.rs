//! Posts a notification to a webhook, as JSON or in the format of Slack or ntfy.

use orama_protocol::gateway::{AlarmForm, Need};
use serde_json::json;
use ureq::tls::RootCerts;

use super::internet;

pub struct Notification {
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
    internet::call(move || deliver(form, url.expose(), notification)).await.map_err(|error| match error {
        ureq::Error::BadUri(_) => "the address is malformed".to_owned(),
        error => error.to_string(),
    })
}

fn deliver(
    form: AlarmForm,
    url: &str,
    Notification { text, needs, over }: Notification,
) -> Result<(), ureq::Error> {
    let post = internet::client(RootCerts::WebPki).post(url);
    let answer = match form {
        AlarmForm::Json => post.send_json(json!({ "text": text, "needs": needs, "over": over }))?,
        AlarmForm::Slack => post.send_json(json!({ "text": text }))?,
        AlarmForm::Ntfy | AlarmForm::Mail => {
            let priority = if needs.is_empty() { "default" } else { "high" };
            post.header("Title", "OramaOS").header("Priority", priority).send(text)?
        }
    };
    if answer.status().is_success() { Ok(()) } else { Err(ureq::Error::StatusCode(answer.status().as_u16())) }
}

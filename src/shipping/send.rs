//! Sends log lines as syslog (RFC 5424, framed by octet count) or through Loki's push API.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use futures_util::FutureExt as _;
use orama_actors::enroll::Pin;
use orama_config::logs::{Logs, Receiver};
use orama_config::settings::LokiLogin;
use serde_json::json;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio_rustls::TlsConnector;

use super::Line;

/// The syslog priority for facility daemon and severity informational.
const PRIORITY: u8 = 30;

/// The error kind for Loki refusing the login or the URL, which retrying will not fix.
pub const MISCONFIGURED: io::ErrorKind = io::ErrorKind::InvalidInput;

pub trait Stream: AsyncRead + AsyncWrite + Unpin {}
impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

pub enum Sender {
    Syslog { host: String, port: u16, tls: Option<TlsConnector>, open: Option<Box<dyn Stream>> },
    Loki { url: String, client: awc::Client, login: LokiLogin },
}

impl Sender {
    pub fn new(config: &Logs, login: LokiLogin) -> io::Result<Self> {
        if login.is_withheld() {
            return Err(io::Error::other("a worker gets no secrets, so it needs a receiver without a login"));
        }
        let tls = config.ca.as_ref().map(|pem| Pin::Authority(pem.clone().into_bytes()).client_config());
        let tls = tls.transpose().map_err(io::Error::other)?.map(Arc::new);
        Ok(match config.receiver.clone() {
            Receiver::Syslog { host, port } => {
                Self::Syslog { host, port, tls: tls.map(TlsConnector::from), open: None }
            }
            Receiver::Loki { url } => {
                let connector = tls.into_iter().fold(awc::Connector::new(), awc::Connector::rustls_0_23);
                Self::Loki {
                    url,
                    login,
                    client: awc::Client::builder().connector(connector).disable_redirects().finish(),
                }
            }
        })
    }

    /// Sends the lines. Those left in `lines` afterwards should be retried.
    pub async fn send(&mut self, node: &str, lines: &mut Vec<Line>) -> io::Result<()> {
        match self {
            Self::Syslog { host, port, tls, open } => {
                // A syslog receiver sends no data, so a readable stream has been closed. Reconnect now, since
                // the first write to a closed stream would be silently lost.
                open.take_if(|stream| stream.read_u8().now_or_never().is_some());
                let mut stream = match open.take() {
                    Some(stream) => stream,
                    None => connect(host, *port, tls.as_ref()).await?,
                };
                let frame = |Line { at, service, text }: &Line| {
                    let message = format!("<{PRIORITY}>1 {at:.6} {node} {service} - - - {text}");
                    format!("{} {message}", message.len())
                };
                stream.write_all(lines.iter().map(frame).collect::<String>().as_bytes()).await?;
                stream.flush().await?;
                *open = Some(stream);
                lines.clear();
                Ok(())
            }
            Self::Loki { url, client, login } => {
                let mut streams = BTreeMap::<_, Vec<_>>::new();
                for Line { at, service, text } in lines.iter() {
                    streams.entry(service).or_default().push((at.as_nanosecond().to_string(), text));
                }
                let stream = |(service, values)| json!({ "stream": { "node": node, "service": service }, "values": values });
                let body = json!({ "streams": streams.into_iter().map(stream).collect::<Vec<_>>() });
                let answer = logged_in(client.post(&*url), login).send_json(&body).await;
                let status = answer.map_err(|error| io::Error::other(error.to_string()))?.status();
                // Also drop lines that Loki rejects as too old or too large, or they would block the queue
                // for ever.
                if matches!(status.as_u16(), 200..300 | 400 | 413) {
                    lines.clear();
                }
                let kind = match status.as_u16() {
                    200..300 => return Ok(()),
                    300..=399 | 401 | 403..=405 => MISCONFIGURED,
                    _ => io::ErrorKind::Other,
                };
                Err(io::Error::new(kind, format!("{url} answered {status}")))
            }
        }
    }
}

fn logged_in(mut request: awc::ClientRequest, login: &LokiLogin) -> awc::ClientRequest {
    if let Some((username, password)) = login.username.as_ref().zip(login.password.as_ref()) {
        request = request.basic_auth(username, password.expose());
    }
    if let Some(token) = &login.token {
        request = request.bearer_auth(token.expose());
    }
    if let Some(tenant) = &login.tenant {
        request = request.insert_header(("X-Scope-OrgID", tenant.as_str()));
    }
    request
}

async fn connect(host: &str, port: u16, tls: Option<&TlsConnector>) -> io::Result<Box<dyn Stream>> {
    let stream = orama_runtime::connect((host, port)).await?;
    Ok(match tls {
        None => Box::new(stream),
        Some(tls) => {
            Box::new(tls.connect(host.to_owned().try_into().map_err(io::Error::other)?, stream).await?)
        }
    })
}

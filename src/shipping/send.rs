//! Lines on the wire: syslog (RFC 5424, framed by octet count) or Loki's push API.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use futures_util::FutureExt as _;
use orama_actors::enroll::Pin;
use orama_config::logs::{Logs, Receiver};
use serde_json::json;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio_rustls::TlsConnector;

use super::Line;

/// Facility daemon, severity informational.
const PRIORITY: u8 = 30;

pub trait Stream: AsyncRead + AsyncWrite + Unpin {}
impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

pub enum Sender {
    Syslog { host: String, port: u16, tls: Option<TlsConnector>, open: Option<Box<dyn Stream>> },
    Loki { url: String, client: awc::Client },
}

impl Sender {
    pub fn new(config: &Logs) -> io::Result<Self> {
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
                    client: awc::Client::builder().connector(connector).disable_redirects().finish(),
                }
            }
        })
    }

    /// What stays in `lines` is worth another try.
    pub async fn send(&mut self, node: &str, lines: &mut Vec<Line>) -> io::Result<()> {
        match self {
            Self::Syslog { host, port, tls, open } => {
                // A receiver says nothing but that it has closed, and the first write behind that would be lost.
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
            Self::Loki { url, client } => {
                let mut streams = BTreeMap::<_, Vec<_>>::new();
                for Line { at, service, text } in lines.iter() {
                    streams.entry(service).or_default().push((at.as_nanosecond().to_string(), text));
                }
                let stream = |(service, values)| json!({ "stream": { "node": node, "service": service }, "values": values });
                let body = json!({ "streams": streams.into_iter().map(stream).collect::<Vec<_>>() });
                let answer = client.post(&*url).send_json(&body).await;
                let status = answer.map_err(|error| io::Error::other(error.to_string()))?.status();
                // Too old or too large: they would block all behind them for ever.
                if matches!(status.as_u16(), 200..300 | 400 | 413) {
                    lines.clear();
                }
                if status.is_success() {
                    Ok(())
                } else {
                    Err(io::Error::other(format!("{url} answered {status}")))
                }
            }
        }
    }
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

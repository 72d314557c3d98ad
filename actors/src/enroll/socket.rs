//! The WebSocket to the gateway: pinned TLS, text frames, pings, and all size and time limits. This module
//! parses and encodes the frames' JSON, but does not interpret the messages.

use std::time::{Duration, SystemTime};

use actix_web::http::header::{DATE, HttpDate};
use awc::ws::{CloseCode, Frame, Message};
use futures_util::{SinkExt, StreamExt};
use orama_mesh::PrivateKey;
use orama_protocol::enroll::{ENROLL_FRAME_LIMIT_BYTES, ENROLL_SOCKET_PATH, GatewayMessage, NodeMessage};
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval};
use zeroize::Zeroizing;

use super::pinned_tls::{Pin, PinError};
use crate::describe;

/// The timeout for each of the TCP connection, the TLS handshake and the WebSocket upgrade.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const PING_EVERY: Duration = Duration::from_secs(15);
/// How long the gateway may send nothing before the socket is closed: two missed pongs plus a margin.
const SILENCE_LIMIT: Duration = Duration::from_secs(40);
/// How long sending a frame may block because the gateway does not read.
const SEND_LIMIT: Duration = Duration::from_secs(10);
/// How long the gateway may take to complete the closing handshake.
const GOODBYE_LIMIT: Duration = Duration::from_secs(5);
/// The most frames that a gateway may send on one socket. An enrollment takes three, and each new code one
/// more.
const MESSAGES_MAX: u32 = 10_000;

/// An event that the socket reports to the enroll actor.
pub enum SocketEvent {
    /// The socket is open. The value is the gateway's time from its `Date` header, if it sent one.
    Connected(Option<SystemTime>),
    Message(Box<GatewayMessage>),
}

/// A client that trusts the pinned gateway and nothing else.
pub fn client(pin: &Pin) -> Result<awc::Client, PinError> {
    let tls = std::sync::Arc::new(pin.client_config()?);
    let connector =
        awc::Connector::new().timeout(CONNECT_TIMEOUT).handshake_timeout(CONNECT_TIMEOUT).rustls_0_23(tls);
    Ok(awc::Client::builder().connector(connector).timeout(CONNECT_TIMEOUT).disable_redirects().finish())
}

/// Derives the socket's bearer token from the node's WireGuard key. After a change of leader, it proves to
/// the new gateway that this is the machine on which an invite was spent.
pub fn credential(key: &PrivateKey) -> Zeroizing<String> {
    let hash = Sha256::new_with_prefix("orama enrollment socket 1").chain_update(key.expose());
    Zeroizing::new(orama_protocol::hex(&hash.finalize()))
}

/// Runs one WebSocket until it ends, and returns the reason. The caller hangs up by closing `outgoing`.
pub async fn run_socket(
    client: &awc::Client,
    (gateway_url, credential): (&str, &str),
    outgoing: &mut mpsc::Receiver<NodeMessage>,
    mut heard: impl FnMut(SocketEvent),
) -> String {
    let url = format!("{}{ENROLL_SOCKET_PATH}", gateway_url.trim_end_matches('/'));
    let connect = client.ws(&url).bearer_auth(credential).max_frame_size(ENROLL_FRAME_LIMIT_BYTES).connect();
    let (response, mut socket) = match connect.await {
        Ok(connected) => connected,
        Err(error) => return format!("gateway {gateway_url}: {}", describe(&error)),
    };
    let date = response.headers().get(DATE).and_then(|date| date.to_str().ok()?.parse::<HttpDate>().ok());
    heard(SocketEvent::Connected(date.map(SystemTime::from)));
    let mut ping = interval(PING_EVERY);
    ping.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last_heard = Instant::now();
    let mut budget = MESSAGES_MAX;
    loop {
        let answer = tokio::select! {
            frame = socket.next() => {
                last_heard = Instant::now();
                budget -= 1;
                match frame {
                    _ if budget == 0 => return "the gateway sent too many messages".into(),
                    None => return "the gateway closed the connection".into(),
                    Some(Err(error)) => return format!("the connection failed: {}", describe(&error)),
                    Some(Ok(Frame::Text(text))) => match parse(&text) {
                        Ok(message) => {
                            heard(SocketEvent::Message(Box::new(message)));
                            continue;
                        }
                        Err(why) => return why,
                    },
                    Some(Ok(Frame::Ping(payload))) => Message::Pong(payload),
                    Some(Ok(Frame::Pong(_))) => continue,
                    Some(Ok(Frame::Close(reason))) => return closed(reason),
                    Some(Ok(Frame::Binary(_) | Frame::Continuation(_))) => {
                        return "the gateway sent a frame that is not a complete text message".into();
                    }
                }
            }
            message = outgoing.recv() => match message {
                Some(message) => match encode(&message) {
                    Ok(text) => Message::Text(text.as_str().to_owned().into()),
                    Err(error) => return format!("encoding a message: {error}"),
                },
                None => {
                    hang_up(&mut socket).await;
                    return "hung up".into();
                }
            },
            _ = ping.tick() => {
                if last_heard.elapsed() > SILENCE_LIMIT {
                    return "the gateway timed out".into();
                }
                Message::Ping(Default::default())
            }
        };
        match tokio::time::timeout(SEND_LIMIT, socket.send(answer)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => return format!("the connection failed: {}", describe(&error)),
            Err(_) => return "the connection to the gateway is stalled".into(),
        }
    }
}

/// Sends a close frame and waits for the gateway to close too. If the connection were dropped right after the
/// last messages, the gateway could see the reset before it has read them, and lose them.
async fn hang_up<S, E>(socket: &mut S)
where
    S: futures_util::Sink<Message> + futures_util::Stream<Item = Result<Frame, E>> + Unpin,
{
    let goodbye = async {
        if socket.send(Message::Close(Some(CloseCode::Normal.into()))).await.is_ok() {
            // Discard frames until the stream ends. Stop at an error too: a failed stream repeats its error
            // without ever yielding, so the timeout could not end this loop.
            while let Some(Ok(_)) = socket.next().await {}
        }
    };
    let _ = tokio::time::timeout(GOODBYE_LIMIT, goodbye).await;
}

fn parse(text: &[u8]) -> Result<GatewayMessage, String> {
    // A serde_json error can quote the text, which may contain a secret, so only its position is reported.
    serde_json::from_slice(text).map_err(|error| {
        format!("the gateway sent a malformed message (line {}, column {})", error.line(), error.column())
    })
}

fn encode(message: &NodeMessage) -> Result<Zeroizing<String>, serde_json::Error> {
    serde_json::to_string(message).map(Zeroizing::new)
}

fn closed(reason: Option<awc::ws::CloseReason>) -> String {
    match reason.and_then(|reason| reason.description) {
        Some(text) => format!("the gateway closed the connection: {}", orama_keyshare::printable(&text)),
        None => "the gateway closed the connection".into(),
    }
}

#[cfg(test)]
#[path = "socket_tests.rs"]
mod tests;

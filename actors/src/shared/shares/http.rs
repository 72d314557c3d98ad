//! Sends one request to a guardian, and turns every way in which that can fail into a [`Failure`].

use actix_web::error::ParseError;
use awc::error::{ConnectError, JsonPayloadError, PayloadError, SendRequestError};
use awc::http::StatusCode;
use awc::http::header::RETRY_AFTER;
use awc::{ClientRequest, ClientResponse};
use orama_keyshare::collector::Failure;
use orama_protocol::errors::{ErrorCode, ErrorResponse};
use orama_protocol::guardian::HELD_DOWN;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The largest accepted response. A share envelope has under 300 bytes, so only a faulty guardian sends more.
const ANSWER_LIMIT_BYTES: usize = 16 * 1024;

type Response = ClientResponse;

pub(super) async fn send(request: ClientRequest) -> Result<Response, Failure> {
    request.force_close().send().await.map_err(|error| unsent(&error))
}

pub(super) async fn send_json(request: ClientRequest, body: &impl Serialize) -> Result<Response, Failure> {
    request.force_close().send_json(body).await.map_err(|error| unsent(&error))
}

pub(super) async fn answer<T: DeserializeOwned>(response: Response) -> Result<T, Failure> {
    answer_within(response, ANSWER_LIMIT_BYTES).await
}

pub(super) async fn answer_within<T: DeserializeOwned>(
    mut response: Response,
    limit: usize,
) -> Result<T, Failure> {
    if !response.status().is_success() {
        return Err(refused(&mut response).await);
    }
    response.json::<T>().limit(limit).await.map_err(|error| match error {
        JsonPayloadError::ContentType => Failure::Malformed("its answer is not JSON".into()),
        JsonPayloadError::Deserialize(error) => Failure::Malformed(format!("its answer: {error}")),
        JsonPayloadError::Payload(error) => unread(&error, limit),
    })
}

pub(super) async fn refused(response: &mut Response) -> Failure {
    let status = response.status();
    let seconds = response.headers().get(RETRY_AFTER).and_then(|after| after.to_str().ok()?.parse().ok());
    match response.json::<ErrorResponse>().limit(ANSWER_LIMIT_BYTES).await {
        Ok(body) => match (seconds, body.code(status.as_u16())) {
            (Some(seconds), ErrorCode::HeldDown) => {
                let text = body.error.strip_prefix(HELD_DOWN).unwrap_or(&body.error);
                Failure::HeldDown { seconds, text: text.to_owned() }
            }
            // A rate limit ends within a minute, and does not mean that the guardian or the share is bad.
            _ if status == StatusCode::TOO_MANY_REQUESTS => Failure::Unreachable(body.error),
            _ => Failure::Refused(body.error),
        },
        Err(_) if status == StatusCode::TOO_MANY_REQUESTS => Failure::Unreachable("status 429".into()),
        Err(_) => Failure::Refused(format!("status {}", status.as_u16())),
    }
}

fn unsent(error: &SendRequestError) -> Failure {
    match error {
        SendRequestError::Timeout | SendRequestError::Connect(ConnectError::Timeout) => Failure::TimedOut,
        SendRequestError::Connect(error) => Failure::Unreachable(error.to_string()),
        SendRequestError::Send(error) => Failure::Unreachable(error.to_string()),
        // Upstream's rate limiter closes a connection without reading it, which resets it.
        SendRequestError::Response(ParseError::Io(error)) => Failure::Unreachable(error.to_string()),
        SendRequestError::Response(error) if !matches!(error, ParseError::Incomplete) => {
            Failure::Malformed(error.to_string())
        }
        other => Failure::Unreachable(other.to_string()),
    }
}

fn unread(error: &PayloadError, limit: usize) -> Failure {
    match error {
        PayloadError::Overflow => Failure::Malformed(format!("its answer has more than {limit} bytes")),
        other => Failure::Malformed(format!("its answer ended early: {other}")),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

    use super::*;

    async fn failure_of(response: &str) -> Failure {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let request = awc::Client::new().get(format!("http://{}", listener.local_addr().unwrap()));
        let serve = async {
            let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
            while !lines.next_line().await.unwrap().unwrap().is_empty() {}
            lines.into_inner().write_all(response.as_bytes()).await.unwrap();
        };
        tokio::join!(send(request), serve).0.map(drop).unwrap_err()
    }

    #[actix_rt::test]
    async fn a_guardian_that_stops_inside_the_head_of_its_response_is_only_unreachable() {
        for cut in ["", "HTTP/1.1 2", "HTTP/1.1 200 OK\r\ncontent-"] {
            assert!(matches!(failure_of(cut).await, Failure::Unreachable(_)), "{cut}");
        }
        assert!(matches!(failure_of("not HTTP\r\n\r\n").await, Failure::Malformed(_)));
    }
}

//! Reading bodies and query strings, bounded and with errors that name the field.

use std::future::{Ready, ready};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use actix_web::dev::Payload;
use actix_web::{FromRequest, HttpRequest, web};
use futures_util::StreamExt;
use orama_protocol::errors::ErrorCode;
use serde::de::DeserializeOwned;

use super::ApiError;

/// Longest body. Anybody may send one with an enrollment, as the invite may be in it; the longest that is meant has 2 KiB.
const BODY_LIMIT_BYTES: usize = 16 * 1024;
/// How long it may take.
const BODY_LIMIT: Duration = Duration::from_secs(10);

pub async fn body(payload: web::Payload) -> Result<web::Bytes, ApiError> {
    body_of_at_most(BODY_LIMIT_BYTES, payload).await
}

pub async fn body_of_at_most(limit_bytes: usize, payload: web::Payload) -> Result<web::Bytes, ApiError> {
    body_within(BODY_LIMIT, limit_bytes, payload).await
}

pub async fn body_within(
    limit: Duration,
    limit_bytes: usize,
    payload: web::Payload,
) -> Result<web::Bytes, ApiError> {
    let late = || {
        let message = format!("the body took longer than {} s", limit.as_secs());
        ApiError::coded(ErrorCode::RequestTimeout, message)
    };
    tokio::time::timeout(limit, read(limit_bytes, payload)).await.map_err(|_| late())?
}

async fn read(limit_bytes: usize, mut payload: web::Payload) -> Result<web::Bytes, ApiError> {
    let mut body = web::BytesMut::new();
    while let Some(chunk) = payload.next().await {
        let chunk =
            chunk.map_err(|error| ApiError::bad_request(format!("the body is truncated: {error}")))?;
        if body.len() + chunk.len() > limit_bytes {
            let message = format!("the body is larger than {limit_bytes} bytes");
            return Err(ApiError::coded(ErrorCode::TooLarge, message));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body.freeze())
}

pub fn json<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    // serde would take the fields from an array, too, where the audit log does not see them.
    if body.trim_ascii_start().starts_with(b"[") {
        return Err(ApiError::bad_request("cannot parse the body: expected an object"));
    }
    serde_json::from_slice(body)
        .map_err(|error| ApiError::bad_request(format!("cannot parse the body: {error}")))
}

pub fn query<T: DeserializeOwned>(request: &HttpRequest) -> Result<T, ApiError> {
    web::Query::<T>::from_query(request.query_string())
        .map(web::Query::into_inner)
        .map_err(|error| ApiError::bad_request(format!("cannot parse the query string: {error}")))
}

/// The address of the connection. Forwarding headers are not believed: nothing trusted stands in front.
pub fn peer(request: &HttpRequest) -> IpAddr {
    request.peer_addr().map_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED), |address| address.ip())
}

pub fn bearer(request: &HttpRequest) -> Option<orama_protocol::Redacted> {
    crate::token::bearer(request.headers().get(actix_web::http::header::AUTHORIZATION)?.to_str().ok()?)
}

/// A controller, for code that has only the request.
pub fn data<T: 'static>(request: &HttpRequest) -> Result<&web::Data<T>, ApiError> {
    request.app_data().ok_or_else(|| {
        ApiError::internal(&std::io::Error::other(format!("{} is not wired", std::any::type_name::<T>())))
    })
}

/// For handlers whose path takes no query string: one that is there would be ignored, and its sender would not know.
pub struct NoQuery;

impl FromRequest for NoQuery {
    type Error = ApiError;
    type Future = Ready<Result<Self, ApiError>>;

    fn from_request(request: &HttpRequest, _: &mut Payload) -> Self::Future {
        if request.query_string().is_empty() {
            return ready(Ok(Self));
        }
        ready(Err(ApiError::bad_request("this path takes no query string")))
    }
}

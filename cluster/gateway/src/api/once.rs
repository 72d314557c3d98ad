//! `Idempotency-Key`, for the requests that create or remove something. Sent again after a change of leader, they would
//! otherwise make a second invite, or find their own work and answer 404 or 409. All others can simply be repeated.

use std::sync::Arc;

use actix_web::http::header::AUTHORIZATION;
use actix_web::{HttpRequest, web};
use orama_protocol::Redacted;
use orama_protocol::retry::{KEY_BYTES, KEY_HEADER};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest as _, Sha256};

use super::{ApiError, request};
use crate::clock::now;
use crate::registry::{Blocking as _, Registry};
use crate::token;

/// What all attempts at one request share. A request without a key shares nothing.
pub struct Once {
    /// Applies each write once.
    pub registry: Arc<Registry>,
    /// For a request that creates a credential. It is derived from the caller's, so the registry does not reveal it.
    pub token: Redacted,
    /// Of the first attempt, in seconds since the epoch.
    pub time: i64,
}

impl Once {
    /// With the request's JSON body.
    pub async fn read<T: DeserializeOwned>(
        request: &HttpRequest,
        payload: web::Payload,
    ) -> Result<(Self, T), ApiError> {
        let body = request::body(payload).await?;
        let parsed = request::json(&body)?;
        Ok((Self::of(request, &body).await?, parsed))
    }

    pub async fn of(request: &HttpRequest, body: &[u8]) -> Result<Self, ApiError> {
        let registry = request::data::<Registry>(request)?;
        let random = token::generate().map_err(|error| ApiError::internal(&error))?;
        let Some(hash) = identity(request, body)? else {
            return Ok(Self { registry: Arc::clone(registry), token: random, time: now() });
        };
        let (salt, time) = of_first_attempt(request, body, (random.expose().to_owned(), now())).await?;
        let token = Redacted::new(token::hex(&hash.chain_update("token").chain_update(&salt).finalize()));
        Ok(Self { registry: Arc::new(registry.for_request(&salt)), token, time })
    }
}

/// Returns the value that the first attempt at this request passed. There is one for each request, and it is no secret.
pub async fn of_first_attempt<T: Serialize + DeserializeOwned>(
    request: &HttpRequest,
    body: &[u8],
    value: T,
) -> Result<T, ApiError> {
    let Some(hash) = identity(request, body)? else { return Ok(value) };
    let id = token::hex(&hash.chain_update("id").finalize()[..16]);
    let (registry, text) = (request::data::<Registry>(request)?, serde_json::json!(value).to_string());
    let first = registry.store(move |registry| registry.first_offered(&id, &text)).await?;
    serde_json::from_str(&first).map_err(|error| ApiError::internal(&error))
}

/// The same key with another credential, path or body is another request.
fn identity(request: &HttpRequest, body: &[u8]) -> Result<Option<Sha256>, ApiError> {
    let header = |name: &str| request.headers().get(name).map(|value| value.as_bytes());
    let Some(key) = header(KEY_HEADER) else { return Ok(None) };
    if !KEY_BYTES.contains(&key.len()) {
        let (shortest, longest) = KEY_BYTES.into_inner();
        let message = format!("Idempotency-Key is not {shortest} to {longest} bytes long: use a random UUID");
        return Err(ApiError::bad_request(message));
    }
    let parts = [key, header(AUTHORIZATION.as_str()).unwrap_or_default(), request.path().as_bytes(), body];
    Ok(Some(parts.iter().fold(Sha256::new(), |hash, part| hash.chain_update(Sha256::digest(part)))))
}

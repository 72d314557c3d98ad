//! Rotating the cluster secret: what it would change, beginning it, and how far it is.

use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::BODY_LIMIT_BYTES;
use orama_protocol::errors::ErrorCode;
use schemars::JsonSchema;
use serde::Deserialize;

use super::{ApiError, request};
use crate::clients::agents::Agents;
use crate::controllers::rotation::{BeginError, Rotations};
use crate::node::well_formed_public_key;
use crate::registry::Blocking as _;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StateQuery {
    /// A WireGuard public key, to which each node proves the key that its grant is sealed to.
    challenge: Option<String>,
}

pub async fn show(
    asked: HttpRequest,
    rotations: web::Data<Rotations>,
    agents: web::Data<Agents>,
) -> Result<HttpResponse, ApiError> {
    let StateQuery { challenge } = request::query(&asked)?;
    if challenge.as_deref().is_some_and(|key| !well_formed_public_key(key)) {
        return Err(ApiError::bad_request("challenge: expected the base64 of 32 bytes"));
    }
    let challenge = challenge.map(|key| key.replace('+', "%2B"));
    Ok(HttpResponse::Ok().json(rotations.state(&agents, challenge.as_deref()).await?))
}

pub async fn begin(
    _: request::NoQuery,
    rotations: web::Data<Rotations>,
    agents: web::Data<Agents>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let request = request::json(&request::body_of_at_most(BODY_LIMIT_BYTES, payload).await?)?;
    rotations.blocking(move |rotations| rotations.begin(request)).await?;
    Ok(HttpResponse::Ok().json(rotations.state(&agents, None).await?))
}

impl From<BeginError> for ApiError {
    fn from(error: BeginError) -> Self {
        let code = match &error {
            BeginError::Obstacle(_) => Some(ErrorCode::Conflict),
            BeginError::Invalid(_) => None,
            BeginError::Refused(refusal) => ErrorCode::of_statement(refusal.status()),
            BeginError::Store(error) => return Self::of_store(error),
        };
        Self::coded(code.unwrap_or(ErrorCode::BadRequest), orama_failure::chain(&error))
    }
}

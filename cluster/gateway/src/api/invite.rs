//! Invites: making, listing and withdrawing them.

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, web};
use orama_protocol::gateway::{InviteList, InviteRequest, InviteResponse, WithdrawnInvite};

use super::{ApiError, request};
use crate::clock::{now, rfc3339};
use crate::registry::invite::{LIFETIME_SECONDS, Unusable};
use crate::registry::{Blocking as _, Registry};
use crate::token;

const CREATED_BY_LIMIT_CHARS: usize = 64;

pub async fn create(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let asked: InviteRequest = request::json(&request::body(payload).await?)?;
    if !LIFETIME_SECONDS.contains(&asked.expiry_seconds) {
        let (shortest, longest) = (LIFETIME_SECONDS.start(), LIFETIME_SECONDS.end());
        let message = format!("expiry_seconds {} is not {shortest} to {longest}", asked.expiry_seconds);
        return Err(ApiError::bad_request(message));
    }
    if asked.created_by.chars().count() > CREATED_BY_LIMIT_CHARS
        || asked.created_by.chars().any(char::is_control)
    {
        let message =
            format!("created_by is longer than {CREATED_BY_LIMIT_CHARS} characters or not printable");
        return Err(ApiError::bad_request(message));
    }
    super::backup::refuse_while_behind(&registry).await?;
    let token = token::generate().map_err(|error| ApiError::internal(&error))?;
    let digest = token::digest(&token);
    let now = now();
    let expires_at = now.saturating_add_unsigned(asked.expiry_seconds);
    registry.store(move |registry| registry.add_invite(&digest, &asked.created_by, expires_at, now)).await?;
    Ok(HttpResponse::Ok().json(InviteResponse { token, expires: rfc3339(expires_at) }))
}

pub async fn list(_: request::NoQuery, registry: web::Data<Registry>) -> Result<HttpResponse, ApiError> {
    let invites = registry.store(|registry| registry.open_invites(now())).await?;
    Ok(HttpResponse::Ok().json(InviteList { invites }))
}

pub async fn withdraw(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let WithdrawnInvite { id } = request::json(&request::body(payload).await?)?;
    let asked = id.clone();
    registry.store(move |registry| registry.withdraw_invite(&asked, now())).await?.map_err(|why| {
        let status = if why == Unusable::Unknown { StatusCode::NOT_FOUND } else { StatusCode::CONFLICT };
        ApiError::new(status, why.to_string())
    })?;
    tracing::info!(id, "an invite was withdrawn");
    Ok(HttpResponse::Ok().json(WithdrawnInvite { id }))
}

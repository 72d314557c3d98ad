//! Invites: making, listing and withdrawing them.

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, web};
use orama_protocol::gateway::{InviteList, InviteRequest, InviteResponse, WithdrawnInvite};

use super::{ApiError, request, store};
use crate::invite::{LIFETIME_SECONDS, Unusable};
use crate::state::{State, now, rfc3339};
use crate::token;

const CREATED_BY_LIMIT_CHARS: usize = 64;

pub async fn create(
    _: request::NoQuery,
    state: web::Data<State>,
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
    super::backup::refuse_while_behind(&state).await?;
    let token = token::generate().map_err(|error| ApiError::internal(&error))?;
    let digest = token::digest(&token);
    let now = now();
    let expires_at = now.saturating_add_unsigned(asked.expiry_seconds);
    store(&state, move |state| state.registry.add_invite(&digest, &asked.created_by, expires_at, now))
        .await?;
    Ok(HttpResponse::Ok().json(InviteResponse { token, expires: rfc3339(expires_at) }))
}

pub async fn list(_: request::NoQuery, state: web::Data<State>) -> Result<HttpResponse, ApiError> {
    let invites = store(&state, |state| state.registry.open_invites(now())).await?;
    Ok(HttpResponse::Ok().json(InviteList { invites }))
}

pub async fn withdraw(
    _: request::NoQuery,
    state: web::Data<State>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let WithdrawnInvite { id } = request::json(&request::body(payload).await?)?;
    let asked = id.clone();
    store(&state, move |state| state.registry.withdraw_invite(&asked, now())).await?.map_err(|why| {
        let status = if why == Unusable::Unknown { StatusCode::NOT_FOUND } else { StatusCode::CONFLICT };
        ApiError::new(status, why.to_string())
    })?;
    tracing::info!(id, "an invite was withdrawn");
    Ok(HttpResponse::Ok().json(WithdrawnInvite { id }))
}

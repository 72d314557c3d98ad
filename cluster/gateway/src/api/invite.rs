//! Invites: making, listing and withdrawing them, and the recovery files that signed ones leave at the gateway.

use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::{InviteList, InviteRequest, InviteResponse, WithdrawnInvite};
use orama_protocol::invite::{
    ExportedRecovery, RECOVERY_FILES_MAX, SEALED_KEY_LIMIT_CHARS, SealedRecoveries, SignedInviteRequest,
};
use orama_wallet::invite::SignedInvite;

use super::enroll::refuse;
use super::once::Once;
use super::{ApiError, request};
use crate::clock::{now, rfc3339};
use crate::controllers::certificates::Identity;
use crate::controllers::enrollment::{AttemptError, Enrollment};
use crate::registry::invite::{LIFETIME_SECONDS, Unusable};
use crate::registry::{Blocking as _, Registry};
use crate::token;

const CREATED_BY_LIMIT_CHARS: usize = 64;
/// How far the clock of whoever signs an invite may be ahead, seconds.
const CLOCK_SLACK_SECONDS: u64 = 3600;

pub async fn create(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let (once, asked) = Once::read::<InviteRequest>(&request, payload).await?;
    if !LIFETIME_SECONDS.contains(&asked.expiry_seconds) {
        let (shortest, longest) = (LIFETIME_SECONDS.start(), LIFETIME_SECONDS.end());
        let message = format!("expiry_seconds {} is not {shortest} to {longest}", asked.expiry_seconds);
        return Err(ApiError::bad_request(message));
    }
    check_creator(&asked.created_by)?;
    super::backup::refuse_while_behind(&registry).await?;
    let (token, now) = (once.token, once.time);
    let digest = token::digest(&token);
    let expires_at = now.saturating_add_unsigned(asked.expiry_seconds);
    once.registry
        .store(move |registry| registry.add_invite(&digest, &asked.created_by, expires_at, now))
        .await?;
    Ok(HttpResponse::Ok().json(InviteResponse { token, expires: rfc3339(expires_at) }))
}

fn check_creator(name: &str) -> Result<(), ApiError> {
    if name.chars().count() > CREATED_BY_LIMIT_CHARS || name.chars().any(char::is_control) {
        let message =
            format!("created_by is longer than {CREATED_BY_LIMIT_CHARS} characters or not printable");
        return Err(ApiError::bad_request(message));
    }
    Ok(())
}

pub async fn terms(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    enrollment: web::Data<Enrollment>,
    identity: web::Data<Identity>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    request::json::<serde_json::Map<_, _>>(&request::body(payload).await?)?;
    super::backup::refuse_while_behind(&registry).await?;
    let certificate = identity.pem.clone();
    let terms = enrollment.blocking(move |enrollment| enrollment.invite_terms(certificate)).await;
    // After a 409 the CLI falls back to a plain token, which can still get a used address. After a 503 it fails.
    Ok(HttpResponse::Ok().json(terms.map_err(|error| match error {
        AttemptError::Exhausted(_) => ApiError::coded(ErrorCode::Conflict, error.to_string()),
        error => refuse(&error),
    })?))
}

pub async fn create_signed(
    _: request::NoQuery,
    enrollment: web::Data<Enrollment>,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let (once, asked) = Once::read::<SignedInviteRequest>(&request, payload).await?;
    check_creator(&asked.created_by)?;
    let signed = asked.invite.parse::<SignedInvite>();
    let signed = signed.map_err(|error| ApiError::bad_request(format!("cannot read the invite: {error}")))?;
    let sealed = &asked.sealed_operator_key;
    if !(1..=SEALED_KEY_LIMIT_CHARS).contains(&sealed.len()) || !sealed.bytes().all(|b| b.is_ascii_hexdigit())
    {
        let message = format!("sealed_operator_key is not 1 to {SEALED_KEY_LIMIT_CHARS} hex digits");
        return Err(ApiError::bad_request(message));
    }
    let (until, now) = (signed.invite().valid_until, now());
    let left = until.unix_seconds().saturating_sub(now.cast_unsigned());
    if !(1..=LIFETIME_SECONDS.end() + CLOCK_SLACK_SECONDS).contains(&left) {
        return Err(ApiError::bad_request(format!(
            "the invite is valid until {until}, which is not within 30 days after the gateway's time {}: check the clock",
            rfc3339(now)
        )));
    }
    let token = enrollment
        .blocking(move |enrollment| enrollment.store_signed_invite(&signed, asked, once.token))
        .await;
    let token = token.map_err(|error| refuse(&error))?;
    Ok(HttpResponse::Ok().json(InviteResponse { token, expires: until.to_string() }))
}

pub async fn recoveries(
    _: request::NoQuery,
    registry: web::Data<Registry>,
) -> Result<HttpResponse, ApiError> {
    let mut files = registry.store(Registry::recoveries).await?;
    files.truncate(RECOVERY_FILES_MAX);
    Ok(HttpResponse::Ok().json(SealedRecoveries { files }))
}

pub async fn exported(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let exported: ExportedRecovery = request::json(&request::body(payload).await?)?;
    let public_key = exported.public_key.clone();
    registry.store(move |registry| registry.remove_recovery(&public_key)).await?;
    Ok(HttpResponse::Ok().json(exported))
}

pub async fn list(_: request::NoQuery, registry: web::Data<Registry>) -> Result<HttpResponse, ApiError> {
    let invites = registry.store(|registry| registry.open_invites(now())).await?;
    Ok(HttpResponse::Ok().json(InviteList { invites }))
}

pub async fn withdraw(
    _: request::NoQuery,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let (once, WithdrawnInvite { id }) = Once::read(&request, payload).await?;
    let asked = id.clone();
    once.registry.store(move |registry| registry.withdraw_invite(&asked, now())).await?.map_err(|why| {
        let code = if why == Unusable::Unknown { ErrorCode::UnknownInvite } else { ErrorCode::Conflict };
        ApiError::coded(code, why.to_string())
    })?;
    tracing::info!(id, "an invite was withdrawn");
    Ok(HttpResponse::Ok().json(WithdrawnInvite { id }))
}

//! A backup is fetched, or put back.

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, web};
use orama_protocol::BODY_LIMIT_BYTES;
use orama_protocol::agent::CommandResponse;
use orama_protocol::backup::{BackupRequest, Dump};

use super::{ApiError, request, store};
use crate::backup;
use crate::registry::RestoreError;
use crate::state::State;

pub async fn take(
    _: request::NoQuery,
    state: web::Data<State>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let BackupRequest { before_update } = request::json(&request::body(payload).await?)?;
    let backup = if before_update {
        let kept = store(&state, |state| state.registry.update_backup()).await?;
        kept.map(|(_, backup)| backup).ok_or("there is no backup from before an update")
    } else {
        store(&state, backup::make).await?.ok_or("this gateway knows no owner to seal a backup to: put the public key that `orama wallet` prints into its [owner] section")
    };
    Ok(HttpResponse::Ok().json(backup.map_err(|why| ApiError::new(StatusCode::CONFLICT, why))?))
}

pub async fn restore(
    _: request::NoQuery,
    state: web::Data<State>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let dump: Dump = request::json(&request::body_of_at_most(BODY_LIMIT_BYTES, payload).await?)?;
    let restored = store(&state, move |state| {
        let is_ours = dump.certificate == backup::certificate(state);
        Ok(if is_ours { state.registry.restore(&dump) } else { Err(RestoreError::Foreign) })
    });
    restored.await?.map_err(|error| match error {
        RestoreError::Store(error) => ApiError::of_store(&error),
        RestoreError::InUse | RestoreError::Foreign => ApiError::new(StatusCode::CONFLICT, error.to_string()),
    })?;
    state.membership.notify_one();
    Ok(HttpResponse::Ok().json(CommandResponse { status: "restored".into() }))
}

pub async fn resume(
    _: request::NoQuery,
    state: web::Data<State>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    request::json::<serde_json::Map<_, _>>(&request::body(payload).await?)?;
    store(&state, |state| state.registry.set_restored(None)).await?;
    state.membership.notify_one();
    Ok(HttpResponse::Ok().json(CommandResponse { status: "resumed".into() }))
}

/// For orders that need to know every member: an address that looks free may be taken, a guardian that looks idle needed.
pub async fn refuse_while_behind(state: &std::sync::Arc<State>) -> Result<(), ApiError> {
    let Some(why) = store(state, |state| state.registry.restored()).await? else { return Ok(()) };
    Err(ApiError::new(
        StatusCode::CONFLICT,
        format!("the restored registry may be out of date: {why}; see `orama status`"),
    ))
}

//! Backup and restore of the registry alone, and the hold after one. `jobs` adds the data of services.

mod jobs;

use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::agent::CommandResponse;
use orama_protocol::backup::{BackupRequest, DUMP_LIMIT_BYTES, Dump, RESTORED_BEFORE};
use orama_protocol::errors::ErrorCode;

pub use self::jobs::{PartQuery, begin, cancel, create, list, relay, stage, status, switch};
use super::once::Once;
use super::{ApiError, request};
use crate::clients::sql::SqlError;
use crate::controllers::backup::Backups;
use crate::registry::{Blocking as _, Registry, RestoreError};

pub async fn take(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    backups: web::Data<Backups>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let BackupRequest { before_update } = request::json(&request::body(payload).await?)?;
    let backup = if before_update {
        let kept = registry.store(|registry| registry.update_backup()).await?;
        kept.map(|(_, backup)| backup).ok_or("there is no backup from before an update")
    } else {
        backups.store(Backups::make).await?.ok_or("cannot encrypt a backup: this gateway knows no owner; put the public key that `orama wallet` prints into its [owner] section")
    };
    Ok(HttpResponse::Ok().json(backup.map_err(|why| ApiError::coded(ErrorCode::Conflict, why))?))
}

pub async fn restore(
    _: request::NoQuery,
    backups: web::Data<Backups>,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let body = request::body_of_at_most(DUMP_LIMIT_BYTES as usize, payload).await?;
    let dump: Dump = request::json(&body)?;
    let once = Once::of(&request, &body).await?;
    let restore = move |backups: &Backups| {
        let conflict = match backups.restore(&once.registry.limited(), &dump) {
            Ok(()) => return Ok(()),
            Err(RestoreError::Store(SqlError::Failed(why) | SqlError::Constraint(why))) => {
                format!("cannot restore: {why}")
            }
            Err(RestoreError::Store(error)) => return Err(error.into()),
            Err(error @ RestoreError::InUse) if backups.has_restored(&dump)? => {
                return Err(ApiError::coded(
                    ErrorCode::AlreadyRestored,
                    format!("{error}; {RESTORED_BEFORE}"),
                ));
            }
            Err(error @ (RestoreError::InUse | RestoreError::Foreign)) => error.to_string(),
        };
        Err(ApiError::coded(ErrorCode::Conflict, conflict))
    };
    backups.blocking(restore).await?;
    Ok(HttpResponse::Ok().json(CommandResponse { status: "restored".into() }))
}

pub async fn resume(
    _: request::NoQuery,
    backups: web::Data<Backups>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    request::json::<serde_json::Map<_, _>>(&request::body(payload).await?)?;
    backups.store(Backups::resume).await?;

    Ok(HttpResponse::Ok().json(CommandResponse { status: "resumed".into() }))
}

/// For orders that need to know every member: an address that looks free may be taken, a guardian that looks idle needed.
pub async fn refuse_while_behind(registry: &web::Data<Registry>) -> Result<(), ApiError> {
    let Some(why) = registry.store(|registry| registry.restored()).await? else { return Ok(()) };
    Err(ApiError::coded(
        ErrorCode::RegistryRestored,
        format!("the restored registry may be out of date: {why}; see `orama status`"),
    ))
}

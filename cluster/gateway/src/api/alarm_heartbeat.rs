//! Setting, showing and removing the heartbeat URL. No answer contains more of it than its host.

use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::alarms::{HeartbeatStatus, NewHeartbeat};
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::AlarmForm;

use super::alarm_targets::host;
use super::once::Once;
use super::{ApiError, request};
use crate::controllers::notifier::Notifier;
use crate::registry::{Blocking as _, Registry};

pub async fn set(
    _: request::NoQuery,
    notifier: web::Data<Notifier>,
    registry: web::Data<Registry>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let NewHeartbeat { url } = request::json(&request::body(payload).await?)?;
    let host = host(AlarmForm::Json, url.expose()).map_err(ApiError::bad_request)?;
    registry.store(move |registry| registry.set_heartbeat_url(&url)).await?;
    notifier.restart_heartbeat();
    Ok(HttpResponse::Ok().json(HeartbeatStatus { host: Some(host), ..HeartbeatStatus::default() }))
}

pub async fn show(
    _: request::NoQuery,
    notifier: web::Data<Notifier>,
    registry: web::Data<Registry>,
) -> Result<HttpResponse, ApiError> {
    let status = registry.store(|registry| registry.heartbeat_url()).await?.map(|url| HeartbeatStatus {
        host: Some(host(AlarmForm::Json, url.expose()).unwrap_or_default()),
        ..notifier.heartbeat_status()
    });
    Ok(HttpResponse::Ok().json(status.unwrap_or_default()))
}

pub async fn remove(
    _: request::NoQuery,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let (once, _) = Once::read::<serde_json::Map<_, _>>(&request, payload).await?;
    if !once.registry.store(|registry| registry.remove_heartbeat_url()).await? {
        return Err(ApiError::coded(ErrorCode::NotFound, "no heartbeat URL is set"));
    }
    Ok(HttpResponse::Ok().json(HeartbeatStatus::default()))
}

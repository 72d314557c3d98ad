//! Adding, listing, testing and removing alarm targets.

use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::{AlarmForm, AlarmTest, NamedTarget, NewTarget, ShownTarget, TargetList};
use ureq::http::Uri;

use super::once::Once;
use super::operator::check_name;
use super::{ApiError, request};
use crate::clients::mail::Mail;
use crate::controllers::notifier::{self, Message, Notifier};
use crate::registry::{AlarmTarget, Blocking as _, Registry};

const URL_LIMIT_CHARS: usize = 1024;

pub async fn put(
    _: request::NoQuery,
    notifier: web::Data<Notifier>,
    registry: web::Data<Registry>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let NewTarget { name, form, url } = request::json(&request::body(payload).await?)?;
    check_name(&name)?;
    // The text itself may be a secret, and is not repeated.
    let host = host(form, url.expose()).map_err(ApiError::bad_request)?;
    let target = AlarmTarget { name: name.clone(), form, url };
    if !registry.store(move |registry| registry.put_alarm_target(&target)).await? {
        return Err(ApiError::coded(ErrorCode::Conflict, "there are ten alarm targets already: remove one"));
    }
    notifier.wake();
    Ok(HttpResponse::Ok().json(ShownTarget { name, form, host }))
}

pub async fn list(_: request::NoQuery, registry: web::Data<Registry>) -> Result<HttpResponse, ApiError> {
    let targets = registry.store(|registry| registry.alarm_targets()).await?;
    let shown = |target: AlarmTarget| ShownTarget {
        host: host(target.form, target.url.expose()).unwrap_or_default(),
        name: target.name,
        form: target.form,
    };
    Ok(HttpResponse::Ok().json(TargetList { targets: targets.into_iter().map(shown).collect() }))
}

pub async fn remove(
    _: request::NoQuery,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let (once, NamedTarget { name }) = Once::read(&request, payload).await?;
    let asked = name.clone();
    if !once.registry.store(move |registry| registry.remove_alarm_target(&asked)).await? {
        return Err(ApiError::coded(
            ErrorCode::UnknownAlarmTarget,
            "there is no alarm target with this name",
        ));
    }
    Ok(HttpResponse::Ok().json(NamedTarget { name }))
}

pub async fn test(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    request::json::<serde_json::Map<_, _>>(&request::body(payload).await?)?;
    let (targets, cluster) =
        registry.store(|registry| Ok((registry.alarm_targets()?, registry.cluster()?))).await?;
    let sent =
        targets.into_iter().map(|target| notifier::send(target, Message::test().about(cluster.clone())));
    let answers = futures_util::future::join_all(sent).await;
    Ok(HttpResponse::Ok().json(AlarmTest { answers }))
}

pub async fn acknowledge(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    request::json::<serde_json::Map<_, _>>(&request::body(payload).await?)?;
    registry.store(|registry| registry.acknowledge_troubles()).await?;
    Ok(HttpResponse::Ok().json(serde_json::json!({ "status": "acknowledged" })))
}

pub(super) fn host(form: AlarmForm, url: &str) -> Result<String, String> {
    if url.len() > URL_LIMIT_CHARS {
        return Err(format!("url has more than {URL_LIMIT_CHARS} characters"));
    }
    if form == AlarmForm::Mail {
        return Ok(Mail::parse(url)?.host);
    }
    let uri = url.parse::<Uri>().ok().filter(|uri| matches!(uri.scheme_str(), Some("https" | "http")));
    let host = uri.as_ref().and_then(Uri::host).filter(|host| !host.is_empty());
    Ok(host.ok_or("url is not an https:// or http:// address")?.into())
}

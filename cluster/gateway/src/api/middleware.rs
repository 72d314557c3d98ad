//! What runs around the handlers: the key and role check with its audit entry, and the request counters.

use std::time::Instant;

use actix_web::body::{BoxBody, MessageBody};
use actix_web::dev::{ServiceRequest, ServiceResponse};
use actix_web::http::Method;
use actix_web::middleware::Next;
use actix_web::{Error, HttpMessage as _, web};
use orama_protocol::backup::RESTORE_PATH;

use super::access::{self, Access};
use super::audit;
use super::routes::{PUBLIC_ROUTES, Route};
use crate::controllers::counters::{Counter, Counters};

/// Middleware of the operators' routes, each of which knows its `path`. A stranger's body is never read.
pub async fn require_key(
    path: &'static str,
    mut request: ServiceRequest,
    next: Next<impl MessageBody>,
) -> Result<ServiceResponse<impl MessageBody>, actix_web::Error> {
    let operator = access::identify(request.request(), access::bearer(request.request())).await?;
    let is_asked = |route: &&Route| route.method == request.method().as_str() && route.path == path;
    // No row: the method is wrong, which any operator may hear.
    let Some(Access::Key(needed)) = PUBLIC_ROUTES.iter().find(is_asked).map(|route| route.access) else {
        return next.call(request).await;
    };
    request.extensions_mut().insert(operator.clone());
    if request.method() == Method::GET {
        access::permit(&operator, needed)?;
        return next.call(request).await;
    }
    // A whole registry is too long to be read here, and says nothing that belongs in the log.
    let mut body = web::Bytes::new();
    if path != RESTORE_PATH {
        body = super::request::body(request.extract::<web::Payload>().await?).await?;
        request.set_payload(body.clone().into());
    }
    let what = audit::summary(&audit::target(path, request.query_string()), &body);
    let order = access::admit(request.request(), &operator, needed, what).await?;
    let answer = next.call(request).await?;
    order.end(answer.status(), answer.response().error().map(ToString::to_string)).await;
    Ok(answer)
}

/// Counts requests and their duration, by route.
pub async fn count(
    counters: web::Data<Counters>,
    request: ServiceRequest,
    next: Next<BoxBody>,
) -> Result<ServiceResponse<BoxBody>, Error> {
    let path =
        PUBLIC_ROUTES.iter().map(|route| route.path).find(|path| *path == request.path()).unwrap_or("other");
    let began = Instant::now();
    let answer = next.call(request).await;
    let status =
        answer.as_ref().map_or_else(|error| error.as_response_error().status_code(), ServiceResponse::status);
    counters.add(Counter::Requests, format!("path=\"{path}\",status=\"{}\"", status.as_u16()), 1.0);
    counters.add(Counter::Seconds, format!("path=\"{path}\""), began.elapsed().as_secs_f64());
    answer
}

//! Requests that are served without the registry. They go through their usual handlers, authentication and audit, but with
//! the standby's copy and journal. Only what shows or restores service is allowed; the rest is answered with 503.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix_web::body::BoxBody;
use actix_web::dev::{Extensions, ResponseHead, ServiceRequest, ServiceResponse};
use actix_web::error::InternalError;
use actix_web::http::header::{HeaderName, HeaderValue};
use actix_web::http::{ConnectionType, Method, StatusCode};
use actix_web::middleware::Next;
use actix_web::{Error, HttpMessage as _, HttpRequest, web};
use orama_protocol::agent::{Action, CommandRequest};
use orama_protocol::cluster::CLUSTER_NAME_PATH;
use orama_protocol::diagnosis::NODE_DIAGNOSIS_PATH;
use orama_protocol::gateway::{CLUSTER_PATH, DEGRADED_HEADER};
use orama_protocol::invite::RECOVERY_FILES_PATH;
use orama_protocol::logs::NODE_SEARCH_PATH;
use orama_protocol::replicas::NODE_REPLICAS_PATH;
use serde_json::{Value, json};

use super::{ApiError, request};
use crate::clients::agents::Reply;
use crate::clients::sql::SqlError;
use crate::clock::now;
use crate::controllers::operators::Operators;
use crate::controllers::standby::{self, Standby, TRUSTED_DAYS};
use crate::registry::{Blocking as _, Operator, Registry};

const READS: &[&str] = &[
    "/v1/fleet/report",
    "/v1/fleet/metrics",
    "/v1/node/status",
    "/v1/node/logs",
    "/v1/node/metrics",
    "/v1/node/refusals",
    NODE_SEARCH_PATH,
    NODE_DIAGNOSIS_PATH,
    NODE_REPLICAS_PATH,
    // The locked node that needs one may be what the quorum lacks.
    RECOVERY_FILES_PATH,
    CLUSTER_PATH,
    CLUSTER_NAME_PATH,
    orama_protocol::owner::OWNER_PATH,
    "/v1/openapi.json",
    "/",
    "/page/style.css",
    "/page/script.js",
];
const READS_BELOW: &[&str] = &["/page/node/", "/page/statement/"];
/// Of commands, see [`permit_command`].
const WRITES: &[&str] = &["/v1/node/command", "/page/sign-in", "/page/sign-out"];
/// How long the leader lets a read wait for the registry: longer than most elections.
const READ_PATIENCE: Duration = Duration::from_secs(4);

/// Application data of a gateway that keeps a standby.
pub struct Fallback {
    pub standby: Arc<Standby>,
    /// On the leader: the standby's controllers. Elsewhere they are the application's own.
    pub replacements: Option<Rc<Extensions>>,
}

/// Marks a request.
#[derive(Clone)]
struct Degraded(Arc<Standby>);

fn standby_of(request: &HttpRequest) -> Option<Arc<Standby>> {
    request.extensions().get::<Degraded>().map(|Degraded(standby)| Arc::clone(standby))
}

/// Why this request is served without the registry, if it is.
pub fn reason(request: &HttpRequest) -> Option<&'static str> {
    standby_of(request).map(|standby| standby.reason())
}

/// Middleware around all routes.
pub async fn dispatch(
    mut request: ServiceRequest,
    next: Next<BoxBody>,
) -> Result<ServiceResponse<BoxBody>, Error> {
    let Some(fallback) = request.app_data::<web::Data<Fallback>>().cloned() else {
        return next.call(request).await;
    };
    let (standby, path) = (&fallback.standby, request.path());
    let is_allowed = match *request.method() {
        Method::GET => READS.contains(&path) || READS_BELOW.iter().any(|start| path.starts_with(start)),
        Method::POST => WRITES.contains(&path),
        _ => false,
    };
    if let Some(replacements) = &fallback.replacements {
        if !is_allowed || !standby.is_usable() || !is_registry_down(&request, standby).await? {
            return next.call(request).await;
        }
        request.add_data_container(Rc::clone(replacements));
    }
    let why = standby.reason();
    request.extensions_mut().insert(Degraded(Arc::clone(standby)));
    let answer = if is_allowed { next.call(request).await } else { Ok(request.error_response(refusal(why))) };
    let mark = |head: &mut ResponseHead| {
        // The next request may find a leader.
        head.set_connection_type(ConnectionType::Close);
        head.headers.insert(HeaderName::from_static(DEGRADED_HEADER), HeaderValue::from_static(why));
    };
    match answer {
        Ok(mut answer) => {
            mark(answer.response_mut().head_mut());
            Ok(answer)
        }
        Err(error) => {
            let mut response = error.error_response();
            mark(response.head_mut());
            Err(InternalError::from_response(error.to_string(), response).into())
        }
    }
}

/// A command waits for as long as the registry may still answer. The standby's next refresh ends the outage.
async fn is_registry_down(request: &ServiceRequest, standby: &Standby) -> Result<bool, ApiError> {
    let registry = request::data::<Registry>(request.request())?;
    let is_down = tokio::select! {
        biased;
        () = standby.outage() => true,
        read = registry.store(Registry::first_key) => matches!(read, Err(SqlError::Unavailable { .. })),
        () = tokio::time::sleep(READ_PATIENCE), if request.method() == Method::GET => true,
    };
    if is_down {
        standby.set_outage(true);
    }
    Ok(is_down)
}

fn refusal(why: &str) -> ApiError {
    let message = format!(
        "{why}: only status, logs, start, and a forced restart or reboot work; try again in a moment, and check that \
         most nodes are up"
    );
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, message)
}

/// Nothing that stays down is allowed, as the credential may have been withdrawn. The budget cannot be checked, so what
/// comes back by itself must be forced.
pub fn permit_command(request: &HttpRequest, body: &[u8]) -> Result<(), ApiError> {
    let Some(why) = reason(request) else { return Ok(()) };
    let command: CommandRequest = request::json(body)?;
    match command.action {
        Action::Start | Action::Status => Ok(()),
        Action::Restart | Action::Reboot if command.force => Ok(()),
        Action::Restart
        | Action::Reboot
        | Action::Reload
        | Action::Stop
        | Action::Poweroff
        | Action::Leave => Err(refusal(why)),
    }
}

/// An outdated copy vouches only for the owner, who cannot be withdrawn.
pub async fn permit_operator(request: &HttpRequest, operator: &Operator) -> Result<(), ApiError> {
    if !standby_of(request).is_some_and(|standby| standby.is_outdated(now())) {
        return Ok(());
    }
    let owner = request::data::<Operators>(request)?.store(Operators::current_owner).await?;
    if owner
        .is_some_and(|owner| owner.wallets().iter().any(|wallet| operator.name == format!("wallet {wallet}")))
    {
        return Ok(());
    }
    let message = format!(
        "cannot check the credential: this gateway has not reached the registry for over {TRUSTED_DAYS} days; sign in \
         with the owner's wallet: `orama login`"
    );
    Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, message))
}

/// A node's status is not healthy, and has an alarm that says why, so that older clients show it too.
pub fn mark_status(request: &HttpRequest, mut reply: Reply) -> Reply {
    let Some(why) = reason(request).filter(|_| reply.status.is_success()) else { return reply };
    let Ok(Value::Object(mut status)) = serde_json::from_slice(&reply.body) else { return reply };
    let text = standby::alarm(why);
    status.insert("healthy".into(), false.into());
    if let Some(Value::Array(named)) = status.get_mut("named_alarms") {
        named.push(json!({ "name": "registry", "text": text }));
    }
    if let Some(Value::Array(alarms)) = status.get_mut("alarms") {
        alarms.push(text.into());
    }
    reply.body = Value::Object(status).to_string().into();
    reply
}

//! Requests that are served without the registry. They go through their usual handlers, authentication and audit, but with
//! the standby's copy and journal. Only what shows or restores service is allowed. The rest waits, without holding a
//! thread, for the registry and a leader.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix_web::body::BoxBody;
use actix_web::dev::{Extensions, ResponseHead, ServiceRequest, ServiceResponse};
use actix_web::error::InternalError;
use actix_web::http::header::{HeaderName, HeaderValue};
use actix_web::http::{ConnectionType, Method};
use actix_web::middleware::Next;
use actix_web::{Error, HttpMessage as _, HttpRequest, HttpResponse, web};
use orama_protocol::Redacted;
use orama_protocol::agent::{Action, CommandRequest};
use orama_protocol::alarms::{AlarmName, NamedAlarm};
use orama_protocol::cluster::CLUSTER_NAME_PATH;
use orama_protocol::diagnosis::NODE_DIAGNOSIS_PATH;
use orama_protocol::enroll::ENROLL_SOCKET_PATH;
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::{CLUSTER_PATH, DEGRADED_HEADER};
use orama_protocol::invite::RECOVERY_FILES_PATH;
use orama_protocol::logs::NODE_SEARCH_PATH;
use orama_protocol::replicas::NODE_REPLICAS_PATH;
use orama_protocol::retry::OUTAGE_LIMIT;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout_at};

use super::{ApiError, request};
use crate::clients::agents::Reply;
use crate::clients::sql::SqlError;
use crate::clock::now;
use crate::controllers::leader::{Relay, Role};
use crate::controllers::operators::Operators;
use crate::controllers::standby::{self, Standby, TRUSTED_DAYS};
use crate::registry::{Blocking as _, Operator, Registry};
use crate::token;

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
    orama_protocol::keys::RECOVERY_COPIES_PATH,
    CLUSTER_PATH,
    CLUSTER_NAME_PATH,
    orama_protocol::owner::OWNER_PATH,
    "/v1/openapi.json",
    "/",
    "/page/style.css",
    "/page/script.js",
];
const READS_BELOW: &[&str] = &["/page/node/", "/page/statement/"];
const COMMAND_PATH: &str = "/v1/node/command";
/// Of commands, see [`permit_command`].
const WRITES: &[&str] = &[COMMAND_PATH, "/page/sign-in", "/page/sign-out"];
/// Longest body that is held for the next leader. Its credential is not checked yet, and 512 connections may each hold one.
const HELD_LIMIT_BYTES: usize = 64 * 1024;
/// How long the leader lets a read wait for the registry: longer than most elections.
const READ_PATIENCE: Duration = Duration::from_secs(6);

/// Application data of a gateway that keeps a standby.
pub struct Fallback {
    pub standby: Arc<Standby>,
    /// Does not wait for an outage to end.
    pub registry: Arc<Registry>,
    /// On the leader: the standby's controllers. Elsewhere they are the application's own.
    pub replacements: Option<Rc<Extensions>>,
}

/// Marks a request.
#[derive(Clone)]
struct Degraded(Arc<Standby>);

/// The operator whom the check for an outage has found for this credential.
struct Identified(Redacted, Operator);

/// Returns the operator only once, so that a later check of the credential reads the registry again.
pub(super) fn take_identified(request: &HttpRequest, credential: &Redacted) -> Option<Operator> {
    let Identified(checked, operator) = request.extensions_mut().remove()?;
    token::same_digest(&token::digest(&checked), &token::digest(credential)).then_some(operator)
}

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
    let mut is_allowed = match *request.method() {
        Method::GET => READS.contains(&path) || READS_BELOW.iter().any(|start| path.starts_with(start)),
        Method::POST => WRITES.contains(&path),
        _ => false,
    };
    let (is_socket, patience) = (path == ENROLL_SOCKET_PATH, preferred_wait(&request));
    let deadline = Instant::now() + patience.unwrap_or(OUTAGE_LIMIT);
    if let Some(replacements) = &fallback.replacements {
        if is_socket {
            return next.call(request).await;
        }
        let is_read = request.method() == Method::GET;
        is_allowed &= standby.is_usable();
        let mut is_down = fallback.is_down(is_read.then(|| request.request()), is_allowed && is_read).await;
        if is_down && !(is_allowed && needs_no_registry(&mut request).await?) {
            is_down = !timeout_at(deadline, fallback.recovers()).await.unwrap_or(false);
        }
        if !is_down {
            // A read can be abandoned at any point, and its repeat is served from the copy.
            let is_overdue = async {
                tokio::time::sleep_until(deadline).await;
                standby.outage().await;
            };
            return tokio::select! {
                answer = next.call(request) => answer,
                () = is_overdue, if is_read && patience.is_some() => {
                    mark(Err(refusal(standby.reason()).into()), standby.reason())
                }
            };
        }
        request.add_data_container(Rc::clone(replacements));
    } else if let Some(relay) = request.app_data::<Relay>().cloned()
        && !(is_socket || (is_allowed && needs_no_registry(&mut request).await?))
    {
        if *relay.role.borrow() == Role::Full {
            return Err(ApiError::full().into());
        }
        if patience.is_none()
            && let Some(response) = hold(&mut request, &relay, standby, deadline).await?
        {
            return Ok(request.into_response(response));
        }
    }
    standby.first_refresh().await;
    let why = standby.reason();
    request.extensions_mut().insert(Degraded(Arc::clone(standby)));
    let answer = if is_allowed { next.call(request).await } else { Ok(request.error_response(refusal(why))) };
    mark(answer, why)
}

/// As the response of a degraded gateway.
fn mark(answer: Result<ServiceResponse, Error>, why: &'static str) -> Result<ServiceResponse, Error> {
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

impl Fallback {
    /// The standby's next refresh ends the outage. Unless `is_urgent`, waits for as long as the registry may still answer.
    async fn is_down(&self, read: Option<&HttpRequest>, is_urgent: bool) -> bool {
        let is_down = tokio::select! {
            biased;
            () = self.standby.outage() => true,
            probed = self.probe(read) => matches!(probed, Err(SqlError::Unavailable { .. })),
            () = sleep(READ_PATIENCE), if is_urgent => true,
        };
        if is_down {
            self.standby.set_outage(true);
        }
        is_down
    }

    /// Reads the registry once. Looking up the credential of `read` for that saves it up to two round trips.
    async fn probe(&self, read: Option<&HttpRequest>) -> Result<(), SqlError> {
        let found = read.and_then(|read| {
            Some((read, request::bearer(read)?, request::data::<Operators>(read).ok()?.clone()))
        });
        let Some((read, credential, operators)) = found else {
            return self.registry.store(Registry::first_key).await.map(drop);
        };
        let identify = move |registry: &Registry| {
            let operator = operators.identify_in(&registry.limited(), &credential)?;
            Ok(operator.ok().map(|operator| Identified(credential, operator)))
        };
        if let Some(identified) = self.registry.store(identify).await? {
            read.extensions_mut().insert(identified);
        }
        Ok(())
    }

    /// A refresh may have read a replica that has no leader, so the registry is asked again.
    async fn recovers(&self) -> bool {
        while self.standby.recovers_within(OUTAGE_LIMIT).await {
            if !self.is_down(None, false).await {
                return true;
            }
        }
        false
    }
}

/// The next leader's response, on a gateway that does not lead. None if the request was not sent.
async fn hold(
    request: &mut ServiceRequest,
    relay: &Relay,
    standby: &Standby,
    deadline: Instant,
) -> Result<Option<HttpResponse>, Error> {
    let Ok(body) = request::body_of_at_most(HELD_LIMIT_BYTES, request.extract::<web::Payload>().await?).await
    else {
        return Ok(None);
    };
    request.set_payload(body.clone().into());
    if !standby.recovers_within(OUTAGE_LIMIT).await {
        return Ok(None);
    }
    relay.send(request.head(), body, deadline).await.transpose().map_err(|error| {
        tracing::warn!(%error, "cannot relay a request to the leader");
        let message =
            "the leader did not answer the request, which may have been carried out; check, then repeat it";
        ApiError::coded(ErrorCode::Unavailable, message).into()
    })
}

/// `Prefer: wait=SECONDS` (RFC 7240), from a client that repeats its request itself.
fn preferred_wait(request: &ServiceRequest) -> Option<Duration> {
    let preferences = request.headers().get_all("prefer").flat_map(|value| value.to_str());
    let mut pairs = preferences.flat_map(|text| text.split([',', ';'])).filter_map(|it| it.split_once('='));
    let (_, seconds) = pairs.find(|(name, _)| name.trim().eq_ignore_ascii_case("wait"))?;
    Some(OUTAGE_LIMIT.min(Duration::from_secs(seconds.trim().parse().ok()?)))
}

/// Of a request to an allowed path. A body that is no command is left to its handler.
async fn needs_no_registry(request: &mut ServiceRequest) -> Result<bool, Error> {
    if request.path() != COMMAND_PATH {
        return Ok(true);
    }
    let body = request::body(request.extract::<web::Payload>().await?).await?;
    request.set_payload(body.clone().into());
    Ok(request::json(&body).ok().is_none_or(|command| restores_service(&command)))
}

fn refusal(why: &str) -> ApiError {
    let message = format!(
        "{why}: only status, logs, start, and a forced restart or reboot work; try again in a moment, and check that \
         most nodes are up"
    );
    ApiError::unavailable(message)
}

/// Nothing that stays down is allowed, as the credential may have been withdrawn. The budget cannot be checked, so what
/// comes back by itself must be forced.
fn restores_service(command: &CommandRequest) -> bool {
    match command.action {
        Action::Start | Action::Status => true,
        Action::Restart | Action::Reboot => command.force,
        Action::Reload | Action::Stop | Action::Poweroff | Action::Leave => false,
    }
}

pub fn permit_command(request: &HttpRequest, body: &[u8]) -> Result<(), ApiError> {
    let Some(why) = reason(request) else { return Ok(()) };
    if restores_service(&request::json(body)?) { Ok(()) } else { Err(refusal(why)) }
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
    Err(ApiError::coded(ErrorCode::Unavailable, message))
}

/// Without the registry, a node's status is not healthy, and has an alarm that says why.
pub fn mark_status(request: &HttpRequest, mut reply: Reply) -> Reply {
    let Some(why) = reason(request).filter(|_| reply.status.is_success()) else { return reply };
    let Ok(Value::Object(mut status)) = serde_json::from_slice(&reply.body) else { return reply };
    let text = standby::alarm(why);
    status.insert("healthy".into(), false.into());
    if let Some(Value::Array(named)) = status.get_mut("named_alarms") {
        named.push(json!(NamedAlarm::new(AlarmName::REGISTRY.as_str(), &text)));
    }
    if let Some(Value::Array(alarms)) = status.get_mut("alarms") {
        alarms.push(text.into());
    }
    reply.body = Value::Object(status).to_string().into();
    reply
}

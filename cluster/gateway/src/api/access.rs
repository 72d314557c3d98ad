//! Who may call: the operator's key in front of every operator route.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::{Duration, Instant};

use actix_web::body::MessageBody;
use actix_web::dev::{ServiceRequest, ServiceResponse};
use actix_web::http::header::AUTHORIZATION;
use actix_web::http::{Method, StatusCode};
use actix_web::middleware::Next;
use actix_web::{HttpMessage as _, HttpRequest, web};
use orama_protocol::Redacted;
use orama_protocol::backup::RESTORE_PATH;
use orama_protocol::gateway::OperatorRole;
use orama_wallet::SignIn;

use super::{ApiError, PUBLIC_ROUTES, Route, audit, sign_in, store};
use crate::audit::Order;
use crate::registry::Operator;
use crate::state::State;
use crate::token;

/// How long a connection stays out of reach of strangers after it showed a credential: longer than any request takes.
const PROTECTED: Duration = Duration::from_secs(120);

/// In the audit log, of one operator: a key that may only read must not be able to fill the registry.
const REJECTIONS_APART: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// `Authorization: Bearer <key>` of an operator with this role, or a higher one.
    Key(OperatorRole),
    /// An invite token, as bearer or in the body.
    Invite,
    /// A node that is not enrolled has no credential; what it says is only an identifier.
    Anyone,
}

/// Middleware of the operators' routes, each of which knows its `path`. A stranger's body is never read.
pub async fn require_key(
    path: &'static str,
    mut request: ServiceRequest,
    next: Next<impl MessageBody>,
) -> Result<ServiceResponse<impl MessageBody>, actix_web::Error> {
    let operator = identify(request.request(), bearer(request.request())).await?;
    let is_asked = |route: &&Route| route.method == request.method().as_str() && route.path == path;
    // No row: the method is wrong, which any operator may hear.
    let Some(Access::Key(needed)) = PUBLIC_ROUTES.iter().find(is_asked).map(|route| route.access) else {
        return next.call(request).await;
    };
    request.extensions_mut().insert(operator.clone());
    if request.method() == Method::GET {
        permit(&operator, needed)?;
        return next.call(request).await;
    }
    // A whole registry is too long to be read here, and says nothing that belongs in the log.
    let mut body = web::Bytes::new();
    if path != RESTORE_PATH {
        body = super::request::body(request.extract::<web::Payload>().await?).await?;
        request.set_payload(body.clone().into());
    }
    let what = audit::summary(&audit::target(path, request.query_string()), &body);
    let order = admit(request.request(), &operator, needed, what).await?;
    let answer = next.call(request).await?;
    order.end(answer.status(), answer.response().error().map(ToString::to_string)).await;
    Ok(answer)
}

/// No order is carried out before it is in the audit log. One that the role does not allow is noted, too.
pub async fn admit(
    request: &HttpRequest,
    operator: &Operator,
    needed: OperatorRole,
    what: String,
) -> Result<Order, ApiError> {
    let Err(error) = permit(operator, needed) else {
        return audit::begin(request, operator.name.clone(), what).await;
    };
    tracing::warn!(operator = operator.name, order = what, "rejected an order that the role does not allow");
    let noted = |last: &mut BTreeMap<String, Instant>| {
        last.retain(|_, at| at.elapsed() < REJECTIONS_APART);
        !last.contains_key(&operator.name) && last.insert(operator.name.clone(), Instant::now()).is_none()
    };
    if noted(&mut *state(request)?.rejected.lock().await) {
        audit::begin(request, operator.name.clone(), what).await?.end(error.status, None).await;
    }
    Err(error)
}

pub async fn identify(request: &HttpRequest, key: Option<Redacted>) -> Result<Operator, ApiError> {
    let key = key.ok_or_else(|| unauthorized("this call needs an operator's API key as bearer token"))?;
    let state = state(request)?;
    let operator = match SignIn::is_credential(key.expose()) {
        true => store(&state, move |state| sign_in::operator(state, &key)).await?,
        false => {
            let digest = token::digest(&key);
            let known = store(&state, move |state| state.registry.operator(&digest)).await?;
            known.ok_or_else(|| "the API key is wrong".to_owned())
        }
    };
    let operator = operator.map_err(|why| wrong_credential(&state, request, unauthorized(why)))?;
    protect(&state, request);
    Ok(operator)
}

fn permit(Operator { name, role }: &Operator, needed: OperatorRole) -> Result<(), ApiError> {
    if *role >= needed {
        return Ok(());
    }
    let what =
        format!("the key of {name} may {}, and this takes one that may {}", role.name(), needed.name());
    Err(ApiError::new(StatusCode::FORBIDDEN, what))
}

/// Whose key the request came with.
pub fn operator(request: &HttpRequest) -> String {
    request.extensions().get::<Operator>().map(|operator| operator.name.clone()).unwrap_or_default()
}

/// For a caller with a right credential: however many strangers come, its connection stays.
fn protect(state: &State, request: &HttpRequest) {
    if let Some(peer) = request.peer_addr() {
        state.connections.protect(peer, PROTECTED);
    }
}

/// Counts a wrong credential; who presents too many is told only that.
pub fn wrong_credential(state: &State, request: &HttpRequest, error: ApiError) -> ApiError {
    if state.failures.record(peer(request), Instant::now()) {
        return ApiError::new(StatusCode::TOO_MANY_REQUESTS, "too many wrong credentials from this address");
    }
    error
}

pub fn unauthorized(message: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::UNAUTHORIZED, message)
}

pub fn bearer(request: &HttpRequest) -> Option<Redacted> {
    token::bearer(request.headers().get(AUTHORIZATION)?.to_str().ok()?)
}

/// The address of the connection. Forwarding headers are not believed: nothing trusted stands in front.
pub fn peer(request: &HttpRequest) -> IpAddr {
    request.peer_addr().map_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED), |address| address.ip())
}

pub fn state(request: &HttpRequest) -> Result<std::sync::Arc<State>, ApiError> {
    let data = request.app_data::<web::Data<State>>();
    let missing = || ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "the gateway has no state");
    data.map(|data| std::sync::Arc::clone(data)).ok_or_else(missing)
}

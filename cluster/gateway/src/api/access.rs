//! Authentication and authorization of a request.

use actix_web::{HttpMessage as _, HttpRequest};
use orama_protocol::Redacted;
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::OperatorRole;

pub use super::request::bearer;
use super::request::{data, peer};
use super::{ApiError, audit, degraded};
use crate::controllers::audit::{AuditLog, Order};
use crate::controllers::operators::Operators;
use crate::registry::{Blocking as _, Operator};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// `Authorization: Bearer <key>` of an operator with this role, or a higher one.
    Key(OperatorRole),
    /// An invite token, as bearer or in the body.
    Invite,
    /// A node that is not enrolled has no credential; what it says is only an identifier.
    Anyone,
}

/// No order is carried out before it is in the audit log. One that the role does not allow is noted, too.
pub(crate) async fn admit(
    request: &HttpRequest,
    operator: &Operator,
    needed: OperatorRole,
    what: String,
) -> Result<Order, ApiError> {
    match permit(operator, needed) {
        Ok(()) => audit::begin(request, operator.name.clone(), what).await,
        Err(error) => Err(reject(request, operator, what, error).await),
    }
}

/// Notes a command that is not allowed, and returns the answer.
pub(crate) async fn reject(
    request: &HttpRequest,
    operator: &Operator,
    what: String,
    error: ApiError,
) -> ApiError {
    tracing::warn!(operator = operator.name, order = what, "rejected a command that the role does not allow");
    if data::<AuditLog>(request).is_ok_and(|log| log.logs_rejection(&operator.name)) {
        match audit::begin(request, operator.name.clone(), what).await {
            Ok(order) => order.end(error.status, None).await,
            Err(unlogged) => return unlogged,
        }
    }
    error
}

pub(crate) async fn identify(request: &HttpRequest, key: Option<Redacted>) -> Result<Operator, ApiError> {
    let key = key.ok_or_else(|| unauthorized("this request needs an operator's API key as bearer token"))?;
    let operators = data::<Operators>(request)?;
    let operator = match degraded::take_identified(request, &key) {
        Some(operator) => Ok(operator),
        None => operators.store(move |operators| operators.identify(&key)).await?,
    };
    let operator = operator.map_err(|why| wrong_credential(request, unauthorized(why)))?;
    degraded::permit_operator(request, &operator).await?;
    if let Some(peer) = request.peer_addr() {
        operators.protect(peer);
    }
    Ok(operator)
}

pub(crate) fn permit(Operator { name, role }: &Operator, needed: OperatorRole) -> Result<(), ApiError> {
    if *role >= needed {
        return Ok(());
    }
    let what = format!(
        "permission denied: {name} may {}, but this request needs the role {}",
        role.name(),
        needed.name()
    );
    Err(ApiError::coded(ErrorCode::PermissionDenied, what))
}

/// Whose key the request came with.
pub fn operator(request: &HttpRequest) -> String {
    request.extensions().get::<Operator>().map(|operator| operator.name.clone()).unwrap_or_default()
}

/// Counts a wrong credential. An address over its limit learns only that.
pub(crate) fn wrong_credential(request: &HttpRequest, error: ApiError) -> ApiError {
    match data::<Operators>(request).map(|operators| operators.record_failure(peer(request))) {
        Ok(false) => error,
        Ok(true) => {
            ApiError::coded(ErrorCode::TooManyRequests, "too many wrong credentials from this address")
        }
        Err(error) => error,
    }
}

pub(crate) fn unauthorized(message: impl Into<String>) -> ApiError {
    ApiError::coded(ErrorCode::Unauthorized, message)
}

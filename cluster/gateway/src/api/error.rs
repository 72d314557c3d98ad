//! The one shape of every error response: RFC 9457 problem details.

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, ResponseError};
use orama_protocol::errors::{ErrorCode, ErrorResponse};
use orama_protocol::gateway::{NO_QUORUM, Problem};

use crate::clients::sql::SqlError;

/// In every 503. An election takes 3 to 5 s.
const RETRY_AFTER_SECONDS: u32 = 1;

/// The body of every failed request: problem details (RFC 9457).
#[derive(serde::Serialize, schemars::JsonSchema)]
#[schemars(rename = "Problem")]
pub(super) struct CodedProblem {
    #[serde(flatten)]
    problem: Problem,
    /// Why the request was refused, such as `unknown_node`. The API reference lists the codes, and later
    /// releases add more. After `registry_unavailable`, send the same request again after `Retry-After`.
    code: &'static str,
}

/// Any failed request: a code for programs and a message for a person.
#[derive(Debug)]
pub struct ApiError {
    pub(super) status: StatusCode,
    pub(super) message: String,
    pub(super) code: ErrorCode,
}

impl ApiError {
    /// The code determines the HTTP status.
    pub(crate) fn coded(code: ErrorCode, message: impl Into<String>) -> Self {
        let status = StatusCode::from_u16(code.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        Self { status, message: message.into(), code }
    }

    /// Forwards an agent's refusal with its status and code.
    pub(super) fn of_agent(status: StatusCode, refusal: ErrorResponse) -> Self {
        let code = match refusal.code(status.as_u16()) {
            // A node must not make clients repeat a request, or look for another gateway.
            ErrorCode::RegistryUnavailable => ErrorCode::Unavailable,
            ErrorCode::Internal => ErrorCode::AgentFailed,
            code => code,
        };
        Self { status, message: refusal.error, code }
    }

    /// The client may send the same request again once there is a leader.
    pub(super) fn unavailable(message: impl Into<String>) -> Self {
        Self::coded(ErrorCode::RegistryUnavailable, message)
    }

    pub(super) fn full() -> Self {
        let message = "the registry is full; make room on the nodes that `orama status` names";
        Self::coded(ErrorCode::RegistryFull, message)
    }

    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::coded(ErrorCode::BadRequest, message)
    }

    /// Strangers may read it, too: addresses stay in the log.
    pub(super) fn of_store(error: &SqlError) -> Self {
        let SqlError::Unavailable { may_be_written, .. } = error else { return Self::internal(error) };
        tracing::warn!(%error, "a request failed");
        if error.is_full() {
            return Self::full();
        }
        Self::unavailable(match may_be_written {
            true => {
                "the registry lost its leader during a write, which may have been applied; repeat the command"
                    .into()
            }
            false => format!("{NO_QUORUM}; try again in a moment, and check that most nodes are up"),
        })
    }

    /// Logs what happened; the caller learns only that it was us.
    pub fn internal(error: &dyn std::error::Error) -> Self {
        tracing::error!(%error, "a request failed");
        Self::coded(ErrorCode::Internal, "internal error; see the gateway's log")
    }
}

impl std::fmt::Display for ApiError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl ResponseError for ApiError {
    fn status_code(&self) -> StatusCode {
        self.status
    }

    fn error_response(&self) -> HttpResponse {
        let mut response = HttpResponse::build(self.status);
        if self.status == StatusCode::UNAUTHORIZED {
            response.insert_header(("WWW-Authenticate", "Bearer"));
        }
        if self.status == StatusCode::SERVICE_UNAVAILABLE {
            response.insert_header(("Retry-After", RETRY_AFTER_SECONDS));
        }
        let problem = Problem {
            r#type: "about:blank".into(),
            title: self.status.canonical_reason().unwrap_or_default().into(),
            status: self.status.as_u16(),
            detail: self.message.clone(),
            error: self.message.clone(),
        };
        response
            .content_type("application/problem+json")
            .json(CodedProblem { problem, code: self.code.name() })
    }
}

impl From<SqlError> for ApiError {
    fn from(error: SqlError) -> Self {
        Self::of_store(&error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_registry_is_not_reported_as_an_election() {
        let said = |why: &str| {
            ApiError::from(SqlError::Unavailable { why: why.into(), may_be_written: true }).message
        };
        let full =
            said("RQLite at 10.0.0.1:4011 did not confirm a write: database or disk is full: only DELETE");
        assert!(full.starts_with("the registry is full") && !full.contains("10.0.0.1"), "{full}");
        assert!(said("leadership lost").contains("lost its leader"));
    }
}

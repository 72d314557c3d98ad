//! The one shape of every error response: RFC 9457 problem details.

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, ResponseError};
use orama_protocol::gateway::{NO_QUORUM, Problem};

use crate::clients::sql::SqlError;

/// In RQLite's refusal of a write.
const FULL: &str = "database or disk is full";

/// Any failed request: a status and a sentence for a person.
#[derive(Debug)]
pub struct ApiError {
    pub(super) status: StatusCode,
    pub(super) message: String,
}

impl ApiError {
    pub fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    /// Strangers may read it, too: addresses stay in the log.
    pub(super) fn of_store(error: &SqlError) -> Self {
        let SqlError::Unavailable { why, may_be_written } = error else { return Self::internal(error) };
        tracing::warn!(%error, "a request failed");
        let message = match may_be_written {
            _ if why.contains(FULL) => {
                "the registry is full; make room on the nodes that `orama status` names".into()
            }
            true => {
                "the registry lost its leader during a write, which may have been applied; repeat the command"
                    .into()
            }
            false => format!("{NO_QUORUM}; try again in a moment, and check that most nodes are up"),
        };
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    /// Logs what happened; the caller learns only that it was us.
    pub fn internal(error: &dyn std::error::Error) -> Self {
        tracing::error!(%error, "a request failed");
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "internal error; see the gateway's log")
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
        response.content_type("application/problem+json").json(Problem {
            r#type: "about:blank".into(),
            title: self.status.canonical_reason().unwrap_or_default().into(),
            status: self.status.as_u16(),
            detail: self.message.clone(),
            error: self.message.clone(),
        })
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

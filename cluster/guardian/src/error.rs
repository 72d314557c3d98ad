//! The response to a failed request: `{"error": "...", "code": "..."}`, with the status of that code.

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, ResponseError};
use orama_protocol::errors::{ErrorCode, ErrorResponse};
use orama_protocol::guardian::REVOKED;

use crate::auth::{SessionError, TokenError};
use crate::release::{ApproveError, DecideError, FetchError, HeldDown};
use crate::store::{DeleteError, ListError, PutError, ReadError};

/// A failed request. The text goes to the client: it names what was wrong, never a path or a secret.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApiError {
    #[error("{0}")]
    BadRequest(String),
    #[error("{0}")]
    Unauthorized(String),
    #[error("{REVOKED}")]
    Revoked,
    #[error("unknown path")]
    UnknownPath,
    #[error("no such secret")]
    UnknownSecret,
    #[error("no such owner has keys here")]
    UnknownOwner,
    #[error("{method} is not allowed on this path")]
    MethodNotAllowed { method: String, allow: String },
    #[error("more than {limit} requests in 60 s, try again in {seconds} s")]
    TooManyRequests { limit: u32, seconds: u64 },
    #[error("{0}")]
    HeldDown(HeldDown),
    #[error("{0}")]
    Conflict(String),
    #[error("{0}")]
    Internal(String),
    #[error("{0}")]
    Unavailable(String),
}

impl ApiError {
    fn code(&self) -> ErrorCode {
        match self {
            ApiError::BadRequest(_) => ErrorCode::BadRequest,
            ApiError::Unauthorized(_) => ErrorCode::Unauthorized,
            ApiError::Revoked => ErrorCode::Revoked,
            ApiError::UnknownPath => ErrorCode::UnknownPath,
            ApiError::UnknownSecret => ErrorCode::UnknownSecret,
            ApiError::UnknownOwner => ErrorCode::UnknownNode,
            ApiError::MethodNotAllowed { .. } => ErrorCode::MethodNotAllowed,
            ApiError::TooManyRequests { .. } => ErrorCode::TooManyRequests,
            ApiError::HeldDown(_) => ErrorCode::HeldDown,
            ApiError::Conflict(_) => ErrorCode::Conflict,
            ApiError::Internal(_) => ErrorCode::Internal,
            ApiError::Unavailable(_) => ErrorCode::Unavailable,
        }
    }
}

impl ResponseError for ApiError {
    fn status_code(&self) -> StatusCode {
        StatusCode::from_u16(self.code().status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }

    fn error_response(&self) -> HttpResponse {
        let mut response = HttpResponse::build(self.status_code());
        match self {
            ApiError::MethodNotAllowed { allow, .. } => {
                response.insert_header(("Allow", allow.as_str()));
            }
            ApiError::TooManyRequests { seconds, .. } => {
                response.insert_header(("Retry-After", seconds.to_string()));
            }
            ApiError::HeldDown(held) => {
                response.insert_header(("Retry-After", held.seconds.to_string()));
            }
            ApiError::BadRequest(_)
            | ApiError::Unauthorized(_)
            | ApiError::Revoked
            | ApiError::UnknownPath
            | ApiError::UnknownSecret
            | ApiError::UnknownOwner
            | ApiError::Conflict(_)
            | ApiError::Internal(_)
            | ApiError::Unavailable(_) => {}
        }
        response.json(ErrorResponse::new(self.code(), self.to_string()))
    }
}

/// Logs the whole chain of causes and tells the client only the first line.
fn internal(error: impl std::error::Error) -> ApiError {
    tracing::error!("{}", orama_failure::chain(&error));
    ApiError::Internal(error.to_string())
}

/// A locked store is expected during a boot, so it is not logged as an error, and the client gets the reason.
fn locked(why: String) -> ApiError {
    tracing::info!("refused: {why}");
    ApiError::Internal(why)
}

impl From<SessionError> for ApiError {
    fn from(error: SessionError) -> Self {
        match error {
            SessionError::Identity => ApiError::BadRequest(error.to_string()),
            SessionError::Tag | SessionError::Expired => ApiError::Unauthorized(error.to_string()),
        }
    }
}

impl From<TokenError> for ApiError {
    fn from(error: TokenError) -> Self {
        ApiError::Unauthorized(error.to_string())
    }
}

impl From<PutError> for ApiError {
    fn from(error: PutError) -> Self {
        match error {
            PutError::Version { .. }
            | PutError::TooManySecrets
            | PutError::TooManyIdentities
            | PutError::Full(_) => ApiError::BadRequest(error.to_string()),
            PutError::Locked(why) => locked(why),
            PutError::Damaged(_) | PutError::Read(_) | PutError::Write(_) | PutError::Agent(_) => {
                internal(error)
            }
        }
    }
}

impl From<ReadError> for ApiError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::None => ApiError::UnknownSecret,
            ReadError::Damaged(_) | ReadError::Io(_) | ReadError::Agent(_) => internal(error),
        }
    }
}

impl From<FetchError> for ApiError {
    fn from(error: FetchError) -> Self {
        match error {
            FetchError::Read(error) => error.into(),
            FetchError::Held(held) => ApiError::HeldDown(held),
            FetchError::Revoked => ApiError::Revoked,
        }
    }
}

impl From<DecideError> for ApiError {
    fn from(error: DecideError) -> Self {
        match &error {
            DecideError::Approve(ApproveError::NoOwner) => ApiError::UnknownOwner,
            DecideError::Approve(_) | DecideError::Revoke(_) | DecideError::NotDismissed => {
                ApiError::Conflict(error.to_string())
            }
        }
    }
}

impl From<DeleteError> for ApiError {
    fn from(error: DeleteError) -> Self {
        match error {
            DeleteError::None => ApiError::UnknownSecret,
            DeleteError::Locked(why) => locked(why),
            DeleteError::Io(_) | DeleteError::Agent(_) => internal(error),
        }
    }
}

impl From<ListError> for ApiError {
    fn from(error: ListError) -> Self {
        internal(error)
    }
}

impl From<getrandom::Error> for ApiError {
    fn from(error: getrandom::Error) -> Self {
        tracing::error!("cannot get random bytes: {error}");
        ApiError::Internal("no random bytes".into())
    }
}

impl From<tokio::task::JoinError> for ApiError {
    fn from(_: tokio::task::JoinError) -> Self {
        tracing::error!("a store operation panicked");
        ApiError::Internal("the store failed".into())
    }
}

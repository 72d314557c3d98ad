//! The owner's statements: submitting one, and which nodes have which. Only the role `own` gets their secrets.

use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::errors::ErrorCode;
use orama_protocol::previous_release::Signing;
use orama_protocol::rotation::Rotation;
use orama_protocol::statement::{
    APPLICATION_HEADER, Body as _, OwnerStatement, STATEMENT_LIMIT_BYTES, SettingsHistory, record_kind,
};

use super::{ApiError, request};
use crate::clients::agents::Agents;
use crate::controllers::statements::{Statements, SubmitError};
use crate::registry::{Blocking as _, Registry};

pub async fn submit(
    _: request::NoQuery,
    statements: web::Data<Statements>,
    agents: web::Data<Agents>,
    registry: web::Data<Registry>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let mut statement: OwnerStatement =
        request::json(&request::body_of_at_most(STATEMENT_LIMIT_BYTES, payload).await?)?;
    // Alone it would leave the new gateways with a registry that they cannot read.
    if statement.kind == Rotation::KIND {
        return Err(ApiError::bad_request(
            "a rotation needs more than its statement; use `orama cluster rotate`",
        ));
    }
    super::deployer::add_secret(&registry, &mut statement).await?;
    Ok(HttpResponse::Ok().json(statements.submit(&agents, statement).await?))
}

/// Returns the kind of the only record that the caller wants.
fn only_record(request: &HttpRequest) -> Option<String> {
    Some(record_kind(request.headers().get(APPLICATION_HEADER)?.to_str().ok()?))
}

pub async fn list(
    _: request::NoQuery,
    request: HttpRequest,
    statements: web::Data<Statements>,
    agents: web::Data<Agents>,
) -> Result<HttpResponse, ApiError> {
    let mut state = statements.state(&agents, only_record(&request)).await?;
    state.statements.iter_mut().for_each(|statement| statement.secret = None);
    Ok(HttpResponse::Ok().json(state))
}

pub async fn list_with_secrets(
    _: request::NoQuery,
    request: HttpRequest,
    statements: web::Data<Statements>,
    agents: web::Data<Agents>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let _: serde_json::Map<String, serde_json::Value> = request::json(&request::body(payload).await?)?;
    Ok(HttpResponse::Ok().json(statements.state(&agents, only_record(&request)).await?))
}

/// Every node verifies a signature over a summary. The CLI of the previous release asks before it has one signed.
pub async fn signing(_: request::NoQuery) -> Result<HttpResponse, ApiError> {
    Ok(HttpResponse::Ok().json(Signing { obstacle: None }))
}

pub async fn history(_: request::NoQuery, registry: web::Data<Registry>) -> Result<HttpResponse, ApiError> {
    Ok(HttpResponse::Ok().json(SettingsHistory { revisions: registry.store(Registry::revisions).await? }))
}

impl From<SubmitError> for ApiError {
    fn from(error: SubmitError) -> Self {
        let code = match &error {
            SubmitError::Refused(refusal) => ErrorCode::of_statement(refusal.status()),
            SubmitError::Settings(_) => None,
            SubmitError::Overtaken(_) => Some(ErrorCode::StatementOutdated),
            SubmitError::OwnerFirst => Some(ErrorCode::Conflict),
            SubmitError::Home { .. } => Some(ErrorCode::NodeLeaving),
            SubmitError::Succession(_) => Some(ErrorCode::SuccessionBlocked),
            SubmitError::Store(error) => return Self::of_store(error),
        };
        Self::coded(code.unwrap_or(ErrorCode::BadRequest), orama_failure::chain(&error))
    }
}

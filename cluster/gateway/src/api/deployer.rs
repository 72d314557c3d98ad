//! The tokens of deployers, which the owner's settings list, and what they may ask. Whatever is not listed here is refused.

use std::sync::Arc;

use actix_web::{HttpMessage as _, HttpRequest};
use orama_config::settings::extension::Parts;
use orama_config::settings::{Document, deployers};
use orama_protocol::Redacted;
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::OperatorRole;
use orama_protocol::images::NODE_IMAGE_PATH;
use orama_protocol::logs::NODE_SEARCH_PATH;
use orama_protocol::statement::{Body as _, OwnerStatement, STATEMENT_PATH, STATEMENTS_PATH, record_kind};
use orama_protocol::tasks::{NODE_TASK_OUTPUT_PATH, SERVICE_TASKS_PATH};
use orama_release::Hash;
use serde::Deserialize;

use super::request::{self, data};
use super::{ApiError, access, degraded, node_key};
use crate::clients::sql::SqlError;
use crate::registry::{Blocking as _, Operator, Registry};

/// The reads that show how far a rollout is.
const READS: [&str; 3] = [STATEMENTS_PATH, "/v1/fleet/report", "/v1/node/status"];

/// Marks a request with the deployer's service, and the statement that says so.
#[derive(Clone)]
struct Deploys(String, OwnerStatement);

#[derive(Deserialize)]
struct Named {
    service: Option<String>,
}

/// Returns the deployer with this token, its service, and the statement that lists it, without the secret.
fn find(registry: &Registry, token: &Redacted) -> Result<Option<(String, Deploys)>, SqlError> {
    let hash = Hash::of(token.expose().as_bytes()).to_string();
    for held in registry.statements_with(&hash)?.values() {
        let listed = Document::of(held).ok().and_then(|it| it.deployers().ok()).unwrap_or_default();
        for (service, deployers) in listed {
            // Once a service has a record, what the settings still say of it does not count.
            let kind = record_kind(&service);
            let counts =
                held.kind == kind || held.kind == Document::KIND && registry.statement(&kind)?.is_none();
            if let Some((name, _)) = deployers.iter().find(|(_, it)| counts && it.has_token(token)) {
                let held = OwnerStatement { secret: None, ..held.clone() };
                return Ok(Some((format!("deployer {name} of {service}"), Deploys(service, held))));
            }
        }
    }
    Ok(None)
}

/// [`node_key::identify`], which also takes a deployer's token.
pub async fn identify(request: &HttpRequest) -> Result<Operator, ApiError> {
    let Some(token) = access::bearer(request).filter(deployers::is_token) else {
        return node_key::identify(request).await;
    };
    let found = data::<Registry>(request)?.store(move |registry| find(registry, &token)).await?;
    let wrong = || {
        access::wrong_credential(request, access::unauthorized("the deployer's key is wrong or withdrawn"))
    };
    let (name, deploys) = found.ok_or_else(wrong)?;
    let operator = Operator { name, role: OperatorRole::Read };
    degraded::permit_operator(request, &operator).await?;
    request.extensions_mut().insert(deploys);
    Ok(operator)
}

/// Returns the role that the request needs: `needed`, unless it is one that its deployer may make.
pub fn permit(
    request: &HttpRequest,
    path: &str,
    body: &[u8],
    needed: OperatorRole,
) -> Result<OperatorRole, ApiError> {
    let Some(Deploys(service, held)) = request.extensions().get().cloned() else { return Ok(needed) };
    let is_allowed = match (request.method().as_str(), path) {
        ("GET", "/v1/node/logs" | NODE_SEARCH_PATH | SERVICE_TASKS_PATH | NODE_TASK_OUTPUT_PATH)
        | ("PUT", NODE_IMAGE_PATH) => request::query::<Named>(request)?.service.as_ref() == Some(&service),
        ("GET", _) => READS.contains(&path),
        ("POST", STATEMENT_PATH) => {
            let offered: OwnerStatement = request::json(body)?;
            if offered.kind != held.kind {
                let what =
                    format!("{service} has a record of its own; deploy again, with this release's CLI");
                return Err(ApiError::coded(ErrorCode::StatementOutdated, what));
            }
            let parts = Parts::of(&offered);
            let is_next =
                offered.sequence == held.sequence + 1 && parts.changes_only(&Parts::of(&held), &service);
            if parts.is_extended() && !is_next && offered.sha256() != held.sha256() {
                let what = format!(
                    "it changes more than the versions of {service} in the current settings; deploy again"
                );
                return Err(ApiError::coded(ErrorCode::Conflict, what));
            }
            parts.is_extended()
        }
        _ => false,
    };
    let denied = || {
        let what = format!("permission denied: {} may only deploy that service", access::operator(request));
        ApiError::coded(ErrorCode::PermissionDenied, what)
    };
    is_allowed.then_some(OperatorRole::Read).ok_or_else(denied)
}

/// Gives a deployer's revision the secret of its base, which no deployer may read.
pub async fn add_secret(registry: &Arc<Registry>, statement: &mut OwnerStatement) -> Result<(), ApiError> {
    if statement.secret.is_none() && Parts::of(statement).is_extended() {
        let kind = statement.kind.clone();
        let held = registry.store(move |registry| registry.statement(&kind)).await?;
        let held = held.filter(|held| held.secret_sha256 == statement.secret_sha256);
        statement.secret = held.and_then(|held| held.secret);
    }
    Ok(())
}

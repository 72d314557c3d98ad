//! What guardians hold down, and the operator's answer to it.

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, web};
use orama_protocol::gateway::{Alarm, AlarmList, Decision, DecisionRequest};

use super::{ApiError, dismissal, node, request, store};
use crate::alarms::{self, DecisionError, OwnerProblem};
use crate::registry::Node;
use crate::state::{State, now, rfc3339};

pub async fn list(_: request::NoQuery, state: web::Data<State>) -> Result<HttpResponse, ApiError> {
    let state = state.into_inner();
    let nodes = store(&state, |state| state.registry.nodes()).await?;
    Ok(HttpResponse::Ok().json(AlarmList { at: rfc3339(now()), alarms: all(&state, &nodes) }))
}

/// Also about updates that were stopped.
pub(super) fn all(state: &State, nodes: &[Node]) -> Vec<Alarm> {
    let mut alarms = state.watch.alarms(nodes);
    alarms.extend(state.rollout.alarms());
    alarms
}

pub async fn approve(
    _: request::NoQuery,
    state: web::Data<State>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    Ok(HttpResponse::Ok().json(approved(state, request::json(&request::body(payload).await?)?).await?))
}

pub async fn approved(state: web::Data<State>, asked: DecisionRequest) -> Result<Decision, ApiError> {
    let node = node::find_agent(&state, Some(asked.node_id), None).await?;
    let state = state.into_inner();
    let guardians = alarms::approve(&state, &node, asked.address).await.map_err(refused)?;
    if !guardians.iter().any(|answer| answer.done) {
        let said: Vec<String> =
            guardians.iter().map(|answer| format!("{}: {}", answer.node_id, answer.answer)).collect();
        let message = format!("no guardian took the approval: {}", said.join("; "));
        return Err(ApiError::new(StatusCode::BAD_GATEWAY, message));
    }
    tracing::warn!(node_id = node.node_id, "an operator approved that it gets its key");
    Ok(Decision { status: "approved".into(), node_id: node.node_id, guardians })
}

pub async fn revoke(
    _: request::NoQuery,
    state: web::Data<State>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    Ok(HttpResponse::Ok().json(revoked(state, request::json(&request::body(payload).await?)?).await?))
}

pub async fn revoked(state: web::Data<State>, asked: DecisionRequest) -> Result<Decision, ApiError> {
    let node = node::find_former(&state, asked.node_id).await?;
    let state = state.into_inner();
    dismissal::take(&state, &node, asked.dismissal).await?;
    let node_id = node.node_id.clone();
    // A task of its own: who asked may hang up.
    let task = actix_web::rt::spawn(async move { alarms::revoke(&state, &node).await });
    let guardians =
        task.await.map_err(|error| ApiError::internal(&error))?.map_err(|error| match &error {
            DecisionError::Owner(_) => {
                let what = format!("{node_id} is out of the mesh, but its shares are not deleted: {error}");
                ApiError::new(StatusCode::CONFLICT, what)
            }
            DecisionError::Mesh(_) => {
                let what = format!(
                    "{node_id} is revoked, but still a WireGuard peer here; it is tried again: {error}"
                );
                ApiError::new(StatusCode::SERVICE_UNAVAILABLE, what)
            }
            DecisionError::Failed(_) => ApiError::internal(&error),
        })?;
    Ok(Decision { status: "revoked".into(), node_id, guardians })
}

fn refused(error: DecisionError) -> ApiError {
    match &error {
        DecisionError::Owner(OwnerProblem::Address(_)) => ApiError::bad_request(error.to_string()),
        DecisionError::Owner(_) => ApiError::new(StatusCode::CONFLICT, error.to_string()),
        DecisionError::Mesh(_) | DecisionError::Failed(_) => ApiError::internal(&error),
    }
}

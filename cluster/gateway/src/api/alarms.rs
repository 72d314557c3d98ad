//! Listing alarms, and approving or revoking the node that raised one.

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, web};
use orama_protocol::gateway::{AlarmList, Decision, DecisionRequest};

use super::{ApiError, dismissal, leave, lookup, request};
use crate::clients::agents::Agents;
use crate::controllers::alarms::{Alarms, DecisionError, OwnerProblem};
use crate::controllers::fleet::Fleet;
use crate::controllers::membership::Membership;
use crate::registry::Registry;

pub async fn list(_: request::NoQuery, fleet: web::Data<Fleet>) -> Result<HttpResponse, ApiError> {
    let report = fleet.alarms_only().await?;
    Ok(HttpResponse::Ok().json(AlarmList { at: report.at, alarms: report.alarms }))
}

pub async fn approve(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    alarms: web::Data<Alarms>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let asked = request::json(&request::body(payload).await?)?;
    Ok(HttpResponse::Ok().json(approved(&registry, &alarms, asked).await?))
}

pub async fn approved(
    registry: &web::Data<Registry>,
    alarms: &web::Data<Alarms>,
    asked: DecisionRequest,
) -> Result<Decision, ApiError> {
    let node = lookup::find_agent(registry, Some(asked.node_id), None).await?;
    let guardians = alarms.approve(&node, asked.address).await.map_err(refused)?;
    if !guardians.iter().any(|answer| answer.done) {
        let said: Vec<String> =
            guardians.iter().map(|answer| format!("{}: {}", answer.node_id, answer.answer)).collect();
        let message = format!("no guardian accepted the approval: {}", said.join("; "));
        return Err(ApiError::new(StatusCode::BAD_GATEWAY, message));
    }
    tracing::warn!(node_id = node.node_id, "an operator approved the unlock");
    Ok(Decision { status: "approved".into(), node_id: node.node_id, guardians })
}

pub async fn revoke(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    membership: web::Data<Membership>,
    alarms: web::Data<Alarms>,
    agents: web::Data<Agents>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let asked = request::json(&request::body(payload).await?)?;
    Ok(HttpResponse::Ok().json(revoked(&registry, &membership, &alarms, agents, asked).await?))
}

pub async fn revoked(
    registry: &web::Data<Registry>,
    membership: &web::Data<Membership>,
    alarms: &web::Data<Alarms>,
    agents: web::Data<Agents>,
    asked: DecisionRequest,
) -> Result<Decision, ApiError> {
    let node = lookup::find_former(registry, asked.node_id).await?;
    dismissal::take(membership, &node, asked.dismissal).await?;
    let (node_id, membership, alarms) = (node.node_id.clone(), membership.clone(), alarms.clone());
    // A task of its own: who asked may hang up.
    let task =
        actix_web::rt::spawn(
            async move { alarms.revoke(&node, leave::send_lists(&membership, &agents)).await },
        );
    let guardians =
        task.await.map_err(|error| ApiError::internal(&error))?.map_err(|error| match &error {
            DecisionError::Owner(_) => {
                let what = format!("{node_id} is out of the mesh, but its shares are not deleted: {error}");
                ApiError::new(StatusCode::CONFLICT, what)
            }
            DecisionError::Mesh(_) => {
                let what = format!(
                    "{node_id} is revoked, but still a WireGuard peer here; removal will be retried: {error}"
                );
                ApiError::new(StatusCode::SERVICE_UNAVAILABLE, what)
            }
            DecisionError::Store(error) => ApiError::of_store(error),
        })?;
    Ok(Decision { status: "revoked".into(), node_id, guardians })
}

fn refused(error: DecisionError) -> ApiError {
    match &error {
        DecisionError::Owner(OwnerProblem::Address(_)) => ApiError::bad_request(error.to_string()),
        DecisionError::Owner(_) => ApiError::new(StatusCode::CONFLICT, error.to_string()),
        DecisionError::Mesh(_) => ApiError::internal(&error),
        DecisionError::Store(error) => ApiError::of_store(error),
    }
}

#[cfg(test)]
mod tests {
    use actix_web::ResponseError as _;

    use super::*;
    use crate::clients::sql::SqlError;

    #[test]
    fn a_registry_without_a_leader_is_no_internal_error() {
        let outage = SqlError::Unavailable { why: "timeout".into(), may_be_written: false };
        assert_eq!(refused(outage.into()).status_code(), StatusCode::SERVICE_UNAVAILABLE);
    }
}

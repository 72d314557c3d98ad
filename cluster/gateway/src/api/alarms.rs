//! Listing alarms, and approving or revoking the node that raised one.

use actix_web::{HttpResponse, web};
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::{AlarmList, Decision, DecisionRequest, LeaveWait};
use orama_protocol::peers::Revocation;

use super::{ApiError, dismissal, lookup, request};
use crate::clients::agents::Agents;
use crate::controllers::alarms::{Alarms, DecisionError, OwnerProblem};
use crate::controllers::fleet::Fleet;
use crate::controllers::membership::revoke::Remaining;
use crate::controllers::membership::{ListError, Membership};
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
        return Err(ApiError::coded(ErrorCode::NodeUnreachable, message));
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
) -> Result<Revocation, ApiError> {
    let node = lookup::find_revocable(registry, membership, asked.node_id).await?;
    dismissal::take(membership, &node, asked.dismissal).await?;
    membership.record_former(&node).await?;
    let (node_id, membership, alarms) = (node.node_id.clone(), membership.clone(), alarms.clone());
    // A task of its own: the caller may hang up.
    let task = orama_runtime::spawn("revoke", async move {
        let mut remaining = None;
        let drop_everywhere = async || membership.drop_everywhere(&agents, &node).await;
        let guardians = alarms.revoke(&node, async { remaining = Some(drop_everywhere().await) }).await;
        match (remaining, guardians) {
            (Some(remaining), guardians) => Ok((remaining, guardians)),
            (None, Err(DecisionError::Store(error))) => Err(ApiError::of_store(&error)),
            // Without a dismissal, the guardians did not have to wait for the lists.
            (None, guardians) => Ok((drop_everywhere().await, guardians)),
        }
    });
    let (remaining, guardians) = task.await.map_err(|error| ApiError::internal(&error))??;
    let Remaining { unreachable, refusing } = remaining.map_err(|error| match &error {
        ListError::Store(error) => ApiError::of_store(error),
        _ => {
            let what = format!(
                "{node_id} is revoked, but the nodes are not notified yet; this will be retried: {error}"
            );
            ApiError::coded(ErrorCode::Unavailable, what)
        }
    })?;
    if !refusing.is_empty() {
        // The reasons last, as the CLI shortens a long message.
        let ids = |nodes: &[LeaveWait]| Vec::from_iter(nodes.iter().map(|it| it.node_id.as_str())).join(", ");
        let mut what = format!("{node_id} is revoked, but still a peer of {}", ids(&refusing));
        if !unreachable.is_empty() {
            what += &format!(", and perhaps of the unreachable {}", ids(&unreachable));
        }
        what.extend(refusing.iter().map(|it| format!(". {}: {}", it.node_id, it.why)));
        return Err(ApiError::coded(ErrorCode::Conflict, what));
    }
    let guardians = guardians.map_err(|error| match &error {
        DecisionError::Owner(_) => {
            let what = format!("{node_id} is out of the mesh, but its shares are not deleted: {error}");
            ApiError::coded(ErrorCode::Conflict, what)
        }
        DecisionError::Mesh(_) => {
            let what = format!(
                "{node_id} is revoked, but still a WireGuard peer here; removal will be retried: {error}"
            );
            ApiError::coded(ErrorCode::Unavailable, what)
        }
        DecisionError::Store(error) => ApiError::of_store(error),
    })?;
    Ok(Revocation::new(Decision { status: "revoked".into(), node_id, guardians }, unreachable))
}

fn refused(error: DecisionError) -> ApiError {
    match &error {
        DecisionError::Owner(OwnerProblem::Address(_)) => ApiError::bad_request(error.to_string()),
        DecisionError::Owner(_) => ApiError::coded(ErrorCode::Conflict, error.to_string()),
        DecisionError::Mesh(_) => ApiError::internal(&error),
        DecisionError::Store(error) => ApiError::of_store(error),
    }
}

#[cfg(test)]
mod tests {
    use actix_web::ResponseError as _;
    use actix_web::http::StatusCode;

    use super::*;
    use crate::clients::sql::SqlError;

    #[test]
    fn a_registry_without_a_leader_is_no_internal_error() {
        let outage = SqlError::Unavailable { why: "timeout".into(), may_be_written: false };
        assert_eq!(refused(outage.into()).status_code(), StatusCode::SERVICE_UNAVAILABLE);
    }
}

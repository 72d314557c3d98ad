//! Removes a node from the cluster, and reports the progress.

use std::net::Ipv4Addr;
use std::time::Duration;

use actix_web::http::StatusCode;
use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::{LeaveRequest, LeaveResponse};
use tokio::time::{Instant, sleep};

use super::{ApiError, dismissal, lookup, node, once, request};
use crate::clients::agents::Agents;
use crate::controllers::alarms::Alarms;
use crate::controllers::budget::{Budget, Disruption};
use crate::controllers::membership::Membership;
use crate::controllers::membership::leave::FinishError;
use crate::controllers::statements::Statements;
use crate::registry::{Blocking as _, Leave, Registry, Role};

/// How long an order waits for the others to move their shares, so that a caller who knows only one answer gets
/// it when that is quick.
const ORDER_WAIT: Duration = Duration::from_secs(8);
/// How often it looks meanwhile.
const LOOK: Duration = Duration::from_millis(200);

pub async fn order(
    _: request::NoQuery,
    request: HttpRequest,
    membership: web::Data<Membership>,
    alarms: web::Data<Alarms>,
    budget: web::Data<Budget>,
    agents: web::Data<Agents>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let (registry, body) = (request::data::<Registry>(&request)?, request::body(payload).await?);
    let asked: LeaveRequest = request::json(&body)?;
    let found = match lookup::find_any(registry, Some(asked.node_id.clone()), None).await {
        Err(error) if error.status != StatusCode::NOT_FOUND => return Err(error),
        found => found,
    };
    let failures = if found.is_err() { registry.store(Registry::failures).await? } else { Vec::new() };
    let failure = failures.iter().find(|failure| failure.node_id == asked.node_id);
    let failed_at: Option<Ipv4Addr> = failure.and_then(|failure| failure.wg_ip.parse().ok());
    // An earlier attempt may have removed it, and another machine may have its id by now.
    let member = found.as_ref().ok().map(|node| (node.wg_ip, node.public_key.clone()));
    let member = member.or(failed_at.map(|wg_ip| (wg_ip, String::new())));
    let first = once::of_first_attempt(&request, &body, member.clone()).await?;
    if let Some((wg_ip, _)) = first.filter(|first| Some(first) != member.as_ref()) {
        if asked.force {
            shut_out(&membership, &alarms, &agents, &asked.node_id).await;
        }
        return Ok(removed(wg_ip));
    }
    if let Some(wg_ip) = failed_at {
        registry.store(move |registry| registry.forget_failure(&asked.node_id)).await?;
        return Ok(removed(wg_ip));
    }
    let node = found?;
    if !asked.force {
        super::backup::refuse_while_behind(registry).await?;
    }
    let _pending = request::data::<Statements>(&request)?.expect_leave(&node);
    let begun = membership.leaving(&node).await?.is_some();
    if !asked.force
        && !begun
        && let Some(loss) = membership.last_copy(&agents, &node).await?
    {
        return Err(ApiError::coded(ErrorCode::LastCopy, format!("{} {loss}", node.node_id)));
    }
    // Nobody was ever told to keep a share with a node that is no guardian; a host may have been one before.
    let wait = !asked.force && (node.guardian || node.role == Role::Peer);
    if wait
        && !begun
        && let Some(why) = membership.prepare_shrink(&agents, &node).await?
    {
        return Err(ApiError::coded(ErrorCode::Conflict, why));
    }
    let lease = match !begun && node.role == Role::Agent {
        true => Some(budget.take(&agents, &node, Disruption::Leave, asked.force).await?),
        false => None,
    };
    let how = if asked.force { Leave::Forced } else { Leave::Orderly };
    let begin = async {
        dismissal::take(&membership, &node, asked.dismissal).await?;
        if asked.force && node.role == Role::Agent {
            alarms.identify(&node).await?;
        }
        Ok::<_, ApiError>(membership.begin_leave(&node, how).await?)
    };
    if let Err(error) = begin.await {
        if let Some(lease) = lease {
            budget.release(lease).await;
        }
        return Err(error);
    }
    tracing::info!(node_id = node.node_id, ?how, wait, "node is leaving");
    if !wait {
        match membership.finish_leave(&agents, &node).await {
            Ok(()) => {
                if asked.force && node.role == Role::Agent {
                    shut_out(&membership, &alarms, &agents, &node.node_id).await;
                }
                return Ok(removed(node.wg_ip));
            }
            Err(FinishError::LastCopy(_)) => {}
            Err(FinishError::Mesh(error)) => {
                return Err(ApiError::coded(ErrorCode::Unavailable, error.to_string()));
            }
            Err(FinishError::Store(error)) => return Err(ApiError::of_store(&error)),
        }
    }
    membership.wake();
    let deadline = Instant::now() + ORDER_WAIT;
    loop {
        let Some(leaving) = membership.leaving(&node).await? else { return Ok(removed(node.wg_ip)) };
        if Instant::now() >= deadline {
            return Ok(HttpResponse::Accepted().json(membership.leave_progress(&node, Some(leaving)).await?));
        }
        sleep(LOOK).await;
    }
}

/// A node that was forced out may boot the moment its removal is reported, and must not get its shares then. Guardians on
/// nodes delete them only after the list that drops it.
async fn shut_out(
    membership: &web::Data<Membership>,
    alarms: &web::Data<Alarms>,
    agents: &Agents,
    node_id: &str,
) {
    send_lists(membership, agents).await;
    if let Err(error) = alarms.deliver_revocation(node_id).await {
        tracing::warn!(%error, "cannot have the guardians delete a removed node's shares yet");
    }
}

async fn send_lists(membership: &web::Data<Membership>, agents: &Agents) {
    if let Err(error) = membership.send_lists(agents).await {
        tracing::warn!(%error, "cannot send peer lists yet");
    }
}

/// A node that has left is not known any more: 404.
pub async fn show(
    registry: web::Data<Registry>,
    membership: web::Data<Membership>,
    request: HttpRequest,
) -> Result<HttpResponse, ApiError> {
    let asked: node::NodeQuery = request::query(&request)?;
    let node = lookup::find_any(&registry, asked.node_id, asked.wg_ip).await?;
    let leaving = membership.leaving(&node).await?;
    Ok(HttpResponse::Ok().json(membership.leave_progress(&node, leaving).await?))
}

fn removed(wg_ip: Ipv4Addr) -> HttpResponse {
    HttpResponse::Ok().json(LeaveResponse { status: "removed".into(), wg_ip: wg_ip.to_string() })
}

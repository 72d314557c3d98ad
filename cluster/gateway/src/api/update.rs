//! Update commands for one node, forwarded to its agent (`apply` and rollback under the disruption budget), and for the whole rollout.

use std::time::Duration;

use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::NodeUpdateRequest;
use orama_protocol::update::{Release, RollbackRequest, UpdateOrder, UpdateRequest};

use super::lookup::find;
use super::node::{NodeQuery, pass};
use super::{ApiError, request};
use crate::clients::agents::{Agents, Ask};
use crate::clients::status;
use crate::controllers::backup::Backups;
use crate::controllers::fleet::Fleet;
use crate::controllers::rollout::{Obstacle, Rollouts};
use crate::registry::{Blocking as _, Node, Registry};

/// How long a node may take to say what it has ready.
const LOOK_LIMIT: Duration = Duration::from_secs(3);

pub async fn order(
    registry: web::Data<Registry>,
    backups: web::Data<Backups>,
    rollouts: web::Data<Rollouts>,
    agents: web::Data<Agents>,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let asked: NodeQuery = request::query(&request)?;
    let NodeUpdateRequest { mut request, force } = request::json(&request::body(payload).await?)?;
    let node = find(&registry, asked.node_id, asked.wg_ip).await?;
    let ask = |request: &UpdateRequest| {
        let body = serde_json::to_vec(request).map_err(|error| ApiError::internal(&error))?;
        Ok::<_, ApiError>(Ask::Post("/v1/agent/update", body.into()))
    };
    let reply = match request.order {
        UpdateOrder::Apply => {
            let release = ready(&rollouts, &agents, &node, force).await?;
            request.version = request.version.or_else(|| Some(release.as_ref()?.version.clone()));
            if let Some(release) = release.clone() {
                // Force is the way out when the update is what mends the backup.
                backups
                    .store(move |backups| backups.before_update(&release))
                    .await
                    .or_else(|error| force.then_some(()).ok_or(error))?;
            }
            rollouts.take_down(&agents, &node, ask(&request)?, force, release).await?
        }
        UpdateOrder::Check | UpdateOrder::Pause | UpdateOrder::Resume => {
            agents.ask(&node, ask(&request)?, None).await
        }
    };
    pass(reply)
}

pub async fn rollback(
    registry: web::Data<Registry>,
    rollouts: web::Data<Rollouts>,
    agents: web::Data<Agents>,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let asked: NodeQuery = request::query(&request)?;
    let RollbackRequest { force } = request::json(&request::body(payload).await?)?;
    let node = find(&registry, asked.node_id, asked.wg_ip).await?;
    pass(rollouts.roll_back(&agents, &node, force).await?)
}

/// The release that the node would boot. 409 when nobody gets it now, unless it is forced; 502 when the node does not say.
async fn ready(
    rollouts: &web::Data<Rollouts>,
    agents: &Agents,
    node: &Node,
    force: bool,
) -> Result<Option<Release>, ApiError> {
    // It may have a newer one since it was looked at, and a gateway that has just started knows nothing.
    let looked = status::agent(agents, node, LOOK_LIMIT).await;
    rollouts.see(&node.node_id, looked.as_ref().ok());
    if let Err(why) = looked {
        let what = format!("cannot find out which release is ready: {why}");
        return Err(ApiError::coded(ErrorCode::NodeUnreachable, what));
    }
    let release = rollouts.ready(&node.node_id);
    if let Some(release) = release.as_ref().filter(|_| !force)
        && let Some(obstacle) = rollouts.obstacle(agents, release).await?
    {
        let version = &release.version;
        let what = match obstacle {
            Obstacle::Stopped(why) => format!(
                "release {version} is stopped: {why}; `orama node update --allow {version}` allows it again; or force it"
            ),
            Obstacle::Doubt(why) => format!("release {version} {why}; or force it"),
        };
        return Err(ApiError::coded(ErrorCode::ReleaseStopped, what));
    }
    Ok(release)
}

#[derive(serde::Deserialize, schemars::JsonSchema)]
pub struct RolloutRequest {
    #[schemars(with = "String", extend("enum" = ["pause", "resume"]))]
    order: UpdateOrder,
    #[serde(default, deserialize_with = "orama_protocol::empty_is_absent")]
    version: Option<String>,
}

/// Pauses the reboots of all nodes or ends the pause; with a version it stops that release or goes on with it.
pub async fn rollout(
    _: request::NoQuery,
    rollouts: web::Data<Rollouts>,
    fleet: web::Data<Fleet>,
    agents: web::Data<Agents>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let RolloutRequest { order, version } = request::json(&request::body(payload).await?)?;
    let paused = match order {
        UpdateOrder::Pause => true,
        UpdateOrder::Resume => false,
        UpdateOrder::Check | UpdateOrder::Apply => {
            let what = "the fleet accepts only pause and resume, optionally for one version";
            return Err(ApiError::bad_request(what));
        }
    };
    if !rollouts.is_enabled() {
        let what = "cannot control rollouts: this gateway has no [mesh] section";
        return Err(ApiError::coded(ErrorCode::Unavailable, what));
    }
    if paused && version.as_ref().is_some_and(|version| !rollouts.has_seen(version)) {
        // A new leader has not polled the nodes yet.
        fleet.report(&agents).await?;
    }
    let one = version.clone();
    let done = rollouts.store(move |rollouts| match one {
        Some(version) if paused => rollouts.stop(&version),
        Some(version) => rollouts.allow(&version),
        None => rollouts.pause(paused).map(|()| true),
    });
    if !done.await? {
        let version = version.unwrap_or_default();
        let what = if paused {
            format!("no node reports a release {version}")
        } else {
            format!("no release {version} is stopped")
        };
        return Err(ApiError::coded(ErrorCode::UnknownRelease, what));
    }
    tracing::info!(%order, version, "an operator changed the rollout");
    Ok(HttpResponse::Ok().json(rollouts.report()))
}

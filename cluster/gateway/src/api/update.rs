//! Orders for OS updates: of one node, passed on to its agent, `apply` past the guard; or for the rollout to all.

use std::time::Duration;

use actix_web::http::StatusCode;
use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::gateway::NodeUpdateRequest;
use orama_protocol::update::{Release, UpdateOrder, UpdateRequest};

use super::node::{NodeQuery, failed, find, go_down, pass};
use super::{ApiError, request, store};
use crate::agent::{Agents, Ask};
use crate::registry::Node;
use crate::state::State;
use crate::{backup, look, rollout};

/// How long a node may take to say what it has ready.
const LOOK_LIMIT: Duration = Duration::from_secs(3);

pub async fn order(
    state: web::Data<State>,
    agents: web::Data<Agents>,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let asked: NodeQuery = request::query(&request)?;
    let NodeUpdateRequest { mut request, force } = request::json(&request::body(payload).await?)?;
    let node = find(&state, asked.node_id, asked.wg_ip).await?;
    let ask = |request: &UpdateRequest| {
        let body = serde_json::to_vec(request).map_err(|error| ApiError::internal(&error))?;
        Ok::<_, ApiError>(Ask::Post("/v1/agent/update", body.into()))
    };
    let reply = match request.order {
        UpdateOrder::Apply => {
            let release = ready(&state, &agents, &node, force).await?;
            request.version = request.version.or_else(|| Some(release.as_ref()?.version.clone()));
            if let Some(release) = release.clone() {
                // Force is the way out when the update is what mends the backup.
                store(&state, move |state| backup::before(state, &release))
                    .await
                    .or_else(|error| force.then_some(()).ok_or(error))?;
            }
            go_down(&state, &agents, &node, ask(&request)?, force, release).await?
        }
        UpdateOrder::Check | UpdateOrder::Pause | UpdateOrder::Resume => {
            agents.ask(&node, ask(&request)?, None).await
        }
    };
    let unknown = |status| matches!(status, StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED);
    if reply.as_ref().is_ok_and(|reply| unknown(reply.status)) {
        let what = format!(
            "the agent of {} is older than OS updates: write a newer image to its disk",
            node.node_id
        );
        return Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, what));
    }
    pass(reply)
}

/// The release that the node would boot. 409 when nobody gets it, unless it is forced; 502 when the node does not say.
async fn ready(
    state: &web::Data<State>,
    agents: &Agents,
    node: &Node,
    force: bool,
) -> Result<Option<Release>, ApiError> {
    // It may have a newer one since it was looked at, and a gateway that has just started knows nothing.
    let looked = look::agent(agents, node, LOOK_LIMIT).await;
    state.rollout.see(&node.node_id, looked.as_ref().ok());
    if let Err(why) = looked {
        let what = format!("cannot find out which release is ready: {why}");
        return Err(ApiError::new(StatusCode::BAD_GATEWAY, what));
    }
    let release = state.rollout.ready(&node.node_id);
    if let Some(release) = release.as_ref().filter(|_| !force) {
        let state = state.clone().into_inner();
        if let Some(why) = rollout::stopped(&state, release).await.map_err(|why| failed(&why))? {
            let version = &release.version;
            let what = format!(
                "release {version} is stopped: {why}; `orama node update --allow {version}` goes on with it; or force it"
            );
            return Err(ApiError::new(StatusCode::CONFLICT, what));
        }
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
    state: web::Data<State>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let RolloutRequest { order, version } = request::json(&request::body(payload).await?)?;
    let paused = match order {
        UpdateOrder::Pause => true,
        UpdateOrder::Resume => false,
        UpdateOrder::Check | UpdateOrder::Apply => {
            let what = "all nodes together are only told to pause or to resume, which may be for one version";
            return Err(ApiError::bad_request(what));
        }
    };
    let state = state.into_inner();
    if state.mesh.is_none() {
        let what = "this gateway reboots no nodes: it has no [mesh]";
        return Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, what));
    }
    let one = version.clone();
    let done = store(&state, move |state| match one {
        Some(version) if paused => rollout::stop(state, &version),
        Some(version) => rollout::allow(state, &version),
        None => rollout::pause(state, paused).map(|()| true),
    });
    if !done.await? {
        let version = version.unwrap_or_default();
        let what = if paused {
            format!("no node tells of a release {version}")
        } else {
            format!("no release {version} is stopped")
        };
        return Err(ApiError::new(StatusCode::NOT_FOUND, what));
    }
    tracing::info!(%order, version, "an operator decided about the nodes' updates");
    Ok(HttpResponse::Ok().json(state.rollout.report()))
}

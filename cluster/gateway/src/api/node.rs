//! The operator's calls to one node: status, command, logs, refusals and metrics pass through to its agent.

use actix_web::http::StatusCode;
use actix_web::{HttpRequest, HttpResponse, web};
use orama_keyshare::lifecycle::guard::Going;
use orama_protocol::agent::{Action, CommandRequest, LogLines};
use orama_protocol::update::Release;
use orama_protocol::{ErrorBody, empty_is_absent};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{ApiError, request, store};
use crate::agent::{Agents, Ask, AskError, Reply};
use crate::guard::{self, GuardError};
use crate::registry::{Node, NodeKey, Role};
use crate::rollout;
use crate::state::State;

/// Longest name of a service, as in profiles.
const SERVICE_LIMIT_CHARS: usize = 32;
/// Longest node id.
const NODE_ID_LIMIT_CHARS: usize = 64;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("required" = ["node_id"]))]
pub(super) struct NodeQuery {
    /// `wg_ip=ADDRESS` is taken in its place, too.
    #[schemars(pattern("^[A-Za-z0-9.-]{1,64}$"))]
    #[serde(default, deserialize_with = "empty_is_absent")]
    pub node_id: Option<String>,
    #[schemars(skip)]
    #[serde(default, deserialize_with = "empty_is_absent")]
    pub wg_ip: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("required" = ["node_id"]))]
pub(super) struct RefusalsQuery {
    /// `wg_ip=ADDRESS` is taken in its place, too.
    #[schemars(pattern("^[A-Za-z0-9.-]{1,64}$"))]
    #[serde(default, deserialize_with = "empty_is_absent")]
    node_id: Option<String>,
    #[schemars(skip)]
    #[serde(default, deserialize_with = "empty_is_absent")]
    wg_ip: Option<String>,
    #[schemars(pattern("^[a-z0-9-]{0,32}$"))]
    #[serde(default, deserialize_with = "empty_is_absent")]
    service: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("required" = ["node_id"]))]
pub(super) struct LogsQuery {
    /// `wg_ip=ADDRESS` is taken in its place, too.
    #[schemars(pattern("^[A-Za-z0-9.-]{1,64}$"))]
    #[serde(default, deserialize_with = "empty_is_absent")]
    node_id: Option<String>,
    #[schemars(skip)]
    #[serde(default, deserialize_with = "empty_is_absent")]
    wg_ip: Option<String>,
    #[schemars(pattern("^[a-z0-9-]{0,32}$"))]
    #[serde(default, deserialize_with = "empty_is_absent")]
    service: Option<String>,
    #[serde(default, deserialize_with = "empty_is_absent")]
    #[schemars(with = "Option<u32>", range(min = 1))]
    lines: Option<LogLines>,
    /// Each line begins with when it was written.
    #[serde(default)]
    timestamps: bool,
}

pub async fn status(
    state: web::Data<State>,
    agents: web::Data<Agents>,
    request: HttpRequest,
) -> Result<HttpResponse, ApiError> {
    let asked: NodeQuery = request::query(&request)?;
    let node = find(&state, asked.node_id, asked.wg_ip).await?;
    pass(agents.ask(&node, Ask::Get("/v1/agent/status"), None).await)
}

pub async fn command(
    state: web::Data<State>,
    agents: web::Data<Agents>,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let asked: NodeQuery = request::query(&request)?;
    let body = request::body(payload).await?;
    // Which services there are is the agent's to say.
    let command: CommandRequest = request::json(&body)?;
    let node = find(&state, asked.node_id, asked.wg_ip).await?;
    if command.action == Action::Leave {
        // It would erase itself with everybody's shares.
        return Err(ApiError::bad_request("a node leaves by POST /v1/node/leave"));
    }
    let ask = Ask::Post("/v1/agent/command", body);
    if matches!(command.action, Action::Reboot | Action::Poweroff) {
        return pass(go_down(&state, &agents, &node, ask, command.force, None).await?);
    }
    pass(agents.ask(&node, ask, None).await)
}

/// An order by which the node goes down: past the guard, unless it is forced. `release`: and comes back with it.
pub(super) async fn go_down(
    state: &web::Data<State>,
    agents: &Agents,
    node: &Node,
    ask: Ask<'_>,
    force: bool,
    release: Option<Release>,
) -> Result<Result<Reply, AskError>, ApiError> {
    let state = state.clone().into_inner();
    if !force {
        guard::check(&state, agents, node, Going::Down).await.map_err(refused)?;
    }
    let lease = match release.filter(|_| state.mesh.is_some()) {
        Some(release) => rollout::lease(&state, node, release).await.map_err(|why| failed(&why))?,
        None => None,
    };
    let reply = agents.ask(node, ask, None).await;
    // After a timeout or a broken connection it may be on its way all the same.
    let stays = match &reply {
        Ok(reply) => !reply.status.is_success(),
        Err(AskError::NoAgent { .. }) => true,
        Err(AskError::Unreachable { .. } | AskError::Timeout { .. } | AskError::Answer { .. }) => false,
    };
    if stays {
        rollout::stays(&state, node, lease).await.map_err(|why| failed(&why))?;
    }
    Ok(reply)
}

pub(super) fn failed(why: &str) -> ApiError {
    tracing::error!(why, "cannot note that a node goes down");
    ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "the gateway failed; its log says why")
}

/// 409 with the keys that forbid it.
pub(super) fn refused(error: GuardError) -> ApiError {
    match &error {
        GuardError::Endangered(_) => ApiError::new(StatusCode::CONFLICT, error.to_string()),
        GuardError::Store(error) => ApiError::of_store(error),
        GuardError::Lost(_) => ApiError::internal(&error),
    }
}

pub async fn logs(
    state: web::Data<State>,
    agents: web::Data<Agents>,
    request: HttpRequest,
) -> Result<HttpResponse, ApiError> {
    let asked: LogsQuery = request::query(&request)?;
    let service = service_name(asked.service.as_deref())?;
    let lines = asked.lines.unwrap_or_default().get();
    let node = find(&state, asked.node_id, asked.wg_ip).await?;
    // A name of harmless characters and a number: nothing else of the caller's text goes into the path.
    let timestamps = if asked.timestamps { "&timestamps=true" } else { "" };
    let path = format!("/v1/agent/logs?service={service}&lines={lines}{timestamps}");
    pass(agents.ask(&node, Ask::Get(&path), None).await)
}

pub async fn refusals(
    state: web::Data<State>,
    agents: web::Data<Agents>,
    request: HttpRequest,
) -> Result<HttpResponse, ApiError> {
    let asked: RefusalsQuery = request::query(&request)?;
    let service = service_name(asked.service.as_deref())?;
    let node = find(&state, asked.node_id, asked.wg_ip).await?;
    pass(agents.ask(&node, Ask::Get(&format!("/v1/agent/refusals?service={service}")), None).await)
}

pub async fn metrics(
    state: web::Data<State>,
    agents: web::Data<Agents>,
    request: HttpRequest,
) -> Result<HttpResponse, ApiError> {
    let asked: NodeQuery = request::query(&request)?;
    let node = find(&state, asked.node_id, asked.wg_ip).await?;
    pass(agents.ask(&node, Ask::Get("/v1/agent/metrics"), None).await)
}

/// The name as profiles may have it; which services a node has is its agent's to say. None is all.
fn service_name(asked: Option<&str>) -> Result<&str, ApiError> {
    let name = asked.unwrap_or("all");
    let harmless = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if name.len() <= SERVICE_LIMIT_CHARS && name.chars().all(harmless) {
        return Ok(name);
    }
    Err(ApiError::bad_request(format!(
        "service is not all or a name of at most {SERVICE_LIMIT_CHARS} lower-case letters, digits and dashes"
    )))
}

/// The enrolled node that the caller names, by id, name or address.
pub(super) async fn find(
    state: &web::Data<State>,
    node_id: Option<String>,
    wg_ip: Option<String>,
) -> Result<Node, ApiError> {
    let name = node_id.clone().filter(|name| super::label::is_node_name(name));
    let Some(name) = name else { return find_agent(state, node_id, wg_ip).await };
    let names = store(state, |state| state.registry.names()).await?;
    let named = names.into_iter().find(|(_, known)| *known == name).map(|(id, _)| id);
    find_agent(state, named.or(node_id), wg_ip).await
}

/// Not by name, which somebody may have given to another node: for what cannot be undone.
pub(super) async fn find_agent(
    state: &web::Data<State>,
    node_id: Option<String>,
    wg_ip: Option<String>,
) -> Result<Node, ApiError> {
    let node = find_any(state, node_id, wg_ip).await?;
    match node.role {
        Role::Agent => Ok(node),
        Role::Peer => {
            let what = format!("{} is a host without an agent", node.node_id);
            Err(ApiError::new(StatusCode::NOT_FOUND, what))
        }
    }
}

/// The same, or one that has left.
pub(super) async fn find_former(state: &web::Data<State>, node_id: String) -> Result<Node, ApiError> {
    let id = node_id.clone();
    let former = store(state, move |state| state.registry.former_node(&id)).await?;
    match former {
        Some(former) => Ok(former),
        None => find_agent(state, Some(node_id), None).await,
    }
}

/// The same, or a host.
pub(super) async fn find_any(
    state: &web::Data<State>,
    node_id: Option<String>,
    wg_ip: Option<String>,
) -> Result<Node, ApiError> {
    let key = match (node_id, wg_ip) {
        (Some(id), None) => {
            let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-');
            if id.is_empty() || id.len() > NODE_ID_LIMIT_CHARS || !id.chars().all(good) {
                return Err(ApiError::bad_request("node_id is not a node id"));
            }
            NodeKey::Id(id)
        }
        (None, Some(address)) => {
            let address =
                address.parse().map_err(|_| ApiError::bad_request("wg_ip is not an IPv4 address"))?;
            NodeKey::Address(address)
        }
        (None, None) | (Some(_), Some(_)) => {
            return Err(ApiError::bad_request("exactly one of node_id and wg_ip is needed"));
        }
    };
    let name = key.to_string();
    let found = store(state, move |state| state.registry.node(&key)).await?;
    found.ok_or_else(|| ApiError::new(StatusCode::NOT_FOUND, format!("no node {name}")))
}

pub(super) fn pass(reply: Result<Reply, AskError>) -> Result<HttpResponse, ApiError> {
    let reply = reply.map_err(|error| ApiError::new(StatusCode::BAD_GATEWAY, error.to_string()))?;
    if reply.status == StatusCode::UNAUTHORIZED {
        // Passed on it would read as if the operator's key were wrong.
        let message =
            "the agent does not accept this gateway's token: is this still the node that was enrolled?";
        return Err(ApiError::new(StatusCode::BAD_GATEWAY, message));
    }
    if reply.status.as_u16() >= 400
        && let Ok(ErrorBody { error }) = serde_json::from_slice(&reply.body)
    {
        return Err(ApiError::new(reply.status, error));
    }
    let mut response = HttpResponse::build(reply.status);
    if let Some(content_type) = reply.content_type {
        response.content_type(content_type);
    }
    Ok(response.body(reply.body))
}

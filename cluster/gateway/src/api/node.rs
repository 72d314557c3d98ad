//! The operator's calls to one node: status, command, logs, refusals and metrics pass through to its agent.

use actix_web::http::StatusCode;
use actix_web::{HttpRequest, HttpResponse, web};

use orama_protocol::agent::{Action, CommandRequest, LogLines};

use orama_protocol::{ErrorBody, empty_is_absent};
use schemars::JsonSchema;
use serde::Deserialize;

use super::lookup::find;
use super::{ApiError, request};
use crate::clients::agents::{Agents, Ask, AskError, Reply};
use crate::controllers::rollout::Rollouts;
use crate::controllers::safety::SafetyError;
use crate::registry::Registry;

/// Longest name of a service, as in profiles.
const SERVICE_LIMIT_CHARS: usize = 32;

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
    registry: web::Data<Registry>,
    agents: web::Data<Agents>,
    request: HttpRequest,
) -> Result<HttpResponse, ApiError> {
    let asked: NodeQuery = request::query(&request)?;
    let node = find(&registry, asked.node_id, asked.wg_ip).await?;
    pass(agents.ask(&node, Ask::Get("/v1/agent/status"), None).await)
}

pub async fn command(
    rollouts: web::Data<Rollouts>,
    registry: web::Data<Registry>,
    agents: web::Data<Agents>,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let asked: NodeQuery = request::query(&request)?;
    let body = request::body(payload).await?;
    // Which services there are is the agent's to say.
    let command: CommandRequest = request::json(&body)?;
    let node = find(&registry, asked.node_id, asked.wg_ip).await?;
    if command.action == Action::Leave {
        // It would erase itself with everybody's shares.
        return Err(ApiError::bad_request("a node leaves by POST /v1/node/leave"));
    }
    let ask = Ask::Post("/v1/agent/command", body);
    if matches!(command.action, Action::Reboot | Action::Poweroff) {
        return pass(rollouts.take_down(&agents, &node, ask, command.force, None).await?);
    }
    pass(agents.ask(&node, ask, None).await)
}

/// 409, naming the keys that would be at risk.
impl From<SafetyError> for ApiError {
    fn from(error: SafetyError) -> Self {
        match error {
            SafetyError::Endangered(_) => Self::new(StatusCode::CONFLICT, error.to_string()),
            SafetyError::Store(error) => error.into(),
        }
    }
}

pub async fn logs(
    registry: web::Data<Registry>,
    agents: web::Data<Agents>,
    request: HttpRequest,
) -> Result<HttpResponse, ApiError> {
    let asked: LogsQuery = request::query(&request)?;
    let service = service_name(asked.service.as_deref())?;
    let lines = asked.lines.unwrap_or_default().get();
    let node = find(&registry, asked.node_id, asked.wg_ip).await?;
    // A name of harmless characters and a number: nothing else of the caller's text goes into the path.
    let timestamps = if asked.timestamps { "&timestamps=true" } else { "" };
    let path = format!("/v1/agent/logs?service={service}&lines={lines}{timestamps}");
    pass(agents.ask(&node, Ask::Get(&path), None).await)
}

pub async fn refusals(
    registry: web::Data<Registry>,
    agents: web::Data<Agents>,
    request: HttpRequest,
) -> Result<HttpResponse, ApiError> {
    let asked: RefusalsQuery = request::query(&request)?;
    let service = service_name(asked.service.as_deref())?;
    let node = find(&registry, asked.node_id, asked.wg_ip).await?;
    pass(agents.ask(&node, Ask::Get(&format!("/v1/agent/refusals?service={service}")), None).await)
}

pub async fn metrics(
    registry: web::Data<Registry>,
    agents: web::Data<Agents>,
    request: HttpRequest,
) -> Result<HttpResponse, ApiError> {
    let asked: NodeQuery = request::query(&request)?;
    let node = find(&registry, asked.node_id, asked.wg_ip).await?;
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

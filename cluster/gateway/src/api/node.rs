//! The operator's calls to one node: status, command, logs, refusals, profiles and metrics pass through to its agent.

use actix_web::http::StatusCode;
use actix_web::{HttpRequest, HttpResponse, web};

use orama_protocol::agent::{Action, CommandRequest, LogLines};

use orama_protocol::empty_is_absent;
use orama_protocol::errors::ErrorCode;
use orama_protocol::profiles::AGENT_PROFILE_PATH;
use schemars::JsonSchema;
use serde::Deserialize;

use super::lookup::find;
use super::{ApiError, degraded, request};
use crate::clients::agents::{Agents, Ask, AskError, Reply};
use crate::controllers::budget::{Budget, BudgetError, Disruption};
use crate::registry::Registry;

/// Longest name of a service, as in profiles.
const SERVICE_LIMIT_CHARS: usize = 32;
/// What agents send.
const PASSED_TYPES: [&str; 2] = ["application/json", "text/plain; version=0.0.4; charset=utf-8"];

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

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ProfileQuery {
    #[schemars(pattern("^[A-Za-z0-9.-]{1,64}$"))]
    node_id: String,
    #[schemars(pattern("^[a-z0-9-]{1,32}$"))]
    service: String,
}

pub async fn status(
    registry: web::Data<Registry>,
    agents: web::Data<Agents>,
    request: HttpRequest,
) -> Result<HttpResponse, ApiError> {
    let asked: NodeQuery = request::query(&request)?;
    let node = find(&registry, asked.node_id, asked.wg_ip).await?;
    let reply = agents.ask(&node, Ask::Get("/v1/agent/status"), None).await;
    pass(reply.map(|reply| degraded::mark_status(&request, reply)))
}

pub async fn command(
    budget: web::Data<Budget>,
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
    let disruption = match (command.action, command.service) {
        // It would erase itself with everybody's shares.
        (Action::Leave, _) => return Err(ApiError::bad_request("a node leaves by POST /v1/node/leave")),
        (Action::Status, _) => {
            let reply = agents.ask(&node, Ask::Post("/v1/agent/command", body), None).await;
            return pass(reply.map(|reply| degraded::mark_status(&request, reply)));
        }
        (Action::Reboot, _) => Some(Disruption::Reboot),
        (Action::Poweroff, _) => Some(Disruption::PowerOff),
        // No service has such a name, as the agent will say; a lease would store it.
        (_, Some(name)) if name.len() > SERVICE_LIMIT_CHARS => None,
        (Action::Stop, service) => Some(Disruption::Stop(service)),
        (Action::Restart, service) => service.map(Disruption::Restart),
        (Action::Start | Action::Reload, _) => None,
    };
    let ask = Ask::Post("/v1/agent/command", body);
    // A degraded gateway cannot store a lease, and lets a disruption through only if it is forced.
    match disruption.filter(|_| degraded::reason(&request).is_none()) {
        Some(disruption) => pass(budget.send(&agents, &node, disruption, command.force, ask).await?),
        None => pass(agents.ask(&node, ask, None).await),
    }
}

impl From<BudgetError> for ApiError {
    fn from(error: BudgetError) -> Self {
        match error {
            BudgetError::Exceeded(_) | BudgetError::Busy => {
                Self::coded(ErrorCode::OverBudget, error.to_string())
            }
            BudgetError::Store(error) => error.into(),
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

pub async fn profile(
    registry: web::Data<Registry>,
    agents: web::Data<Agents>,
    request: HttpRequest,
) -> Result<HttpResponse, ApiError> {
    let asked: ProfileQuery = request::query(&request)?;
    let service = service_name(Some(asked.service.as_str()))?;
    let node = find(&registry, Some(asked.node_id), None).await?;
    pass(agents.ask(&node, Ask::Get(&format!("{AGENT_PROFILE_PATH}?service={service}")), None).await)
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
pub(super) fn service_name(asked: Option<&str>) -> Result<&str, ApiError> {
    let name = asked.unwrap_or("all");
    let harmless = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if name.len() <= SERVICE_LIMIT_CHARS && name.chars().all(harmless) {
        return Ok(name);
    }
    Err(ApiError::coded(
        ErrorCode::InvalidService,
        format!(
            "service is not all or a name of at most {SERVICE_LIMIT_CHARS} lower-case letters, digits and dashes"
        ),
    ))
}

pub(super) fn pass(reply: Result<Reply, AskError>) -> Result<HttpResponse, ApiError> {
    let reply = reply.map_err(|error| ApiError::coded(ErrorCode::NodeUnreachable, error.to_string()))?;
    if reply.status == StatusCode::UNAUTHORIZED {
        // Passed on it would read as if the operator's key were wrong.
        let message =
            "the agent does not accept this gateway's token: is this still the node that was enrolled?";
        return Err(ApiError::coded(ErrorCode::AgentTokenRejected, message));
    }
    if reply.status.as_u16() >= 400
        && let Ok(refusal) = serde_json::from_slice(&reply.body)
    {
        return Err(ApiError::of_agent(reply.status, refusal));
    }
    // A node may be compromised, and a page from it would run with the operator's session.
    let claimed = reply.content_type.as_ref().and_then(|claimed| claimed.to_str().ok());
    let content_type =
        PASSED_TYPES.into_iter().find(|passed| claimed == Some(passed)).unwrap_or("text/plain");
    Ok(HttpResponse::build(reply.status).content_type(content_type).body(reply.body))
}

#[cfg(test)]
#[path = "node_tests.rs"]
mod tests;

//! Forwards diagnosis requests and log searches to a node's agent. The agent's query is rebuilt from parsed values.

use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::agent::LogLines;
use orama_protocol::diagnosis::{AGENT_DIAGNOSIS_PATH, Topic};
use orama_protocol::empty_is_absent;
use orama_protocol::logs::{AGENT_SEARCH_PATH, CURSOR_LIMIT_BYTES, GREP_LIMIT_BYTES, LogQuery};
use schemars::JsonSchema;
use serde::Deserialize;

use super::lookup::find;
use super::node::pass;
use super::{ApiError, request};
use crate::clients::agents::{Agents, Ask};
use crate::registry::Registry;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("required" = ["node_id", "topic"]))]
pub(super) struct DiagnosisQuery {
    /// `wg_ip=ADDRESS` is accepted instead.
    #[schemars(pattern("^[A-Za-z0-9.-]{1,64}$"))]
    #[serde(default, deserialize_with = "empty_is_absent")]
    node_id: Option<String>,
    #[schemars(skip)]
    #[serde(default, deserialize_with = "empty_is_absent")]
    wg_ip: Option<String>,
    topic: Topic,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("required" = ["node_id"]))]
pub(super) struct SearchQuery {
    /// `wg_ip=ADDRESS` is accepted instead.
    #[schemars(pattern("^[A-Za-z0-9.-]{1,64}$"))]
    #[serde(default, deserialize_with = "empty_is_absent")]
    node_id: Option<String>,
    #[schemars(skip)]
    #[serde(default, deserialize_with = "empty_is_absent")]
    wg_ip: Option<String>,
    /// A service or `agent`. Absent or `all`: every log.
    #[schemars(pattern("^[a-z0-9-]{0,32}$"))]
    #[serde(default, deserialize_with = "empty_is_absent")]
    service: Option<String>,
    /// Start this many matching lines before the end of each log.
    #[schemars(with = "Option<u32>", range(min = 1))]
    #[serde(default, deserialize_with = "empty_is_absent")]
    lines: Option<LogLines>,
    /// Only lines that contain this text.
    #[schemars(length(max = GREP_LIMIT_BYTES))]
    #[serde(default, deserialize_with = "empty_is_absent")]
    grep: Option<String>,
    /// Only lines written at or after this RFC 3339 time.
    #[serde(default, deserialize_with = "empty_is_absent")]
    since: Option<String>,
    /// Continue after the response that returned this cursor.
    #[schemars(length(max = CURSOR_LIMIT_BYTES))]
    #[serde(default, deserialize_with = "empty_is_absent")]
    cursor: Option<String>,
    /// Start each line with the time it was written.
    #[serde(default)]
    timestamps: bool,
}

pub async fn examine(
    registry: web::Data<Registry>,
    agents: web::Data<Agents>,
    request: HttpRequest,
) -> Result<HttpResponse, ApiError> {
    let DiagnosisQuery { node_id, wg_ip, topic } = request::query(&request)?;
    let node = find(&registry, node_id, wg_ip).await?;
    pass(agents.ask(&node, Ask::Get(&format!("{AGENT_DIAGNOSIS_PATH}?topic={topic}")), None).await)
}

pub async fn search_logs(
    registry: web::Data<Registry>,
    agents: web::Data<Agents>,
    request: HttpRequest,
) -> Result<HttpResponse, ApiError> {
    let SearchQuery { node_id, wg_ip, service, lines, grep, since, cursor, timestamps } =
        request::query(&request)?;
    let query = LogQuery { service, lines, grep, since, cursor, timestamps };
    query.check().map_err(ApiError::bad_request)?;
    let node = find(&registry, node_id, wg_ip).await?;
    pass(agents.ask(&node, Ask::Get(&format!("{AGENT_SEARCH_PATH}?{}", query.encode())), None).await)
}

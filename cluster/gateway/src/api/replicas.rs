//! The replicas of Raft services: a node's survey and a comparison pass through to its agent, and a rebuild takes a lease of the
//! disruption budget before its statement is delivered.

use actix_web::web::Bytes;
use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::errors::ErrorCode;
use orama_protocol::replicas::{AGENT_COMPARE_PATH, AGENT_REPLICAS_PATH, Rebuild, RebuildRequest};

use super::node::{NodeQuery, pass};
use super::{ApiError, lookup, request};
use crate::clients::agents::{Agents, Ask};
use crate::controllers::budget::{Budget, Disruption};
use crate::controllers::statements::Statements;
use crate::registry::Registry;

pub async fn survey(
    registry: web::Data<Registry>,
    agents: web::Data<Agents>,
    request: HttpRequest,
) -> Result<HttpResponse, ApiError> {
    let asked: NodeQuery = request::query(&request)?;
    let node = lookup::find(&registry, asked.node_id, asked.wg_ip).await?;
    pass(agents.ask(&node, Ask::Get(AGENT_REPLICAS_PATH), None).await)
}

pub async fn compare(
    registry: web::Data<Registry>,
    agents: web::Data<Agents>,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let asked: NodeQuery = request::query(&request)?;
    let _: serde_json::Map<String, serde_json::Value> = request::json(&request::body(payload).await?)?;
    let node = lookup::find(&registry, asked.node_id, asked.wg_ip).await?;
    pass(agents.ask(&node, Ask::Post(AGENT_COMPARE_PATH, Bytes::from_static(b"{}")), None).await)
}

pub async fn rebuild(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    budget: web::Data<Budget>,
    statements: web::Data<Statements>,
    agents: web::Data<Agents>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let RebuildRequest { statement, force } = request::json(&request::body(payload).await?)?;
    let rebuild: Rebuild = orama_config::statement::body(&statement)
        .map_err(|error| ApiError::coded(ErrorCode::BadRequest, orama_failure::chain(&error)))?;
    let node = lookup::find(&registry, Some(rebuild.node), None).await?;
    let lease = budget.take(&agents, &node, Disruption::Restart(rebuild.service), force).await?;
    match statements.submit(&agents, statement).await {
        Ok(delivery) => Ok(HttpResponse::Ok().json(delivery)),
        Err(error) => {
            budget.release(lease).await;
            Err(error.into())
        }
    }
}

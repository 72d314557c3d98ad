//! Requests to an agent about statements and secrets, and the ways in which they fail.

use std::time::Duration;

use actix_web::http::StatusCode;
use actix_web::web::Bytes;
use orama_protocol::errors::ErrorResponse;
use orama_protocol::statement::NodeStatements;
use serde::Serialize;

use crate::clients::agents::{Agents, Ask};
use crate::registry::Node;

const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// How much of an agent's refusal is forwarded.
const REASON_CHARS: usize = 300;

/// Why a request to an agent failed. Each variant prints as a short reason for an operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallFailed {
    #[error("unreachable")]
    Unreachable,
    #[error("locked or starting")]
    Locked,
    #[error("the bearer token is not this node's")]
    Token,
    #[error("{0}")]
    Other(String),
}

impl CallFailed {
    /// Whether the node is down, as opposed to running and refusing the request.
    pub fn is_absent(&self) -> bool {
        matches!(self, Self::Unreachable | Self::Locked)
    }
}

pub async fn report(agents: &Agents, node: &Node, path: &str) -> Result<NodeStatements, CallFailed> {
    let body = call(agents, node, Ask::Get(path)).await?;
    serde_json::from_slice(&body).map_err(|_| CallFailed::Other("its answer is not understood".into()))
}

pub async fn post(agents: &Agents, node: &Node, path: &str, body: &impl Serialize) -> Result<(), CallFailed> {
    let body = serde_json::to_vec(body).expect("wire types are JSON");
    call(agents, node, Ask::Post(path, body.into())).await.map(drop)
}

pub async fn call(agents: &Agents, node: &Node, ask: Ask<'_>) -> Result<Bytes, CallFailed> {
    let reply = agents.ask(node, ask, Some(ANSWER_LIMIT)).await.map_err(|_| CallFailed::Unreachable)?;
    match reply.status {
        StatusCode::OK => Ok(reply.body),
        StatusCode::SERVICE_UNAVAILABLE => Err(CallFailed::Locked),
        StatusCode::UNAUTHORIZED => Err(CallFailed::Token),
        status => Err(CallFailed::Other(match serde_json::from_slice::<ErrorResponse>(&reply.body) {
            Ok(body) => body.error.chars().take(REASON_CHARS).collect(),
            Err(_) => format!("answered {status}"),
        })),
    }
}

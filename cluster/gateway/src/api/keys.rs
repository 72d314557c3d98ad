//! Forwards the check of a node's key, and the export of its renewed recovery file, to its agent.

use std::time::Duration;

use actix_web::http::StatusCode;
use actix_web::web::Bytes;
use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::keys::{AGENT_KEY_CHECK_PATH, AGENT_RENEWAL_PATH, RenewalRequest, RenewedRecovery};

use super::node::{NodeQuery, pass};
use super::{ApiError, lookup, request};
use crate::clients::agents::{Agents, Ask};
use crate::registry::Registry;

/// The agent asks its guardians and runs cryptsetup meanwhile.
const LIMIT: Duration = Duration::from_secs(30);

pub async fn check(
    registry: web::Data<Registry>,
    agents: web::Data<Agents>,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let asked: NodeQuery = request::query(&request)?;
    let _: serde_json::Map<String, serde_json::Value> = request::json(&request::body(payload).await?)?;
    let node = lookup::find(&registry, asked.node_id, asked.wg_ip).await?;
    pass(agents.ask_for(&node, Ask::Post(AGENT_KEY_CHECK_PATH, Bytes::from_static(b"{}")), LIMIT).await)
}

pub async fn renew(
    registry: web::Data<Registry>,
    agents: web::Data<Agents>,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let asked: NodeQuery = request::query(&request)?;
    let renewal: RenewalRequest = request::json(&request::body(payload).await?)?;
    let node = lookup::find(&registry, asked.node_id, asked.wg_ip).await?;
    let body = Bytes::from(serde_json::json!(renewal).to_string());
    let reply = agents.ask_for(&node, Ask::Post(AGENT_RENEWAL_PATH, body), LIMIT).await;
    // The CLI retires the earlier recovery files of the key that the answer names.
    let is_own = |body: &[u8]| {
        serde_json::from_slice::<RenewedRecovery>(body).is_ok_and(|file| file.public_key == node.public_key)
    };
    if reply.as_ref().is_ok_and(|reply| reply.status.as_u16() < 400 && !is_own(&reply.body)) {
        let why = format!("{} sent a recovery file that is not its own", node.node_id);
        return Err(ApiError::new(StatusCode::BAD_GATEWAY, why));
    }
    pass(reply)
}

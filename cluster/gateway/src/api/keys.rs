//! Forwards the check of a node's key, and the export of its renewed recovery file, to its agent.
//! Also serves the cluster's copies of the recovery files.

use std::time::Duration;

use actix_web::web::Bytes;
use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::errors::ErrorCode;
use orama_protocol::keys::{
    AGENT_KEY_CHECK_PATH, AGENT_RENEWAL_PATH, NodeCopy, RecoveryCopies, RecoveryCopy, RenewalRequest,
    RenewedRecovery,
};

use super::node::{NodeQuery, pass};
use super::{ApiError, lookup, request};
use crate::clients::agents::{Agents, Ask};
use crate::controllers::membership::shrink::{self, Unproven};
use crate::registry::{Blocking as _, Node, Registry, Role};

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
        return Err(ApiError::coded(ErrorCode::NodeUnreachable, why));
    }
    // The node now rejects its former recovery file. The status warns until the CLI has stored the new one.
    if renewal.receipt.is_some() && reply.as_ref().is_ok_and(|reply| reply.status.is_success()) {
        registry.store(move |registry| registry.remove_recovery_copy(&node.public_key)).await?;
    }
    pass(reply)
}

/// Whether the node's enrollment is confirmed. Until then it may format its volume again, with another key.
fn is_enrolled(node: &Node) -> bool {
    node.role == Role::Agent && node.confirmed_at.is_some()
}

pub async fn copies(_: request::NoQuery, registry: web::Data<Registry>) -> Result<HttpResponse, ApiError> {
    let read = |it: &Registry| Ok((it.nodes()?, it.recovery_copies()?, it.takes_recovery_copies()?));
    let (nodes, mut copies, writable) = registry.store(read).await?;
    let entry = |node: Node| NodeCopy {
        copy: copies.remove(&node.public_key),
        public_ip: node.public_ip.to_string(),
        node_id: node.node_id,
        public_key: node.public_key,
    };
    let nodes = nodes.into_iter().filter(is_enrolled).map(entry).collect();
    Ok(HttpResponse::Ok().json(RecoveryCopies { writable, nodes }))
}

/// A copy replaces another only if the node has verified it, so an outdated file never displaces the current one.
pub async fn store_copy(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    agents: web::Data<Agents>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let copy: RecoveryCopy = request::json(&request::body(payload).await?)?;
    if !copy.is_well_formed() {
        return Err(ApiError::bad_request("a field of the copy is empty, too long or not hex"));
    }
    let read = |it: &Registry| Ok((it.nodes()?, it.recovery_copies()?, it.takes_recovery_copies()?));
    let (nodes, copies, writable) = registry.store(read).await?;
    if !writable {
        return Err(ApiError::coded(
            ErrorCode::Conflict,
            "only a self-hosted cluster keeps recovery files; use `orama cluster backup`",
        ));
    }
    let node = nodes.iter().find(|node| is_enrolled(node) && node.public_key == copy.public_key);
    let node = node
        .ok_or_else(|| ApiError::coded(ErrorCode::UnknownNode, "no enrolled node has this WireGuard key"))?;
    let replaces = copies.get(&copy.public_key).is_some_and(|stored| *stored != copy);
    if let Err(why) = shrink::prove(&agents, node, &copy).await
        && (replaces || why == Unproven::Refused)
    {
        return Err(ApiError::coded(ErrorCode::Conflict, format!("{} {why}", node.node_id)));
    }
    let response = HttpResponse::Ok().json(&copy);
    registry.store(move |registry| registry.set_recovery_copy(&copy)).await?;
    Ok(response)
}

//! The text that the owner signs before a node leaves or is revoked, and the response when the signature is missing.

use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::checkpoint::OpenDismissals;
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::DismissalText;

use super::node::NodeQuery;
use super::{ApiError, lookup, request};
use crate::controllers::membership::Membership;
use crate::controllers::membership::dismissal::DismissalError;
use crate::registry::{Blocking as _, Node, Registry};

/// Dismissals in one response, at up to seven signatures each. The next checkpoint takes the rest.
const OPEN_MAX: usize = 900;

/// For a node that is about to leave, or has left.
pub async fn show(
    registry: web::Data<Registry>,
    membership: web::Data<Membership>,
    request: HttpRequest,
) -> Result<HttpResponse, ApiError> {
    let asked: NodeQuery = request::query(&request)?;
    let node = match asked.node_id {
        Some(node_id) if asked.wg_ip.is_none() => {
            lookup::find_revocable(&registry, &membership, node_id).await?
        }
        node_id => lookup::find_any(&registry, node_id, asked.wg_ip).await?,
    };
    Ok(HttpResponse::Ok().json(DismissalText { statement: membership.dismissal_text(&node).await? }))
}

pub async fn open(registry: web::Data<Registry>, _: request::NoQuery) -> Result<HttpResponse, ApiError> {
    let mut dismissals = registry.store(Registry::open_dismissals).await?;
    dismissals.truncate(OPEN_MAX);
    Ok(HttpResponse::Ok().json(OpenDismissals { dismissals }))
}

/// Stores the signature that came with a command, or refuses the command with 403.
pub async fn take(
    membership: &web::Data<Membership>,
    node: &Node,
    signature: Option<String>,
) -> Result<(), ApiError> {
    membership.dismiss(node, signature).await.map_err(|error| match error {
        DismissalError::Store(error) => error.into(),
        DismissalError::Refused(why) => {
            let next = "the cluster's owner must sign the text of GET /v1/node/dismissal";
            ApiError::coded(
                ErrorCode::DismissalNeeded,
                format!("cannot remove {}: {why}; {next}", node.node_id),
            )
        }
    })
}

//! The owner's word that a machine is a node no more. Where he admits the cluster's nodes, none leaves and none is revoked without it:
//! the nodes themselves would not believe it.

use std::sync::Arc;

use actix_web::http::StatusCode;
use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::gateway::DismissalText;
use orama_wallet::statement::{Admission, Dismissal};
use orama_wallet::{Address, PublicKey};

use super::{ApiError, node, request, store};
use crate::registry::{Node, Registry, Role};
use crate::state::{State, now};
use crate::store::SqlError;

/// Of a node that is about to leave, or has left.
pub async fn show(state: web::Data<State>, request: HttpRequest) -> Result<HttpResponse, ApiError> {
    let asked: node::NodeQuery = request::query(&request)?;
    let node = match asked.node_id {
        Some(node_id) if asked.wg_ip.is_none() => node::find_former(&state, node_id).await?,
        node_id => node::find_any(&state, node_id, asked.wg_ip).await?,
    };
    let statement = store(&state.into_inner(), move |state| statement(&state.registry, &node)).await?;
    Ok(HttpResponse::Ok().json(DismissalText { statement: statement.map(|(text, _)| text.to_string()) }))
}

/// Keeps what came with an order, so that the nodes learn of it; refuses an order that lacks it.
pub async fn take(state: &Arc<State>, node: &Node, signature: Option<String>) -> Result<(), ApiError> {
    let node_id = node.node_id.clone();
    let node = node.clone();
    let taken = store(state, move |state| {
        let registry = &state.registry;
        let Some((statement, owner)) = statement(registry, &node)? else { return Ok(None) };
        match signature {
            None if registry.dismissal(&node.public_key)?.is_some() => Ok(None),
            None => Ok(Some("it needs")),
            Some(signature) if owner.is_some_and(|owner| statement.is_signed(&signature, &owner)) => {
                registry.dismiss(&node, &signature, now())?;
                Ok(None)
            }
            Some(_) => Ok(Some("this is not")),
        }
    });
    let Some(lacks) = taken.await? else { return Ok(()) };
    let what = format!(
        "{node_id} stays: {lacks} the word of the cluster's owner, his wallet's signature over the text of GET /v1/node/dismissal"
    );
    Err(ApiError::new(StatusCode::FORBIDDEN, what))
}

/// What the wallet signs, and whose it is. None: the gateway's word is enough.
pub fn statement(registry: &Registry, node: &Node) -> Result<Option<(Dismissal, Option<Address>)>, SqlError> {
    let Some(cluster) = registry.admissions()?.cluster.filter(|_| node.role == Role::Agent) else {
        return Ok(None);
    };
    let (Ok(node_id), Ok(wireguard), Ok(cluster)) =
        (node.node_id.parse(), node.public_key.parse(), cluster.parse())
    else {
        return Err(SqlError::Failed(format!("the id or a key of {} is none", node.node_id)));
    };
    let owner = registry.owner_public_key()?.and_then(|key| key.parse::<PublicKey>().ok());
    let statement = Dismissal(Admission { node: node_id, wireguard, cluster });
    Ok(Some((statement, owner.map(|owner| owner.address()))))
}

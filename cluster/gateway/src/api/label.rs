//! Labels and names of nodes.

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, web};
use orama_protocol::gateway::{NodeLabels, NodeName};

use super::operator::check_name;
use super::{ApiError, node, request, store};
use crate::state::State;

/// Every report has them.
const LABELS_MAX: usize = 8;

pub async fn set(
    _: request::NoQuery,
    state: web::Data<State>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let asked: NodeLabels = request::json(&request::body(payload).await?)?;
    if asked.labels.len() > LABELS_MAX {
        return Err(ApiError::bad_request(format!("a node has at most {LABELS_MAX} labels")));
    }
    let checked = asked.labels.iter().try_for_each(|label| check_name(label));
    checked.map_err(|why| ApiError::bad_request(format!("a label's {why}")))?;
    let answer = HttpResponse::Ok().json(&asked);
    let found = store(&state, move |state| state.registry.set_labels(&asked)).await?;
    found.then_some(answer).ok_or_else(|| ApiError::new(StatusCode::NOT_FOUND, "there is no node of this id"))
}

/// Without a dot, so that it is no node's id or address.
pub fn is_node_name(name: &str) -> bool {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    name.len() <= 32 && name.starts_with(|c: char| c.is_ascii_lowercase()) && name.chars().all(plain)
}

pub async fn name(
    _: request::NoQuery,
    state: web::Data<State>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let NodeName { node_id, name } = request::json(&request::body(payload).await?)?;
    if !name.as_deref().is_none_or(is_node_name) {
        return Err(ApiError::bad_request(
            "a name has up to 32 characters of a-z 0-9 -, and begins with a letter",
        ));
    }
    let asked = NodeName { node_id: node::find(&state, Some(node_id), None).await?.node_id, name };
    let answer = HttpResponse::Ok().json(&asked);
    let free = store(&state, move |state| state.registry.set_name(&asked)).await?;
    free.then_some(answer).ok_or_else(|| ApiError::new(StatusCode::CONFLICT, "another node has this name"))
}

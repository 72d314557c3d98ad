//! Labels and names of nodes.

use actix_web::{HttpResponse, web};
use orama_protocol::cluster::LabelChange;
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::{NodeLabels, NodeName};

use super::lookup::{self, is_node_name};
use super::operator::check_name;
use super::{ApiError, request};
use crate::registry::{Blocking as _, LabelsRefused, Registry};

/// Every report has them.
const LABELS_MAX: usize = 8;

pub async fn set(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let asked: NodeLabels = request::json(&request::body(payload).await?)?;
    check_labels(&asked.labels)?;
    let answer = HttpResponse::Ok().json(&asked);
    let found = registry.store(move |registry| registry.set_labels(&asked)).await?;
    found.then_some(answer).ok_or_else(no_such_node)
}

pub async fn change(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let change: LabelChange = request::json(&request::body(payload).await?)?;
    check_labels(&change.add)?;
    let node_id = change.node_id.clone();
    match registry.store(move |registry| registry.change_labels(&change, LABELS_MAX)).await? {
        Ok(labels) => Ok(HttpResponse::Ok().json(NodeLabels { node_id, labels })),
        Err(LabelsRefused::NoSuchNode) => Err(no_such_node()),
        Err(LabelsRefused::TooMany) => Err(too_many()),
        Err(LabelsRefused::Contended) => Err(ApiError::coded(
            ErrorCode::Conflict,
            "cannot change the labels: others keep changing them; try again",
        )),
    }
}

fn check_labels(labels: &[String]) -> Result<(), ApiError> {
    if labels.len() > LABELS_MAX {
        return Err(too_many());
    }
    let checked = labels.iter().try_for_each(|label| check_name(label));
    checked.map_err(|why| ApiError::bad_request(format!("a label's {why}")))
}

fn too_many() -> ApiError {
    ApiError::bad_request(format!("a node has at most {LABELS_MAX} labels"))
}

fn no_such_node() -> ApiError {
    ApiError::coded(ErrorCode::UnknownNode, "there is no node with this id")
}

pub async fn name(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let NodeName { node_id, name } = request::json(&request::body(payload).await?)?;
    if !name.as_deref().is_none_or(is_node_name) {
        return Err(ApiError::bad_request(
            "a name has up to 32 characters of a-z 0-9 -, and begins with a letter",
        ));
    }
    let asked = NodeName { node_id: lookup::find(&registry, Some(node_id), None).await?.node_id, name };
    let answer = HttpResponse::Ok().json(&asked);
    let free = registry.store(move |registry| registry.set_name(&asked)).await?;
    free.then_some(answer).ok_or_else(|| ApiError::coded(ErrorCode::Conflict, "another node has this name"))
}

//! `POST /v1/node/label`.

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, web};
use orama_protocol::gateway::NodeLabels;

use super::operator::check_name;
use super::{ApiError, request, store};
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

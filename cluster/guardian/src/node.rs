//! What a guardian tells without a session: whether it can serve, and where its node hears other peers. It is the only
//! service of a locked node, so the nodes of a locked cluster find each other through it.

use actix_web::{HttpResponse, web};
use orama_protocol::ErrorBody;

use crate::api::State;
use crate::error::ApiError;
use crate::store::AgentError;

/// Exempt from the rate limit and the log, as the node's agent asks every few seconds.
pub(crate) const HEALTH_PATH: &str = "/healthz";

pub(crate) async fn health(state: web::Data<State>) -> Result<HttpResponse, ApiError> {
    let store = state.store.clone();
    Ok(match web::block(move || store.operator_sha256()).await? {
        Ok(_) => HttpResponse::Ok().content_type("text/plain").body("ok"),
        Err(error) => unavailable(&error),
    })
}

pub(crate) async fn heard(state: web::Data<State>) -> Result<HttpResponse, ApiError> {
    let store = state.store.clone();
    match web::block(move || store.heard()).await? {
        Ok(Some(endpoints)) => Ok(HttpResponse::Ok().json(endpoints)),
        Ok(None) => Err(ApiError::NotFound("unknown path")),
        Err(error) => Ok(unavailable(&error)),
    }
}

fn unavailable(error: &AgentError) -> HttpResponse {
    HttpResponse::ServiceUnavailable().json(ErrorBody { error: format!("cannot ask the agent: {error}") })
}

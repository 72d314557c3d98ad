//! What a guardian tells without a session: whether it can serve, and where its node hears other peers. It is the only
//! service of a locked node, so the nodes of a locked cluster find each other through it.

use std::net::IpAddr;

use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::peers::key_tag;
use orama_runtime::Tasks;

use crate::api::State;
use crate::error::ApiError;
use crate::store::AgentError;

/// Exempt from the rate limit and the log, as the node's agent asks every few seconds.
pub(crate) const HEALTH_PATH: &str = "/healthz";

/// Fails while a loop keeps failing, so that a node's agent restarts the guardian.
pub(crate) async fn health(
    state: web::Data<State>,
    tasks: web::Data<Tasks>,
) -> Result<HttpResponse, ApiError> {
    if tasks.failing().is_some() {
        let error = "a background task keeps failing; read the guardian's log".into();
        return Err(ApiError::Unavailable(error));
    }
    let store = state.store.clone();
    orama_runtime::blocking(move || store.operator_sha256()).await?.map_err(|error| unavailable(&error))?;
    Ok(HttpResponse::Ok().content_type("text/plain").body("ok"))
}

/// Only for callers on this machine, whose address is `own`: a panic's message may name other nodes.
pub(crate) async fn tasks(
    request: HttpRequest,
    tasks: web::Data<Tasks>,
    own: IpAddr,
) -> Result<HttpResponse, ApiError> {
    match request.peer_addr().map(|peer| peer.ip()) {
        Some(peer) if peer == own || peer.is_loopback() => Ok(HttpResponse::Ok().json(tasks.report())),
        Some(_) | None => Err(ApiError::UnknownPath),
    }
}

pub(crate) async fn heard(state: web::Data<State>, request: HttpRequest) -> Result<HttpResponse, ApiError> {
    let store = state.store.clone();
    match orama_runtime::blocking(move || store.heard()).await? {
        Ok(Some(mut heard)) => {
            if let Some(tags) = request.query_string().strip_prefix("only=") {
                heard.endpoints.retain(|peer| tags.contains(&key_tag(&peer.public_key)));
            }
            Ok(HttpResponse::Ok().json(heard))
        }
        Ok(None) => Err(ApiError::UnknownPath),
        Err(error) => Err(unavailable(&error)),
    }
}

fn unavailable(error: &AgentError) -> ApiError {
    ApiError::Unavailable(format!("cannot ask the agent: {error}"))
}

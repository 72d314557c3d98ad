//! `GET /v1/agent/replicas`: every replica of every Raft service, as this node finds them now. `POST /v1/agent/replicas/compare`:
//! starts a comparison. Recoveries and rebuilds arrive as statements.

use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::agent::CommandResponse;

use super::auth::Gate;
use super::{Node, refuse};

/// The services' passwords are on the volume, so it must be open.
pub async fn survey(request: HttpRequest, gate: web::Data<Gate>, node: web::Data<Node>) -> HttpResponse {
    match gate.admit_change(&request) {
        Ok(()) => HttpResponse::Ok().json(node.common.survey().await),
        Err(refusal) => refusal.answer(),
    }
}

pub async fn compare(request: HttpRequest, gate: web::Data<Gate>, node: web::Data<Node>) -> HttpResponse {
    if let Err(refusal) = gate.admit_change(&request) {
        return refusal.answer();
    }
    match node.common.compare().await {
        Ok(()) => HttpResponse::Ok().json(CommandResponse { status: "comparing".into() }),
        Err(why) => refuse(503, why),
    }
}

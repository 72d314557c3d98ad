//! `GET /v1/agent/replicas`: every replica of every Raft service, as this node finds them now. `POST /v1/agent/replicas/compare`:
//! starts a comparison. Recoveries and rebuilds arrive as statements.

use actix_web::{HttpResponse, web};
use orama_protocol::agent::CommandResponse;

use super::{Node, refuse};

pub async fn survey(node: web::Data<Node>) -> HttpResponse {
    HttpResponse::Ok().json(node.common.survey().await)
}

pub async fn compare(node: web::Data<Node>) -> HttpResponse {
    match node.common.compare().await {
        Ok(()) => HttpResponse::Ok().json(CommandResponse { status: "comparing".into() }),
        Err(why) => refuse(503, why),
    }
}

//! `GET /v1/agent/replicas`: every replica of every Raft service, as this node finds them now.
//! `POST /v1/agent/replicas/compare`: starts a comparison. Recoveries and rebuilds arrive as statements.

use actix_web::{HttpResponse, web};
use orama_protocol::errors::ErrorCode;

use super::{NodeContext, done, refuse};

pub async fn survey(node: web::Data<NodeContext>) -> HttpResponse {
    HttpResponse::Ok().json(node.common.replicas().await)
}

pub async fn compare(node: web::Data<NodeContext>) -> HttpResponse {
    match node.common.compare().await {
        Ok(()) => done("comparing"),
        Err(why) => refuse(ErrorCode::Unavailable, why),
    }
}

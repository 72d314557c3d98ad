//! `GET /v1/agent/profile?service=NAME`: the release's profile of a service, with all that a revision is judged by.

use actix_web::{HttpResponse, web};
use serde::Deserialize;

use super::{Node, refuse};

#[derive(Deserialize)]
pub struct Query {
    service: String,
}

pub async fn profile(node: web::Data<Node>, query: web::Query<Query>) -> HttpResponse {
    match node.registry.facts.release_profile(&query.service) {
        Some(profile) => HttpResponse::Ok().json(&*profile),
        None => refuse(404, format!("this node's release has no valid profile for {:.40?}", query.service)),
    }
}

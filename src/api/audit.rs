//! `POST /v1/agent/audit`: how the gateways' audit log goes on, and this node's word for it.

use actix_web::{HttpResponse, web};
use orama_actors::custody::{Witness, WitnessProblem};
use orama_protocol::audit::Advance;

use super::{Node, refuse, unavailable};

pub async fn witness(node: web::Data<Node>, advance: web::Json<Advance>) -> HttpResponse {
    match node.registry.custody.ask(Witness(advance.into_inner())).await {
        Ok(Ok(testimony)) => HttpResponse::Ok().json(testimony),
        Ok(Err(problem @ WitnessProblem::Malformed)) => refuse(400, problem.to_string()),
        Ok(Err(problem)) => refuse(503, orama_actors::describe(&problem)),
        Err(error) => unavailable(error),
    }
}

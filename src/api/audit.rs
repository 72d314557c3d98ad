//! `POST /v1/agent/audit`: how the gateways' audit log goes on, and this node's word for it.

use actix_web::{HttpRequest, HttpResponse, web};
use orama_actors::custody::{Witness, WitnessProblem};
use orama_protocol::audit::Advance;

use super::auth::Gate;
use super::{Node, refuse, unavailable};

pub async fn witness(
    request: HttpRequest,
    gate: web::Data<Gate>,
    node: web::Data<Node>,
    advance: web::Json<Advance>,
) -> HttpResponse {
    if let Err(refusal) = gate.admit_change(&request) {
        return refusal.answer();
    }
    match node.registry.custody.ask(Witness(advance.into_inner())).await {
        Ok(Ok(testimony)) => HttpResponse::Ok().json(testimony),
        Ok(Err(problem @ WitnessProblem::Malformed)) => refuse(400, problem.to_string()),
        Ok(Err(problem)) => refuse(503, orama_actors::describe(&problem)),
        Err(error) => unavailable(error),
    }
}

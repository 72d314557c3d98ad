//! `POST /v1/agent/audit`: the next entries of the gateways' audit log, which this node witnesses.

use actix_web::{HttpResponse, web};
use orama_actors::custody::{Witness, WitnessProblem};
use orama_protocol::audit::Advance;

use super::{Node, reply};

pub async fn witness(node: web::Data<Node>, advance: web::Json<Advance>) -> HttpResponse {
    let answer = node.registry.custody.ask(Witness(advance.into_inner())).await;
    reply(answer, |it| it, |problem| if matches!(problem, WitnessProblem::Malformed) { 400 } else { 503 })
}

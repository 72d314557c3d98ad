//! `POST /v1/agent/audit`: the next entries of the gateways' audit log, which this node witnesses.

use actix_web::{HttpResponse, web};
use orama_actors::custody::{Witness, WitnessProblem};
use orama_protocol::audit::Advance;
use orama_protocol::errors::ErrorCode;

use super::{NodeContext, reply};

pub async fn witness(node: web::Data<NodeContext>, advance: web::Json<Advance>) -> HttpResponse {
    let answer = node.registry.custody.ask(Witness(advance.into_inner())).await;
    reply(
        answer,
        |it| it,
        |problem| match problem {
            WitnessProblem::Malformed => ErrorCode::BadRequest,
            WitnessProblem::NotOpen => ErrorCode::NodeLocked,
            WitnessProblem::Keep(_) => ErrorCode::Unavailable,
        },
    )
}

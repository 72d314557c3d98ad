//! `GET` and `POST /v1/agent/grant`: the node's key, and secrets sealed to it. `POST /v1/agent/rotation`: the switch to them.

use actix_web::{HttpResponse, web};
use orama_actors::describe;
use orama_actors::secrets::{self, SecretsError};
use orama_protocol::rotation::{Commit, Grant};
use serde::{Deserialize, Serialize};

use super::{Node, ok, refuse};

#[derive(Deserialize)]
pub struct RequestQuery {
    challenge: String,
}

pub async fn request(node: web::Data<Node>, query: web::Query<RequestQuery>) -> HttpResponse {
    // A `+` of base64 that was not escaped arrives as a space.
    let Ok(reader) = query.challenge.replace(' ', "+").parse() else {
        return refuse(400, "challenge must be a WireGuard public key in base64");
    };
    answer(secrets::request(&node.registry.facts, reader).await)
}

pub async fn accept(node: web::Data<Node>, grant: web::Json<Grant>) -> HttpResponse {
    answer(secrets::accept(&node.registry.facts, grant.into_inner()).await.map(|()| ok("accepted")))
}

pub async fn commit(node: web::Data<Node>, commit: web::Json<Commit>) -> HttpResponse {
    answer(secrets::commit(&node.registry.facts, commit.epoch).await.map(|()| ok("switched")))
}

fn answer(result: Result<impl Serialize, SecretsError>) -> HttpResponse {
    match result {
        Ok(body) => HttpResponse::Ok().json(body),
        Err(error) => {
            tracing::warn!("{}", describe(&error));
            refuse(error.status(), describe(&error))
        }
    }
}

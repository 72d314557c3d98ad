//! `GET /v1/agent/grant` serves the node's key, and `POST` takes new secrets that are sealed to it.
//! `POST /v1/agent/rotation` switches the node to those secrets.

use actix_web::{HttpResponse, web};
use orama_actors::secrets::{self};
use orama_actors::shared::facts::SecretsError;
use orama_failure::chain as describe;
use orama_protocol::errors::ErrorCode;
use orama_protocol::rotation::{Commit, Grant};
use serde::{Deserialize, Serialize};

use super::{NodeContext, code_of_status, ok, refuse};

#[derive(Deserialize)]
pub struct RequestQuery {
    challenge: String,
}

pub async fn request(node: web::Data<NodeContext>, query: web::Query<RequestQuery>) -> HttpResponse {
    // A `+` of base64 that was not escaped arrives as a space.
    let Ok(reader) = query.challenge.replace(' ', "+").parse() else {
        return refuse(ErrorCode::BadRequest, "challenge must be a WireGuard public key in base64");
    };
    answer(secrets::request(&node.registry.facts, reader).await)
}

pub async fn accept(node: web::Data<NodeContext>, grant: web::Json<Grant>) -> HttpResponse {
    answer(secrets::accept(&node.registry.facts, grant.into_inner()).await.map(|()| ok("accepted")))
}

pub async fn commit(node: web::Data<NodeContext>, commit: web::Json<Commit>) -> HttpResponse {
    answer(secrets::commit(&node.registry.facts, commit.epoch).await.map(|()| ok("switched")))
}

fn answer(result: Result<impl Serialize, SecretsError>) -> HttpResponse {
    match result {
        Ok(body) => HttpResponse::Ok().json(body),
        Err(error) => {
            tracing::warn!("{}", describe(&error));
            let code = match error {
                SecretsError::Locked => ErrorCode::NodeLocked,
                _ => code_of_status(error.status()),
            };
            refuse(code, describe(&error))
        }
    }
}

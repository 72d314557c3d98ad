//! `POST /v1/agent/key-check`, `/v1/agent/share-check` and `/v1/agent/recovery/renewed`. All need the open volume.

use actix_web::{HttpResponse, web};
use orama_actors::custody::{CheckKey, RenewRecovery, VerifyShares};
use orama_protocol::keys::RenewalRequest;

use super::{Node, refuse, reply, unavailable};

pub async fn check(node: web::Data<Node>) -> HttpResponse {
    match node.registry.custody.ask(CheckKey).await {
        Ok(Some(check)) => HttpResponse::Ok().json(check),
        Ok(None) => refuse(503, "cannot check the key: its shares are changing; try again in a second"),
        Err(error) => unavailable(error),
    }
}

pub async fn shares(node: web::Data<Node>) -> HttpResponse {
    match node.registry.custody.ask(VerifyShares).await {
        Ok(Some(check)) => HttpResponse::Ok().json(check),
        Ok(None) => refuse(503, "cannot check the shares: the volume is not open; unlock the node first"),
        Err(error) => unavailable(error),
    }
}

pub async fn renew(node: web::Data<Node>, body: web::Json<RenewalRequest>) -> HttpResponse {
    reply(node.registry.custody.ask(RenewRecovery(body.into_inner())).await, |it| it, |it| it.status())
}

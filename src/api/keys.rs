//! `POST /v1/agent/key-check`, `/v1/agent/share-check` and `/v1/agent/recovery/*`. All need the open volume.

use actix_web::{HttpResponse, web};
use orama_actors::custody::{CheckKey, ProveWallet, RenewRecovery, VerifyShares};
use orama_protocol::errors::ErrorCode;
use orama_protocol::keys::{RecoveryCopy, RenewalRequest};

use super::{NodeContext, code_of_status, refuse, reply, unavailable};

pub async fn check(node: web::Data<NodeContext>) -> HttpResponse {
    match node.registry.custody.ask(CheckKey).await {
        Ok(Some(check)) => HttpResponse::Ok().json(check),
        Ok(None) => refuse(
            ErrorCode::Unavailable,
            "cannot check the key: its shares are changing; try again in a second",
        ),
        Err(error) => unavailable(error),
    }
}

pub async fn shares(node: web::Data<NodeContext>) -> HttpResponse {
    match node.registry.custody.ask(VerifyShares).await {
        Ok(Some(check)) => HttpResponse::Ok().json(check),
        Ok(None) => refuse(
            ErrorCode::NodeLocked,
            "cannot check the shares: the volume is not open; unlock the node first",
        ),
        Err(error) => unavailable(error),
    }
}

pub async fn renew(node: web::Data<NodeContext>, body: web::Json<RenewalRequest>) -> HttpResponse {
    reply(
        node.registry.custody.ask(RenewRecovery(body.into_inner())).await,
        |it| it,
        |it| code_of_status(it.status()),
    )
}

pub async fn prove_wallet(node: web::Data<NodeContext>, body: web::Json<RecoveryCopy>) -> HttpResponse {
    let answer = node.registry.custody.ask(ProveWallet(body.into_inner())).await;
    reply(
        answer,
        |()| serde_json::json!({ "status": "verified" }),
        |problem| code_of_status(problem.status()),
    )
}

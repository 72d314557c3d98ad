//! `POST /v1/agent/update` and `/v1/agent/rollback`: commands that control OS updates.

use actix_web::{HttpResponse, web};
use orama_actors::update::{GetUpdate, Order, OrderRefused, RollBack, RollbackRefused};
use orama_protocol::update::{UpdateOrder, UpdateRequest};
use orama_wallet::statement::Deed;

use super::{Node, done, refuse, unavailable};

/// Longest version that is looked for, characters.
const VERSION_LIMIT: usize = 64;

pub async fn update(node: web::Data<Node>, body: web::Json<UpdateRequest>) -> HttpResponse {
    let UpdateRequest { order, version, signature } = body.into_inner();
    let plain =
        |text: &String| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".~^-+".contains(&byte));
    if version.as_ref().is_some_and(|version| version.len() > VERSION_LIMIT || !plain(version)) {
        return refuse(400, "a version has at most 64 letters, digits and the characters . ~ ^ - +");
    }
    if let (UpdateOrder::Check, Some(version)) = (order, &version)
        && let Some(refusal) = node.refuse_unsigned(Deed::Install(version), signature.as_deref())
    {
        return refusal;
    }
    tracing::info!(%order, version, "update command from the gateway");
    match node.registry.update.ask(Order { order, version }).await {
        Ok(Ok(())) => {
            node.registry.update.ask(GetUpdate).await.map_or_else(unavailable, |it| done(it.state.name()))
        }
        Ok(Err(error @ (OrderRefused::Denied(_) | OrderRefused::NotNow(_) | OrderRefused::NoSigner))) => {
            refuse(409, error.to_string())
        }
        Ok(Err(error @ OrderRefused::NotOpen)) => refuse(503, error.to_string()),
        Err(error) => unavailable(error),
    }
}

/// Answers with the version that boots next. The owner's statement authorizes it.
pub async fn rollback(node: web::Data<Node>) -> HttpResponse {
    match node.registry.update.ask(RollBack).await {
        Ok(Ok(version)) => done(&version),
        Ok(Err(error @ RollbackRefused::Unauthorized)) => refuse(403, error.to_string()),
        Ok(Err(error)) => refuse(409, error.to_string()),
        Err(error) => unavailable(error),
    }
}

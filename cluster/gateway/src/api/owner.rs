//! The owner's successions, and what the next one must keep valid. It is submitted like any other statement.

use actix_web::{HttpResponse, web};
use orama_protocol::owner::{SignedTexts, SuccessionTerms, Successions};

use super::{ApiError, request};
use crate::controllers::certificates::Identity;
use crate::controllers::operators::Operators;
use crate::controllers::statements::succession::signed_texts;
use crate::registry::{Blocking as _, Registry};

pub async fn show(_: request::NoQuery, operators: web::Data<Operators>) -> Result<HttpResponse, ApiError> {
    let owner = operators.store(Operators::current_owner).await?;
    let successions = owner.and_then(|owner| owner.successions().map(str::to_owned));
    Ok(HttpResponse::Ok().json(Successions { successions }))
}

pub async fn signed(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    identity: web::Data<Identity>,
) -> Result<HttpResponse, ApiError> {
    let certificate = identity.sha256;
    let texts = registry.store(move |registry| signed_texts(&registry.limited(), certificate)).await?;
    Ok(HttpResponse::Ok().json(SuccessionTerms::from(SignedTexts { texts })))
}

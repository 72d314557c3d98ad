//! Chooses the key that the gateway's backups are sealed to.

use actix_web::{HttpResponse, web};
use orama_protocol::errors::ErrorCode;
use orama_protocol::recovery::SealingKeyChoice;
use orama_wallet::Address;
use orama_wallet::sealing::PassphraseKey;

use super::{ApiError, request};
use crate::controllers::operators::Operators;
use crate::registry::{Blocking as _, Registry};

pub async fn set(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    operators: web::Data<Operators>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let choice: SealingKeyChoice = request::json(&request::body(payload).await?)?;
    let key = choice.key.as_deref().map(PassphraseKey::parse).transpose();
    let key = key.map_err(|error| ApiError::bad_request(format!("cannot use the sealing key: {error}")))?;
    let wallet = choice.wallet.as_deref().map(str::parse::<Address>).transpose();
    let wallet = wallet.map_err(|error| ApiError::bad_request(format!("cannot read the wallet: {error}")))?;
    let owner = operators.store(Operators::owner).await?;
    // That another wallet decrypts says nothing about the owner's.
    let named = key.as_ref().map(PassphraseKey::owner).or(wallet.filter(|_| owner.is_some()));
    if let Some(stranger) = named.filter(|named| Some(*named) != owner) {
        let why = format!("cannot use the sealing key: {stranger} is not the owner of this cluster");
        return Err(ApiError::coded(ErrorCode::Forbidden, why));
    }
    registry.store(move |registry| registry.set_sealing_key(key.as_ref())).await?;
    Ok(HttpResponse::Ok().json(choice))
}

//! Creating, listing and withdrawing API keys.

use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::{KeyList, KeyRequest, KeyResponse, WithdrawnKey};

use super::once::Once;
use super::{ApiError, access, request};
use crate::clock::now;
use crate::registry::{Blocking as _, KeyRefused, Operator, Registry};
use crate::token;

const NAME_LIMIT_CHARS: usize = 32;

pub async fn create(
    _: request::NoQuery,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let (once, KeyRequest { name, role }) = Once::read(&request, payload).await?;
    check_name(&name)?;
    let key = once.token;
    let (digest, made_by) = (token::digest(&key), access::operator(&request));
    let operator = Operator { name: name.clone(), role };
    let add = move |registry: &Registry| {
        // The record of an earlier key with this name would make the new one look limited.
        if !registry.operator_keys()?.iter().any(|key| key.name == operator.name) {
            registry.forget_key_nodes(&operator.name)?;
        }
        registry.add_operator_key(&digest, &operator, &made_by, now())
    };
    once.registry.store(add).await?.map_err(refused)?;
    Ok(HttpResponse::Ok().json(KeyResponse { name, role, key }))
}

/// Also of other things that operators name.
pub(super) fn check_name(name: &str) -> Result<(), ApiError> {
    let harmless = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | '@');
    if name.is_empty() || name.len() > NAME_LIMIT_CHARS || !name.chars().all(harmless) {
        let what = format!("name is not 1 to {NAME_LIMIT_CHARS} characters of A-Z a-z 0-9 . - _ @");
        return Err(ApiError::bad_request(what));
    }
    Ok(())
}

pub async fn list(_: request::NoQuery, registry: web::Data<Registry>) -> Result<HttpResponse, ApiError> {
    let read = |registry: &Registry| Ok((registry.operator_keys()?, registry.key_nodes()?));
    let (mut keys, mut nodes) = registry.store(read).await?;
    keys.iter_mut().for_each(|key| key.nodes = nodes.remove(&key.name).unwrap_or_default());
    Ok(HttpResponse::Ok().json(KeyList { keys }))
}

pub async fn withdraw(
    _: request::NoQuery,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let (once, WithdrawnKey { name }) = Once::read(&request, payload).await?;
    let asked = name.clone();
    once.registry.store(move |registry| registry.withdraw_operator_key(&asked)).await?.map_err(refused)?;
    let asked = name.clone();
    once.registry.store(move |registry| registry.forget_key_nodes(&asked)).await?;
    Ok(HttpResponse::Ok().json(WithdrawnKey { name }))
}

pub(super) fn refused(why: KeyRefused) -> ApiError {
    let code = if why == KeyRefused::Unknown { ErrorCode::UnknownKey } else { ErrorCode::Conflict };
    ApiError::coded(code, why.to_string())
}

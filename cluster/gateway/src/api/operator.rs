//! The operators' keys: made, listed and withdrawn by those who may do everything.

use actix_web::http::StatusCode;
use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::gateway::{KeyList, KeyRequest, KeyResponse, WithdrawnKey};

use super::{ApiError, access, request, store};
use crate::registry::{KeyRefused, Operator};
use crate::state::{State, now};
use crate::token;

const NAME_LIMIT_CHARS: usize = 32;

pub async fn create(
    _: request::NoQuery,
    state: web::Data<State>,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let KeyRequest { name, role } = request::json(&request::body(payload).await?)?;
    check_name(&name)?;
    let key = token::generate().map_err(|error| ApiError::internal(&error))?;
    let (digest, made_by) = (token::digest(&key), access::operator(&request));
    let operator = Operator { name: name.clone(), role };
    let add = move |state: &State| state.registry.add_operator_key(&digest, &operator, &made_by, now());
    store(&state, add).await?.map_err(refused)?;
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

pub async fn list(_: request::NoQuery, state: web::Data<State>) -> Result<HttpResponse, ApiError> {
    let keys = store(&state, |state| state.registry.operator_keys()).await?;
    Ok(HttpResponse::Ok().json(KeyList { keys }))
}

pub async fn withdraw(
    _: request::NoQuery,
    state: web::Data<State>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let WithdrawnKey { name } = request::json(&request::body(payload).await?)?;
    let asked = name.clone();
    store(&state, move |state| state.registry.withdraw_operator_key(&asked)).await?.map_err(refused)?;
    Ok(HttpResponse::Ok().json(WithdrawnKey { name }))
}

fn refused(why: KeyRefused) -> ApiError {
    let status = if why == KeyRefused::Unknown { StatusCode::NOT_FOUND } else { StatusCode::CONFLICT };
    ApiError::new(status, why.to_string())
}

//! Adopts a node that its owner's wallet enrolled.

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, web};
use orama_protocol::gateway::{AdoptRequest, AdoptResponse};

use super::{ApiError, request};
use crate::controllers::membership::Membership;
use crate::controllers::membership::adopt::AdoptError;
use crate::registry::Registry;

pub async fn order(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    membership: web::Data<Membership>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let asked: AdoptRequest = request::json(&request::body(payload).await?)?;
    super::backup::refuse_while_behind(&registry).await?;
    let list = membership.adopt(asked).await.map_err(refused)?;
    Ok(HttpResponse::Ok().json(AdoptResponse { status: "adopted".into(), list }))
}

fn refused(error: AdoptError) -> ApiError {
    let status = match &error {
        AdoptError::Field { .. } => StatusCode::BAD_REQUEST,
        AdoptError::OtherNetwork { .. }
        | AdoptError::NoRoom(_)
        | AdoptError::OtherOwner
        | AdoptError::OwnData(_)
        | AdoptError::Leaves(_)
        | AdoptError::Conflict
        | AdoptError::List(_) => StatusCode::CONFLICT,
        AdoptError::NoMesh | AdoptError::Mesh(_) => StatusCode::SERVICE_UNAVAILABLE,
        AdoptError::Store(error) => return ApiError::of_store(error),
    };
    ApiError::new(status, error.to_string())
}

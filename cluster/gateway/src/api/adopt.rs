//! Adopts a node that its owner's wallet enrolled.

use actix_web::{HttpResponse, web};
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::{AdoptRequest, AdoptResponse};

use super::{ApiError, request};
use crate::controllers::membership::adopt::AdoptError;
use crate::controllers::membership::{ListError, Membership};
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
    let code = match &error {
        AdoptError::Field { .. } => ErrorCode::BadRequest,
        AdoptError::OtherNetwork { .. }
        | AdoptError::NoRoom(_)
        | AdoptError::OtherOwner
        | AdoptError::OwnData(_)
        | AdoptError::Leaves(_)
        | AdoptError::Conflict
        | AdoptError::List(ListError::Unknown(_) | ListError::TooMany(_)) => ErrorCode::Conflict,
        AdoptError::NoMesh
        | AdoptError::Mesh(_)
        | AdoptError::List(ListError::NoMesh | ListError::Mesh(_)) => ErrorCode::Unavailable,
        AdoptError::Store(error) | AdoptError::List(ListError::Store(error)) => {
            return ApiError::of_store(error);
        }
    };
    ApiError::coded(code, error.to_string())
}

#[cfg(test)]
mod tests {
    use actix_web::ResponseError as _;
    use actix_web::http::StatusCode;

    use super::*;
    use crate::clients::sql::SqlError;

    #[test]
    fn a_registry_without_a_leader_is_no_conflict() {
        let outage = || SqlError::Unavailable { why: "timeout".into(), may_be_written: false };
        for error in [AdoptError::from(outage()), ListError::from(outage()).into()] {
            assert_eq!(refused(error).status_code(), StatusCode::SERVICE_UNAVAILABLE);
        }
    }
}

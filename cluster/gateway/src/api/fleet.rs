//! `GET /v1/fleet/report`: the state of every node.

use actix_web::{HttpResponse, web};

use super::ApiError;
use super::request::NoQuery;
use crate::clients::agents::Agents;
use crate::controllers::fleet::Fleet;

pub async fn report(
    _: NoQuery,
    fleet: web::Data<Fleet>,
    agents: web::Data<Agents>,
) -> Result<HttpResponse, ApiError> {
    Ok(HttpResponse::Ok().json(fleet.report(&agents).await?))
}

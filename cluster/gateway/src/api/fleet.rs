//! `GET /v1/fleet/report`: the state of every node.

use actix_web::{HttpRequest, HttpResponse, web};

use super::request::NoQuery;
use super::{ApiError, node_key};
use crate::clients::agents::Agents;
use crate::controllers::fleet::Fleet;

pub async fn report(
    _: NoQuery,
    fleet: web::Data<Fleet>,
    agents: web::Data<Agents>,
    request: HttpRequest,
) -> Result<HttpResponse, ApiError> {
    let report = fleet.report(&agents).await?;
    Ok(HttpResponse::Ok().json(node_key::limit_report(&request, report).await?))
}

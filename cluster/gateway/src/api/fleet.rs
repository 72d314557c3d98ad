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
    let mut reply = fleet.report_with_ages(&agents).await?;
    reply.report = node_key::limit_report(&request, reply.report).await?;
    // A key that is limited to some nodes learns nothing of the others' releases.
    reply.release_ages.retain(|age| reply.report.nodes.iter().any(|node| node.version == age.version));
    reply.data_nodes.retain(|data| reply.report.nodes.iter().any(|node| node.node_id == data.node_id));
    Ok(HttpResponse::Ok().json(reply))
}

//! Takes in a gateway's word that this node's instance of a service has begun to fail its visitors. It counts only against
//! a change that is on trial.

use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::alarms::one_line;
use orama_protocol::routes::REGRESSION;
use orama_protocol::services::Regression;

use crate::shared::facts::{Facts, Failing};

crate::shared::facts::claim_publisher!(Regressions);

pub(crate) fn routes(config: &mut web::ServiceConfig) {
    config.route(REGRESSION.path, web::post().to(note));
}

async fn note(
    facts: web::Data<Facts>,
    request: HttpRequest,
    service: web::Path<String>,
    regression: web::Json<Regression>,
) -> HttpResponse {
    let caller = request.peer_addr().map(|peer| peer.ip());
    let is_gateway = |(node_id, address): &(String, _)| {
        caller.is_some_and(|caller| caller == std::net::IpAddr::V4(*address))
            && !facts.placement.is_worker(node_id)
    };
    if !facts.placement.nodes_in_order().iter().any(is_gateway) {
        return HttpResponse::Forbidden().finish();
    }
    let Regression { route, status, began_ago, is_lasting } = regression.into_inner();
    let latest = orama_runtime::now().checked_sub(began_ago);
    let why =
        is_lasting.then(|| one_line(&format!("visitors get {status} for {route}, which worked before")));
    facts.profiles.publish_failing(PUBLISHER, &service, Failing { latest, lasting: latest.zip(why) });
    HttpResponse::NoContent().finish()
}

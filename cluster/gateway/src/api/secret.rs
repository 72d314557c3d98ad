//! The secret of a service, for its clients outside the nodes. A `POST`, so that the log says who asked.

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, web};
use orama_policy::Common;
use orama_protocol::Redacted;
use orama_protocol::gateway::{SecretRequest, ServiceSecret};

use super::operator::check_name;
use super::{ApiError, request};
use crate::registry::{Blocking as _, Registry};

/// Whoever has one of these leads the cluster, and no command takes it back.
const KEPT: [&str; 3] = ["gateway", "registry", "operator"];

pub async fn show(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let SecretRequest { service } = request::json(&request::body(payload).await?)?;
    check_name(&service)?;
    if KEPT.contains(&&*service) {
        return Err(ApiError::new(
            StatusCode::FORBIDDEN,
            format!("the secret of {service} stays on the nodes"),
        ));
    }
    let cluster = registry.store(|registry| registry.cluster_secret()).await?;
    let secret = Common::new(cluster.expose(), Vec::new()).secret_of(&service);
    Ok(HttpResponse::Ok().json(ServiceSecret { secret: Redacted::new(secret.to_string()) }))
}

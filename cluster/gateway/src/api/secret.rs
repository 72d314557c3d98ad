//! The secret of a service, for its clients outside the nodes. A `POST`, so that the log says who asked.

use actix_web::{HttpRequest, HttpResponse, web};
use orama_policy::{ClusterSecret, Common};
use orama_protocol::Redacted;
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::{SecretRequest, ServiceSecret};
use orama_protocol::roles::CONTROL_PLANE_SECRETS;
use schemars::JsonSchema;
use serde::Deserialize;

use super::operator::check_name;
use super::{ApiError, request};
use crate::registry::{Blocking as _, Registry};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SecretQuery {
    /// An earlier secret epoch; by default the current one.
    epoch: Option<u64>,
}

pub async fn show(
    asked: HttpRequest,
    registry: web::Data<Registry>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let SecretQuery { epoch } = request::query(&asked)?;
    let SecretRequest { service } = request::json(&request::body(payload).await?)?;
    check_name(&service)?;
    if CONTROL_PLANE_SECRETS.contains(&&*service) {
        return Err(ApiError::coded(
            ErrorCode::Forbidden,
            format!("the secret of {service} stays on the nodes"),
        ));
    }
    let cluster = registry.store(|registry| registry.cluster_secret()).await?;
    let latest = ClusterSecret::of(cluster.expose());
    let wanted = latest.in_epoch(epoch.unwrap_or(latest.epoch())).ok_or_else(|| {
        let kept = Vec::from_iter(latest.history().map(|secret| secret.epoch().to_string())).join(", ");
        ApiError::coded(ErrorCode::NotFound, format!("the cluster has only the secret epochs {kept}"))
    })?;
    let secret = Common::new(wanted.current(), Vec::new()).secret_of(&service);
    Ok(HttpResponse::Ok().json(ServiceSecret { secret: Redacted::new(secret.to_string()) }))
}

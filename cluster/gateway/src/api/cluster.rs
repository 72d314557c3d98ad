//! Reading and changing the cluster's name.

use actix_web::{HttpResponse, web};
use orama_protocol::cluster::{CLUSTER_NAME_RULE, ClusterName, is_cluster_name};

use super::{ApiError, request};
use crate::registry::{Blocking as _, Registry};

pub async fn show(_: request::NoQuery, registry: web::Data<Registry>) -> Result<HttpResponse, ApiError> {
    Ok(HttpResponse::Ok().json(registry.store(|registry| registry.cluster()).await?))
}

pub async fn rename(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let ClusterName { name } = request::json(&request::body(payload).await?)?;
    if !is_cluster_name(&name) {
        return Err(ApiError::bad_request(format!("cannot rename the cluster: {CLUSTER_NAME_RULE}")));
    }
    let renamed =
        registry.store(move |registry| registry.rename_cluster(&name).and_then(|()| registry.cluster()));
    Ok(HttpResponse::Ok().json(renamed.await?))
}

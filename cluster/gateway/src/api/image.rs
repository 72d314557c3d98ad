//! Forwards the files of an image to one node. The gateway neither reads nor keeps them.

use std::time::Duration;

use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::images::{AGENT_IMAGE_PATH, PACK_LIMIT_BYTES};
use schemars::JsonSchema;
use serde::Deserialize;

use super::node::{pass, service_name};
use super::{ApiError, lookup, request};
use crate::clients::agents::{Agents, Ask};
use crate::registry::Registry;

/// The time for a pack to arrive, and for the node to store it. The last pack of a large file has the node hash all of it.
const LIMIT: Duration = Duration::from_secs(100);

#[derive(Deserialize, JsonSchema)]
pub struct PackQuery {
    node_id: String,
    service: String,
    /// The SHA-256 of the image's manifest.
    image: String,
    /// The one from the last answer.
    cursor: Option<u64>,
}

pub async fn send(
    registry: web::Data<Registry>,
    agents: web::Data<Agents>,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let PackQuery { node_id, service, image, cursor } = request::query(&request)?;
    let (service, cursor) = (service_name(Some(&service))?, cursor.unwrap_or(0));
    if image.len() != 64 || !image.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return Err(ApiError::bad_request("`image` must be a SHA-256 in 64 hex digits"));
    }
    let pack = request::body_within(LIMIT, PACK_LIMIT_BYTES, payload).await?;
    let node = lookup::find(&registry, Some(node_id), None).await?;
    let path = format!("{AGENT_IMAGE_PATH}?service={service}&image={image}&cursor={cursor}");
    pass(agents.ask_for(&node, Ask::Put(&path, pack), LIMIT).await)
}

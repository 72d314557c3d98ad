//! `GET /v1/openapi.json`. It is separate from `openapi`, which reads the table that names this handler.

use std::sync::LazyLock;

use actix_web::{HttpResponse, web};

use super::request::NoQuery;

/// The OpenAPI document, generated at the first request.
pub struct Description(pub LazyLock<String>);

pub async fn show(_: NoQuery, description: web::Data<Description>) -> HttpResponse {
    HttpResponse::Ok().content_type("application/json").body(String::clone(&description.0))
}

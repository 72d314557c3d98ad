//! The HTTP surface: one table of routes, who may call each, and the shape of every error.
//! The files below translate requests to the rest of the crate and back; they decide nothing else.

mod access;
mod adopt;
mod alarm_targets;
mod alarms;
mod audit;
mod backup;
mod certificate;
mod dismissal;
mod enroll;
mod events;
pub(crate) mod fleet;
mod invite;
mod label;
mod leave;
mod local;
mod metrics;
mod node;
mod openapi;
mod operator;
mod page;
mod request;
mod routes;
mod secret;
mod sign_in;
mod update;

use std::sync::Arc;

use actix_web::http::StatusCode;
use actix_web::http::header::{ALLOW, HeaderValue};
use actix_web::middleware::{DefaultHeaders, from_fn};
use actix_web::{HttpResponse, ResponseError, web};
use orama_protocol::gateway::Problem;

pub use access::Access;
pub use routes::{PUBLIC_ROUTES, Route};

use crate::state::State;
use crate::store::SqlError;

/// Any failed request: a status and a sentence for a person.
#[derive(Debug)]
pub struct ApiError {
    status: StatusCode,
    message: String,
}

impl ApiError {
    pub fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    /// Strangers may read it, too: addresses stay in the log.
    fn of_store(error: &SqlError) -> Self {
        let SqlError::Unavailable { may_be_written, .. } = error else { return Self::internal(error) };
        tracing::warn!(%error, "a request failed");
        let message = match may_be_written {
            true => "the registry lost its leader during a write, which may have happened; repeat the order",
            false => "the registry has no leader; try again in a moment, and check that most nodes are up",
        };
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    /// Logs what happened; the caller learns only that it was us.
    pub fn internal(error: &dyn std::error::Error) -> Self {
        tracing::error!(%error, "a request failed");
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "the gateway failed; its log says why")
    }
}

impl std::fmt::Display for ApiError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl ResponseError for ApiError {
    fn status_code(&self) -> StatusCode {
        self.status
    }

    fn error_response(&self) -> HttpResponse {
        let mut response = HttpResponse::build(self.status);
        if self.status == StatusCode::UNAUTHORIZED {
            response.insert_header(("WWW-Authenticate", "Bearer"));
        }
        response.content_type("application/problem+json").json(Problem {
            r#type: "about:blank".into(),
            title: self.status.canonical_reason().unwrap_or_default().into(),
            status: self.status.as_u16(),
            detail: self.message.clone(),
            error: self.message.clone(),
        })
    }
}

/// Reads or writes the store.
pub(crate) async fn store<T: Send + 'static>(
    state: &Arc<State>,
    work: impl FnOnce(&State) -> Result<T, SqlError> + Send + 'static,
) -> Result<T, ApiError> {
    let done = state.blocking(work).await.map_err(|error| ApiError::internal(&error))?;
    done.map_err(|error| ApiError::of_store(&error))
}

/// Headers of every answer: nothing here is for a browser to guess at or for anybody to cache.
pub fn headers() -> DefaultHeaders {
    DefaultHeaders::new().add(("Cache-Control", "no-store")).add(("X-Content-Type-Options", "nosniff"))
}

/// Configures one worker of the public listener.
pub fn public(state: Arc<State>, config: &mut web::ServiceConfig) {
    config.app_data(web::Data::from(state)).app_data(web::Data::new(events::Watchers::default()));
    for (index, route) in PUBLIC_ROUTES.iter().enumerate() {
        // All methods of a path are one resource, made at its first row.
        if PUBLIC_ROUTES[..index].iter().any(|earlier| earlier.path == route.path) {
            continue;
        }
        let rows = || PUBLIC_ROUTES.iter().filter(|row| row.path == route.path);
        let resource =
            rows().fold(web::resource(route.path), |resource, row| resource.route((row.handler)()));
        let allowed = rows().map(|row| row.method).collect::<Vec<_>>().join(", ");
        let resource = resource.default_service(web::to(move || wrong_method(allowed.clone())));
        match route.access {
            Access::Key(_) => {
                let path = route.path;
                let check = move |request, next| access::require_key(path, request, next);
                config.service(resource.wrap(from_fn(check)))
            }
            Access::Invite | Access::Anyone => config.service(resource),
        };
    }
    page::routes(config);
    config.default_service(web::to(unknown_path));
}

/// Configures the loopback listener.
pub fn local(state: Arc<State>, config: &mut web::ServiceConfig) {
    config.app_data(web::Data::from(state));
    let routes = [
        ("POST", "/v1/node/health", web::post().to(local::health)),
        ("GET", "/healthz", web::get().to(local::alive)),
    ];
    for (method, path, handler) in routes {
        let others = web::to(move || wrong_method(method.to_owned()));
        config.service(web::resource(path).route(handler).default_service(others));
    }
    config.default_service(web::to(unknown_path));
}

async fn unknown_path() -> Result<HttpResponse, ApiError> {
    Err(ApiError::new(StatusCode::NOT_FOUND, "there is nothing at this path"))
}

async fn wrong_method(allowed: String) -> HttpResponse {
    let error = ApiError::new(StatusCode::METHOD_NOT_ALLOWED, format!("this path takes {allowed} only"));
    let mut response = error.error_response();
    if let Ok(allowed) = HeaderValue::from_str(&allowed) {
        response.headers_mut().insert(ALLOW, allowed);
    }
    response
}

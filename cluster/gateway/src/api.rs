//! The HTTP API: one table of routes, with the role that each requires.
//! Handlers parse a request, call the registry or the controllers they name as arguments, and return a wire type.

mod access;
mod adopt;
mod alarm_heartbeat;
mod alarm_targets;
mod alarms;
mod audit;
mod backup;
mod certificate;
mod cluster;
mod connect;
mod degraded;
mod deployer;
mod description;
mod diagnosis;
mod dismissal;
mod enroll;
mod error;
mod events;
mod fleet;
mod image;
mod invite;
mod keys;
mod label;
mod leave;
mod local;
mod lookup;
mod metrics;
mod middleware;
mod node;
mod node_key;
mod once;
mod openapi;
mod operator;
mod owner;
mod page;
mod replicas;
mod request;
mod role;
mod rotation;
mod routes;
mod sealing_key;
mod secret;
mod sign_in;
mod statements;
mod tasks;
mod update;

use std::sync::LazyLock;

use actix_web::http::header::{ALLOW, HeaderValue};
use actix_web::middleware::{DefaultHeaders, from_fn};
use actix_web::{HttpResponse, ResponseError, web};
use orama_protocol::errors::ErrorCode;

pub use access::Access;
pub(crate) use degraded::{Fallback, dispatch};
use error::ApiError;
pub(crate) use local::Local;
pub(crate) use local::tasks;
pub(crate) use middleware::count;
pub use routes::{PUBLIC_ROUTES, Route};

/// Headers of every answer: nothing here is for a browser to guess at or for anybody to cache.
pub fn headers() -> DefaultHeaders {
    DefaultHeaders::new().add(("Cache-Control", "no-store")).add(("X-Content-Type-Options", "nosniff"))
}

/// The routes of the public listener. The caller provides the controllers as application data.
pub fn public(config: &mut web::ServiceConfig) {
    config
        .app_data(web::Data::new(description::Description(LazyLock::new(openapi::text))))
        .app_data(web::Data::new(connect::Tunnels::default()))
        .app_data(web::Data::new(events::Watchers::default()));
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
                let check = move |request, next| middleware::require_key(path, request, next);
                config.service(resource.wrap(from_fn(check)))
            }
            Access::Invite | Access::Anyone => config.service(resource),
        };
    }
    page::routes(config);
    config.default_service(web::to(unknown_path));
}

/// Configures the loopback listener.
pub(crate) fn local(config: &mut web::ServiceConfig) {
    let routes = [
        ("POST", "/v1/node/health", web::post().to(local::health)),
        ("GET", "/healthz", web::get().to(local::alive)),
        ("GET", "/readyz", web::get().to(local::ready)),
        ("GET", orama_runtime::TASKS_PATH, web::get().to(tasks)),
        ("GET", orama_protocol::services::TRAFFIC_PATH, web::get().to(local::traffic)),
    ];
    for (method, path, handler) in routes {
        let others = web::to(move || wrong_method(method.to_owned()));
        config.service(web::resource(path).route(handler).default_service(others));
    }
    config.default_service(web::to(unknown_path));
}

async fn unknown_path() -> Result<HttpResponse, ApiError> {
    Err(ApiError::coded(ErrorCode::UnknownPath, "there is nothing at this path"))
}

async fn wrong_method(allowed: String) -> HttpResponse {
    let error = ApiError::coded(ErrorCode::MethodNotAllowed, format!("this path takes {allowed} only"));
    let mut response = error.error_response();
    if let Ok(allowed) = HeaderValue::from_str(&allowed) {
        response.headers_mut().insert(ALLOW, allowed);
    }
    response
}

//! The HTTP surface: one table of routes, who may call each, and the shape of every error.
//! The files below translate requests to the rest of the crate and back; they decide nothing else.

mod access;
mod adopt;
mod alarm_targets;
mod alarms;
mod certificate;
mod dismissal;
mod enroll;
pub(crate) mod fleet;
mod invite;
mod label;
mod leave;
mod local;
mod metrics;
mod node;
mod operator;
mod request;
mod secret;
mod sign_in;
mod update;

use std::sync::Arc;

use actix_web::http::StatusCode;
use actix_web::http::header::{ALLOW, HeaderValue};
use actix_web::middleware::{DefaultHeaders, from_fn};
use actix_web::{HttpResponse, ResponseError, web};
use orama_protocol::ErrorBody;
use orama_protocol::enroll::{ENROLL_SOCKET_PATH, PLACE_PATH};
use orama_protocol::gateway::{
    ACKNOWLEDGE_PATH, ACME_PATH, ALARM_TARGETS_PATH, CERTIFICATE_PATH, CLUSTER_PATH, KEYS_PATH, LABEL_PATH,
    OperatorRole, PUBLIC_CERTIFICATE_PATH, SECRET_PATH, WALLETS_PATH,
};
use orama_protocol::recovery::RECOVERY_PATH;

pub use access::Access;

use crate::state::State;
use crate::store::SqlError;

/// One row of the public listener's route table.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    pub method: &'static str,
    pub path: &'static str,
    pub access: Access,
}

const READ: Access = Access::Key(OperatorRole::Read);
const OPERATE: Access = Access::Key(OperatorRole::Operate);
const OWN: Access = Access::Key(OperatorRole::Own);

/// Everything that the public listener serves. The application is built from this table, so a route that is not
/// in it does not exist, and the tests that walk it miss none.
pub const PUBLIC_ROUTES: [Route; 40] = [
    Route { method: "POST", path: "/v1/node/invite", access: OWN },
    Route { method: "GET", path: "/v1/node/invite", access: READ },
    Route { method: "POST", path: "/v1/node/invite/withdraw", access: OWN },
    Route { method: "POST", path: "/v1/node/enroll", access: Access::Invite },
    Route { method: "GET", path: RECOVERY_PATH, access: Access::Invite },
    Route { method: "POST", path: PLACE_PATH, access: Access::Invite },
    Route { method: "GET", path: ENROLL_SOCKET_PATH, access: Access::Anyone },
    Route { method: "GET", path: "/v1/node/status", access: READ },
    Route { method: "POST", path: "/v1/node/command", access: OPERATE },
    Route { method: "POST", path: "/v1/node/update", access: OPERATE },
    Route { method: "GET", path: "/v1/node/logs", access: READ },
    Route { method: "GET", path: "/v1/node/refusals", access: READ },
    Route { method: "GET", path: "/v1/node/metrics", access: READ },
    Route { method: "POST", path: "/v1/node/adopt", access: OWN },
    Route { method: "POST", path: "/v1/node/leave", access: OWN },
    Route { method: "GET", path: "/v1/node/leave", access: READ },
    Route { method: "GET", path: "/v1/node/dismissal", access: READ },
    Route { method: "GET", path: "/v1/node/alarms", access: READ },
    Route { method: "POST", path: "/v1/node/approve", access: OWN },
    Route { method: "POST", path: "/v1/node/revoke", access: OWN },
    Route { method: "GET", path: CLUSTER_PATH, access: Access::Anyone },
    Route { method: "POST", path: CERTIFICATE_PATH, access: OWN },
    Route { method: "POST", path: PUBLIC_CERTIFICATE_PATH, access: OWN },
    Route { method: "POST", path: ACME_PATH, access: OWN },
    Route { method: "POST", path: SECRET_PATH, access: OWN },
    Route { method: "POST", path: WALLETS_PATH, access: OWN },
    Route { method: "GET", path: WALLETS_PATH, access: OWN },
    Route { method: "POST", path: "/v1/operator/wallet/withdraw", access: OWN },
    Route { method: "POST", path: KEYS_PATH, access: OWN },
    Route { method: "GET", path: KEYS_PATH, access: OWN },
    Route { method: "POST", path: "/v1/operator/key/withdraw", access: OWN },
    Route { method: "POST", path: ALARM_TARGETS_PATH, access: OWN },
    Route { method: "GET", path: ALARM_TARGETS_PATH, access: READ },
    Route { method: "POST", path: "/v1/alarms/target/remove", access: OWN },
    Route { method: "POST", path: "/v1/alarms/target/test", access: OPERATE },
    Route { method: "POST", path: ACKNOWLEDGE_PATH, access: OPERATE },
    Route { method: "POST", path: LABEL_PATH, access: OPERATE },
    Route { method: "GET", path: "/v1/fleet/metrics", access: READ },
    Route { method: "GET", path: "/v1/fleet/report", access: READ },
    Route { method: "POST", path: "/v1/fleet/update", access: OPERATE },
];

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
        HttpResponse::build(self.status).json(ErrorBody { error: self.message.clone() })
    }
}

/// Reads or writes the store.
async fn store<T: Send + 'static>(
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
    config.app_data(web::Data::from(state));
    for (index, route) in PUBLIC_ROUTES.iter().enumerate() {
        // All methods of a path are one resource, made at its first row.
        if PUBLIC_ROUTES[..index].iter().any(|earlier| earlier.path == route.path) {
            continue;
        }
        let rows = || PUBLIC_ROUTES.iter().filter(|row| row.path == route.path);
        let resource = rows().fold(web::resource(route.path), |resource, row| resource.route(handler(row)));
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
    config.default_service(web::to(unknown_path));
}

fn handler(row: &Route) -> actix_web::Route {
    match (row.method, row.path) {
        ("POST", "/v1/node/invite") => web::post().to(invite::create),
        ("GET", "/v1/node/invite") => web::get().to(invite::list),
        ("POST", "/v1/node/invite/withdraw") => web::post().to(invite::withdraw),
        ("POST", "/v1/node/enroll") => web::post().to(enroll::enroll),
        ("GET", RECOVERY_PATH) => web::get().to(enroll::recovery),
        ("POST", PLACE_PATH) => web::post().to(enroll::place),
        ("GET", ENROLL_SOCKET_PATH) => web::get().to(enroll::socket),
        ("GET", "/v1/node/status") => web::get().to(node::status),
        ("POST", "/v1/node/command") => web::post().to(node::command),
        ("POST", "/v1/node/update") => web::post().to(update::order),
        ("GET", "/v1/node/logs") => web::get().to(node::logs),
        ("GET", "/v1/node/refusals") => web::get().to(node::refusals),
        ("GET", "/v1/node/metrics") => web::get().to(node::metrics),
        ("POST", "/v1/node/adopt") => web::post().to(adopt::order),
        ("POST", "/v1/node/leave") => web::post().to(leave::order),
        ("GET", "/v1/node/leave") => web::get().to(leave::show),
        ("GET", "/v1/node/dismissal") => web::get().to(dismissal::show),
        ("GET", "/v1/node/alarms") => web::get().to(alarms::list),
        ("POST", "/v1/node/approve") => web::post().to(alarms::approve),
        ("POST", "/v1/node/revoke") => web::post().to(alarms::revoke),
        ("GET", CLUSTER_PATH) => web::get().to(sign_in::cluster),
        ("POST", CERTIFICATE_PATH) => web::post().to(sign_in::certificate),
        ("POST", PUBLIC_CERTIFICATE_PATH) => web::post().to(certificate::give),
        ("POST", ACME_PATH) => web::post().to(certificate::order),
        ("POST", SECRET_PATH) => web::post().to(secret::show),
        ("POST", WALLETS_PATH) => web::post().to(sign_in::appoint),
        ("GET", WALLETS_PATH) => web::get().to(sign_in::list),
        ("POST", "/v1/operator/wallet/withdraw") => web::post().to(sign_in::withdraw),
        ("POST", KEYS_PATH) => web::post().to(operator::create),
        ("GET", KEYS_PATH) => web::get().to(operator::list),
        ("POST", "/v1/operator/key/withdraw") => web::post().to(operator::withdraw),
        ("POST", ALARM_TARGETS_PATH) => web::post().to(alarm_targets::put),
        ("GET", ALARM_TARGETS_PATH) => web::get().to(alarm_targets::list),
        ("POST", "/v1/alarms/target/remove") => web::post().to(alarm_targets::remove),
        ("POST", "/v1/alarms/target/test") => web::post().to(alarm_targets::test),
        ("POST", ACKNOWLEDGE_PATH) => web::post().to(alarm_targets::acknowledge),
        ("POST", LABEL_PATH) => web::post().to(label::set),
        ("GET", "/v1/fleet/metrics") => web::get().to(metrics::of_fleet),
        ("GET", "/v1/fleet/report") => web::get().to(fleet::report),
        ("POST", "/v1/fleet/update") => web::post().to(update::rollout),
        // A row without a handler would be a hole in the table: the first request of any test finds it.
        other => panic!("no handler for {other:?}"),
    }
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

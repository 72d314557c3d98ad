//! The agent's API: plain HTTP on the node's WireGuard address, bearer token on every request.
//! This module owns the routes, their limits, and the translation between wire types and the actors'
//! messages, including the code of each refusal. The actors make the decisions.

mod audit;
pub mod auth;
pub(crate) mod command;
mod diagnosis;
pub(crate) mod files;
mod genesis;
mod image;
mod keys;
mod list;
mod logs;
mod metrics;
mod moves;
mod operator;
mod outflow;
mod peers;
mod profile;
mod refusals;
mod replicas;
mod rotation;
mod statements;
mod status;
mod tasks;
mod update;

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use actix_web::body::BoxBody;
use actix_web::dev::{Server, ServiceRequest, ServiceResponse};
use actix_web::error::{InternalError, JsonPayloadError};
use actix_web::http::header::{ALLOW, HeaderValue};
use actix_web::http::{Method, StatusCode};
use actix_web::middleware::{Next, from_fn};
use actix_web::{
    App, Error, FromRequest, Handler, HttpMessage, HttpRequest, HttpResponse, Responder, guard, web,
};
use orama_actors::membership::CommonServices;
use orama_actors::registry::ActorRegistry;
use orama_actors::shared::facts::Scope;
use orama_actors::shared::supervise::Unavailable;
use orama_failure::chain as describe;
use orama_http::{BLOCKING_THREADS, Connections, Terms};
use orama_protocol::AGENT_PORT;
use orama_protocol::agent::{CommandResponse, LOG_SERVICES, NEEDS_OWNER};
use orama_protocol::audit::WITNESS_PATH;
use orama_protocol::backup::{AGENT_FILES_PATH, FILES_PIECE_BYTES};
use orama_protocol::diagnosis::AGENT_DIAGNOSIS_PATH;
use orama_protocol::errors::{ErrorCode, ErrorResponse};
use orama_protocol::finalize::AGENT_FINALIZE_PATH;
use orama_protocol::genesis::{UNLOCK_CHALLENGE_PATH, UNLOCK_PATH};
use orama_protocol::images::AGENT_IMAGE_PATH;
use orama_protocol::keys::{
    AGENT_KEY_CHECK_PATH, AGENT_RECOVERY_COPY_PATH, AGENT_RENEWAL_PATH, AGENT_SHARE_CHECK_PATH,
};
use orama_protocol::logs::AGENT_SEARCH_PATH;
use orama_protocol::peers::{DELTA_QUERY, DISMISSAL_PATH};
use orama_protocol::previous_release::AGENT_SIGNING_PATH;
use orama_protocol::profiles::AGENT_PROFILE_PATH;
use orama_protocol::recovery::RECOVERY_KEY_PATH;
use orama_protocol::replicas::{AGENT_COMPARE_PATH, AGENT_REPLICAS_PATH};
use orama_protocol::rotation::{AGENT_COMMIT_PATH, AGENT_GRANT_PATH};
use orama_protocol::routes::{self, Caller, Port};
use orama_protocol::service_data::AGENT_MOVE_PATH;
use orama_protocol::statement::{AGENT_STATEMENT_PATH, AGENT_STATEMENTS_PATH, STATEMENT_LIMIT_BYTES};
use orama_protocol::tasks::{AGENT_TASK_OUTPUT_PATH, AGENT_TASKS_PATH};
use orama_protocol::update::AGENT_ROLLBACK_PATH;
use orama_wallet::Address;
use orama_wallet::statement::{Deed, Order};

use crate::agent_log::AgentLog;
use crate::diagnosis::Sources;
use crate::firewall::Firewall;
use auth::{Gate, Rejection};

/// The default size limit of a JSON request body, in bytes. Peer lists, statements and file pieces have
/// their own limits.
const BODY_LIMIT_BYTES: usize = 64 * 1024;
/// The limit on open connections. It allows a few requests each from two gateways, with room for bursts.
const CONNECTIONS: usize = 64;
/// The limit for one address, so that no member of the mesh can take all connections from the gateway.
const CONNECTIONS_EACH: usize = 16;
/// How long an authenticated connection is protected from eviction when the limit is reached.
const PROTECTED: Duration = Duration::from_secs(60);
/// The name by which a request asks for the agent's own log.
const AGENT: &str = "agent";

/// What every handler needs.
#[derive(Clone)]
pub(crate) struct NodeContext {
    pub registry: ActorRegistry,
    pub log: AgentLog,
    /// Version of the image, from the verified root.
    pub version: Arc<str>,
    /// `a` or `b`.
    pub slot: char,
    pub common: CommonServices,
    pub firewall: Firewall,
    pub clock: tokio::sync::watch::Receiver<String>,
    pub secure_boot: bool,
    pub tpm_use: Arc<dyn Fn() -> String + Send + Sync>,
    /// The owner's wallet, from the image, a seed or a claim.
    pub owner: Option<Address>,
    pub boot_id: String,
    /// The kernel's uptime when this agent started. It is large if the node runs as a process on a host.
    pub booted_seconds: f64,
    pub volume_root: PathBuf,
    pub programs: orama_actors::service::programs::Programs,
}

impl NodeContext {
    /// Returns the owner after all the successions that this node knows.
    pub fn current_owner(&self) -> Option<orama_wallet::owner::Owner> {
        self.owner.map(|wallet| self.registry.facts.node.owner(wallet))
    }

    /// Returns a refusal unless the owner has signed this command for this boot of this node.
    fn refuse_unsigned(&self, deed: Deed<'_>, signature: Option<&str>) -> Option<HttpResponse> {
        let owner = self.current_owner()?;
        let node =
            self.registry.facts.node.get().identity.map(|identity| identity.node_id).unwrap_or_default();
        let order = Order { node: &node, boot: &self.boot_id, deed };
        if signature.is_some_and(|signature| order.is_signed(signature, &owner)) {
            return None;
        }
        tracing::warn!("rejected a command to {deed} that the owner did not sign");
        let code = match owner.successions() {
            None => ErrorCode::OwnerSignatureNeeded,
            Some(_) => ErrorCode::SuccessorSignatureNeeded,
        };
        Some(refuse(code, format!("the command to {deed} {NEEDS_OWNER}, {owner}, for this boot of {node}")))
    }
}

/// Binds the API to `address`, which must be an address of the WireGuard interface.
pub(crate) fn serve(node: NodeContext, sources: Sources, address: Ipv4Addr) -> std::io::Result<Server> {
    if address.is_unspecified() {
        return Err(std::io::Error::other("refusing to listen on every address"));
    }
    listen(node, sources, orama_http::listen(SocketAddr::from((address, AGENT_PORT)))?)
}

fn listen(node: NodeContext, sources: Sources, socket: TcpListener) -> std::io::Result<Server> {
    let connections = Connections::with_each(CONNECTIONS, CONNECTIONS_EACH);
    let terms = Terms {
        connections: Arc::clone(&connections),
        tls: None,
        signals: false,
        blocking_threads: BLOCKING_THREADS,
    };
    orama_http::serve(socket, terms, move || {
        App::new()
            .wrap(from_fn(check_token))
            .wrap(from_fn(orama_http::hold_body))
            .app_data(web::Data::from(Arc::clone(&connections)))
            .configure(|config| routes(config, node.clone(), sources.clone()))
    })
}

fn routes(config: &mut web::ServiceConfig, node: NodeContext, sources: Sources) {
    let gate = Gate::new(node.registry.facts.clone());
    // A list with 250 invited peers and 250 dismissals takes a third of its limit, and more if the owner has
    // several wallets.
    let (list, statement) = (json_body(orama_protocol::BODY_LIMIT_BYTES), json_body(STATEMENT_LIMIT_BYTES));
    let is_delta = guard::fn_guard(|request| request.head().uri.query() == Some(DELTA_QUERY));
    let delta = web::put().guard(is_delta).to(list::delta);
    let piece = web::PayloadConfig::new(FILES_PIECE_BYTES);
    config
        .app_data(web::Data::new(node))
        .app_data(web::Data::new(sources))
        .app_data(web::Data::new(gate))
        .app_data(web::Data::new(status::Last::default()))
        .app_data(web::Data::new(files::Imports::default()))
        .app_data(web::Data::new(outflow::Outflows::default()))
        .app_data(web::Data::new(moves::Passes::default()))
        .app_data(web::Data::new(list::LastList::default()))
        .app_data(json_body(BODY_LIMIT_BYTES))
        .app_data(web::QueryConfig::default().error_handler(|error, _| {
            let answer = refuse(ErrorCode::BadRequest, format!("query string: {error}"));
            InternalError::from_response(error, answer).into()
        }))
        .service(resource("/v1/agent/status", Method::GET, status::status))
        .service(resource("/v1/agent/health", Method::GET, status::health))
        .service(resource("/v1/agent/command", Method::POST, command::command))
        .service(resource("/v1/agent/update", Method::POST, update::update))
        .service(resource(AGENT_ROLLBACK_PATH, Method::POST, update::rollback))
        .service(resource(AGENT_STATEMENT_PATH, Method::POST, statements::accept).app_data(statement))
        .service(resource(AGENT_STATEMENTS_PATH, Method::GET, statements::list))
        .service(resource(AGENT_SIGNING_PATH, Method::GET, statements::list))
        .service(resource(AGENT_FINALIZE_PATH, Method::POST, statements::finalize))
        .service(resource(AGENT_GRANT_PATH, Method::POST, rotation::accept).get(rotation::request))
        .service(resource(AGENT_COMMIT_PATH, Method::POST, rotation::commit))
        .service(resource(AGENT_REPLICAS_PATH, Method::GET, replicas::survey))
        .service(resource(AGENT_COMPARE_PATH, Method::POST, replicas::compare))
        .service(web::resource("/v1/agent/peers").route(delta).put(list::whole).app_data(list))
        .service(resource(AGENT_MOVE_PATH, Method::POST, moves::step).app_data(piece.clone()))
        .service(
            resource(AGENT_IMAGE_PATH, Method::PUT, image::receive)
                .get(image::export)
                .app_data(piece.clone()),
        )
        .service(resource(AGENT_FILES_PATH, Method::POST, files::files).app_data(piece))
        .service(resource(AGENT_TASKS_PATH, Method::POST, tasks::obey).get(tasks::report))
        .service(resource(AGENT_TASK_OUTPUT_PATH, Method::GET, tasks::output))
        .service(resource(DISMISSAL_PATH, Method::POST, peers::dismissal))
        .service(resource("/v1/agent/endpoints", Method::PUT, peers::endpoints))
        .service(resource("/v1/agent/cluster-secret", Method::GET, peers::cluster_secret))
        .service(resource(WITNESS_PATH, Method::POST, audit::witness))
        .service(resource("/v1/agent/logs", Method::GET, logs::logs))
        .service(resource(AGENT_SEARCH_PATH, Method::GET, logs::search))
        .service(resource(AGENT_DIAGNOSIS_PATH, Method::GET, diagnosis::diagnosis))
        .service(resource("/v1/agent/refusals", Method::GET, refusals::refusals))
        .service(resource(AGENT_PROFILE_PATH, Method::GET, profile::profile))
        .service(resource("/v1/agent/metrics", Method::GET, metrics::metrics))
        .service(resource(UNLOCK_PATH, Method::POST, genesis::unlock))
        .service(resource(UNLOCK_CHALLENGE_PATH, Method::GET, genesis::challenge_for_recovery))
        .service(resource(AGENT_KEY_CHECK_PATH, Method::POST, keys::check))
        .service(resource(AGENT_SHARE_CHECK_PATH, Method::POST, keys::shares))
        .service(resource(AGENT_RENEWAL_PATH, Method::POST, keys::renew))
        .service(resource(AGENT_RECOVERY_COPY_PATH, Method::POST, keys::prove_wallet))
        .service(resource(RECOVERY_KEY_PATH, Method::GET, genesis::recovery_key))
        .service(resource("/v1/agent/genesis-key", Method::GET, genesis::sealed_key));
}

/// Whether a request may name this service: it is a standard one, or this image has a profile for it.
fn known_service(node: &NodeContext, name: &str) -> bool {
    let facts = &node.registry.facts;
    let has_profile = facts.profiles.policy(name).is_some() || facts.states.services().contains_key(name);
    name != AGENT && (LOG_SERVICES.contains(&name) || has_profile)
}

fn refuse_name(node: &NodeContext) -> HttpResponse {
    let mut names: BTreeSet<String> = node.registry.facts.states.services().into_keys().collect();
    names.extend(LOG_SERVICES.map(str::to_owned));
    let names: Vec<String> = names.into_iter().collect();
    refuse(ErrorCode::InvalidService, format!("service must be one of {}, or all", names.join(", ")))
}

fn resource<F, Args>(path: &str, method: Method, handler: F) -> actix_web::Resource
where
    F: Handler<Args, Output: Responder + 'static>,
    Args: FromRequest + 'static,
{
    web::resource(path).route(web::method(method).to(handler))
}

/// Checks the caller against the request's row in the table of routes. A request without a row is refused.
fn refusal(request: &HttpRequest, scope: Scope) -> Option<HttpResponse> {
    match routes::find(Port::Agent, request.method().as_str(), request.match_info().as_str()) {
        Ok(route) if route.caller == Caller::Token => None,
        Ok(_) if scope != Scope::Full => Some(Rejection::NotOpen.answer()),
        Ok(route) if route.caller == Caller::TokenUnlocked => None,
        Ok(_) => operator::refusal_unless_signed(request),
        Err(methods) if methods.is_empty() => Some(refuse(ErrorCode::UnknownPath, "no such path")),
        Err(methods) => {
            let mut answer = refuse(
                ErrorCode::MethodNotAllowed,
                format!("{} is not a method of {}", request.method(), request.path()),
            );
            if let Ok(allowed) = HeaderValue::from_str(&methods.join(", ")) {
                answer.headers_mut().insert(ALLOW, allowed);
            }
            Some(answer)
        }
    }
}

/// Authenticates a request before it is routed, so a caller without the token cannot tell which paths exist.
async fn check_token(
    request: ServiceRequest,
    next: Next<BoxBody>,
) -> Result<ServiceResponse<BoxBody>, Error> {
    let Some(gate) = request.app_data::<web::Data<Gate>>().cloned() else {
        return Ok(
            request.into_response(refuse(ErrorCode::AgentFailed, "the API has no token to compare with"))
        );
    };
    let scope = match gate.admit(request.request()) {
        Ok(scope) => scope,
        Err(rejection) => return Ok(request.into_response(rejection.answer())),
    };
    if let Some(refusal) = refusal(request.request(), scope) {
        return Ok(request.into_response(refusal));
    }
    if let Some((connections, peer)) = request.app_data::<web::Data<Connections>>().zip(request.peer_addr()) {
        connections.protect(peer, PROTECTED);
    }
    request.extensions_mut().insert(scope);
    let is_change = request.method() != Method::GET;
    let outdated = request.app_data::<web::Data<status::Last>>().filter(|_| is_change).cloned();
    let answer = next.call(request).await;
    outdated.inspect(|last| last.outdate());
    answer
}

fn json_body(limit_bytes: usize) -> web::JsonConfig {
    web::JsonConfig::default().limit(limit_bytes).content_type_required(false).error_handler(bad_json)
}

fn bad_json(error: JsonPayloadError, _: &HttpRequest) -> Error {
    let answer = match &error {
        JsonPayloadError::Overflow { limit } | JsonPayloadError::OverflowKnownLength { limit, .. } => {
            refuse(ErrorCode::TooLarge, format!("the body is over {limit} bytes"))
        }
        _ => refuse(
            ErrorCode::BadRequest,
            format!("the body is not the JSON that this route expects: {error}"),
        ),
    };
    InternalError::from_response(error, answer).into()
}

/// Builds every refusal of this API, so none can lack a code. The code determines the HTTP status.
fn refuse(code: ErrorCode, message: impl Into<String>) -> HttpResponse {
    let status = StatusCode::from_u16(code.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    HttpResponse::build(status).json(ErrorResponse::new(code, message))
}

/// The code for an actor's error that offers only an HTTP status.
fn code_of_status(status: u16) -> ErrorCode {
    match ErrorCode::of_status(status) {
        ErrorCode::Internal => ErrorCode::AgentFailed,
        code => code,
    }
}

fn ok(status: &str) -> CommandResponse {
    CommandResponse { status: status.into() }
}

fn done(status: &str) -> HttpResponse {
    HttpResponse::Ok().json(ok(status))
}

/// Responds with an actor's reply. `body` makes the JSON of a success, and `code` classifies an error.
fn reply<T, B: serde::Serialize, E: std::error::Error>(
    answer: Result<Result<T, E>, Unavailable>,
    body: impl FnOnce(T) -> B,
    code: impl FnOnce(&E) -> ErrorCode,
) -> HttpResponse {
    match answer {
        Ok(Ok(value)) => HttpResponse::Ok().json(body(value)),
        Ok(Err(error)) => refuse(code(&error), describe(&error)),
        Err(error) => unavailable(error),
    }
}

/// The response while an actor restarts.
fn unavailable(error: Unavailable) -> HttpResponse {
    refuse(ErrorCode::Unavailable, format!("{error}; try again in a second"))
}

#[cfg(test)]
pub(crate) mod tests;

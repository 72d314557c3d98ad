//! The V2 secrets API: wire type in, one call, wire type out. Owns routes, bodies and their bounds; sessions
//! are `auth`'s, the disk is `store`'s.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use actix_web::http::header::CONTENT_LENGTH;
use actix_web::{HttpRequest, HttpResponse, web};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use orama_protocol::Redacted;
use orama_protocol::guardian::{
    ChallengeRequest, Deleted, Noted, Presence, PutSecret, SESSION_HEADER, SHARE_LIMIT_BYTES, Secret,
    SecretList, SessionRequest, Stored,
};
use orama_protocol::peers::HEARD_PATH;
use orama_protocol::routes::{self, Port};
use serde::de::DeserializeOwned;
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

use crate::auth::{Authority, SessionOrder, TokenError};
use crate::clock::Clock;
use crate::error::ApiError;
use crate::names::{Identity, SecretName};
use crate::release::Watch;
use crate::store::Store;
use crate::{node, operator};

pub(crate) const CHALLENGE_PATH: &str = "/v2/vault/auth/challenge";
pub(crate) const SESSION_PATH: &str = "/v2/vault/auth/session";

/// How long a request's body may take to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// Largest body that everybody may send at any time, bytes. A challenge, a session or a share of a disk key has below 1000.
const SMALL_BODY_BYTES: usize = 4096;

/// What the handlers share.
pub(crate) struct State {
    pub(crate) authority: Authority,
    pub(crate) store: Arc<dyn Store>,
    pub(crate) clock: Clock,
    pub(crate) watch: Arc<Watch>,
    /// SHA-256 of the operators' token, hex; none: the store may know it.
    pub(crate) operator_sha256: Option<String>,
    /// Turns of requests that change secrets.
    pub(crate) writers: Arc<Semaphore>,
    /// Largest body with a secret, bytes.
    pub(crate) body_limit: usize,
    /// Turns of requests with a body that is not small.
    pub(crate) large_bodies: Semaphore,
}

pub(crate) fn routes(config: &mut web::ServiceConfig) {
    config
        .route(CHALLENGE_PATH, web::post().to(challenge))
        .route(SESSION_PATH, web::post().to(session))
        .route("/v2/vault/presence", web::put().to(presence))
        .service(web::resource("/v2/vault/holds").get(operator::list).post(operator::decide))
        .route("/v2/vault/secrets", web::get().to(list))
        .service(web::resource("/v2/vault/secrets/{name}").get(get).put(put).delete(delete))
        .route(HEARD_PATH, web::get().to(node::heard))
        .route(node::HEALTH_PATH, web::get().to(node::health));
}

/// Refuses a request that has no row in the table of routes between nodes.
pub(crate) fn require_row(request: &HttpRequest) -> Result<(), ApiError> {
    match routes::find(Port::Guardian, request.method().as_str(), request.match_info().as_str()) {
        Ok(_) => Ok(()),
        Err(methods) if methods.is_empty() => Err(ApiError::UnknownPath),
        Err(methods) => Err(ApiError::MethodNotAllowed {
            method: request.method().to_string(),
            allow: methods.join(", "),
        }),
    }
}

async fn challenge(state: web::Data<State>, body: web::Payload) -> Result<HttpResponse, ApiError> {
    let request: ChallengeRequest = read_json(body, SMALL_BODY_BYTES).await?;
    let identity = Identity::parse(&request.identity)
        .ok_or_else(|| ApiError::BadRequest("identity must be 64 lowercase hex characters".into()))?;
    Ok(HttpResponse::Ok().json(state.authority.challenge(&identity, state.clock.steady_ns())?))
}

async fn session(
    state: web::Data<State>,
    request: HttpRequest,
    body: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let asked: SessionRequest = read_json(body, SMALL_BODY_BYTES).await?;
    let session = state.authority.session(&asked, state.clock.steady_ns())?;
    if let Some(presented) = Identity::parse(&session.identity) {
        let (watch, source) = (state.watch.clone(), source(&request)?);
        let identity = resolve(&state, &presented, source).await?;
        if identity != presented {
            tracing::warn!(identity = presented.short(), %source, "the identity is bound to another mesh address");
        }
        orama_runtime::blocking(move || watch.session(&identity, source)).await?;
    }
    Ok(HttpResponse::Ok().json(session))
}

async fn presence(
    state: web::Data<State>,
    request: HttpRequest,
    body: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let Caller { presented, source, session } = authenticate(&state, &request).await?;
    let presence: Presence = read_json(body, SMALL_BODY_BYTES).await?;
    let watch = state.watch.clone();
    orama_runtime::blocking(move || {
        watch.presence(&watch.resolve(&presented, source), session, presence, source)
    })
    .await?;
    Ok(HttpResponse::Ok().json(Noted { status: "noted".into() }))
}

async fn put(
    state: web::Data<State>,
    request: HttpRequest,
    body: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let Caller { presented, source, .. } = authenticate(&state, &request).await?;
    let name = secret_name(&request)?;
    let length = request.headers().get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    // Held to the end: until then the share is in memory.
    let (_turn, limit) = match length {
        Some(0..=SMALL_BODY_BYTES) => (None, SMALL_BODY_BYTES),
        _ => (Some(state.large_bodies.acquire().await), state.body_limit),
    };
    let PutSecret { share, version } = read_json(body, limit).await?;
    let share = STANDARD
        .decode(share.expose())
        .map(Zeroizing::new)
        .map_err(|_| ApiError::BadRequest("share is not base64".into()))?;
    if !(1..=SHARE_LIMIT_BYTES).contains(&share.len()) {
        return Err(ApiError::BadRequest(format!(
            "share has {} bytes; expected 1 to {SHARE_LIMIT_BYTES}",
            share.len()
        )));
    }
    let stored = Stored { status: "stored".into(), name: name.as_str().to_owned(), version };
    let (watch, short) = (state.watch.clone(), presented.short().to_owned());
    in_turn(&state, move || Ok(watch.put((&presented, source), &name, version, share)?)).await?;
    tracing::info!(identity = short, name = stored.name, version, "stored");
    Ok(HttpResponse::Ok().json(stored))
}

async fn get(state: web::Data<State>, request: HttpRequest) -> Result<HttpResponse, ApiError> {
    let Caller { presented, source, .. } = authenticate(&state, &request).await?;
    let (watch, name) = (state.watch.clone(), secret_name(&request)?);
    let record =
        orama_runtime::blocking(move || watch.fetch(&watch.resolve(&presented, source), &name, source))
            .await??;
    Ok(HttpResponse::Ok().json(Secret {
        share: Redacted::new(STANDARD.encode(record.share.as_slice())),
        name: record.name.as_str().to_owned(),
        version: record.version,
        created_ns: record.created_ns,
        updated_ns: record.updated_ns,
    }))
}

async fn list(state: web::Data<State>, request: HttpRequest) -> Result<HttpResponse, ApiError> {
    let Caller { presented, source, .. } = authenticate(&state, &request).await?;
    let (store, watch) = (state.store.clone(), state.watch.clone());
    let secrets = orama_runtime::blocking(move || store.list(&watch.resolve(&presented, source))).await??;
    Ok(HttpResponse::Ok().json(SecretList { secrets }))
}

async fn delete(state: web::Data<State>, request: HttpRequest) -> Result<HttpResponse, ApiError> {
    let Caller { presented, source, .. } = authenticate(&state, &request).await?;
    let name = secret_name(&request)?;
    let deleted = Deleted { status: "deleted".into(), name: name.as_str().to_owned() };
    let (watch, short) = (state.watch.clone(), presented.short().to_owned());
    in_turn(&state, move || Ok(watch.delete(&presented, &name, source)?)).await?;
    tracing::info!(identity = short, name = deleted.name, "deleted");
    Ok(HttpResponse::Ok().json(deleted))
}

/// Changes secrets. The turn ends with the work, which goes on when the client is gone.
async fn in_turn(
    state: &State,
    change: impl FnOnce() -> Result<(), ApiError> + Send + 'static,
) -> Result<(), ApiError> {
    let turn = state.writers.clone().acquire_owned().await;
    let change = move || {
        let _turn = turn;
        change()
    };
    orama_runtime::blocking(change).await?
}

/// A client with a session. Handlers resolve its identity when they act, as a binding may begin while a request waits.
struct Caller {
    presented: Identity,
    source: IpAddr,
    session: SessionOrder,
}

/// Rejects a request with two token headers.
async fn authenticate(state: &State, request: &HttpRequest) -> Result<Caller, ApiError> {
    let mut tokens = request.headers().get_all(SESSION_HEADER);
    let (token, second) = (tokens.next(), tokens.next());
    if second.is_some() {
        return Err(TokenError::Form.into());
    }
    let token = token.map(|token| token.as_bytes());
    let (presented, session) = state.authority.verify(token, state.clock.steady_ns())?;
    let source = source(request)?;
    resolve(state, &presented, source).await?;
    Ok(Caller { presented, source, session })
}

/// The identity that the client acts as, unless that is revoked.
async fn resolve(state: &State, presented: &Identity, source: IpAddr) -> Result<Identity, ApiError> {
    let (watch, identity) = (state.watch.clone(), state.watch.resolve(presented, source));
    let valid = orama_runtime::blocking(move || (!watch.is_revoked(&identity)).then_some(identity)).await?;
    valid.ok_or(ApiError::Revoked)
}

/// The mesh address that the request comes from.
fn source(request: &HttpRequest) -> Result<IpAddr, ApiError> {
    let peer = request.peer_addr().map(|address| address.ip().to_canonical());
    peer.ok_or_else(|| ApiError::Internal("the client has no address".into()))
}

fn secret_name(request: &HttpRequest) -> Result<SecretName, ApiError> {
    SecretName::parse(request.match_info().query("name")).ok_or_else(|| {
        ApiError::BadRequest("a secret name must have 1 to 128 characters of A-Z, a-z, 0-9, _ and -".into())
    })
}

/// Reads a bounded JSON body within [`BODY_TIMEOUT`]. The error never repeats what stood in the body: it may
/// be a share.
pub(crate) async fn read_json<T: DeserializeOwned>(body: web::Payload, limit: usize) -> Result<T, ApiError> {
    let bad = |text: String| Err(ApiError::BadRequest(text));
    let bytes = match tokio::time::timeout(BODY_TIMEOUT, body.to_bytes_limited(limit)).await {
        Err(_) => return bad(format!("the body did not arrive within {} s", BODY_TIMEOUT.as_secs())),
        Ok(Err(_)) => return bad(format!("the body is larger than {limit} bytes")),
        Ok(Ok(Err(_))) => return bad("the body ended early".into()),
        Ok(Ok(Ok(bytes))) => bytes,
    };
    serde_json::from_slice(&bytes).or_else(|error| {
        let text = error.to_string();
        if text.starts_with("missing field") {
            return bad(format!("body: {text}"));
        }
        bad(format!(
            "the body is not the expected JSON object, at line {} column {}",
            error.line(),
            error.column()
        ))
    })
}

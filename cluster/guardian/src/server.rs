//! Starts the HTTP server: binding, limits against slow and many clients, and what every answer has in
//! common (log line, rate limit, `Connection: close`).

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use actix_web::body::BoxBody;
use actix_web::dev::{Server, ServiceRequest, ServiceResponse};
use actix_web::http::header::{CONNECTION, HeaderValue};
use actix_web::middleware::{Next, from_fn};
use actix_web::{App, ResponseError as _, web};
use orama_http::{Connections, Terms};
use orama_protocol::BODY_LIMIT_BYTES;
use orama_protocol::guardian::RATE_WINDOW_SECONDS;
use orama_runtime::{Policy, TASKS_PATH, Task, Tasks};
use tokio::sync::Semaphore;

use crate::api::{self, State};
use crate::auth::Authority;
use crate::clock::{Clock, nanoseconds};
use crate::config::{Config, StorePlace};
use crate::error::ApiError;
use crate::node;
use crate::rate::RateLimiter;
use crate::release::{Places, RestoreError, TICK, Watch};
use crate::store::{AgentStore, FileStore, OpenStoreError, Store};

/// Open connections: of every node of a /24 mesh at once, and of many a second, which nodes open while the request before is
/// answered. Twice as many, with those on their way out, are fewer than the 1024 files that a node's guardian may open.
const CONNECTIONS_MAX: usize = 400;
/// Of one client address, unless it may make more than eight times as many requests in a minute. One costs up to 0.5 MB on a
/// node, where the guardian has 64 MiB: a head, a body or an answer that the client does not end or does not read.
const CONNECTIONS_EACH: usize = 16;
/// Bodies of more than a few KB that are in memory at a time: more than one client can send.
const LARGE_BODIES_MAX: usize = CONNECTIONS_EACH + 4;
/// Largest body with a secret on a node, bytes: the disk's header has room for 128 KiB, which are a third more in base64.
const NODE_BODY_LIMIT_BYTES: usize = 192 * 1024;
/// Threads for the store. Files take one request at a time anyway; an agent puts all that arrive together into one write.
const STORE_THREADS: usize = 12;
/// Of them, for those that wait for a write: nobody who asks for a share waits behind others that store theirs.
const WRITERS_MAX: usize = 8;

/// A node opens a session for each operation, with one request to each of these paths. They store nothing, and have a
/// limit of their own, so that they do not use up two thirds of the limit on operations.
const SESSION_PATHS: [&str; 2] = [api::CHALLENGE_PATH, api::SESSION_PATH];

/// Why a guardian did not start.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    #[error("refusing to listen on every address ({0}): give one, or --listen-anywhere")]
    Anywhere(SocketAddr),
    #[error("cannot open the store")]
    Store(#[from] OpenStoreError),
    #[error(
        "cannot restore the presence and revocation record, without which absent nodes would count as present"
    )]
    Facts(#[from] RestoreError),
    #[error("cannot get random bytes for the session secret")]
    Random(#[source] getrandom::Error),
    #[error("cannot listen on {0}")]
    Bind(SocketAddr, #[source] io::Error),
}

/// Starts a guardian. Gives the address it listens on and the server: await it to run until it is stopped;
/// its `handle()` stops it. Signals are the caller's. Needs a running actix or tokio runtime.
pub fn serve(config: Config) -> Result<(SocketAddr, Server), ServeError> {
    serve_with(config, &Tasks::default())
}

fn serve_with(config: Config, tasks: &Tasks) -> Result<(SocketAddr, Server), ServeError> {
    let Config {
        listen,
        listen_anywhere,
        store,
        requests_per_minute,
        rules,
        operator_sha256,
        mesh_control,
        clock,
    } = config;
    if listen.ip().is_unspecified() && !listen_anywhere {
        return Err(ServeError::Anywhere(listen));
    }
    let (store, places, body_limit): (Arc<dyn Store>, _, _) = match store {
        StorePlace::Files(data) => {
            let places = Places::on_host(listen.ip(), mesh_control);
            (Arc::new(FileStore::open(&data)?), places, BODY_LIMIT_BYTES)
        }
        StorePlace::Agent(socket) => {
            (Arc::new(AgentStore::open(&socket)?), Places::by_agent(), NODE_BODY_LIMIT_BYTES)
        }
    };
    let watch = Arc::new(Watch::restore(rules, store.clone(), clock.clone(), places)?);
    let state = web::Data::new(State {
        store,
        watch: watch.clone(),
        operator_sha256,
        authority: Authority::new().map_err(ServeError::Random)?,
        clock: clock.clone(),
        writers: Arc::new(Semaphore::new(WRITERS_MAX)),
        body_limit,
        large_bodies: Semaphore::new(LARGE_BODIES_MAX),
    });
    let each = CONNECTIONS_EACH.max(requests_per_minute as usize / 8);
    let gate = Arc::new(Gate::new(requests_per_minute, clock));
    let bind_error = |source| ServeError::Bind(listen, source);
    let listener = orama_http::listen(listen).map_err(bind_error)?;
    let address = listener.local_addr().map_err(bind_error)?;
    let terms = Terms {
        connections: Connections::with_each(CONNECTIONS_MAX, each),
        tls: None,
        signals: false,
        blocking_threads: STORE_THREADS,
    };
    let listed = web::Data::new(tasks.clone());
    let server = orama_http::serve(listener, terms, move || {
        let gate = gate.clone();
        App::new()
            .app_data(state.clone())
            .app_data(listed.clone())
            .route(TASKS_PATH, web::get().to(move |request, tasks| node::tasks(request, tasks, address.ip())))
            .configure(api::routes)
            .wrap(from_fn(move |request, next| gate.clone().pass(request, next)))
    })
    .map_err(bind_error)?;
    let (task, watch) = (tasks.add(Task::new("presence", Policy::UNTIL_DONE)), Arc::downgrade(&watch));
    orama_runtime::spawn_send("presence", task.supervise(move || watch_over(watch.clone())));
    Ok((address, server))
}

/// Ends with the server, which owns what is watched over.
async fn watch_over(watch: Weak<Watch>) {
    loop {
        tokio::time::sleep(TICK).await;
        let Some(watch) = watch.upgrade() else { return };
        orama_runtime::blocking(move || watch.tick()).await.unwrap_or_else(orama_runtime::rethrow);
    }
}

/// What every request passes through.
struct Gate {
    operations: Limit,
    sessions: Limit,
    clock: Clock,
}

struct Limit {
    requests: u32,
    limiter: Mutex<RateLimiter>,
}

impl Gate {
    fn new(requests: u32, clock: Clock) -> Self {
        let window_ns = nanoseconds(Duration::from_secs(RATE_WINDOW_SECONDS));
        let limit = |requests| Limit { requests, limiter: Mutex::new(RateLimiter::new(requests, window_ns)) };
        let sessions = limit(requests.saturating_mul(SESSION_PATHS.len() as u32));
        Self { operations: limit(requests), sessions, clock }
    }

    async fn pass(
        self: Arc<Self>,
        mut request: ServiceRequest,
        next: Next<BoxBody>,
    ) -> Result<ServiceResponse<BoxBody>, actix_web::Error> {
        let start = orama_runtime::now();
        let held = orama_http::HeldPayload::take_from(&mut request);
        let is_probe = request.path() == node::HEALTH_PATH;
        let admitted = if is_probe { Ok(()) } else { self.admit(&request) };
        let response = match admitted.and_then(|()| api::require_row(request.request())) {
            Ok(()) => next.call(request).await?,
            Err(error) => request.into_response(error.error_response()),
        };
        let mut response = held.keep_with(response);
        response.response_mut().head_mut().set_connection_type(actix_web::http::ConnectionType::Close);
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        if is_probe {
            return Ok(response);
        }
        let request = response.request();
        // Debug output escapes what a client may have put into the path.
        tracing::debug!(
            client = ?request.peer_addr().map(|address| address.ip()),
            method = %request.method(),
            path = ?request.path().get(..request.path().len().min(160)),
            status = response.status().as_u16(),
            microseconds = orama_runtime::elapsed(start).as_micros() as u64,
            "request"
        );
        Ok(response)
    }

    fn admit(&self, request: &ServiceRequest) -> Result<(), ApiError> {
        // A TCP connection always has a peer; without one there is nobody to count, so nobody to serve.
        let Some(peer) = request.peer_addr() else {
            return Err(ApiError::Internal("the client has no address".into()));
        };
        let limit = if SESSION_PATHS.contains(&request.path()) { &self.sessions } else { &self.operations };
        let mut limiter = limit.limiter.lock().unwrap_or_else(PoisonError::into_inner);
        limiter.admit(peer.ip(), self.clock.steady_ns()).map_err(|wait_ns| {
            let seconds = (wait_ns as u128).div_ceil(1_000_000_000) as u64;
            tracing::warn!(client = %peer.ip(), seconds, "too many requests");
            ApiError::TooManyRequests { limit: limit.requests, seconds }
        })
    }
}

#[cfg(test)]
#[path = "server_tests.rs"]
mod tests;

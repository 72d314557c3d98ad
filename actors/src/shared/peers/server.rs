//! The agent's server for other nodes. It requires no token, so it serves only what any mesh member may see.
//! The modules that own the data supply the handlers.

use std::net::{Ipv4Addr, SocketAddr};

use actix_web::body::BoxBody;
use actix_web::dev::{Server, ServiceRequest, ServiceResponse};
use actix_web::middleware::{Next, from_fn};
use actix_web::{App, Error, HttpResponse, web};
use orama_http::{BLOCKING_THREADS, Connections, Terms};
use orama_protocol::routes::{self, Port};
use orama_protocol::update::RELEASE_PORT;

/// The most concurrent connections. Each may hold a 1 MiB piece in memory, but pieces are rate-limited.
const CONNECTIONS: usize = 256;
/// The most connections from one node, which fetches four pieces at once and also polls.
const CONNECTIONS_EACH: usize = 6;

/// Serves `handlers` on the peer port. `address` must belong to the WireGuard interface.
pub(crate) fn serve(
    address: Ipv4Addr,
    handlers: impl Fn(&mut web::ServiceConfig) + Clone + Send + Sync + 'static,
) -> std::io::Result<Server> {
    let listener = orama_http::listen(SocketAddr::from((address, RELEASE_PORT)))?;
    // Nodes that share a loopback interface all connect from 127.0.0.1, and would evict each other.
    let each = if address.is_loopback() { CONNECTIONS } else { CONNECTIONS_EACH };
    let terms = Terms {
        connections: Connections::with_each(CONNECTIONS, each),
        tls: None,
        signals: false,
        blocking_threads: BLOCKING_THREADS,
    };
    orama_http::serve(listener, terms, move || {
        App::new().wrap(from_fn(require_row)).wrap(from_fn(orama_http::hold_body)).configure(handlers.clone())
    })
}

async fn require_row(
    request: ServiceRequest,
    next: Next<BoxBody>,
) -> Result<ServiceResponse<BoxBody>, Error> {
    match routes::find(Port::Peer, request.method().as_str(), request.match_info().as_str()) {
        Ok(_) => next.call(request).await,
        Err(_) => Ok(request.into_response(HttpResponse::NotFound().finish())),
    }
}

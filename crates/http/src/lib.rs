//! Bounds that every HTTP server of ours puts around actix-web: a client that does not send the rest of its body,
//! or does not read its answer, must not hold a connection for ever, nor keep others out. Owns no route and no answer.

#![forbid(unsafe_code)]

mod connections;
mod held;
mod server;

use std::net::{SocketAddr, TcpListener};

use actix_web::Error;
use actix_web::body::BoxBody;
use actix_web::dev::{ServiceRequest, ServiceResponse};
use actix_web::middleware::Next;
use nix::sys::socket::{setsockopt, sockopt};

pub use connections::{Connections, Network, networks};
pub use held::HeldPayload;
pub use server::{
    BLOCKING_THREADS, Divert, SHUTDOWN_SECONDS, Terms, prepare, serve, serve_accepted, serve_diverting,
};

/// How long sent bytes may stay unacknowledged before the kernel ends the connection, milliseconds. actix has no
/// timeout for a client that does not read its answer.
pub(crate) const SEND_TIMEOUT_MILLISECONDS: u32 = 20_000;

/// A listening socket with our bounds.
pub fn listen(address: SocketAddr) -> std::io::Result<TcpListener> {
    let listener = TcpListener::bind(address)?;
    bound(&listener)?;
    Ok(listener)
}

/// Gives a socket that somebody else bound the same bounds; accepted sockets inherit the options.
pub fn bound(listener: &TcpListener) -> std::io::Result<()> {
    // An answer's last segment would wait for the client's acknowledgement of the one before, which takes 40 ms.
    setsockopt(listener, sockopt::TcpNoDelay, &true)?;
    Ok(setsockopt(listener, sockopt::TcpUserTimeout, &SEND_TIMEOUT_MILLISECONDS)?)
}

/// Middleware: keeps the unread rest of a request's body until the answer is sent. See [`HeldPayload`].
pub async fn hold_body(
    mut request: ServiceRequest,
    next: Next<BoxBody>,
) -> Result<ServiceResponse<BoxBody>, Error> {
    let held = HeldPayload::take_from(&mut request);
    next.call(request).await.map(|response| held.keep_with(response))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_accepted_connection_does_not_wait_for_acknowledgements() {
        let listener = listen(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
        let _client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        assert!(listener.accept().unwrap().0.nodelay().unwrap());
    }
}

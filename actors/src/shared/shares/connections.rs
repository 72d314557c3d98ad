//! HTTP connections to one guardian, each opened one request ahead. A guardian closes the connection after
//! every response, so opening the next one while a response is in flight saves a round trip per request. At
//! most one connection is idle, and they are used in the order in which they were opened, so a guardian that
//! serves connections sequentially never waits on the wrong one.

use std::cell::RefCell;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use actix_service::fn_service;
use actix_tls::connect::{ConnectError, ConnectInfo, Connection};
use awc::http::Uri;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

struct Line {
    guardian: SocketAddr,
    /// How many more connections are to be opened ahead of their requests.
    left: u8,
    first: Option<TcpStream>,
    next: Option<Ahead>,
}

/// A connection that is being opened ahead of its request. Dropping it cancels the attempt.
struct Ahead(JoinHandle<io::Result<TcpStream>>);

impl Drop for Ahead {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Returns a client for `requests` sequential requests to one guardian. Further requests work too, but
/// without a connection opened ahead. The first connection is open when this returns.
pub(super) async fn client(guardian: SocketAddr, requests: u8, timeout: Duration) -> io::Result<awc::Client> {
    let first = Some(connect(guardian).await?);
    let line = Line { guardian, left: requests.saturating_sub(1), first, next: None };
    let line = Rc::new(RefCell::new(line));
    let connector = fn_service(move |asked: ConnectInfo<Uri>| {
        let line = Rc::clone(&line);
        async move {
            let (guardian, first, next) = {
                let mut line = line.borrow_mut();
                (line.guardian, line.first.take(), line.next.take())
            };
            let stream = match (first, next) {
                (Some(first), _) => Ok(first),
                (None, Some(mut next)) => {
                    (&mut next.0).await.unwrap_or_else(|error| Err(io::Error::other(error)))
                }
                (None, None) => connect(guardian).await,
            };
            let stream = stream.map_err(ConnectError::Io)?;
            line.borrow_mut().begin();
            Ok(Connection::new(asked.request().clone(), stream))
        }
    });
    // Redirects are disabled, since they are not part of the guardian's protocol.
    let builder = awc::Client::builder().timeout(timeout).disable_redirects();
    Ok(builder.connector(awc::Connector::new().timeout(timeout).connector(connector)).finish())
}

impl Line {
    fn begin(&mut self) {
        if let Some(left) = self.left.checked_sub(1) {
            self.left = left;
            self.next = Some(Ahead(orama_runtime::spawn("guardian-connect", connect(self.guardian))));
        }
    }
}

/// The source address for connections to guardians. They identify a node by its address, and on loopback
/// every connection would otherwise come from 127.0.0.1.
#[cfg(feature = "loopback")]
pub static CALLS_FROM: std::sync::OnceLock<std::net::Ipv4Addr> = std::sync::OnceLock::new();

async fn connect(guardian: SocketAddr) -> io::Result<TcpStream> {
    #[cfg(feature = "loopback")]
    if let Some(own) = CALLS_FROM.get() {
        return orama_runtime::connect_with(guardian, |socket| socket.bind((*own, 0).into())).await;
    }
    orama_runtime::connect_with(guardian, |_| Ok(())).await
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    const ANSWER: &[u8] = b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 2\r\n\r\nok";

    /// The server handles connections sequentially, like the simplest guardian, so using them out of order
    /// would hang.
    #[actix_rt::test]
    async fn each_request_has_its_connection_in_order_and_no_connection_is_left_over() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let guardian = listener.local_addr().unwrap();
        let server = actix_rt::spawn(async move {
            for path in ["/0", "/1", "/2"] {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut head = vec![0; 1024];
                let read = stream.read(&mut head).await.unwrap();
                assert!(head[..read].starts_with(format!("GET {path} ").as_bytes()), "{path}");
                stream.write_all(ANSWER).await.unwrap();
            }
            listener
        });
        let client = client(guardian, 3, Duration::from_secs(5)).await.unwrap();
        for path in 0..3 {
            let get = client.get(format!("http://{guardian}/{path}")).force_close().send();
            let answer = tokio::time::timeout(orama_testing::wait::LIMIT, get).await.expect("no hang");
            assert!(answer.unwrap().status().is_success());
        }
        let listener = server.await.unwrap();
        let more = tokio::time::timeout(Duration::from_millis(100), listener.accept()).await;
        assert!(more.is_err(), "a fourth connection for three requests");
    }
}

//! Ends TLS for the services with `[https]`, and serves HTTP/1.1 and HTTP/2 on that connection. `exchange` sends each request
//! to an instance. Nothing here needs the registry or the leader.

mod body;
mod exchange;
mod headers;
mod patience;
mod pool;
mod tunnel;

use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use orama_runtime::lock;
use rustls::ServerConfig;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use self::exchange::{Router, Visit};
use self::patience::{Activity, Patience, Verdict};
use super::capacity::{HTTP_BYTES, TLS_BYTES};
use super::link::Link;
use super::wire::Wire;
use super::{Services, Visitors};
use crate::controllers::certificates::resolver::{Certificates, ForServices};

/// As for the hello before it.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(5);
/// For the request line and all headers, of which there may be 100.
const HEAD_LIMIT_BYTES: usize = 64 * 1024;
const STREAMS_MAX: u32 = 100;

pub struct Proxy {
    acceptor: TlsAcceptor,
    router: Arc<Router>,
    visitors: Arc<Visitors>,
}

/// Runs the streams of HTTP/2 on the thread of their connection.
#[derive(Clone)]
struct ThisThread;

impl<F: Future + 'static> hyper::rt::Executor<F> for ThisThread {
    fn execute(&self, stream: F) {
        orama_runtime::spawn("stream", stream);
    }
}

impl Proxy {
    pub fn new(services: Arc<Services>, visitors: Arc<Visitors>, certificates: Arc<Certificates>) -> Self {
        let mut config = ServerConfig::builder_with_provider(Arc::new(orama_config::trust::provider()))
            .with_safe_default_protocol_versions()
            .expect("ring has cipher suites for the default versions")
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(ForServices(certificates)));
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        config.send_tls13_tickets = 1;
        // Without randomness for a key, sessions are resumed from a small cache instead.
        config.ticketer = rustls::crypto::ring::Ticketer::new().unwrap_or(config.ticketer);
        let router = Arc::new(Router::new(services, Arc::clone(&visitors)));
        Self { acceptor: TlsAcceptor::from(Arc::new(config)), router, visitors }
    }

    /// Each stage is boxed, so that an idle WebSocket does not keep the memory of the earlier ones.
    pub async fn serve(&self, link: &Arc<Link>) {
        let (_tls, visit) = (link.claim(TLS_BYTES), Arc::new(Visit::new(Arc::clone(link))));
        if Box::pin(self.serve_requests(&visit)).await.is_none() {
            return;
        }
        let upgrade = lock(&visit.upgrade).take();
        if let Some(upgrade) = upgrade {
            Box::pin(tunnel::carry(*upgrade)).await;
        }
        Box::pin(link.close()).await;
    }

    /// Returns `None` if the connection is to be dropped at once.
    async fn serve_requests(&self, visit: &Arc<Visit>) -> Option<()> {
        let _http = visit.link.claim(HTTP_BYTES);
        let handshake = self.acceptor.accept(Wire::Visitor(Arc::clone(&visit.link)));
        let stream: TlsStream<Wire> = timeout(HANDSHAKE_LIMIT, handshake).await.ok()?.ok()?;
        let is_http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
        let (router, of_requests) = (Arc::clone(&self.router), Arc::clone(visit));
        let service = service_fn(move |request| {
            let (router, visit) = (Arc::clone(&router), Arc::clone(&of_requests));
            let active = visit.begin();
            async move { Ok::<_, Infallible>(router.answer(request, &visit, active).await) }
        });
        if is_http2 {
            let connection = http2::Builder::new(ThisThread)
                .max_concurrent_streams(STREAMS_MAX)
                .max_header_list_size(HEAD_LIMIT_BYTES as u32)
                .initial_connection_window_size(exchange::WINDOW_BYTES as u32)
                .initial_stream_window_size(exchange::WINDOW_BYTES as u32 / 2)
                .max_send_buf_size(pool::BUFFER_BYTES)
                .serve_connection(TokioIo::new(stream), service);
            self.attend(pin!(connection), |it| it.graceful_shutdown(), visit, true).await
        } else {
            let connection = http1::Builder::new()
                .header_read_timeout(None)
                .max_header_size(HEAD_LIMIT_BYTES)
                .max_buf_size(HEAD_LIMIT_BYTES + 1)
                .title_case_headers(true)
                .serve_connection(TokioIo::new(stream), service);
            self.attend(pin!(connection.with_upgrades()), |it| it.graceful_shutdown(), visit, false).await
        }
    }

    /// Runs the connection until it ends, or has been slow or idle for too long.
    async fn attend<C: Future>(
        &self,
        mut connection: Pin<&mut C>,
        close: impl Fn(Pin<&mut C>),
        visit: &Visit,
        is_http2: bool,
    ) -> Option<()> {
        let (mut patience, mut head) = (Patience::new(is_http2), visit.link.claim(0));
        loop {
            tokio::select! {
                biased;
                _or_the_visitors_failure = connection.as_mut() => return Some(()),
                () = sleep(patience::STEP) => {}
            }
            let activity = Activity {
                requests: visit.requests.load(Relaxed),
                is_busy: visit.is_busy(),
                received_bytes: visit.link.received_bytes.load(Relaxed),
            };
            match patience.step(activity, self.visitors.is_closing()) {
                Verdict::Keep => {}
                Verdict::Close => close(connection.as_mut()),
                Verdict::Drop => return None,
            }
            head.resize(patience.head_bytes.min(HEAD_LIMIT_BYTES));
        }
    }
}

//! Opens connections for the HTTP client: directly or through a proxy, and with failover.
//!
//! All gateways of a self-hosted cluster share one certificate. The first that completes a TLS handshake is used,
//! since a node without a working gateway may still accept TCP. One that is slow is tried again only after all others.

use std::cell::Cell;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs as _};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use orama_config::trust::connector::Tls;
use ureq::Agent;
use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{ConnectionDetails, Connector, NextTimeout, Transport, time};

use super::error::is_untrusted;
use super::proxy::Proxy;
use super::{CONNECT_TIMEOUT, tcp, url};
use crate::failure::{Exit, Failure};

/// The most endpoints that are tried for one request.
const TRIED_MAX: usize = 16;
/// For the first attempt at one of several endpoints: a dead one must not use up the time that a failover may take.
const QUICK_CONNECT: Duration = Duration::from_secs(1);
/// The same with the TLS handshake, during which a gateway tries to reach the leader.
const QUICK_HANDSHAKE: Duration = Duration::from_secs(3);

#[derive(Clone, Debug)]
struct Endpoint {
    url: String,
    uri: Uri,
    /// None: resolved on each connection, here or by the proxy.
    address: Option<SocketAddr>,
    proxy: Option<Proxy>,
}

#[derive(Clone, Debug)]
pub struct Route {
    /// Never empty.
    endpoints: Arc<[Endpoint]>,
    /// The one that answered last, which is tried first.
    current: Arc<AtomicUsize>,
    /// Some endpoint has shown the trusted certificate.
    has_connected: Arc<AtomicBool>,
    tls: Arc<Tls>,
}

impl Endpoint {
    fn new(url: &str, may_proxy: bool) -> Result<Self, Failure> {
        let uri: Uri = url.parse().map_err(|error| Failure::because(Exit::Usage, &error))?;
        let proxy = if may_proxy { Proxy::for_uri(&uri)? } else { None };
        Ok(Self { url: url.to_owned(), uri, address: None, proxy })
    }

    /// Plain HTTP to a gateway is on loopback and carries a credential, so it never goes to a proxy.
    fn of_gateway(url: &str) -> Result<Self, Failure> {
        let url = url::check(url)?;
        Self::new(&url, url.to_ascii_lowercase().starts_with("https:"))
    }
}

impl Route {
    pub fn to_gateway(url: &str) -> Result<Self, Failure> {
        Ok(Self::new(vec![Endpoint::of_gateway(url)?]))
    }

    /// To a node's enrollment port, which gets no credential.
    pub fn to_node(url: &str) -> Result<Self, Failure> {
        Ok(Self::new(vec![Endpoint::new(url, true)?]))
    }

    /// To any gateway of a self-hosted cluster. Each address of a name is an endpoint of its own.
    pub fn to_any(urls: &str) -> Result<Self, Failure> {
        let mut endpoints = Vec::new();
        for url in url::each(urls) {
            let endpoint = Endpoint::of_gateway(url)?;
            if endpoint.proxy.is_some() {
                endpoints.push(endpoint);
                continue;
            }
            let addresses = url::endpoint(&endpoint.uri).to_socket_addrs().into_iter().flatten();
            endpoints
                .extend(addresses.map(|address| Endpoint { address: Some(address), ..endpoint.clone() }));
        }
        if endpoints.is_empty() {
            return Err(Failure::new(Exit::Unreachable, format!("cannot resolve the gateway {urls}"))
                .next("check the name, or give a node's address"));
        }
        Ok(Self::new(endpoints))
    }

    fn new(endpoints: Vec<Endpoint>) -> Self {
        Self {
            endpoints: endpoints.into(),
            current: Arc::default(),
            has_connected: Arc::default(),
            tls: Arc::default(),
        }
    }

    pub fn agent(&self, config: Config) -> Agent {
        Agent::with_parts(config, self.clone(), self.clone())
    }

    fn current(&self) -> &Endpoint {
        &self.endpoints[self.current.load(Ordering::Relaxed)]
    }

    /// The proxy of the endpoint that answered last.
    pub fn proxy(&self) -> Option<ureq::Proxy> {
        self.current().proxy.as_ref().map(|proxy| proxy.server.clone())
    }

    /// The URL of the endpoint that answered last.
    pub fn url(&self) -> &str {
        &self.current().url
    }

    /// The endpoints in the order in which they are tried, each with its index.
    fn in_order(&self) -> impl Iterator<Item = (usize, &Endpoint)> {
        let all = self.endpoints.iter().enumerate().cycle().skip(self.current.load(Ordering::Relaxed));
        all.take(self.endpoints.len().min(TRIED_MAX))
    }

    /// A route to each endpoint but the current one, with its index for [`Self::prefer`].
    pub fn others(&self) -> impl Iterator<Item = (usize, Self)> {
        self.in_order().skip(1).map(|(index, endpoint)| (index, Self::new(vec![endpoint.clone()])))
    }

    pub fn prefer(&self, index: usize) {
        self.current.store(index, Ordering::Relaxed);
    }

    /// Where a request for `path` went, for error messages.
    pub fn describe(&self, path: &str) -> String {
        let Endpoint { url, proxy, .. } = self.current();
        let through = proxy.as_ref().map(|proxy| format!(" through {proxy}")).unwrap_or_default();
        format!("{url}{path}{through}")
    }

    /// Those of these endpoints that accept a connection, as they do. Dead ones time out together. Nothing is sent.
    fn accepting(&self, indexes: Vec<usize>) -> mpsc::Receiver<usize> {
        let (accepts, accepted) = mpsc::channel();
        for index in indexes {
            let (accepts, address) = (accepts.clone(), self.endpoints[index].address);
            std::thread::spawn(move || {
                if address
                    .is_some_and(|address| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).is_ok())
                {
                    let _another_was_first = accepts.send(index);
                }
            });
        }
        accepted
    }

    fn open(
        &self,
        index: usize,
        details: &ConnectionDetails,
        is_quick: bool,
    ) -> Result<Box<dyn Transport>, ureq::Error> {
        let (endpoint, mut details) = (&self.endpoints[index], tcp::restarted(details));
        let limit = |details: &mut ConnectionDetails, limit| {
            if is_quick {
                details.timeout.after = time::Duration::Exact(limit);
            }
        };
        limit(&mut details, QUICK_CONNECT);
        let transport = match (&endpoint.proxy, endpoint.address) {
            (Some(proxy), _) => proxy.connect(&endpoint.uri, &details)?,
            (None, Some(address)) => {
                details.addrs.push(address);
                tcp::connect(&details)?
            }
            (None, None) => {
                details.addrs = tcp::resolve(&endpoint.uri, &details)?;
                tcp::connect(&details)?
            }
        };
        limit(&mut details, QUICK_HANDSHAKE);
        let transport = self.tls.connect(&details, Some(transport))?.ok_or(ureq::Error::ConnectionFailed)?;
        self.prefer(index);
        self.has_connected.store(true, Ordering::Relaxed);
        Ok(transport)
    }
}

thread_local! {
    /// ureq connects on the caller's thread, and its errors do not say how far a request got.
    static CONNECT_FAILED: Cell<bool> = const { Cell::new(false) };
}

/// Makes a request, and tells whether any of it may have been sent.
pub fn track_sending<T>(request: impl FnOnce() -> T) -> (T, bool) {
    CONNECT_FAILED.set(false);
    (request(), !CONNECT_FAILED.get())
}

/// `connect` chooses the address: the name in a request may be in no DNS, or be for a proxy to resolve.
impl Resolver for Route {
    fn resolve(&self, _: &Uri, _: &Config, _: NextTimeout) -> Result<ResolvedSocketAddrs, ureq::Error> {
        Ok(self.empty())
    }
}

impl Connector for Route {
    type Out = Box<dyn Transport>;

    fn connect(&self, details: &ConnectionDetails, _: Option<()>) -> Result<Option<Self::Out>, ureq::Error> {
        let (mut slow, mut errors) = (Vec::new(), Vec::new());
        for (index, endpoint) in self.in_order() {
            let is_quick = self.endpoints.len() > 1 && endpoint.proxy.is_none();
            match self.open(index, details, is_quick) {
                Ok(transport) => return Ok(Some(transport)),
                Err(error) => {
                    slow.extend((is_quick && is_timeout(&error)).then_some(index));
                    errors.push((index, error));
                }
            }
        }
        for index in self.accepting(slow) {
            match self.open(index, details, false) {
                Ok(transport) => return Ok(Some(transport)),
                Err(error) => errors.push((index, error)),
            }
        }
        CONNECT_FAILED.set(true);
        // A wrong certificate says more than silence, unless the right one has been seen. `describe` names the
        // current endpoint, which is that of the first error.
        let untrusted = errors.iter().position(|(_, error)| is_untrusted(error));
        let reported = untrusted.filter(|_| !self.has_connected.load(Ordering::Relaxed));
        if let Some(at) = reported {
            self.prefer(errors[at].0);
        }
        Err(errors.swap_remove(reported.unwrap_or(0)).1)
    }
}

/// A timeout of the TLS handshake arrives inside an I/O error.
fn is_timeout(error: &ureq::Error) -> bool {
    match error {
        ureq::Error::Timeout(_) => true,
        ureq::Error::Io(error) => {
            error.kind() == std::io::ErrorKind::TimedOut
                || error.get_ref().and_then(|inner| inner.downcast_ref()).is_some_and(is_timeout)
        }
        _ => false,
    }
}

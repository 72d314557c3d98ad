//! Opens connections for the HTTP client: directly or through a proxy, and with failover.
//!
//! All gateways of a self-hosted cluster share one certificate. The first that completes a TLS handshake is used,
//! since a node without a working gateway may still accept TCP. One that is slow is tried again only after all others.

use std::cell::Cell;
use std::collections::VecDeque;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use orama_config::trust::connector::Tls;
use ureq::Agent;
use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{ConnectionDetails, Connector, NextTimeout, Transport, time};

use super::proxy::Proxy;
use super::{tcp, url};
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
        Self { endpoints: endpoints.into(), current: Arc::default(), tls: Arc::default() }
    }

    pub fn agent(&self, config: Config) -> Agent {
        Agent::with_parts(config, self.clone(), self.clone())
    }

    fn current(&self) -> &Endpoint {
        &self.endpoints[self.current.load(Ordering::Relaxed)]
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

    fn open(
        &self,
        endpoint: &Endpoint,
        details: &ConnectionDetails,
        is_quick: bool,
    ) -> Result<Box<dyn Transport>, ureq::Error> {
        let mut details = tcp::restarted(details);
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
        self.tls.connect(&details, Some(transport))?.ok_or(ureq::Error::ConnectionFailed)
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
        let quick = |(index, endpoint): (usize, &Endpoint)| {
            (index, self.endpoints.len() > 1 && endpoint.proxy.is_none())
        };
        let mut attempts: VecDeque<(usize, bool)> = self.in_order().map(quick).collect();
        let mut first_error = None;
        while let Some((index, is_quick)) = attempts.pop_front() {
            match self.open(&self.endpoints[index], details, is_quick) {
                Ok(transport) => {
                    self.prefer(index);
                    return Ok(Some(transport));
                }
                Err(error) => {
                    if is_quick && is_timeout(&error) {
                        attempts.push_back((index, false));
                    }
                    // The first error is that of the endpoint that `describe` names.
                    first_error = first_error.or(Some(error));
                }
            }
        }
        CONNECT_FAILED.set(true);
        Err(first_error.unwrap_or(ureq::Error::HostNotFound))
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

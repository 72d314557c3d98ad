//! All nodes of a cluster have one gateway, with one certificate. Any of them will do that completes a TLS handshake: a node that is
//! cut off from the others still accepts connections. No request is ever sent twice.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{ConnectionDetails, Connector, DefaultConnector, NextTimeout, Transport};

/// Most addresses that are tried for one request.
const TRIED_MAX: usize = 16;

#[derive(Clone, Debug)]
pub struct Nodes {
    /// Each URL with where it was found.
    all: Arc<[(String, SocketAddr)]>,
    /// Who answered last, and is asked first.
    current: Arc<AtomicUsize>,
    connector: Arc<DefaultConnector>,
}

impl Nodes {
    pub fn new(all: Vec<(String, SocketAddr)>) -> Self {
        Self { all: all.into(), current: Arc::default(), connector: Arc::default() }
    }

    /// Of the one that answered last.
    pub fn url(&self) -> Option<&str> {
        self.all.get(self.current.load(Ordering::Relaxed)).map(|(url, _)| &**url)
    }
}

/// Their common name is in no DNS; `connect` chooses the address.
impl Resolver for Nodes {
    fn resolve(&self, _: &Uri, _: &Config, _: NextTimeout) -> Result<ResolvedSocketAddrs, ureq::Error> {
        Ok(self.empty())
    }
}

impl Connector for Nodes {
    type Out = Box<dyn Transport>;

    fn connect(&self, details: &ConnectionDetails, _: Option<()>) -> Result<Option<Self::Out>, ureq::Error> {
        let in_turn = self.all.iter().enumerate().cycle().skip(self.current.load(Ordering::Relaxed));
        let mut connected = Err(ureq::Error::HostNotFound);
        for (place, (_, address)) in in_turn.take(self.all.len().min(TRIED_MAX)) {
            let mut one = ConnectionDetails {
                addrs: self.empty(),
                now: (details.current_time)(),
                current_time: Arc::clone(&details.current_time),
                run_connector: Arc::clone(&details.run_connector),
                register_shutdown: Arc::clone(&details.register_shutdown),
                ..*details
            };
            one.addrs.push(*address);
            connected = self.connector.connect(&one, None);
            if connected.is_ok() {
                self.current.store(place, Ordering::Relaxed);
                break;
            }
        }
        connected
    }
}

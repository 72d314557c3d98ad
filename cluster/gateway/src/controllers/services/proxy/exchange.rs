//! Sends one request to the ready instance with the fewest in flight, this node's first. While none is ready the request
//! waits. It goes to another instance only if none of its bytes were sent.

use std::net::SocketAddrV4;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http_body_util::{Either, Full};
use hyper::body::{Body as _, Incoming};
use hyper::header::{CONNECTION, CONTENT_TYPE, HeaderValue, RETRY_AFTER};
use hyper::{Request, Response, StatusCode, Version};
use orama_runtime::lock;

use super::body::{Download, Upload};
use super::headers::{self, Refusal};
use super::pool::{Connection, Lease, Pool};
use super::tunnel::Upgrade;
use crate::controllers::services::link::{Claim, Link};
use crate::controllers::services::regressions::{Regressions, Route};
use crate::controllers::services::{Services, Visitors, listing_named};

/// How much an HTTP/2 connection may send ahead of what the services have read.
pub const WINDOW_BYTES: usize = 512 * 1024;
/// What a request in flight needs: its head, and a connection to the instance with its buffers.
const EXCHANGE_BYTES: usize = 32 * 1024;
/// hyper has this limit for HTTP/1.1.
const HEADERS_MAX: usize = 100;
/// The pause between two searches for an instance doubles from the first of these to the second.
const PAUSES: [Duration; 2] = [Duration::from_millis(2), Duration::from_millis(100)];

const NO_SITE: Refusal = (StatusCode::MISDIRECTED_REQUEST, "no service has this name");
const NO_INSTANCE: Refusal =
    (StatusCode::SERVICE_UNAVAILABLE, "the service is not available; try again later");
const NO_RESPONSE: Refusal = (StatusCode::BAD_GATEWAY, "the service gave no valid response");
const BAD_BODY: Refusal = (StatusCode::BAD_REQUEST, "the request's body is invalid or has stalled");

/// What the requests of one visitor's connection share.
pub struct Visit {
    pub link: Arc<Link>,
    pub requests: AtomicUsize,
    /// Each request that is being answered has a reference.
    active: Arc<()>,
    /// It is set by the last request of a connection that changes its protocol.
    pub upgrade: Mutex<Option<Box<Upgrade>>>,
}

pub struct Active(#[expect(dead_code, reason = "only its references are counted")] Arc<()>);

impl Visit {
    pub fn new(link: Arc<Link>) -> Self {
        Self { link, requests: 0.into(), active: Arc::default(), upgrade: Mutex::default() }
    }

    pub fn begin(&self) -> Active {
        self.requests.fetch_add(1, Relaxed);
        Active(Arc::clone(&self.active))
    }

    pub fn is_busy(&self) -> bool {
        Arc::strong_count(&self.active) > 1
    }
}

type InFlight = Option<(Lease, Claim)>;

pub struct Router {
    services: Arc<Services>,
    visitors: Arc<Visitors>,
    pool: Arc<Pool>,
    regressions: Mutex<Regressions>,
}

impl Router {
    pub fn new(services: Arc<Services>, visitors: Arc<Visitors>) -> Self {
        Self { services, visitors, pool: Arc::default(), regressions: Mutex::default() }
    }

    pub async fn answer(
        &self,
        request: Request<Incoming>,
        visit: &Visit,
        active: Active,
    ) -> Response<Download<(InFlight, Active)>> {
        let (began, version, mut service) = (orama_runtime::now(), request.version(), None);
        let passed = self.pass(request, visit, &mut service).await;
        let is_failure = passed.as_ref().is_err_and(|it| [NO_INSTANCE, NO_RESPONSE].contains(it));
        let (mut response, in_flight) = match passed {
            Ok((response, in_flight)) => (response.map(Either::Left), in_flight),
            Err(refusal) => (own_response(refusal).map(Either::Right), None),
        };
        let status = response.status();
        if let Some(service) = service {
            self.visitors.count(&service, status.as_u16(), is_failure, orama_runtime::elapsed(began));
            if !(is_failure && self.is_turned_off(&service)) {
                self.visitors.count_for_alarm(&service, status.as_u16());
            }
        }
        if version == Version::HTTP_11
            && status != StatusCode::SWITCHING_PROTOCOLS
            && self.visitors.is_closing()
        {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        // The service's version says nothing about the visitor's connection.
        *response.version_mut() = version;
        let queued_for = (version == Version::HTTP_2).then(|| Arc::clone(&visit.link));
        response.map(|body| Download { body, queued_for, _kept: (in_flight, active) })
    }

    /// Returns whether the settings place the service on no node, so that its requests are meant to fail.
    fn is_turned_off(&self, service: &str) -> bool {
        self.services
            .recent_directory()
            .get(service)
            .is_none_or(|it| it.nodes.is_empty() && it.others.is_empty())
    }

    /// Sets `named` once it knows the service.
    async fn pass(
        &self,
        mut request: Request<Incoming>,
        visit: &Visit,
        named: &mut Option<String>,
    ) -> Result<(Response<Incoming>, InFlight), Refusal> {
        let upgraded_visitor = hyper::upgrade::on(&mut request);
        let (mut head, body) = request.into_parts();
        let (host, directory) = (headers::host(&head)?, self.services.recent_directory());
        let site = listing_named(&directory, host.host()).filter(|(_, listing)| listing.https_port.is_some());
        let (service, listing) = site.ok_or(NO_SITE)?;
        *named = Some(service.clone());
        if head.headers.len() > HEADERS_MAX {
            return Err((StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "the request has too many headers"));
        }
        // The head is kept, and written once more for the service.
        let _head = visit.link.claim(2 * head.headers.values().map(HeaderValue::len).sum::<usize>());
        let sends_ahead = head.version == Version::HTTP_2 && !body.is_end_stream();
        let is_upgrade = headers::for_service(&mut head, &host, visit.link.peer, !body.is_end_stream())?;
        let (request, mut claim) =
            (Request::from_parts(head, Upload::new(body)), visit.link.claim(EXCHANGE_BYTES));
        let wait = Duration::from_secs(listing.wait_seconds);
        let (mut response, lease) = self.send(service, request, &mut claim, wait, sends_ahead).await?;
        let has_switched = response.status() == StatusCode::SWITCHING_PROTOCOLS;
        headers::for_visitor(response.headers_mut(), has_switched);
        match (has_switched, is_upgrade) {
            (false, _) => Ok((response, Some((lease, claim)))),
            (true, false) => Err(NO_RESPONSE),
            (true, true) => {
                let (service, services) = (hyper::upgrade::on(&mut response), Arc::clone(&self.services));
                let upgrade = Upgrade { visitor: upgraded_visitor, service, lease, claim, services };
                *lock(&visit.upgrade) = Some(Box::new(upgrade));
                Ok((response, None))
            }
        }
    }

    async fn send(
        &self,
        service: &str,
        mut request: Request<Upload>,
        claim: &mut Claim,
        wait: Duration,
        sends_ahead: bool,
    ) -> Result<(Response<Incoming>, Lease), Refusal> {
        let (began, mut pause) = (orama_runtime::now(), PAUSES[0]);
        let route = Route(request.method().clone(), request.uri().clone());
        loop {
            for address in self.instances(service) {
                let mut lease = self.pool.lease(address);
                if lease.connection.is_none() {
                    lease.connection = Box::pin(self.connect(address)).await;
                }
                let Some(connection) = &mut lease.connection else { continue };
                claim.resize(EXCHANGE_BYTES);
                claim.attach(Some(Arc::clone(&connection.socket)));
                let mut failed = match connection.sender.try_send_request(request).await {
                    Ok(response) => {
                        self.note(service, address, &route, response.status());
                        return Ok((response, lease));
                    }
                    Err(failed) => failed,
                };
                let Some(unsent) = failed.take_message() else {
                    let refusal = if is_the_visitors(&failed.into_error()) { BAD_BODY } else { NO_RESPONSE };
                    self.note(service, address, &route, refusal.0);
                    return Err(refusal);
                };
                request = unsent;
                claim.attach(None);
            }
            if orama_runtime::elapsed(began) >= wait {
                return Err(NO_INSTANCE);
            }
            claim.resize(EXCHANGE_BYTES + if sends_ahead { WINDOW_BYTES / 2 } else { 0 });
            tokio::time::sleep(pause).await;
            pause = PAUSES[1].min(2 * pause);
        }
    }

    /// Notes how the instance has answered, and tells its node of a regression.
    fn note(&self, service: &str, address: SocketAddrV4, route: &Route, status: StatusCode) {
        let instance = (service, *address.ip());
        let found = lock(&self.regressions).note(instance, route, status.as_u16(), orama_runtime::now());
        if let Some(regression) = found {
            self.services.report(instance, regression);
        }
    }

    /// Returns the ready instances in the order in which they are tried.
    fn instances(&self, service: &str) -> Vec<SocketAddrV4> {
        let directory = self.services.recent_directory();
        let Some((listing, port)) = directory.get(service).and_then(|it| Some((it, it.https_port?))) else {
            return Vec::new();
        };
        let mut ready = self.services.ready_nodes(listing, service);
        // A node whose agent is silent may be hung. The sort is stable, and this node is listed first.
        ready.sort_by_key(|(node, is_silent)| {
            (*is_silent, self.pool.in_flight(SocketAddrV4::new(*node, port)))
        });
        ready.into_iter().map(|(node, _)| SocketAddrV4::new(node, port)).collect()
    }

    async fn connect(&self, address: SocketAddrV4) -> Option<Connection> {
        let buffer_bytes = self.services.buffer_bytes(*address.ip(), &self.visitors);
        Connection::start(self.services.open_at(address, buffer_bytes).await?, &self.services).await
    }
}

/// hyper also blames its user if the connection's task has ended, so the cause decides.
fn is_the_visitors(error: &hyper::Error) -> bool {
    let cause = std::error::Error::source(error);
    error.is_user() && cause.is_some_and(|it| it.is::<hyper::Error>() || it.is::<super::body::Stalled>())
}

fn own_response((status, text): Refusal) -> Response<Full<bytes::Bytes>> {
    let mut response = Response::new(Full::from(format!("{text}\n")));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    if status == StatusCode::SERVICE_UNAVAILABLE {
        response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("5"));
    }
    response
}

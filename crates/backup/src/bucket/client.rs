//! Signs and sends S3 requests, and holds the only retry loop. All of our requests are safe to repeat.
//! Errors show the status and S3's error code only: URLs and messages may contain the access key.

use std::io::{Error, ErrorKind, Read as _, Result};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use base64::Engine as _;
use jiff::{SignedDuration, Timestamp};
use md5::{Digest as _, Md5};
use rusty_s3::Method;

use super::reply::{Failure, Reply, element};
use super::{Bucket, PIECE_BYTES};

/// For one request: a piece at 28 KiB/s.
const REQUEST_LIMIT: Duration = Duration::from_secs(300);
/// For a request that carries no piece.
const RESPONSE_LIMIT: Duration = Duration::from_secs(30);
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(20);
/// For an endpoint that has never answered, and so is probably wrong, and for optional requests.
const FIRST_RETRIES: u32 = 4;
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(15 * 60);
/// Smaller differences from the server's clock explain no refusal.
const SKEW_MIN_SECONDS: i64 = 60;
/// Larger ones are reported instead of compensated, as the order and expiry of backups depend on our clock.
const SKEW_MAX_SECONDS: i64 = 2 * 60 * 60;
/// A download that breaks after this much continues from there.
const RESUME_MIN_BYTES: usize = 64 * 1024;

#[derive(Clone, Copy, Default)]
pub struct Request<'a> {
    /// None addresses the bucket.
    pub key: Option<&'a str>,
    /// Sorted by name.
    pub query: &'a [(&'a str, &'a str)],
    pub header: Option<(&'a str, &'a str)>,
    pub body: Option<&'a [u8]>,
    /// Asks for the piece at this offset.
    pub offset: Option<u64>,
    /// The caller can do without the response.
    pub is_optional: bool,
}

/// What earlier requests have shown.
#[derive(Default)]
pub struct Observed {
    answered: AtomicBool,
    /// No request has succeeded since one ran out of retries, so cleaning up does not wait all over again.
    gave_up: AtomicBool,
    /// The server's clock minus ours, in seconds.
    skew: AtomicI64,
}

impl Bucket {
    /// A successful response for which `parse` gives None counts as broken in transit.
    pub(super) fn call<T>(
        &self,
        method: Method,
        request: Request<'_>,
        parse: impl Fn(Reply) -> Option<T>,
    ) -> Result<T> {
        let (Observed { answered, gave_up, .. }, mut failing_since, mut retries) = (&self.observed, None, 0);
        loop {
            let malformed =
                "the response is incomplete, or not that of an S3 server; check [backup] endpoint";
            let (error, asked) = match self.attempt(method, request).map(&parse) {
                Ok(Some(parsed)) => {
                    answered.store(true, Relaxed);
                    gave_up.store(false, Relaxed);
                    return Ok(parsed);
                }
                Ok(None) => (Error::other(malformed), Duration::ZERO),
                Err((error, Some(asked))) => (error, asked),
                Err((error, None)) => return Err(error),
            };
            let waited = failing_since.get_or_insert_with(Instant::now).elapsed();
            if request.is_optional && (retries >= FIRST_RETRIES || asked > PAUSE_MAX) {
                return Err(error);
            }
            let is_unknown = !answered.load(Relaxed) && retries >= FIRST_RETRIES;
            if is_unknown || gave_up.load(Relaxed) || (waited + asked).as_secs() > self.patience.as_secs() {
                gave_up.store(true, Relaxed);
                return Err(error);
            }
            let pause = orama_failure::pause(PAUSE_MIN, PAUSE_MAX, retries);
            let pause = orama_failure::jittered(pause, 25, u32::from_le_bytes(*crate::random()?)).max(asked);
            let until = Instant::now() + pause;
            let mut notice =
                (pause.as_secs() > 0).then(|| format!("retrying in {} s: {error}", pause.as_secs()));
            while let Some(left) = until.checked_duration_since(Instant::now()) {
                (self.on_wait)(notice.take())?;
                std::thread::sleep(left.min(PAUSE_MIN));
            }
            retries += 1;
        }
    }

    fn attempt(&self, method: Method, request: Request<'_>) -> std::result::Result<Reply, Failure> {
        let assumed = self.observed.skew.load(Relaxed);
        let now = Timestamp::now() + SignedDuration::from_secs(assumed);
        let reply = self.send(method, request, now).map_err(unreachable)?;
        match reply.status {
            // S3 can report a failure after it has sent 200.
            200..300 if request.offset.is_some() || !reply.text().contains("</Error>") => return Ok(reply),
            416 if request.offset == Some(0) => return Ok(Reply { status: 200, ..Reply::default() }),
            // A proxy's own page says nothing about what is behind it.
            502 | 504 if element(&reply.text(), "Code").is_none() => {}
            _ => self.observed.answered.store(true, Relaxed),
        }
        // Servers have many codes for a signature that is out of date, including a plain AccessDenied.
        let skew = reply.date("date").map_or(assumed, |date| date - Timestamp::now().as_second());
        if !matches!(reply.status, 400..=403) || (skew - assumed).abs() < SKEW_MIN_SECONDS {
            return Err(reply.refusal());
        }
        let why =
            format!("the bucket's clock differs from this machine's by {} minutes", (skew.abs() + 30) / 60);
        let is_small = skew.abs() <= SKEW_MAX_SECONDS;
        self.observed.skew.store(if is_small { skew } else { 0 }, Relaxed);
        Err((Error::other(why + "; correct the clock"), is_small.then_some(Duration::ZERO)))
    }

    fn send(
        &self,
        method: Method,
        Request { key, query, header, body, offset, .. }: Request<'_>,
        now: Timestamp,
    ) -> std::result::Result<Reply, ureq::Error> {
        // Lets the server refuse a damaged piece. Buckets with Object Lock require it.
        let md5 = body.map(|body| base64::engine::general_purpose::STANDARD.encode(Md5::digest(body)));
        let headers = md5.as_deref().map(|md5| ("content-md5", md5)).into_iter().chain(header);
        let url = key
            .map_or_else(|| self.bucket.base_url().clone(), |key| self.bucket.object_url(&self.object(key)));
        let (id, secret, region) = (self.credentials.key(), self.credentials.secret(), self.bucket.region());
        let (seconds, query, signed) = (SIGNATURE_LIFETIME.as_secs(), query.iter().copied(), headers.clone());
        let url =
            rusty_s3::signing::sign(&now, method, url, id, secret, None, region, seconds, query, signed);
        let range = offset.map(|start| format!("bytes={start}-{}", start + PIECE_BYTES as u64 - 1));
        let mut request = ureq::http::Request::builder().method(method.to_str()).uri(url.as_str());
        for (name, value) in headers.chain(range.as_deref().map(|range| ("range", range))) {
            request = request.header(name, value);
        }
        let response = match body {
            Some(body) => self.run(request.body(body)?, REQUEST_LIMIT),
            None => self.run(request.body(())?, offset.map_or(RESPONSE_LIMIT, |_| REQUEST_LIMIT)),
        };
        let ((head, input), mut body) = (response?.into_parts(), Vec::new());
        let is_range = head.headers.contains_key("content-range");
        match input.into_with_config().limit(PIECE_BYTES as u64 + 1).reader().read_to_end(&mut body) {
            Err(error) if !is_range || body.len() < RESUME_MIN_BYTES => Err(error.into()),
            _ => Ok(Reply { status: head.status.as_u16(), headers: head.headers, body }),
        }
    }

    fn run(
        &self,
        request: ureq::http::Request<impl ureq::AsSendBody>,
        limit: Duration,
    ) -> std::result::Result<ureq::http::Response<ureq::Body>, ureq::Error> {
        self.agent.run(self.agent.configure_request(request).timeout_global(Some(limit)).build())
    }
}

fn unreachable(error: ureq::Error) -> Failure {
    let is_untrusted = |error: &Error| {
        matches!(
            error.get_ref().and_then(|inner| inner.downcast_ref()),
            Some(rustls::Error::InvalidCertificate(_))
        )
    };
    let (next, retry) = match &error {
        ureq::Error::BadUri(_) | ureq::Error::Http(_) => return (Error::other("its URL is not valid"), None),
        ureq::Error::BodyExceedsLimit(_) => ("that the server supports range requests", None),
        ureq::Error::Io(error) if is_untrusted(error) => ("[backup] ca and endpoint, and the clock", None),
        _ => ("[backup] endpoint and the network", Some(Duration::ZERO)),
    };
    (Error::new(ErrorKind::NotConnected, format!("cannot reach the bucket: {error}; check {next}")), retry)
}

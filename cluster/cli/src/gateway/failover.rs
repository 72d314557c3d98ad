//! What the client does about a degraded gateway, which answers without the registry or the leader. It may be the only one
//! that is cut off, so the others are tried; and a change of leader is over in seconds, so a refused request waits for it.
//! A write is sent again only if the gateway said that it did nothing.

use std::io::ErrorKind;
use std::sync::{Mutex, Once, PoisonError};
use std::time::{Duration, Instant};

use orama_protocol::gateway::{CLUSTER_PATH, DEGRADED_HEADER, NO_QUORUM};
use ureq::Body;
use ureq::http::{Response, StatusCode};

use super::{CallError, Client, SELF_HOSTED_NAME};
use crate::text;

/// How long a refused request is repeated: as long as a change of leader takes.
const PATIENCE: Duration = Duration::from_secs(10);
/// The same for an enrollment. The previous one may have added a voter that is still starting, and two voters need both.
const ENROLLMENT_PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(500);
/// How long the other gateways, which are asked at once, have to answer.
const SEARCH_LIMIT: Duration = Duration::from_secs(2);
/// Between two searches.
const SEARCH_EVERY: Duration = Duration::from_secs(5);

type Sent = Result<Response<Body>, ureq::Error>;

impl Client {
    pub(super) fn call(
        &self,
        path: &str,
        is_read: bool,
        send: impl Fn() -> Sent,
    ) -> Result<Vec<u8>, CallError> {
        static WARNED: Once = Once::new();
        let began = Instant::now();
        let mut may_repeat = is_read && self.base.ends_with(SELF_HOSTED_NAME);
        loop {
            let sent = send();
            let Some((why, status)) = sent.as_ref().ok().and_then(degraded) else {
                // A gateway closes its connections when the leader changes.
                if sent.as_ref().is_err_and(is_cut) && std::mem::take(&mut may_repeat) {
                    continue;
                }
                return self.accept(path, sent);
            };
            let (answer, is_refused) = (self.accept(path, sent), status == StatusCode::SERVICE_UNAVAILABLE);
            let has_time = began.elapsed() < PATIENCE;
            if has_time && (is_read || is_refused) && self.switch_gateway() {
                continue;
            }
            WARNED.call_once(|| {
                crate::warn(&format!(
                    "the cluster is degraded: {why}; only status, logs and starting services work"
                ));
            });
            if !(has_time && is_refused) {
                return answer;
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Moves to a gateway that is not degraded, if there is one. The search sends no credential.
    fn switch_gateway(&self) -> bool {
        static SEARCHED: Mutex<Option<Instant>> = Mutex::new(None);
        let mut searched = SEARCHED.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = searched.is_none_or(|at| at.elapsed() >= SEARCH_EVERY);
        let Some(route) = self.route.as_ref().filter(|_| is_due) else { return false };
        let found = std::thread::scope(|scope| {
            let ask = |(index, other): (usize, super::Route)| {
                scope.spawn(move || {
                    let request =
                        other.agent(self.agent.config().clone()).get(format!("{}{CLUSTER_PATH}", self.base));
                    let answer = request.config().timeout_global(Some(SEARCH_LIMIT)).build().call().ok()?;
                    (degraded(&answer).is_none() && !answer.status().is_server_error()).then_some(index)
                })
            };
            let asked: Vec<_> = route.others().map(ask).collect();
            asked.into_iter().find_map(|asked| asked.join().ok()?)
        });
        *searched = Some(Instant::now());
        found.inspect(|index| route.prefer(*index)).is_some()
    }
}

/// Repeats a request of an enrollment while the registry has no leader. An invite works once, so none is carried out twice.
pub(super) fn after_election(call: impl Fn() -> Result<Vec<u8>, CallError>) -> Result<Vec<u8>, CallError> {
    static WARNED: Once = Once::new();
    let began = Instant::now();
    loop {
        match call() {
            Err(CallError::Status { status: 503, error, .. })
                if error.contains(NO_QUORUM) && began.elapsed() < ENROLLMENT_PATIENCE =>
            {
                WARNED.call_once(|| crate::warn(&format!("{NO_QUORUM}; waiting for one")));
                std::thread::sleep(PAUSE);
            }
            answer => return answer,
        }
    }
}

fn degraded(response: &Response<Body>) -> Option<(String, StatusCode)> {
    let why = String::from_utf8_lossy(response.headers().get(DEGRADED_HEADER)?.as_bytes());
    Some((text::printable(&why, 200), response.status()))
}

fn is_cut(error: &ureq::Error) -> bool {
    use ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(error, ureq::Error::Io(error) if matches!(error.kind(), UnexpectedEof | ConnectionReset | BrokenPipe))
}

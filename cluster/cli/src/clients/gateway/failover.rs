//! The one rule by which a request to a gateway is repeated, so that an election is not an error.
//!
//! | Outcome | Repeated |
//! |---|---|
//! | 503 for want of a leader or the registry | yes, at another gateway if one is not degraded |
//! | no connection | once this command has reached the cluster, so that a wrong address fails at once |
//! | response lost | likewise, but only if `retry::is_repeatable` |

use std::io::ErrorKind;
use std::sync::atomic::Ordering;
use std::sync::{Mutex, Once, PoisonError};
use std::time::{Duration, Instant};

use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::{CLUSTER_PATH, DEGRADED_HEADER};
use orama_protocol::retry::{self, KEY_HEADER, OUTAGE_LIMIT};
use orama_protocol::statement::APPLICATION_HEADER;
use ureq::Body;
use ureq::http::Response;

use super::{CallError, Client, SELF_HOSTED_NAME, route};
use crate::text;
use crate::wait::Wait;

/// How long a request is repeated after its first failure: a registry outage, and then a change of leader.
pub const PATIENCE: Duration = Duration::from_secs(OUTAGE_LIMIT.as_secs() + 15);
/// The same for commands that diagnose an outage.
pub const BRIEF_PATIENCE: Duration = Duration::from_secs(5);
/// The pause between two attempts, and the most that `Retry-After` can make it.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// A call that takes longer shows progress.
const SLOW_CALL: Duration = Duration::from_secs(10);
/// How long the other gateways, which are asked at once, have to answer.
const SEARCH_LIMIT: Duration = Duration::from_secs(2);
/// Between two searches.
const SEARCH_EVERY: Duration = Duration::from_secs(5);

pub(super) type Sent = Result<Response<Body>, ureq::Error>;
pub type Headers<'a> = &'a [(&'static str, String)];

impl Client {
    /// `send` makes one attempt with the given headers, and `read` takes a successful response.
    pub(super) fn call<T>(
        &self,
        path: &str,
        is_read: bool,
        send: impl Fn(Headers<'_>) -> Sent,
        read: impl Fn(Response<Body>) -> Result<T, CallError>,
    ) -> Result<T, CallError> {
        static WARNED: Once = Once::new();
        let Some(patience) = self.patience else { return self.accept(path, send(&[])).and_then(read) };
        // Other callers show their own progress, or own the screen.
        let is_patient = patience > BRIEF_PATIENCE;
        let mut headers =
            headers(is_read, is_patient).map_err(|error| CallError::of(self.url(path), error.into()))?;
        headers.extend(self.application.clone().map(|name| (APPLICATION_HEADER, name)));
        let mut waiting = None;
        loop {
            let attempt = || send(&headers);
            let (sent, was_sent) =
                route::track_sending(|| if is_patient { with_progress(attempt) } else { attempt() });
            let (degraded, pause) = sent.as_ref().map_or((None, None), |it| (degraded(it), retry_after(it)));
            let answer = self.accept(path, sent).and_then(&read);
            let has_no_leader =
                matches!(answer, Err(CallError::Status { code: ErrorCode::RegistryUnavailable, .. }));
            let is_lost = answer.as_ref().is_err_and(is_connection_error);
            // A TLS handshake proves the address as well as a response does.
            if was_sent && (!is_lost || self.base.starts_with("https:")) {
                self.has_reached.store(true, Ordering::Relaxed);
            }
            let is_first = waiting.is_none();
            let wait = waiting.get_or_insert_with(|| Wait::up_to(patience));
            let step = match &answer {
                Err(_) if is_lost && was_sent && !is_read && !retry::is_repeatable(path) => {
                    return answer.map_err(|error| CallError::Lost(Box::new(error)));
                }
                // A gateway closes its connections when the leader changes, even during a handshake.
                Err(error) if is_first && is_cut(error) && self.base.ends_with(SELF_HOSTED_NAME) => continue,
                Err(CallError::Timeout(_)) if !is_patient => None,
                Err(error) if is_lost || (!was_sent && matches!(error, CallError::Proxy(_))) => {
                    self.has_reached.load(Ordering::Relaxed).then_some("waiting for a gateway to come back")
                }
                // Whatever a degraded gateway could not do may work once there is a leader.
                Err(CallError::Status { status: 503, .. }) if has_no_leader || degraded.is_some() => {
                    Some("waiting for the cluster to elect a leader")
                }
                _ => None,
            };
            let may_be_cut_off = has_no_leader || (degraded.is_some() && (is_read || step.is_some()));
            if may_be_cut_off && (is_first || !wait.is_over()) && self.switch_gateway() {
                continue;
            }
            wait.set_pause(pause.unwrap_or_default().clamp(PAUSE_MIN, PAUSE_MAX));
            if step.is_some_and(|step| if is_patient { wait.again(step) } else { wait.again_quietly() }) {
                continue;
            }
            if let Some(why) = degraded {
                let text =
                    format!("the cluster is degraded: {why}; only status, logs and starting services work");
                WARNED.call_once(|| crate::output::warn(&text));
            }
            return answer;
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

/// The same for every attempt at one request.
fn headers(is_read: bool, is_patient: bool) -> std::io::Result<Vec<(&'static str, String)>> {
    let mut headers = vec![("prefer", if is_patient { "wait=5" } else { "wait=1" }.to_owned())];
    if !is_read {
        let mut key = [0; 16];
        getrandom::fill(&mut key)
            .map_err(|error| std::io::Error::other(format!("no random bytes: {error}")))?;
        headers.push((KEY_HEADER, orama_protocol::hex(&key)));
    }
    Ok(headers)
}

fn with_progress(send: impl FnOnce() -> Sent) -> Sent {
    Wait::up_to(Duration::MAX).every(SLOW_CALL).during("waiting for the gateway's response", send)
}

fn degraded(response: &Response<Body>) -> Option<String> {
    let why = String::from_utf8_lossy(response.headers().get(DEGRADED_HEADER)?.as_bytes());
    Some(text::printable(&why, 200))
}

fn retry_after(response: &Response<Body>) -> Option<Duration> {
    response.headers().get("retry-after")?.to_str().ok()?.parse().ok().map(Duration::from_secs)
}

fn is_connection_error(error: &CallError) -> bool {
    matches!(error, CallError::Timeout(_) | CallError::Unreachable(_, ureq::Error::Io(_)))
}

fn is_cut(error: &CallError) -> bool {
    use ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    let CallError::Unreachable(_, ureq::Error::Io(error)) = error else { return false };
    matches!(error.kind(), UnexpectedEof | ConnectionReset | BrokenPipe)
}

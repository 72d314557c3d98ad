//! Whether a service is ready, asked as a node asks: by its profile's probe or its own word.

use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use orama_policy::{Policy, Probe, Readiness, Variables};

/// For one question. The service is on this machine: it answers at once or not at all.
const PATIENCE: Duration = Duration::from_millis(300);

/// What is known so far.
pub struct Ready {
    question: Question,
    begun: Instant,
    limit: Duration,
    pub state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Waiting,
    Ready,
    /// Not within its time: on a node the start has failed.
    Late,
}

enum Question {
    Tcp(String),
    /// A URL, and the public name that it is first asked with.
    Http(String, Option<String>),
    /// It says so itself.
    Notify,
}

impl Ready {
    /// `None` when the profile does not say when it is ready.
    pub fn of(policy: &Policy, variables: &Variables) -> Option<Ready> {
        let (question, limit) = match &policy.readiness {
            Readiness::None => return None,
            Readiness::Notify { timeout } => (Question::Notify, *timeout),
            Readiness::Probe { probe: Probe::Tcp(address), timeout } => {
                (Question::Tcp(policy.expand(address, variables)), *timeout)
            }
            Readiness::Probe { probe: probe @ Probe::Http(url), timeout } => {
                let host = policy.host_of(probe).map(str::to_owned);
                (Question::Http(policy.expand(url, variables), host), *timeout)
            }
        };
        Some(Ready { question, begun: Instant::now(), limit, state: State::Waiting })
    }

    /// Asks, if it is not known yet; what to say when that has changed.
    pub fn look(&mut self, has_said_so: bool) -> Option<String> {
        if self.state != State::Waiting {
            return None;
        }
        let ready = match &self.question {
            Question::Tcp(address) => connects(address),
            Question::Http(url, None) => answers(url, None),
            Question::Http(url, Some(host)) => answers(url, Some(host)) || answers(url, None),
            Question::Notify => has_said_so,
        };
        let after = self.begun.elapsed();
        if ready {
            self.state = State::Ready;
            return Some(format!("ready after {:.1} s", after.as_secs_f64()));
        }
        if after < self.limit {
            return None;
        }
        self.state = State::Late;
        Some(format!(
            "not ready within {} s: a node would count this as a failed start",
            self.limit.as_secs()
        ))
    }
}

fn connects(address: &str) -> bool {
    let address: Option<SocketAddr> = address.parse().ok();
    address.is_some_and(|address| TcpStream::connect_timeout(&address, PATIENCE).is_ok())
}

fn answers(url: &str, host: Option<&str>) -> bool {
    let agent: ureq::Agent = ureq::Agent::config_builder()
        .timeout_global(Some(PATIENCE))
        .max_redirects(0)
        .http_status_as_error(false)
        .proxy(None)
        .build()
        .into();
    let mut request = agent.get(url);
    if let Some(host) = host {
        request = request.header("host", host).header("x-forwarded-proto", "https");
    }
    request.call().is_ok_and(|answer| answer.status().is_success())
}

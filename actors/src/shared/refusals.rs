//! Records the system calls that the sandbox refused. The seccomp watcher's thread adds them to the ledger,
//! each kind is logged once, and the API reads them with the responsible profile line and a suggested patch.
//! This state is kept outside any actor, so that it survives actor restarts.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};

use nix::errno::Errno;
use orama_policy::{Call, Consequence, Observed, Policy, Verdict, patch};
use orama_protocol::refusals::{Refusal, Refusals};
use tokio::sync::mpsc;

use crate::shared::logs::Logs;
use crate::shared::supervise::lock;

pub(crate) mod ledger;

use ledger::{Kind, Ledger, News, Page};

/// A process that was killed for a system call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kill {
    /// The call and the rule, such as `socket(AF_NETLINK, SOCK_RAW, 0), refused by policies/x.toml:37`.
    pub text: String,
}

/// A cloneable handle; all clones see the same ledger.
#[derive(Clone, Default)]
pub struct RefusalBook(Arc<Inner>);

#[derive(Default)]
struct Inner {
    ledger: Mutex<Ledger>,
    policies: Mutex<BTreeMap<String, Arc<Policy>>>,
    news: OnceLock<mpsc::UnboundedSender<Line>>,
    tasks: orama_runtime::Tasks,
}

/// A line waiting to be logged. One is queued per kind, and one when a service's list is full, so the
/// ledger's limits also bound the queue.
struct Line {
    service: String,
    text: String,
    harmless: bool,
}

/// One sample of `orama_service_refusals_total`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counter {
    pub service: String,
    pub syscall: String,
    pub action: &'static str,
    pub count: u64,
}

impl RefusalBook {
    pub(crate) fn new(tasks: orama_runtime::Tasks) -> Self {
        Self(Arc::new(Inner { tasks, ..Inner::default() }))
    }

    /// Registers the profiles that refusals are explained with, and starts the task that writes the log
    /// lines. Calls after the first have no effect.
    pub fn open(&self, policies: &[Arc<Policy>], logs: Logs) {
        let (sender, news) = mpsc::unbounded_channel();
        if self.0.news.set(sender).is_ok() {
            policies.iter().cloned().for_each(|policy| self.explain_by(policy));
            let news = tokio::sync::Mutex::new(news);
            let log = async move || announce(&mut *news.lock().await, &logs).await;
            self.0.tasks.until_done("refusal-log", log);
        }
    }

    /// Replaces the profile that this service's refusals are explained with.
    pub(crate) fn explain_by(&self, policy: Arc<Policy>) {
        lock(&self.0.policies).insert(policy.name.clone(), policy);
    }

    /// Drops all that is known of a service that is gone.
    pub(crate) fn forget(&self, service: &str) {
        lock(&self.0.policies).remove(service);
        lock(&self.0.ledger).forget(service);
    }

    /// Makes room in the service's list by dropping the kinds that this profile no longer refuses. The
    /// counters are kept.
    pub(crate) fn forget_allowed(&self, policy: &Policy) {
        let is_refused = |call: &Call| matches!(policy.seccomp.judge(call), Verdict::Refused { .. });
        lock(&self.0.ledger).retain(&policy.name, is_refused);
    }

    /// Describes the first call since [`RefusalBook::forget_kill`] that the sandbox did not execute.
    pub(crate) fn first_blocked(&self, service: &str) -> Option<String> {
        lock(&self.0.ledger).page(service)?.first_blocked().map(Call::describe)
    }

    /// Records a refused call. This runs on the watcher's thread before the calling process is answered or
    /// killed, so it does no I/O.
    pub fn record(&self, service: &str, call: Call, action: Consequence) {
        let mut ledger = lock(&self.0.ledger);
        let news = ledger.record(service, call, action, orama_runtime::timestamp());
        let text = match (news, ledger.page(service)) {
            (News::NewKind, Some(page)) => page.kinds().last().map(|kind| self.describe(service, kind)),
            (News::Full, _) => Some(
                "more kinds of system calls were refused than are listed; further ones are only counted"
                    .into(),
            ),
            (News::NewKind | News::Known | News::Unlisted, _) => None,
        };
        drop(ledger);
        if let (Some(text), Some(sender)) = (text, self.0.news.get()) {
            let harmless = action == Consequence::Runs;
            // Sending fails only if the logging task is gone, which means that the agent is exiting.
            let _ = sender.send(Line { service: service.to_owned(), text, harmless });
        }
    }

    fn describe(&self, service: &str, kind: &Kind) -> String {
        let why = match self.policy(service) {
            Some(policy) => policy.seccomp.judge(&kind.call).to_string(),
            None => "it has no profile".into(),
        };
        format!("refused system call {}: {}; {why}", kind.call.describe(), action(kind.action))
    }

    fn policy(&self, service: &str) -> Option<Arc<Policy>> {
        lock(&self.0.policies).get(service).cloned()
    }

    /// Clears the last kill and the first blocked call. Call it before each start of the service, so that
    /// [`RefusalBook::last_kill`] refers to the current run.
    pub(crate) fn forget_kill(&self, service: &str) {
        lock(&self.0.ledger).forget_kill(service);
    }

    /// Returns the last call for which a process of the service was killed, since
    /// [`RefusalBook::forget_kill`].
    pub(crate) fn last_kill(&self, service: &str) -> Option<Kill> {
        let ledger = lock(&self.0.ledger);
        let call = ledger.page(service)?.last_kill()?;
        let by = match self.rule(service, call) {
            Some(line) => format!("refused by {line}"),
            None => "which no line of its profile allows".into(),
        };
        Some(Kill { text: format!("{}, {by}", call.describe()) })
    }

    fn rule(&self, service: &str, call: &Call) -> Option<String> {
        self.policy(service)?.seccomp.judge(call).line()
    }

    /// Returns the total number of the service's refused calls.
    pub fn total(&self, service: &str) -> u64 {
        lock(&self.0.ledger).page(service).map_or(0, Page::total)
    }

    pub fn counters(&self) -> Vec<Counter> {
        let ledger = lock(&self.0.ledger);
        let all = ledger.pages().flat_map(|(service, page)| page.counters().map(move |it| (service, it)));
        let counter = |(service, (syscall, action, count)): (&str, (&str, _, _))| Counter {
            service: service.into(),
            syscall: syscall.into(),
            action,
            count,
        };
        all.map(counter).collect()
    }

    /// Builds the API response, for one service or for all. It takes milliseconds when the lists are full.
    pub fn read(&self, service: Option<&str>) -> Refusals {
        let mut pages: Vec<(String, Vec<Kind>)> = Vec::new();
        let mut answer = Refusals::default();
        // Copy the lists, so that the watcher does not wait for the lock while the patches are computed.
        for (name, page) in
            lock(&self.0.ledger).pages().filter(|(name, _)| service.is_none_or(|s| s == *name))
        {
            pages.push((name.to_owned(), page.kinds().to_vec()));
            if page.unlisted() > 0 {
                answer.unlisted.insert(name.to_owned(), page.unlisted());
            }
        }
        for (name, kinds) in pages {
            let seen: Vec<Observed> =
                kinds.iter().map(|kind| Observed { call: kind.call.clone(), count: kind.count }).collect();
            if let Some(policy) = self.policy(&name) {
                let text = patch(&policy, &seen);
                if !text.is_empty() {
                    answer.patches.insert(name.clone(), text);
                }
            }
            let listed = kinds.iter().zip(&seen).map(|(kind, seen)| self.to_wire(&name, kind, seen));
            answer.refusals.extend(listed);
        }
        answer
    }

    fn to_wire(&self, service: &str, kind: &Kind, seen: &Observed) -> Refusal {
        Refusal {
            service: service.to_owned(),
            syscall: kind.call.name(),
            number: kind.call.number,
            args: kind.call.args,
            call: kind.call.describe(),
            action: action(kind.action),
            count: kind.count,
            first_seen: kind.first_seen.strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
            last_seen: kind.last_seen.strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
            rule: self.rule(service, &kind.call),
            patch: self.policy(service).map(|it| patch(&it, std::slice::from_ref(seen))).unwrap_or_default(),
        }
    }
}

/// Formats the consequence as `ran`, `killed`, or `errno` with the error's name, as in `errno EPERM`.
fn action(action: Consequence) -> String {
    match action {
        Consequence::Errno(number) => {
            format!("errno {:?}", Errno::from_raw(i32::try_from(number).unwrap_or(0)))
        }
        Consequence::Runs | Consequence::Killed => ledger::action_word(action).to_owned(),
    }
}

async fn announce(news: &mut mpsc::UnboundedReceiver<Line>, logs: &Logs) {
    while let Some(Line { service, text, harmless }) = news.recv().await {
        if harmless {
            tracing::info!(service, "{text}");
        } else {
            tracing::warn!(service, "{text}");
        }
        let (logs, name) = (logs.clone(), service.clone());
        match orama_runtime::blocking(move || logs.note(&name, &text)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(service, "cannot write to the service's log: {error}"),
            Err(error) => tracing::warn!(service, "cannot write to the service's log: {error}"),
        }
    }
}

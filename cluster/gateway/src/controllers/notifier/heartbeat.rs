//! The heartbeat for an external dead man's switch. It says "this cluster serves, and you have heard of its problems".
//! Otherwise nothing is sent, as silence is the one failure signal that every such service understands.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use orama_protocol::Redacted;
use orama_protocol::alarms::HeartbeatStatus;
use orama_protocol::fleet::{is_well, nodes, verdict};
use orama_protocol::gateway::FleetReport;
use orama_protocol::troubles::{self, Troubles};

use super::{Notifier, Seen, WORDS, is_unknown};
use crate::clients::sql::SqlError;
use crate::clients::webhook;
use crate::clock::{now, rfc3339};
use crate::registry::Blocking as _;

/// With a round every 20 s, this makes one heartbeat a minute.
const PAUSE: Duration = Duration::from_secs(50);

#[derive(Default)]
pub struct Heartbeat(Mutex<Last>);

#[derive(Default)]
struct Last {
    sent: Option<(Instant, i64)>,
    problem: Option<String>,
}

impl Heartbeat {
    fn last(&self) -> MutexGuard<'_, Last> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Notifier {
    /// Without the host, which the registry has.
    pub fn heartbeat_status(&self) -> HeartbeatStatus {
        let last = self.heartbeat.last();
        let last_sent = last.sent.map(|(_, seconds)| rfc3339(seconds));
        HeartbeatStatus { host: None, last_sent, problem: last.problem.clone() }
    }

    /// After the URL was set: sends a heartbeat now.
    pub fn restart_heartbeat(&self) {
        *self.heartbeat.last() = Last::default();
        self.wake();
    }

    pub(super) async fn beat(self: &Arc<Self>, url: Redacted, report: &FleetReport, seen: &mut Seen) {
        let problem = match self.unheard(report, seen).await {
            Ok(unheard) => why_withheld(report, &unheard).map(|why| format!("withheld: {why}")),
            Err(error) => Some(format!("withheld: cannot use the registry: {error}")),
        };
        let is_due = self.heartbeat.last().sent.is_none_or(|(at, _)| orama_runtime::elapsed(at) >= PAUSE);
        let problem = match problem {
            None if is_due => self.send_heartbeat(url, report).await.err(),
            problem => problem,
        };
        let mut last = self.heartbeat.last();
        if let Some(problem) = problem.as_ref().filter(|problem| last.problem.as_ref() != Some(*problem)) {
            tracing::warn!("heartbeat {problem}");
        }
        last.problem = problem;
    }

    async fn send_heartbeat(&self, url: Redacted, report: &FleetReport) -> Result<(), String> {
        let cluster = report.cluster.as_ref().map(|cluster| format!("[{}] ", cluster.name));
        let sent = webhook::ping(url, cluster.unwrap_or_default() + &verdict(report)).await;
        sent.map_err(|why| format!("not delivered: {why:.WORDS$}"))?;
        self.heartbeat.last().sent = Some((orama_runtime::now(), now()));
        Ok(())
    }

    /// Problems are recorded as for a target, so that the next leader knows them and an operator can acknowledge them.
    async fn unheard(self: &Arc<Self>, report: &FleetReport, seen: &mut Seen) -> Result<Troubles, SqlError> {
        let there = troubles::of(report);
        let mut noted = self.store(|this| this.registry.heartbeat_troubles()).await?;
        let leading = orama_runtime::elapsed(self.began);
        noted.retain(|trouble, _| there.contains(trouble) || !is_unknown(report, trouble, leading));
        let (news, over) = seen.judge(&there, noted, (orama_runtime::now(), now()));
        self.store(move |this| {
            if !news.is_empty() || !over.is_empty() {
                this.registry.note_heartbeat_troubles(&news, &over, now())?;
            }
            Ok(&this.registry.unheard_troubles()? & &there)
        })
        .await
    }
}

fn why_withheld(report: &FleetReport, unheard: &Troubles) -> Option<String> {
    let (all, healthy) = (nodes(report).count(), nodes(report).filter(|node| is_well(node)).count());
    if all > 0 && healthy * 2 <= all {
        return Some(format!("only {healthy} of {all} nodes are healthy"));
    }
    let need = troubles::needs_in(report, unheard).into_iter().next()?;
    Some(format!("no alarm target has received this, and it is not acknowledged: {}", need.what))
}

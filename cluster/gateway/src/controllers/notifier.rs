//! Notifies the operator's alarm targets of a problem: when it appears, hourly until it is acknowledged, and when it is resolved.
//! Only the leader sends. What was sent is in the registry, so that the next leader continues from there.

mod heartbeat;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_protocol::alarms::runbook_hint;
use orama_protocol::cluster::ClusterInfo;
use orama_protocol::gateway::{AlarmAnswer, AlarmForm, FleetReport, Need};
use orama_protocol::troubles::{self, Kind, Troubles};

use super::Wake;
use super::counters::{Counter, Counters};
use super::fleet::Fleet;
use crate::clients::agents::Agents;
use crate::clients::mail::Mail;
use crate::clients::webhook::{self, Notification};
use crate::clock::now;
use crate::registry::{AlarmTarget, Blocking as _, Registry, grant};
use heartbeat::Heartbeat;

grant!(Tables: Alarms);

/// Between two checks of the fleet; a guardian's alarm ends the wait early.
const LOOK: Duration = Duration::from_secs(20);
/// Other problems are reported once they last this long, which a reboot or an update does not.
const PATIENCE: Duration = Duration::from_secs(300);
/// How long a new leader, or a node that has booted, may take to raise its alarms again.
const SETTLING: Duration = Duration::from_secs(120);
const AGAIN_SECONDS: i64 = 3600;
/// Longest reason of a failure, characters.
const WORDS: usize = 200;

pub struct Notifier {
    registry: Arc<Registry<Tables>>,
    fleet: Arc<Fleet>,
    counters: Arc<Counters>,
    /// Wakes the loop of the urgent alarms, and that of the problems that need a fleet report.
    wake: Wake,
    wake_reports: Wake,
    /// When this gateway took the lead.
    began: Instant,
    heartbeat: Heartbeat,
}

impl Notifier {
    pub fn new(
        registry: Arc<Registry<Tables>>,
        fleet: Arc<Fleet>,
        counters: Arc<Counters>,
        wake: Wake,
    ) -> Self {
        let (wake_reports, heartbeat) = Default::default();
        Self { registry, fleet, counters, wake, wake_reports, began: orama_runtime::now(), heartbeat }
    }

    /// Sends pending alarms now.
    pub fn wake(&self) {
        self.wake.notify_one();
        self.wake_reports.notify_one();
    }

    /// Runs as long as the gateway does, where there is a mesh.
    pub async fn run(self: Arc<Self>, agents: Agents) {
        tokio::join!(self.keep_telling(None), self.keep_telling(Some(&agents)));
    }

    /// Without `agents`, sends the urgent alarms; with them, the problems that need a fleet report.
    async fn keep_telling(self: &Arc<Self>, agents: Option<&Agents>) {
        let (mut seen, mut seen_by_heartbeat) = Default::default();
        let wake = if agents.is_some() { &self.wake_reports } else { &self.wake };
        loop {
            if let Err(why) = self.round(agents, &mut seen, &mut seen_by_heartbeat).await {
                tracing::warn!(why, "cannot send alarms");
            }
            tokio::select! {
                () = tokio::time::sleep(LOOK) => {}
                () = wake.notified() => {}
            }
        }
    }

    async fn round(
        self: &Arc<Self>,
        agents: Option<&Agents>,
        seen: &mut BTreeMap<String, Seen>,
        seen_by_heartbeat: &mut Seen,
    ) -> Result<(), String> {
        let targets =
            self.store(|this| this.registry.alarm_targets()).await.map_err(|error| error.to_string())?;
        seen.retain(|name, _| targets.iter().any(|target| target.name == *name));
        let heartbeat = match agents {
            Some(_) => self.store(|this| this.registry.heartbeat_url()).await.unwrap_or_else(|error| {
                tracing::error!(%error, "cannot read the heartbeat URL: set it again if this lasts");
                None
            }),
            None => None,
        };
        if targets.is_empty() && heartbeat.is_none() {
            return Ok(());
        }
        let report = match agents {
            Some(agents) => self.fleet.report(agents).await,
            None => self.fleet.alarms_only().await,
        };
        let report = &report.map_err(|error| error.to_string())?;
        let notified = self.notify(targets, report, agents.is_none(), seen).await;
        if let Some(url) = heartbeat {
            self.beat(url, report, seen_by_heartbeat).await;
        }
        notified
    }

    /// Targets are independent: one that fails is retried in the next round.
    async fn notify(
        self: &Arc<Self>,
        targets: Vec<AlarmTarget>,
        report: &FleetReport,
        urgent: bool,
        seen: &mut BTreeMap<String, Seen>,
    ) -> Result<(), String> {
        let is_ours = |(kind, _): &(Kind, String)| kind.is_alarm() == urgent;
        let there: Troubles = troubles::of(report).into_iter().filter(is_ours).collect();
        let (leading, mut due) = (orama_runtime::elapsed(self.began), Vec::new());
        for target in targets {
            let name = target.name.clone();
            let seen = seen.entry(name.clone()).or_default();
            let mut told = self
                .store(move |this| this.registry.told_troubles(&name))
                .await
                .map_err(|error| error.to_string())?;
            told.retain(|it, _| is_ours(it) && (there.contains(it) || !is_unknown(report, it, leading)));
            let (news, over) = seen.judge(&there, told, (orama_runtime::now(), now()));
            if news.is_empty() && over.is_empty() {
                continue;
            }
            due.push(async move {
                let AlarmAnswer { name, done, answer } =
                    send(target, Message::new(report, &news, &over)).await;
                self.counters.add(Counter::Alarms, format!("arrived=\"{done}\""), 1.0);
                if !done {
                    return Err(format!("{name}: {answer}"));
                }
                self.store(move |this| this.registry.tell_troubles(&name, &news, &over, now()))
                    .await
                    .map_err(|error| error.to_string())
            });
        }
        futures_util::future::join_all(due).await.into_iter().collect()
    }
}

/// Whether a problem may be missing from the report without being resolved.
fn is_unknown(report: &FleetReport, (kind, subject): &(Kind, String), leading: Duration) -> bool {
    let mut of_node = report.nodes.iter().filter(|node| node.node_id == troubles::node_of(subject));
    match kind {
        Kind::ClusterAlarm => leading < SETTLING,
        Kind::NodeAlarm => of_node.any(|node| {
            !node.reachable || node.phase.is_locked() || node.uptime_seconds < Some(SETTLING.as_secs())
        }),
        Kind::Disk => of_node.any(|node| node.disk_percent.is_none()),
        _ => false,
    }
}

/// What this gateway found in earlier rounds.
#[derive(Default)]
struct Seen {
    since: BTreeMap<(Kind, String), Instant>,
    /// Already sent, but absent in the last round.
    missing: Troubles,
}

impl Seen {
    /// What to send now, and what is resolved. Resolving takes two rounds: a new leader has not asked the guardians yet.
    fn judge(
        &mut self,
        there: &Troubles,
        told: BTreeMap<(Kind, String), i64>,
        (instant, seconds): (Instant, i64),
    ) -> (Troubles, Troubles) {
        self.since.retain(|trouble, _| there.contains(trouble));
        let mut is_due = |trouble: &&(Kind, String)| {
            let since = *self.since.entry((*trouble).clone()).or_insert(instant);
            let lasts =
                trouble.0.is_alarm() || trouble.0.is_named() || instant.duration_since(since) >= PATIENCE;
            lasts && told.get(trouble).is_none_or(|at| seconds - at >= AGAIN_SECONDS)
        };
        let news = there.iter().filter(&mut is_due).cloned().collect();
        let missing: Troubles = told.into_keys().filter(|trouble| !there.contains(trouble)).collect();
        let over = missing.intersection(&self.missing).cloned().collect();
        self.missing = missing;
        (news, over)
    }
}

/// A notification, which must make sense without any context.
pub struct Message {
    cluster: Option<ClusterInfo>,
    needs: Vec<Need>,
    over: Vec<String>,
}

impl Message {
    fn new(report: &FleetReport, news: &Troubles, over: &Troubles) -> Self {
        // The text of such an alarm has its next step already.
        let alarms = report.alarms.iter().filter(|alarm| news.contains(&troubles::of_alarm(alarm)));
        let mut needs: Vec<Need> = alarms
            .map(|alarm| Need { what: alarm.text.clone(), next: runbook_hint(alarm.kind.as_str()) })
            .collect();
        needs.extend(troubles::needs_in(
            report,
            &news.iter().filter(|(kind, _)| !kind.is_alarm()).cloned().collect(),
        ));
        let over = troubles::needs_in(report, over).into_iter().map(|need| need.what).collect();
        Self { cluster: report.cluster.clone(), needs, over }
    }

    pub fn test() -> Self {
        let what = "this is a test: alarms of your OramaOS cluster arrive here".to_owned();
        Self { cluster: None, needs: vec![Need { what, next: String::new() }], over: vec![] }
    }

    pub fn about(self, cluster: ClusterInfo) -> Self {
        Self { cluster: Some(cluster), ..self }
    }

    fn text(&self) -> String {
        let needs = self.needs.iter().map(|Need { what, next }| match &**next {
            "" => what.clone(),
            next => format!("{what}\n{next}"),
        });
        let resolved = self.over.iter().map(|what| format!("resolved: {what}"));
        let again = (!self.needs.is_empty())
            .then(|| "alarms repeat hourly until you run `orama alarms ack`".to_owned());
        let cluster = self.cluster.as_ref().map(|cluster| format!("[{}] ", cluster.name));
        cluster.unwrap_or_default() + &needs.chain(resolved).chain(again).collect::<Vec<_>>().join("\n\n")
    }
}

pub async fn send(target: AlarmTarget, message: Message) -> AlarmAnswer {
    let name = target.name.clone();
    let sent = match target.form {
        AlarmForm::Mail => async { Mail::parse(target.url.expose())?.send(message.text()).await }.await,
        AlarmForm::Json | AlarmForm::Slack | AlarmForm::Ntfy => {
            let (text, Message { cluster, needs, over }) = (message.text(), message);
            webhook::post(target.form, target.url, Notification { cluster, text, needs, over }).await
        }
    };
    let (done, answer) = match sent {
        Ok(()) => (true, "arrived".to_owned()),
        Err(why) => (false, why.chars().take(WORDS).collect()),
    };
    AlarmAnswer { name, done, answer }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_leader_does_not_report_an_alarm_as_resolved_before_it_has_looked() {
        let report = serde_json::from_value(serde_json::json!({ "at": "", "nodes": [] })).unwrap();
        let overdue = (Kind::ClusterAlarm, "backup".to_owned());
        assert!(is_unknown(&report, &overdue, Duration::from_secs(40)));
        assert!(!is_unknown(&report, &overdue, SETTLING));
        let of_removed_node = (Kind::NodeAlarm, "node-10.0.0.2 clock".to_owned());
        assert!(!is_unknown(&report, &of_removed_node, Duration::ZERO));
    }

    #[test]
    fn a_key_is_told_at_once_a_reboot_never_and_what_lasts_each_hour() {
        let [key, unwell] = [Kind::Key, Kind::Unwell].map(|kind| (kind, "node-10.0.0.2".to_owned()));
        let (mut seen, mut told, start) = (Seen::default(), BTreeMap::new(), Instant::now());
        let mut look = |there: &[&(Kind, String)], at: u32| {
            let there = there.iter().copied().cloned().collect();
            let now = (start + Duration::from_secs(at.into()), at.into());
            let (news, over) = seen.judge(&there, told.clone(), now);
            told.extend(news.iter().map(|trouble| (trouble.clone(), now.1)));
            told.retain(|trouble, _| !over.contains(trouble));
            [news, over].map(|all| all.iter().map(|(kind, _)| kind.name()).collect::<String>())
        };
        assert_eq!(look(&[&key, &unwell], 0), ["key", ""]);
        assert_eq!(look(&[], 100), ["", ""], "one look is not enough");
        assert_eq!(look(&[&key, &unwell], 400), ["", ""]);
        assert_eq!(look(&[&unwell], 700), ["unwell", ""]);
        assert_eq!(look(&[&unwell], 720), ["", "key"]);
        assert_eq!(look(&[&unwell], 700 + 3600), ["unwell", ""]);
    }
}

//! Looks after this node's replica of each Raft service that answers `GET /replica`: follows recoveries, starts one when removed
//! nodes have made quorum impossible, has the replicas compared, and rebuilds one. Every change is first written to the
//! [`Record`], from which each start of the service is derived, so it resumes after a power cut.
//! Removing and promoting members is in `departures`.

mod epoch;
mod owner;
mod poll;
mod record;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_policy::{JoinAs, Policy};
use orama_protocol::replicas::{Replica, Verdict};

pub(super) use self::owner::{Decisions, now};
pub(super) use self::poll::{Peers, accepts};
use self::poll::{Poll, Report};
pub use self::record::{Record, RecordError};
use super::seat::Seat;
use crate::describe;
use crate::facts::Facts;

/// Between two looks at this node's replica, with a leader and without.
pub(super) const LOOK_EVERY: Duration = Duration::from_secs(5);
pub(super) const LOOK_EVERY_LEADERLESS: Duration = Duration::from_secs(1);
/// Between two polls of the voters, with a leader and without.
const POLL_EVERY: Duration = Duration::from_secs(15);
const POLL_EVERY_LEADERLESS: Duration = Duration::from_secs(2);
/// Other nodes that such a poll includes, in turn: after a recovery they may be the only ones left.
const POLLED_OTHERS: usize = 4;
/// Age of the latest comparison at which the next is due. The leader postpones it until it costs under 5 % of the time.
const COMPARE_EVERY: Duration = Duration::from_secs(15 * 60);
const ASK_TO_COMPARE_EVERY: Duration = Duration::from_secs(10);
/// Before a service that still runs with a former record is restarted again.
const RESTART_AGAIN: Duration = Duration::from_secs(60);
/// How long the alarm about a recovery or a refused statement stands.
pub(super) const EVENT_ALARM: Duration = Duration::from_secs(3600);

/// Restarts the service with this name.
pub(super) trait Restart: AsyncFn(&str) {}
impl<T: AsyncFn(&str)> Restart for T {}

/// This node's replica of one service.
pub(super) struct OwnReplica {
    peers: Peers,
    facts: Facts,
    policy: Arc<Policy>,
    volume_root: PathBuf,
    /// How long the group may lack a leader before removed voters are a reason to recover it.
    patience: Duration,
    /// The latest answer of this node's service.
    report: Option<Report>,
    /// It, or a survivor's, cannot be recovered through an epoch.
    unsupported: bool,
    leaderless: Option<Instant>,
    polled: Option<Instant>,
    polls: usize,
    asked_to_compare: Option<Instant>,
    restarted: Option<Instant>,
    /// Its voters or its data have changed since this was last taken.
    changed: bool,
}

fn is_due(last: Option<Instant>, pause: Duration) -> bool {
    last.is_none_or(|last| orama_runtime::elapsed(last) >= pause)
}

impl OwnReplica {
    /// `None` for a service without Raft.
    pub fn new(
        policy: &Arc<Policy>,
        facts: &Facts,
        volume_root: PathBuf,
        patience: Duration,
    ) -> Option<Self> {
        Some(Self {
            peers: Peers::new(policy, facts, &volume_root)?,
            facts: facts.clone(),
            policy: Arc::clone(policy),
            volume_root,
            patience,
            report: None,
            unsupported: false,
            leaderless: None,
            polled: None,
            polls: 0,
            asked_to_compare: None,
            restarted: None,
            changed: false,
        })
    }

    pub fn name(&self) -> &str {
        &self.policy.name
    }

    pub fn is_leaderless(&self) -> bool {
        self.leaderless.is_some() && !self.unsupported
    }

    /// Whether only the peers file can recover the group.
    pub fn needs_peers_file(&self) -> bool {
        self.unsupported && self.record().is_ok_and(|record| record.epoch.is_none())
    }

    pub fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    /// Its membership must be left alone meanwhile.
    pub fn is_rebuilding(&self) -> bool {
        self.record().is_ok_and(|record| record.rebuilding.is_some())
    }

    fn record(&self) -> Result<Record, String> {
        Record::load(self.name(), &self.volume_root).map_err(|error| describe(&error))
    }

    fn seat(&self) -> Seat {
        Seat::of(self.name(), &self.volume_root)
    }

    /// From its next start on, the service joins its group without a vote. `departures` promotes it when it is ready.
    fn rejoin(&self) -> Result<(), String> {
        let part = if self.policy.cluster.replica.is_empty() { JoinAs::Voter } else { JoinAs::Replica };
        self.seat().join_as(part).map_err(|error| describe(&error))
    }

    fn alarm(&self, kind: &str, text: Option<String>) {
        self.facts.report_alarm(&format!("{kind}-{}", self.name()), text);
    }

    /// One round.
    pub async fn tend(&mut self, restart: &impl Restart) {
        let outcome = self.look(restart).await;
        let name = self.name();
        self.alarm("record", outcome.err().map(|why| format!("cannot recover or rebuild {name}: {why}")));
    }

    /// The service does not run on this node, so nothing of it is wrong here.
    pub fn rest(&mut self) {
        if self.polled.is_some() || self.report.is_some() || self.leaderless.is_some() {
            (self.report, self.leaderless, self.polled) = (None, None, None);
            ["record", "space", "quorum", "epoch", "replica"]
                .into_iter()
                .for_each(|kind| self.alarm(kind, None));
        }
    }

    async fn look(&mut self, restart: &impl Restart) -> Result<(), String> {
        self.undo_unsigned_removal(restart).await?;
        let report = match self.peers.own().await {
            Err(Replica::Unsupported) => {
                self.unsupported = true;
                return Ok(());
            }
            answer => answer.ok(),
        };
        self.note(report);
        let record = self.record()?;
        let is_stale = |report: &Report| report.directive != record.directive_id();
        if self.report.as_ref().is_some_and(is_stale) && is_due(self.restarted, RESTART_AGAIN) {
            self.restart(restart).await;
        }
        if let Some(rebuilding) = record.rebuilding {
            return self.continue_rebuild(rebuilding, restart).await;
        }
        self.ask_to_compare().await;

        if !is_due(self.polled, if self.leaderless.is_some() { POLL_EVERY_LEADERLESS } else { POLL_EVERY }) {
            return Ok(());
        }
        let is_lost = self.has_lost_quorum(&record);
        let poll = match self.polled.is_none() || is_lost {
            true => self.peers.all().await,
            false => self.peers.voters_and(POLLED_OTHERS, self.polls).await,
        };
        (self.polled, self.polls) = (Some(orama_runtime::now()), self.polls.wrapping_add(1));
        if self.follow(&poll, restart).await? {
            return Ok(());
        }
        self.judge(&poll);
        if is_lost {
            self.recover_from_removals(&poll, restart).await?;
        }
        Ok(())
    }

    /// For longer than an election takes.
    fn has_lost_leader(&self) -> bool {
        self.leaderless.is_some_and(|since| orama_runtime::elapsed(since) >= self.patience)
    }

    fn note(&mut self, report: Option<Report>) {
        let name = &self.policy.name;
        if let Some(state) = report.as_ref().and_then(Report::state) {
            if !state.voters.is_empty() {
                self.facts.set_voters(name, state.voters.iter().cloned().collect());
            }
            let before = self.report.as_ref().and_then(Report::state);
            self.changed |= before.is_some_and(|before| before.voters != state.voters);
            let full = format!(
                "{name} has no room on this node, and accepts only DELETE, DROP and VACUUM unless most voters have; \
                 delete data or raise its quota"
            );
            self.alarm("space", state.low_space.then_some(full));
        }
        if report.as_ref().and_then(Report::leader).is_some() {
            (self.leaderless, self.unsupported) = (None, false);
            self.alarm("quorum", None);
        } else {
            self.leaderless.get_or_insert_with(orama_runtime::now);
        }
        self.report = report;
    }

    async fn restart(&mut self, restart: &impl Restart) {
        restart(self.name()).await;
        (self.restarted, self.leaderless, self.changed) =
            (Some(orama_runtime::now()), Some(orama_runtime::now()), true);
    }

    /// Commits the record, and restarts the service with it.
    async fn switch_to(&mut self, record: &Record, restart: &impl Restart) -> Result<(), String> {
        record.store(&self.volume_root).map_err(|error| describe(&error))?;
        // Every start does this again, and reports why it fails.
        let _ = record.hand_over(&self.policy, &self.peers.node_id());
        self.restart(restart).await;
        Ok(())
    }

    /// A replica that has just started has no comparison, so what it read from its snapshot is compared soon.
    async fn ask_to_compare(&mut self) {
        let Some(state) = self.report.as_ref().and_then(Report::state) else { return };
        let is_recent = state.checks.last().is_some_and(|check| check.age_seconds < COMPARE_EVERY.as_secs());
        let Some(leader) = state.leader.as_ref().filter(|_| state.synced && !is_recent) else { return };
        if is_due(self.asked_to_compare, ASK_TO_COMPARE_EVERY) {
            self.asked_to_compare = Some(orama_runtime::now());
            if let Err(why) = self.peers.compare(leader, true).await {
                tracing::debug!("cannot compare the replicas of {}: {why}", self.policy.name);
            }
        }
    }

    /// Without a verdict the alarm stays as it is.
    fn judge(&self, poll: &Poll) {
        let (name, own) = (self.name(), self.peers.node_id());
        let rebuild = format!("run `orama cluster rebuild {own} --service {name}`");
        let problem = match poll.group.verdict(&own) {
            None => return,
            Some(Verdict::Good) => None,
            Some(Verdict::Damaged(damage)) => {
                Some(format!("is damaged ({}); {rebuild}", orama_keyshare::printable(&damage)))
            }
            Some(Verdict::Diverged) => Some(format!("differs from the majority; {rebuild}")),
            Some(Verdict::Disputed) => Some(
                "differs from another, and neither has a majority; see `orama cluster compare`".to_owned(),
            ),
        };
        self.alarm("replica", problem.map(|problem| format!("this node's replica of {name} {problem}")));
    }
}

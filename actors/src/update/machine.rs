//! The life of an update as a pure machine. Reads no clock, opens no file; what must survive a reboot is in [`Memory`],
//! which the shell stores whenever it is asked to.

use std::time::Duration;

use orama_protocol::update::{FailedBoot, Release, RolledBack, ServerStatus, UpdateOrder, UpdateState};
use orama_release::DEFAULT_CHANNEL;

use super::memory::{Installed, Memory};

mod rollback;

pub use rollback::Excused;

/// After a failure; doubled for each further one, up to the usual time between two looks.
pub const FIRST_PAUSE: Duration = Duration::from_secs(60);
/// Between two checks of an unhealthy node, whose cure may be a newer release.
const UNHEALTHY_EVERY: Duration = Duration::from_secs(300);
/// An update server that fails for so long has no passing outage.
const LASTING: Duration = Duration::from_secs(1800);
/// Failed releases that are remembered. Older ones are below the floor by then, or may be tried again.
const GIVEN_UP_MAX: usize = 8;

/// ```text
///  Idle ──its time has come, or an order──► Checking ──a newer release──► Fetching ──► Verifying ──► Ready ──apply──► Applying
///   ▲ ▲                                        │ nothing new                 │             │          │ ▲                │
///   │ └────────────────────────────────────────┴──────────failed, paused─────┴─────────────┘          └─┘ looks on    reboot
///   └──────────── well for a minute: good ──────────── or it does not, and the old one says why: given up ─────────── Trial
/// ```
/// What is ready has no boot entry: until somebody orders it, every reboot and every power cut leads to what runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Idle,
    Checking,
    Fetching,
    Verifying,
    Ready,
    /// It gets its boot entry, and then the node reboots.
    Applying,
    Trial,
    /// The other slot is verified and made the one that boots, and then the node reboots.
    RollingBack,
}

/// A release that may be installed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub release: Release,
    pub root_hash: String,
    /// When it was signed, Unix seconds.
    pub published: u64,
}

/// What runs, when the volume opens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Running {
    pub version: String,
    pub root_hash: String,
    pub boot_id: String,
    /// The boot loader still counts the tries of what runs.
    pub on_trial: bool,
    /// Boots of what is in the standby slot, with how they ended.
    pub standby_boots: Vec<FailedBoot>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    Tick,
    /// What the sources offer, judged: the newest, and whether it is to be installed.
    Checked(Result<Found, String>),
    /// Every piece is there and written; the slot is being read back.
    Written,
    /// The standby slot is complete, or why not.
    Sealed(Result<(), String>),
    /// It has its boot entry, or why not.
    Armed(Result<(), String>),
    /// What runs has been well for its time.
    Good,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found {
    pub newest: Option<Candidate>,
    /// Why the newest is not installed; `None`: it is, when there is one.
    pub passed_over: Option<String>,
    /// The number of the release that runs, when it was not known before and a signed manifest says so.
    pub running: Option<u64>,
    /// How the update server answered, whatever the peers offer. `None`: there is none.
    pub server: Option<Result<(), String>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Store the memory before anything else is done.
    Remember,
    /// Ask all sources.
    Check(Look),
    /// Fetch and write; then [`Event::Written`] and [`Event::Sealed`].
    Install(Candidate),
    /// Give what is ready its boot entry; then [`Event::Armed`].
    Arm,
    /// Stop fetching. What was fetched stays.
    Abandon,
    Reboot(String),
    /// For the console and the log.
    Tell(String),
    Alarm(String),
}

/// What is looked for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Look {
    /// Only this one.
    pub version: Option<String>,
    /// By a person, who need not wait until it is old enough.
    pub ordered: bool,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    #[error("no release is ready: {0}")]
    NotReady(&'static str),
    #[error("a different release is ready: {0}")]
    Another(String),
    #[error("release {0} is being installed; name another one when it is ready")]
    Installing(String),
    #[error("updates are paused; resume them first")]
    Paused,
    #[error("the running release is on trial: wait until it is confirmed")]
    OnTrial,
    #[error("the node is about to reboot into another release")]
    Rebooting,
    #[error("release {0} has replaced the previous release in the other slot")]
    Overwritten(String),
}

pub struct Machine {
    pub memory: Memory,
    phase: Phase,
    /// The target is complete in the standby slot.
    sealed: bool,
    /// The look that goes on, or the last one.
    look: Look,
    boot_id: String,
    every: Duration,
    due: Duration,
    failures: u32,
    target: Option<Candidate>,
    newest: Option<Release>,
    why: Option<String>,
    checked: Option<Duration>,
    server: Option<ServerStatus>,
    server_fails_since: Option<Duration>,
    /// What was unhealthy before the release that this node has left.
    sick_before_rollback: Vec<String>,
}

impl Machine {
    /// The volume is open: finds out what became of the last update. `every`: between two looks at the sources.
    pub fn open(memory: Memory, running: Running, every: Duration, now: Duration) -> (Self, Vec<Action>) {
        let mut machine = Self {
            memory,
            phase: Phase::Idle,
            sealed: false,
            look: Look::default(),
            boot_id: running.boot_id.clone(),
            every,
            due: now + FIRST_PAUSE,
            failures: 0,
            target: None,
            newest: None,
            why: None,
            checked: None,
            server: None,
            server_fails_since: None,
            sick_before_rollback: vec![],
        };
        let mut actions = machine.settle_rollback(&running);
        actions.extend(machine.settle(running));
        (machine, actions)
    }

    /// Looks at the sources no later than this.
    pub fn look_by(&mut self, latest: Duration) {
        self.due = self.due.min(latest);
    }

    /// Brings the next check forward, unless failures have postponed it.
    pub fn hurry(&mut self) {
        if let Some(checked) = self.checked.filter(|_| self.failures == 0) {
            self.look_by(checked + UNHEALTHY_EVERY);
        }
    }

    /// At the start of a check. Each channel has its own sequence numbers, and a release of another one is not ready.
    pub fn follow(&mut self, channel: &str) {
        if self.memory.channel.as_deref().unwrap_or(DEFAULT_CHANNEL) != channel {
            self.memory.channel = Some(channel.to_owned());
            (self.memory.floor, self.memory.clock, self.memory.clock_sequence) = (0, 0, 0);
            (self.sealed, self.target) = (false, None);
        }
    }

    fn settle(&mut self, running: Running) -> Vec<Action> {
        let Some(installed) = self.memory.installed.clone() else { return vec![] };
        let release = &installed.release;
        if installed.root_hash == running.root_hash {
            self.phase = Phase::Trial;
            let told =
                Action::Tell(format!("release {} runs for the first time and is on trial", release.version));
            return if running.on_trial { vec![told] } else { self.good() };
        }
        if installed.boot_id == running.boot_id {
            // Only this actor began anew, while the release was applied. If the node does not reboot, it is found again.
            return vec![];
        }
        self.memory.installed = None;
        if running.standby_boots.is_empty() || self.is_rolled_back_by_owner(&release.version) {
            // The power went before it had its boot entry, and it is simply done again; or its trial did not fail.
            return vec![Action::Remember];
        }
        let last = running.standby_boots.last().map_or("kernel", |boot| boot.phase.as_str());
        let text = format!(
            "release {} failed in {} boots, the last time in phase {last}; the release before it runs again",
            release.version,
            running.standby_boots.len()
        );
        self.give_up(RolledBack { release: release.clone(), boots: running.standby_boots });
        vec![Action::Remember, Action::Alarm(text)]
    }

    fn give_up(&mut self, failed: RolledBack) {
        self.memory.given_up.retain(|other| other.release.sha256 != failed.release.sha256);
        self.memory.given_up.push(failed);
        let surplus = self.memory.given_up.len().saturating_sub(GIVEN_UP_MAX);
        self.memory.given_up.drain(..surplus);
    }

    pub fn step(&mut self, event: Event, now: Duration) -> Vec<Action> {
        match (event, self.phase) {
            (Event::Tick, Phase::Idle | Phase::Ready) if now >= self.due && !self.memory.paused => {
                self.check(Look::default())
            }
            (Event::Checked(found), Phase::Checking) => self.checked(found, now),
            (Event::Written, Phase::Fetching) => {
                self.phase = Phase::Verifying;
                vec![]
            }
            // The news that it was written may come later than this.
            (Event::Sealed(Ok(())), Phase::Fetching | Phase::Verifying) => {
                (self.phase, self.sealed, self.failures) = (Phase::Ready, true, 0);
                vec![Action::Tell(format!("release {} is ready", self.target_version()))]
            }
            (Event::Armed(Ok(())), Phase::Applying) => {
                vec![Action::Reboot(format!("into release {}", self.target_version()))]
            }
            (Event::Sealed(Err(why)), Phase::Fetching | Phase::Verifying)
            | (Event::Armed(Err(why)), Phase::Applying) => {
                let text = format!("cannot install release {}: {why}", self.target_version());
                (self.phase, self.sealed, self.target) = (Phase::Idle, false, None);
                self.memory.installed = None;
                // Whoever waits for an ordered look waits for the next one.
                self.checked = None;
                self.failed(why, now);
                vec![Action::Remember, Action::Tell(text)]
            }
            (Event::Good, Phase::Trial) => self.good(),
            // The rollback may still be refused.
            (Event::Good, Phase::RollingBack) => {
                let actions = self.good();
                self.phase = Phase::RollingBack;
                actions
            }
            // Late news of what was abandoned, and ticks while something goes on.
            (
                Event::Tick
                | Event::Checked(_)
                | Event::Written
                | Event::Sealed(_)
                | Event::Armed(_)
                | Event::Good,
                Phase::Idle
                | Phase::Checking
                | Phase::Fetching
                | Phase::Verifying
                | Phase::Ready
                | Phase::Applying
                | Phase::Trial
                | Phase::RollingBack,
            ) => vec![],
        }
    }

    /// What an operator or the gateway wants. Two equal orders are one.
    pub fn order(&mut self, order: UpdateOrder, version: Option<String>) -> Result<Vec<Action>, Denied> {
        let phase = self.phase;
        match (order, phase) {
            (UpdateOrder::Pause, _) => {
                let was = std::mem::replace(&mut self.memory.paused, true);
                let mut actions = if was { vec![] } else { vec![Action::Remember] };
                if matches!(phase, Phase::Checking | Phase::Fetching) {
                    self.rest();
                    actions.push(Action::Abandon);
                }
                Ok(actions)
            }
            (UpdateOrder::Resume, _) => {
                let was = std::mem::replace(&mut self.memory.paused, false);
                let mut actions = if was { vec![Action::Remember] } else { vec![] };
                if matches!(phase, Phase::Idle | Phase::Ready) {
                    actions.extend(self.check(Look::default()));
                }
                Ok(actions)
            }
            (UpdateOrder::Check, _) if self.memory.paused => Err(Denied::Paused),
            (UpdateOrder::Check, Phase::Checking)
                if self.look.ordered && (version.is_none() || version == self.look.version) =>
            {
                Ok(vec![])
            }
            (UpdateOrder::Check, Phase::Idle | Phase::Ready | Phase::Checking) => {
                if let Some(version) = &version {
                    self.memory.given_up.retain(|failed| failed.release.version != *version);
                }
                // A look that nobody ordered, or for another release, does not answer this order.
                let mut actions = if phase == Phase::Checking { vec![Action::Abandon] } else { vec![] };
                actions.extend(self.check(Look { version, ordered: true }));
                Ok(actions)
            }
            (UpdateOrder::Check, Phase::Fetching | Phase::Verifying)
                if version.as_ref().is_some_and(|version| version != self.target_version()) =>
            {
                Err(Denied::Installing(self.target_version().into()))
            }
            (UpdateOrder::Check, Phase::Fetching | Phase::Verifying) => Ok(vec![]),
            (UpdateOrder::Apply, Phase::Applying) => Ok(vec![]),
            (UpdateOrder::Check, Phase::Applying)
            | (UpdateOrder::Check | UpdateOrder::Apply, Phase::RollingBack) => Err(Denied::Rebooting),
            (UpdateOrder::Check | UpdateOrder::Apply, Phase::Trial) => Err(Denied::OnTrial),
            (UpdateOrder::Apply, Phase::Ready | Phase::Checking)
                if self.sealed
                    && version.as_ref().is_some_and(|version| version != self.target_version()) =>
            {
                Err(Denied::Another(self.target_version().into()))
            }
            (UpdateOrder::Apply, Phase::Ready) => Ok(self.apply()),
            (UpdateOrder::Apply, Phase::Checking) if self.sealed && !self.look.ordered => {
                let mut actions = vec![Action::Abandon];
                actions.extend(self.apply());
                Ok(actions)
            }
            (UpdateOrder::Apply, Phase::Idle) => Err(Denied::NotReady("nothing newer was found")),
            (UpdateOrder::Apply, Phase::Checking) => {
                Err(Denied::NotReady("a check for releases is in progress"))
            }
            (UpdateOrder::Apply, Phase::Fetching) => Err(Denied::NotReady("it is being downloaded")),
            (UpdateOrder::Apply, Phase::Verifying) => Err(Denied::NotReady("it is being verified")),
        }
    }

    /// To where nothing goes on: with what is ready, or without anything.
    fn rest(&mut self) {
        self.phase = if self.sealed { Phase::Ready } else { Phase::Idle };
        self.target = self.target.take().filter(|_| self.sealed);
    }

    fn check(&mut self, look: Look) -> Vec<Action> {
        (self.phase, self.look) = (Phase::Checking, look.clone());
        vec![Action::Check(look)]
    }

    /// Remembered first: whatever boots next, it is known what it was to be.
    fn apply(&mut self) -> Vec<Action> {
        self.phase = Phase::Applying;
        self.memory.installed = self.target.as_ref().map(|target| Installed {
            release: target.release.clone(),
            root_hash: target.root_hash.clone(),
            boot_id: self.boot_id.clone(),
            sick: vec![],
            unready: vec![],
        });
        vec![Action::Remember, Action::Arm]
    }

    fn checked(&mut self, found: Result<Found, String>, now: Duration) -> Vec<Action> {
        self.rest();
        let Found { newest, passed_over, running, server } = match found {
            Ok(found) => found,
            Err(why) => {
                self.failed(why, now);
                return vec![];
            }
        };
        self.note_server(server, now);
        (self.failures, self.checked, self.due) = (0, Some(now), now + self.every);
        self.newest = newest.as_ref().map(|newest| newest.release.clone());
        self.why = passed_over;
        let known = self.memory.floor;
        self.memory.floor = known.max(running.unwrap_or(0));
        // What is ready gives way to what is newer, or to what somebody names.
        let replaces = |newest: &Release| match &self.target {
            Some(ready) if self.look.version.is_some() => ready.release != *newest,
            Some(ready) => ready.release.sequence < newest.sequence,
            None => true,
        };
        let wanted = newest.filter(|newest| self.why.is_none() && replaces(&newest.release));
        let Some(candidate) = wanted else {
            return if known == self.memory.floor { vec![] } else { vec![Action::Remember] };
        };
        (self.phase, self.sealed, self.target) = (Phase::Fetching, false, Some(candidate.clone()));
        // The standby slot is about to be overwritten.
        self.memory.installed = None;
        if candidate.release.sequence > self.memory.clock_sequence {
            (self.memory.clock, self.memory.clock_sequence) =
                (candidate.published, candidate.release.sequence);
        }
        let text = format!("fetching release {}", candidate.release.version);
        vec![Action::Remember, Action::Tell(text), Action::Install(candidate)]
    }

    /// Also for a check that failed as a whole.
    pub fn note_server(&mut self, answer: Option<Result<(), String>>, now: Duration) {
        let was_lasting = self.server.as_ref().is_some_and(|server| server.lasting);
        let fails = matches!(answer, Some(Err(_)));
        self.server_fails_since = self.server_fails_since.or(Some(now)).filter(|_| fails);
        let lasting = self
            .server_fails_since
            .is_some_and(|since| was_lasting || self.look.ordered || now >= since + LASTING);
        self.server = answer.map(|answer| ServerStatus { error: answer.err(), lasting });
    }

    pub fn server(&self) -> Option<&ServerStatus> {
        self.server.as_ref()
    }

    fn good(&mut self) -> Vec<Action> {
        self.phase = Phase::Idle;
        let Some(installed) = self.memory.installed.take() else { return vec![] };
        self.memory.floor = self.memory.floor.max(installed.release.sequence);
        let text = format!("release {} is good", installed.release.version);
        self.memory.confirmed = Some(installed);
        vec![Action::Remember, Action::Tell(text)]
    }

    /// The next try comes later and later.
    fn failed(&mut self, why: String, now: Duration) {
        self.due = now + orama_failure::pause(FIRST_PAUSE, self.every, self.failures);
        self.failures = self.failures.saturating_add(1);
        self.why = Some(why);
    }

    fn target_version(&self) -> &str {
        self.target.as_ref().map_or("", |target| &target.release.version)
    }

    pub fn state(&self) -> UpdateState {
        match self.phase {
            // A gateway reboots whoever is ready.
            Phase::Idle | Phase::Ready if self.memory.paused => UpdateState::Paused,
            Phase::Idle | Phase::RollingBack => UpdateState::Idle,
            // Whoever ordered the look wants what it finds, not what was ready before.
            Phase::Checking if self.sealed && !self.look.ordered => UpdateState::Ready,
            Phase::Checking => UpdateState::Checking,
            Phase::Fetching => UpdateState::Fetching,
            Phase::Verifying => UpdateState::Verifying,
            Phase::Ready | Phase::Applying => UpdateState::Ready,
            Phase::Trial => UpdateState::Trial,
        }
    }

    pub fn target(&self) -> Option<&Release> {
        let trial = self.memory.installed.as_ref().map(|installed| &installed.release);
        self.target.as_ref().map(|target| &target.release).or(trial)
    }

    pub fn newest(&self) -> Option<&Release> {
        self.newest.as_ref()
    }

    pub fn why(&self) -> Option<&str> {
        self.why.as_deref()
    }

    pub fn checked_at(&self) -> Option<Duration> {
        self.checked
    }
}

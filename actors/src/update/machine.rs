//! The update state machine. It reads no clock and opens no file. What must survive a reboot is in
//! [`UpdateRecord`], which the actor stores on each [`Action::Remember`].

use std::time::Duration;

use orama_protocol::update::{FailedBoot, Release, RolledBack, ServerStatus, UpdateOrder, UpdateState};
use orama_release::DEFAULT_CHANNEL;

use super::memory::{Installed, UpdateRecord};

mod rollback;

pub use rollback::Excused;

/// The delay before a retry after the first failure. It doubles with each further failure, up to the normal
/// interval between checks.
pub const FIRST_PAUSE: Duration = Duration::from_secs(60);
/// The interval between checks while a service is unhealthy, since a newer release may fix it.
const UNHEALTHY_EVERY: Duration = Duration::from_secs(300);
/// How long the update server must fail before its outage is reported as lasting.
const LASTING_OUTAGE: Duration = Duration::from_secs(1800);
/// How many failed releases are remembered. An older one is either below [`UpdateRecord::floor`] by then,
/// or may be tried again.
const GIVEN_UP_MAX: usize = 8;

/// ```text
///  Idle ─timer or command─► Checking ─newer release─► Fetching ─► Verifying ─► Ready ─apply─► Applying
///   ▲ ▲                        │ nothing new             │            │                          │
///   │ └────────────────────────┴───failed or paused──────┴────────────┘                          │ reboot
///   └─────────── trial passed, or the old release boots again and records the failure ──────── Trial
/// ```
/// Checks continue in `Ready`. A ready release has no boot entry until the apply command, so until then
/// every reboot or power cut boots the running release again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Idle,
    Checking,
    Fetching,
    Verifying,
    Ready,
    /// The new release's boot entry is being written, and then the node reboots.
    Applying,
    Trial,
    /// The other slot is being verified and made the boot default, and then the node reboots.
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

/// The running release and its boot state at the time when the volume is unlocked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Running {
    pub version: String,
    pub root_hash: String,
    pub boot_id: String,
    /// Whether the running release's boot entry still has a boot counter.
    pub on_trial: bool,
    /// The recorded boots of the release in the standby slot, and how each ended.
    pub standby_boots: Vec<FailedBoot>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    Tick,
    /// A check for releases has finished.
    Checked(Result<Found, String>),
    /// The whole release is written to the standby slot, and the read-back has begun.
    Written,
    /// The release in the standby slot has been verified, or the installation has failed.
    Sealed(Result<(), String>),
    /// The new release's boot entry has been written, or writing it has failed.
    Armed(Result<(), String>),
    /// The running release has passed its trial.
    Good,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found {
    pub newest: Option<Candidate>,
    /// Why `newest` will not be installed. `None` if nothing speaks against it.
    pub passed_over: Option<String>,
    /// The running release's sequence number, if this check looked it up and found it in a signed manifest.
    pub running: Option<u64>,
    /// Whether the update server worked, regardless of what peers offer. `None` if no server is configured.
    pub server: Option<Result<(), String>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Store [`UpdateRecord`] on disk before any later action is carried out.
    Remember,
    /// Ask the peers and the update server for releases, then send [`Event::Checked`].
    Check(CheckRequest),
    /// Download the release into the standby slot, and send [`Event::Written`] and [`Event::Sealed`].
    Install(Candidate),
    /// Create the boot entry for the ready release, then send [`Event::Armed`].
    Arm,
    /// Cancel the running check or download. The pieces that were already downloaded are kept.
    Abandon,
    Reboot(String),
    /// Write a line to the console and the log.
    Tell(String),
    Alarm(String),
}

/// The parameters of one check for releases.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckRequest {
    /// Accept only this version. `None` asks for the newest release.
    pub version: Option<String>,
    /// Whether a command requested the check. A requested check ignores the minimum age of releases.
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
    pub memory: UpdateRecord,
    phase: Phase,
    /// Whether `target` is completely written to the standby slot and verified.
    sealed: bool,
    /// The parameters of the current check, or of the last one.
    look: CheckRequest,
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
    /// The services that were already unhealthy before the release from which this node rolled back.
    sick_before_rollback: Vec<String>,
}

impl Machine {
    /// Creates the machine after the volume is unlocked, and works out how the last update or rollback ended.
    /// `every` is the interval between checks for releases.
    pub fn open(
        memory: UpdateRecord,
        running: Running,
        every: Duration,
        now: Duration,
    ) -> (Self, Vec<Action>) {
        let mut machine = Self {
            memory,
            phase: Phase::Idle,
            sealed: false,
            look: CheckRequest::default(),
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

    /// Schedules the next check for `latest`, unless one is due earlier.
    pub fn schedule_check_by(&mut self, latest: Duration) {
        self.due = self.due.min(latest);
    }

    /// Brings the next check forward, unless failures have postponed it.
    pub fn hurry(&mut self) {
        if let Some(checked) = self.checked.filter(|_| self.failures == 0) {
            self.schedule_check_by(checked + UNHEALTHY_EVERY);
        }
    }

    /// Switches to `channel` at the start of a check. Each channel has its own sequence numbers, so a switch
    /// resets those that were remembered, and discards a ready release of the old channel.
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
            return if running.on_trial { vec![told] } else { self.confirm_release() };
        }
        if installed.boot_id == running.boot_id {
            // The node has not rebooted: only this actor restarted while the release was being applied. If no
            // reboot follows, the next check finds the release again.
            return vec![];
        }
        self.memory.installed = None;
        if running.standby_boots.is_empty() || self.is_rolled_back_by_owner(&release.version) {
            // The release is not to blame: either the power failed before its boot entry was written, and it
            // will be installed again, or the owner rolled it back.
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
                self.check(CheckRequest::default())
            }
            (Event::Checked(found), Phase::Checking) => self.checked(found, now),
            (Event::Written, Phase::Fetching) => {
                self.phase = Phase::Verifying;
                vec![]
            }
            // `Sealed` can overtake `Written`, so it is accepted in `Fetching` too.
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
                // Report no completed check, so that a client which requested one waits for the next.
                self.checked = None;
                self.failed(why, now);
                vec![Action::Remember, Action::Tell(text)]
            }
            (Event::Good, Phase::Trial) => self.confirm_release(),
            // The trial passed during a rollback. Record that, since the rollback may still be refused.
            (Event::Good, Phase::RollingBack) => {
                let actions = self.confirm_release();
                self.phase = Phase::RollingBack;
                actions
            }
            // Ignore late results of cancelled jobs, and ticks when no check can start.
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

    /// Handles a command from an operator or the gateway. Repeating a command in progress has no effect.
    pub fn order(&mut self, order: UpdateOrder, version: Option<String>) -> Result<Vec<Action>, Denied> {
        let phase = self.phase;
        match (order, phase) {
            (UpdateOrder::Pause, _) => {
                let was = std::mem::replace(&mut self.memory.paused, true);
                let mut actions = if was { vec![] } else { vec![Action::Remember] };
                if matches!(phase, Phase::Checking | Phase::Fetching) {
                    self.return_to_idle();
                    actions.push(Action::Abandon);
                }
                Ok(actions)
            }
            (UpdateOrder::Resume, _) => {
                let was = std::mem::replace(&mut self.memory.paused, false);
                let mut actions = if was { vec![Action::Remember] } else { vec![] };
                if matches!(phase, Phase::Idle | Phase::Ready) {
                    actions.extend(self.check(CheckRequest::default()));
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
                // A running check that is periodic, or for another version, does not satisfy this command, so
                // it is cancelled and replaced.
                let mut actions = if phase == Phase::Checking { vec![Action::Abandon] } else { vec![] };
                actions.extend(self.check(CheckRequest { version, ordered: true }));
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

    /// Returns to `Ready` if the standby slot holds a verified release, and otherwise to `Idle`.
    fn return_to_idle(&mut self) {
        self.phase = if self.sealed { Phase::Ready } else { Phase::Idle };
        self.target = self.target.take().filter(|_| self.sealed);
    }

    fn check(&mut self, look: CheckRequest) -> Vec<Action> {
        (self.phase, self.look) = (Phase::Checking, look.clone());
        vec![Action::Check(look)]
    }

    /// Starts applying the ready release. It is recorded before its boot entry is written, so that whichever
    /// release boots next can tell whether the update succeeded.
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
        self.return_to_idle();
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
        // A ready release is replaced only by a newer one, or by a version that an operator named.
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

    /// Records whether the update server worked. The actor also calls this when the whole check has failed.
    pub fn note_server(&mut self, answer: Option<Result<(), String>>, now: Duration) {
        let was_lasting = self.server.as_ref().is_some_and(|server| server.lasting);
        let fails = matches!(answer, Some(Err(_)));
        self.server_fails_since = self.server_fails_since.or(Some(now)).filter(|_| fails);
        let lasting = self
            .server_fails_since
            .is_some_and(|since| was_lasting || self.look.ordered || now >= since + LASTING_OUTAGE);
        self.server = answer.map(|answer| ServerStatus { error: answer.err(), lasting });
    }

    pub fn server(&self) -> Option<&ServerStatus> {
        self.server.as_ref()
    }

    fn confirm_release(&mut self) -> Vec<Action> {
        self.phase = Phase::Idle;
        let Some(installed) = self.memory.installed.take() else { return vec![] };
        self.memory.floor = self.memory.floor.max(installed.release.sequence);
        let text = format!("release {} is good", installed.release.version);
        self.memory.confirmed = Some(installed);
        vec![Action::Remember, Action::Tell(text)]
    }

    /// Records a failure and schedules the next check with exponential back-off.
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
            // A paused node reports a waiting release as `Paused`, because the gateway reboots nodes that are
            // ready. Once the release is being applied, the node reports `Ready` even if it is paused.
            Phase::Idle | Phase::Ready if self.memory.paused => UpdateState::Paused,
            Phase::Idle | Phase::RollingBack => UpdateState::Idle,
            // A periodic check keeps reporting the ready release. A requested check does not, because the
            // requester wants its result and not the release that was ready before.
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

//! The state machine's part of a rollback. Before the boot entries change, the release is recorded in
//! `UpdateRecord::given_up`. After a power cut the record can therefore name a
//! rollback that did not happen, and the next boot corrects it.

use orama_protocol::update::{Release, RolledBack};

use super::{Action, Denied, Machine, Phase, Running};

/// Services that the running release need not make healthy to pass its trial.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Excused {
    pub sick: Vec<String>,
    /// The services in `sick` that must at least be running.
    pub unready: Vec<String>,
}

impl Machine {
    /// Enters `RollingBack`, in which nothing writes to the other slot. Fails if that slot has been
    /// overwritten or the node is about to reboot.
    pub fn begin_rollback(&mut self) -> Result<Vec<Action>, Denied> {
        let actions = match self.phase {
            Phase::Idle | Phase::Trial => vec![],
            // The download can be cancelled in time, since the slot is written only after it.
            Phase::Checking | Phase::Fetching if !self.sealed => vec![Action::Abandon],
            Phase::Checking | Phase::Fetching | Phase::Verifying | Phase::Ready => {
                return Err(Denied::Overwritten(self.target_version().into()));
            }
            Phase::Applying | Phase::RollingBack => return Err(Denied::Rebooting),
        };
        (self.phase, self.target) = (Phase::RollingBack, None);
        Ok(actions)
    }

    /// Records that release `from` must not be installed again. The caller has verified the other slot.
    pub fn leave(&mut self, from: &str, to: &str) -> Vec<Action> {
        let known = self.memory.installed.iter().chain(&self.memory.confirmed).map(|known| &known.release);
        let unknown = || Release { version: from.into(), sequence: 0, sha256: String::new() };
        let release = known
            .chain(&self.newest)
            .find(|release| release.version == from)
            .cloned()
            .unwrap_or_else(unknown);
        self.give_up(RolledBack { release, boots: vec![] });
        // With the floor reset, the next check looks up the sequence number of the release that then runs.
        self.memory.floor = 0;
        self.why = Some(format!("rolling back to {to}"));
        vec![Action::Remember]
    }

    /// Undoes the record of a rollback that failed and left the boot entries unchanged.
    pub fn cancel_rollback(&mut self, from: &str) -> Vec<Action> {
        let on_trial = self.memory.installed.as_ref().is_some_and(|known| known.release.version == from);
        (self.phase, self.why) = (if on_trial { Phase::Trial } else { Phase::Idle }, None);
        if self.forget_rollback(from) { vec![Action::Remember] } else { vec![] }
    }

    /// Detects after a boot that a requested rollback did not take effect, or that the node no longer runs
    /// the release which it had confirmed.
    pub(super) fn settle_rollback(&mut self, running: &Running) -> Vec<Action> {
        let version = &running.version;
        if self.forget_rollback(version) {
            let text = format!(
                "release {version} runs again: its rollback was interrupted, or the previous release did not boot; \
                 repeat `orama node rollback`"
            );
            return vec![Action::Remember, Action::Alarm(text)];
        }
        let is_new = self.memory.installed.as_ref().is_some_and(|new| new.root_hash == running.root_hash);
        let Some(left) =
            self.memory.confirmed.take_if(|known| !is_new && known.root_hash != running.root_hash)
        else {
            return vec![];
        };
        (self.memory.floor, self.sick_before_rollback) = (0, left.sick);
        let left = left.release.version;
        if self.is_rolled_back_by_owner(&left) {
            return vec![Action::Remember];
        }
        let text = format!(
            "the slot of release {left} is damaged, so {version} runs until {left} is installed again; check the disk"
        );
        vec![Action::Remember, Action::Alarm(text)]
    }

    pub(super) fn is_rolled_back_by_owner(&self, version: &str) -> bool {
        self.memory.given_up.iter().any(|back| back.is_by_owner() && back.release.version == version)
    }

    fn forget_rollback(&mut self, version: &str) -> bool {
        let was = self.is_rolled_back_by_owner(version);
        self.memory.given_up.retain(|back| !back.is_by_owner() || back.release.version != version);
        was
    }

    pub fn excused(&self, root_hash: &str) -> Excused {
        let mut known = self.memory.installed.iter().chain(&self.memory.confirmed);
        match known.find(|known| known.root_hash == root_hash) {
            Some(known) => Excused { sick: known.sick.clone(), unready: known.unready.clone() },
            None => Excused { sick: self.sick_before_rollback.clone(), unready: vec![] },
        }
    }

    /// Stops excusing the services that have become healthy, so that their later failures count against the
    /// running release.
    pub fn recovered(&mut self, is_recovered: impl Fn(&str) -> bool) -> Vec<Action> {
        let Some(confirmed) = &mut self.memory.confirmed else { return vec![] };
        let before = confirmed.sick.len();
        confirmed.sick.retain(|service| !is_recovered(service));
        if confirmed.sick.len() == before { vec![] } else { vec![Action::Remember] }
    }
}

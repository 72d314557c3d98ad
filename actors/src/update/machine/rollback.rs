//! The machine's part of a rollback. The release is recorded as given up before the boot entries change, in the list that
//! older agents read too. So the record can be ahead of the disk after a power cut, and the next boot corrects it.

use orama_protocol::update::{Release, RolledBack};

use super::{Action, Denied, Machine, Phase, Running};

/// Services that the running release need not make healthy to pass its trial.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Excused {
    pub sick: Vec<String>,
    /// Those of them that must at least run.
    pub unready: Vec<String>,
}

impl Machine {
    /// From here on nothing writes to the other slot.
    pub fn begin_rollback(&mut self) -> Result<Vec<Action>, Denied> {
        let actions = match self.phase {
            Phase::Idle | Phase::Trial => vec![],
            // The slot is written only after the download.
            Phase::Checking | Phase::Fetching if !self.sealed => vec![Action::Abandon],
            Phase::Checking | Phase::Fetching | Phase::Verifying | Phase::Ready => {
                return Err(Denied::Overwritten(self.target_version().into()));
            }
            Phase::Applying | Phase::RollingBack => return Err(Denied::Rebooting),
        };
        (self.phase, self.target) = (Phase::RollingBack, None);
        Ok(actions)
    }

    /// The other slot is complete: release `from` is not to be installed again.
    pub fn leave(&mut self, from: &str, to: &str) -> Vec<Action> {
        let known = self.memory.installed.iter().chain(&self.memory.confirmed).map(|known| &known.release);
        // Older agents compare manifests, and a renewed release has two.
        let mut releases: Vec<Release> =
            known.chain(&self.newest).filter(|release| release.version == from).cloned().collect();
        if releases.is_empty() {
            releases.push(Release { version: from.into(), sequence: 0, sha256: String::new() });
        }
        for release in releases {
            self.give_up(RolledBack { release, boots: vec![] });
        }
        // The next check learns the sequence number of whatever runs.
        self.memory.floor = 0;
        self.why = Some(format!("rolling back to {to}"));
        vec![Action::Remember]
    }

    /// The boot entries are as they were.
    pub fn cancel_rollback(&mut self, from: &str) -> Vec<Action> {
        let on_trial = self.memory.installed.as_ref().is_some_and(|known| known.release.version == from);
        (self.phase, self.why) = (if on_trial { Phase::Trial } else { Phase::Idle }, None);
        if self.forget_rollback(from) { vec![Action::Remember] } else { vec![] }
    }

    /// Finds out whether the node has left the release that it had confirmed, or has failed to.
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

    /// From now on the running release answers for these services too.
    pub fn recovered(&mut self, is_recovered: impl Fn(&str) -> bool) -> Vec<Action> {
        let Some(confirmed) = &mut self.memory.confirmed else { return vec![] };
        let before = confirmed.sick.len();
        confirmed.sick.retain(|service| !is_recovered(service));
        if confirmed.sick.len() == before { vec![] } else { vec![Action::Remember] }
    }
}

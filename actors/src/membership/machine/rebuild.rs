//! Carries out the owner's statement `rebuild`. A voter that has lost its log could help elect a leader that
//! lacks acknowledged writes, so the node leaves its group first, and returns as a non-voter.

use orama_protocol::alarms::AlarmPrefix;
use orama_protocol::replicas::{NoRebuild, Verdict};

use super::{Action, Halt, Step};
use crate::service::replicas::Rebuilding;
use crate::shared::facts::ledger::Accepted;

impl Step<'_> {
    pub(super) fn begin_rebuild(&mut self) -> Result<(), Halt> {
        let view = self.view;
        let pending = view.rebuild.as_ref().filter(|it| !it.done && it.body.service == view.service);
        let Some(&Accepted { sequence, ref body, .. }) = pending else { return Ok(()) };
        if body.node != view.own || !view.has_replica() || self.record()?.rebuilt == sequence {
            self.actions.push(Action::MarkRebuildDone(sequence));
            return Ok(());
        }
        if view.is_rebuilding() {
            return Ok(());
        }
        if view.unix_seconds >= body.begin_before {
            self.refuse_rebuild(sequence, "the statement has expired");
            return Ok(());
        }
        let poll = self.replies.poll_all()?;
        if self.follow_epoch(poll)?.is_some() {
            return Ok(());
        }
        match poll.group.may_rebuild(&view.own, body.trust_leader) {
            Ok(()) => {
                // Store the record before leaving the group, or a crash would keep the node out for ever.
                let mut record = self.record()?.clone();
                record.rebuilding = Some(Rebuilding { sequence, trust_leader: body.trust_leader });
                self.actions.extend([Action::Alarm(AlarmPrefix::REBUILD, None), Action::Store(record)]);
            }
            // An election or a comparison is under way, so try again in the next round.
            Err(NoRebuild::NoLeader | NoRebuild::NotCompared) => {}
            Err(why) => self.refuse_rebuild(sequence, &why.to_string()),
        }
        Ok(())
    }

    pub(super) fn continue_rebuild(&mut self) -> Result<(), Halt> {
        let (view, own, name) = (self.view, &self.view.own, &self.view.service);
        if !view.has_replica() {
            return Ok(());
        }
        let mut record = self.record()?.clone();
        let Some(Rebuilding { sequence, trust_leader }) = record.rebuilding.take() else { return Ok(()) };
        let poll = self.replies.poll_all()?;
        if self.follow_epoch(poll)?.is_some() {
            return Ok(());
        }
        let Some(leader) = poll.group.leader() else { return Ok(()) };
        let is_voter = poll.group.voters().contains(own);
        let is_bad = matches!(poll.group.verdict(leader), Some(Verdict::Damaged(_) | Verdict::Diverged));
        let refusal = match poll.group.may_rebuild(own, trust_leader) {
            Err(NoRebuild::NotCompared) if is_voter => return Ok(()),
            Err(why) if is_voter => Some(why),
            Ok(()) | Err(_) => (is_bad && leader != own).then(|| NoRebuild::BadLeader(leader.clone())),
        };
        if let Some(why) = refusal {
            self.refuse_rebuild(sequence, &why.to_string());
            if is_voter {
                self.actions.push(Action::Store(record));
                return Ok(());
            }
        } else if let Err(why) = self.replies.remove(own, leader)? {
            self.log(format!("cannot leave {name} for its rebuild yet: {why}"));
            return Ok(());
        } else if leader == own {
            // This node was the leader. The next round checks the new leader's copy before using it.
            return Ok(());
        } else {
            self.actions.push(Action::Warn(format!("rebuilding {name} from {leader}")));
            record.rebuilt = sequence;
            record.forked |= poll.is_forked(own);
        }
        self.actions.extend([Action::MarkJoining(view.rejoins_as), Action::Store(record)]);
        self.apply_record();
        Ok(())
    }

    fn refuse_rebuild(&mut self, sequence: u64, why: &str) {
        let text = format!("cannot rebuild {}: {why}; see `orama cluster compare`", self.view.service);
        self.actions.extend([Action::Event(AlarmPrefix::REBUILD, text), Action::MarkRebuildDone(sequence)]);
    }
}

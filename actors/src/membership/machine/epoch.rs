//! Decides when a replica enters another epoch, which replaces its data. Another node's report is only a
//! hint: the owner must have signed that epoch, or this node's own log must show that quorum cannot return.
//! A node that is joining has no log to rely on, and follows the majority.

use std::collections::BTreeSet;
use std::time::Duration;

use orama_protocol::alarms::AlarmPrefix;
use orama_protocol::quorum::Quorum;
use orama_protocol::replicas::{Epoch, NoRecovery, Recovery, ReplicaState};

use super::{Action, Halt, Step, View};
use crate::membership::poll::Poll;
use crate::service::replicas::Record;
use crate::shared::facts::ledger::Accepted;

/// A signed recovery that has not begun after this long is dropped.
const RECOVERY_EXPIRES: Duration = Duration::from_secs(24 * 3600);

impl View {
    /// Returns whether a signed epoch is too old to begin. Its number is the Unix time at which it was
    /// planned.
    pub(super) fn is_expired(&self, epoch: &Epoch) -> bool {
        self.unix_seconds.saturating_sub(epoch.number) > RECOVERY_EXPIRES.as_secs()
    }

    /// Returns the owner's latest recovery, if it starts this epoch.
    fn signed(&self, epoch: &Epoch) -> Option<&Accepted<Recovery>> {
        self.recovery.as_ref().filter(|it| it.body.restart.get(&self.service) == Some(epoch))
    }

    /// Returns whether so many voters have been removed from the cluster that this replica can never have a
    /// leader.
    fn is_stranded(&self, state: &ReplicaState, epoch: Option<&Epoch>) -> bool {
        let stays = |node_id: &str| !self.is_gone(node_id);
        match epoch {
            _ if !state.voters.is_empty() => !Quorum::new(&state.voters, stays).has_quorum(),
            Some(epoch) => !stays(&epoch.source) || !Quorum::new(&epoch.voters, stays).has_quorum(),
            None => false,
        }
    }
}

impl Step<'_> {
    /// Enters the latest epoch that others report and that this node can verify. Returns the new record.
    pub(super) fn follow_epoch(&mut self, poll: &Poll) -> Result<Option<Record>, Halt> {
        let (view, reported) = (self.view, poll.later_epochs());
        // Only the owner may discard one side of a fork. A forked replica therefore follows only a signed
        // statement that removes either no node or this node.
        let is_forked = view.is_forked() || poll.is_forked(&view.own);
        let is_choice =
            |it: &Accepted<Recovery>| it.body.remove.is_empty() || it.body.remove.contains_key(&view.own);
        let is_allowed = |epoch: &&Epoch| !is_forked || view.signed(epoch).is_some_and(is_choice);
        for epoch in reported.iter().map(|(_, epoch)| *epoch).filter(is_allowed) {
            let is_agreed = view.seat.is_joining
                && self.replies.poll_all()?.agrees_on(epoch, &view.others, view.signed(epoch).is_some());
            if is_agreed || self.may_follow(poll, epoch) {
                return self.enter(epoch).map(Some);
            }
        }
        // Raise an alarm for an unverified epoch if this node has no leader, or if the epoch is signed:
        // others then run it while this node keeps its leader, so the group has two leaders.
        let matters = |(_, epoch): &&(_, &Epoch)| self.has_lost_leader() || view.signed(epoch).is_some();
        let doubt = reported.iter().find(matters).map(|(node_id, _)| {
            format!(
                "cannot verify the recovery of {} that {node_id} reports; see docs/runbooks/quorum-lost.md",
                view.service
            )
        });
        self.alarm(AlarmPrefix::EPOCH, doubt);
        Ok(None)
    }

    fn may_follow(&self, poll: &Poll, epoch: &Epoch) -> bool {
        let (view, own) = (self.view, &self.view.own);
        let state = poll.group.state(own).filter(|state| state.epoch == poll.group.epoch_number());
        // A statement that the voters refused keeps its valid signature. Limit when it applies, so that a
        // false report cannot revive it at any later time.
        let is_in_force = |it: &Accepted<Recovery>| match (it.done, view.is_expired(epoch)) {
            _ if !epoch.has(own) && !it.body.remove.contains_key(own) => false,
            (false, false) => true,
            (false, true) | (true, false) => self.has_lost_leader(),
            (true, true) => false,
        };
        view.signed(epoch).is_some_and(is_in_force)
            || epoch.has(own) && state.is_some_and(|state| view.is_stranded(state, poll.group.epoch.as_ref()))
    }

    pub(super) fn enter(&mut self, epoch: &Epoch) -> Result<Record, Halt> {
        let (View { service, own, seat, .. }, before) = (self.view, self.record()?);
        // A node that enrolled after the recovery is not in the epoch either, but it was not removed.
        let is_removed = before.removed || !epoch.has(own) && seat.has_joined;
        if !is_removed && epoch.source != *own && seat.has_joined {
            self.actions.push(Action::MarkJoining(self.view.rejoins_as));
        }
        let record = Record::entering(service, epoch.clone(), is_removed);
        let text = format!("{service} enters epoch {}, with the data of {}", epoch.number, epoch.source);
        self.actions.extend([Action::Warn(text), Action::Store(record.clone())]);
        self.apply_record();
        [AlarmPrefix::QUORUM, AlarmPrefix::EPOCH].into_iter().for_each(|kind| self.alarm(kind, None));
        // Only the source node raises the alarm about the recovery. A new node that has since been given the
        // source's id is still joining and has no earlier epoch, so it stays quiet. A replica that was being
        // promoted is joining too, but its log names voters.
        let has_log = self.state.replica.own.as_ref().is_some_and(|state| !state.voters.is_empty());
        if epoch.source == *own && (!seat.is_joining || before.epoch.is_some() || has_log) {
            self.report_recovery(&epoch.voters);
        }
        Ok(record)
    }

    /// Returns whether this replica has no leader, and its own state shows that removals have made quorum
    /// impossible.
    pub(super) fn has_lost_quorum(&self) -> Result<bool, Halt> {
        let (own, epoch) = (self.state.replica.own.as_ref(), self.record()?.epoch.as_ref());
        Ok(self.has_lost_leader() && own.is_some_and(|state| self.view.is_stranded(state, epoch)))
    }

    /// Recovers a group that has lost quorum through removals. No statement names the survivors, so every
    /// remaining member must answer and be able to follow. All of them then choose the same epoch.
    pub(super) fn recover_from_removals(&mut self, poll: &Poll) -> Result<(), Halt> {
        let (view, recovery) = (self.view, poll.group.recovery(&BTreeSet::new(), 0));
        self.state.replica.lacks_epochs = matches!(recovery, Err(NoRecovery::Unsupported(_)));
        let Ok(epoch) = recovery else {
            self.alarm(AlarmPrefix::QUORUM, None);
            return Ok(());
        };
        if view.is_forked() || poll.fork().is_some() {
            return Ok(());
        }
        let is_choice = |epoch: &Epoch| view.signed(epoch).is_some_and(|it| it.body.remove.is_empty());
        if poll.group.epoch.as_ref().is_some_and(is_choice) && poll.group.lacks_last_source(&epoch.source) {
            let text = format!(
                "{} has lost the chosen side of its fork before it was copied; run `orama cluster recover`",
                view.service
            );
            self.alarm(AlarmPrefix::QUORUM, Some(text));
            return Ok(());
        }
        let doubts =
            |(_, state): &(_, &ReplicaState)| !state.voters.is_empty() && !view.is_stranded(state, None);
        let doubter = poll.group.running().find(doubts).map(|(node_id, _)| node_id);
        let Some(awaited) = poll.absent_member([&epoch.source, &view.own]).or(doubter) else {
            return self.enter(&epoch).map(drop);
        };
        let text = format!(
            "{} has lost quorum permanently, and its recovery waits for {awaited}; \
             start or remove that node, or run `orama cluster recover`",
            view.service
        );
        self.alarm(AlarmPrefix::QUORUM, Some(text));
        Ok(())
    }

    /// Undoes a recorded removal that the owner did not sign. Release 0.3 recorded one when any peer reported
    /// it, and kept the data. Restarting the service is safe even if the node really was removed, since it
    /// has no certificate for the new epoch.
    pub(super) fn undo_unsigned_removal(&mut self) -> Result<(), Halt> {
        let view = self.view;
        if !view.has_replica() {
            return Ok(());
        }
        let record = self.record()?;
        if record.removed && record.epoch.as_ref().is_none_or(|epoch| view.signed(epoch).is_none()) {
            let text = format!(
                "starting {} again: the owner has not signed this node's removal from it",
                view.service
            );
            self.actions.extend([Action::Warn(text), Action::RestoreRecord]);
            self.apply_record();
        }
        Ok(())
    }
}

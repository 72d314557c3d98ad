//! When a replica enters another epoch, which discards its data. Another node's report is only a hint: the owner must have
//! signed that epoch, or this node's own log must show that quorum cannot return. A node that is joining has no data to
//! rely on, and goes with the majority.

use std::collections::BTreeSet;

use orama_protocol::quorum::Quorum;
use orama_protocol::replicas::{Epoch, NoRecovery, Recovery, ReplicaState};

use super::owner::is_expired;
use super::poll::Poll;
use super::{EVENT_ALARM, OwnReplica, Record, Restart};
use crate::describe;
use crate::facts::Departure;
use crate::statements::Accepted;

impl OwnReplica {
    /// The owner's latest recovery, if it starts this epoch.
    fn signed(&self, epoch: &Epoch) -> Option<Accepted<Recovery>> {
        self.facts
            .statements()
            .latest::<Recovery>()
            .filter(|it| it.body.restart.get(self.name()) == Some(epoch))
    }

    /// Whether so many voters have been removed from the cluster that this replica can never have a leader again.
    fn is_stranded(&self, state: &ReplicaState, epoch: Option<&Epoch>) -> bool {
        let departed = self.facts.node().departed;
        let stays = |node_id: &str| departed.get(node_id) != Some(&Departure::Gone);
        match epoch {
            _ if !state.voters.is_empty() => !Quorum::new(&state.voters, stays).has_quorum(),
            Some(epoch) => !stays(&epoch.source) || !Quorum::new(&epoch.voters, stays).has_quorum(),
            None => false,
        }
    }

    /// Enters the latest epoch that others report and that this node can verify, and says whether there was one.
    pub(super) async fn follow(&mut self, poll: &Poll, restart: &impl Restart) -> Result<bool, String> {
        let reported = poll.later_epochs();
        let everyone = match !reported.is_empty() && self.seat().is_joining() {
            true => Some(self.peers.all().await),
            false => None,
        };
        for (_, epoch) in &reported {
            let signed = self.signed(epoch);
            let is_agreed =
                everyone.as_ref().is_some_and(|all| self.peers.agree(all, epoch, signed.is_some()));
            if is_agreed || self.may_follow(poll, epoch, signed) {
                return self.enter((*epoch).clone(), restart).await.map(|()| true);
            }
        }
        let doubt = reported.first().filter(|_| self.has_lost_leader()).map(|(node_id, _)| {
            let name = self.name();
            format!("cannot verify the recovery of {name} that {node_id} reports; see docs/runbooks/quorum-lost.md")
        });
        self.alarm("epoch", doubt);
        Ok(false)
    }

    fn may_follow(&self, poll: &Poll, epoch: &Epoch, signed: Option<Accepted<Recovery>>) -> bool {
        let own = self.peers.node_id();
        let state = poll.group.state(&own).filter(|state| state.epoch == poll.group.epoch_number());
        // A statement that the voters refused stays signed, so a false report must not revive it at any later time.
        let is_in_force = |it: Accepted<Recovery>| match (it.done, is_expired(epoch)) {
            _ if !epoch.has(&own) && !it.body.remove.contains_key(&own) => false,
            (false, false) => true,
            (false, true) | (true, false) => self.has_lost_leader(),
            (true, true) => false,
        };
        signed.is_some_and(is_in_force)
            || epoch.has(&own)
                && state.is_some_and(|state| self.is_stranded(state, poll.group.epoch.as_ref()))
    }

    pub(super) async fn enter(&mut self, epoch: Epoch, restart: &impl Restart) -> Result<(), String> {
        let (name, own, seat) = (self.name().to_owned(), self.peers.node_id(), self.seat());
        // A node that enrolls later is in no epoch either, but it has no data.
        let removed = self.record()?.removed || !epoch.has(&own) && seat.has_joined();
        if !removed && epoch.source != own && seat.has_joined() {
            self.rejoin()?;
        }
        tracing::warn!("{name} enters epoch {}, with the data of {}", epoch.number, epoch.source);
        let voters = epoch.voters.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        // Once for the cluster, and not for each node that hears of it later, or is given the source's id.
        let reports = epoch.source == own && (!seat.is_joining() || self.record()?.epoch.is_some());
        self.switch_to(&Record::entering(&name, epoch, removed), restart).await?;
        ["quorum", "epoch"].into_iter().for_each(|kind| self.alarm(kind, None));
        if reports {
            let text =
                format!("{name} lost quorum and was recovered with {voters}: its last writes may be missing");
            self.facts.set_alarm_for(&format!("recovered-{name}"), &text, EVENT_ALARM);
        }
        Ok(())
    }

    /// Whether this node has seen for itself that removals have made quorum impossible.
    pub(super) fn has_lost_quorum(&self, record: &Record) -> bool {
        let state = self.report.as_ref().and_then(|report| report.state());
        self.has_lost_leader() && state.is_some_and(|state| self.is_stranded(state, record.epoch.as_ref()))
    }

    /// Without a statement that names the survivors, every remaining member must answer, and be able to follow. Then all
    /// that do this choose alike.
    pub(super) async fn recover_from_removals(
        &mut self,
        poll: &Poll,
        restart: &impl Restart,
    ) -> Result<(), String> {
        let recovery = poll.group.recovery(&BTreeSet::new(), 0);
        self.unsupported = matches!(recovery, Err(NoRecovery::Unsupported(_)));
        let Ok(epoch) = recovery else {
            self.alarm("quorum", None);
            return Ok(());
        };
        let doubts =
            |(_, state): &(_, &ReplicaState)| !state.voters.is_empty() && !self.is_stranded(state, None);
        let doubter = poll.group.running().find(doubts).map(|(node_id, _)| node_id);
        let Some(awaited) = poll.absent_member([&epoch.source, &self.peers.node_id()]).or(doubter) else {
            return self.enter(epoch, restart).await;
        };
        let text = format!(
            "{} has lost quorum permanently, and its recovery waits for {awaited}; \
             start or remove that node, or run `orama cluster recover`",
            self.name()
        );
        self.alarm("quorum", Some(text));
        Ok(())
    }

    /// 0.3 stored a removal on any peer's word, and left the data alone. A node that really was removed then runs like
    /// one that never heard of it: it has no certificate for the new epoch.
    pub(super) async fn undo_unsigned_removal(&mut self, restart: &impl Restart) -> Result<(), String> {
        let record = self.record()?;
        if !record.removed || record.epoch.as_ref().is_some_and(|epoch| self.signed(epoch).is_some()) {
            return Ok(());
        }
        tracing::warn!(
            "starting {} again: the owner has not signed this node's removal from it",
            self.name()
        );
        self.switch_to(&Record::last_handed_over(&self.policy).map_err(|error| describe(&error))?, restart)
            .await
    }
}

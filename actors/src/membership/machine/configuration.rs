//! Changes the group's Raft configuration: removes departed nodes, which would otherwise count as down for
//! ever, and promotes this node when voters are missing. It also bootstraps a group that no node has yet.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use orama_policy::JoinAs;
use orama_protocol::peers::{LIST_INTERVAL, VOTERS};
use orama_protocol::quorum::Quorum;

use super::{Action, Halt, Peer, Step, obstacle};
use crate::shared::facts::Departure;

/// The pause between two attempts, which leaves time for an election.
const RETRY_EVERY: Duration = Duration::from_secs(15);
/// How many timeouts a node waits before it promotes itself again, if the others have since removed it.
const PROMOTION_BACKOFF: u32 = 4;
/// How long a node that the others have removed from the group waits before it rejoins. In this time a
/// membership list can arrive and tell it that it is leaving the cluster.
const DISMISSAL_ARRIVES: Duration = LIST_INTERVAL.saturating_add(RETRY_EVERY);

#[derive(Clone, Debug, Default)]
pub(super) struct Progress {
    pub review: Review,
    removal_failing_since: Option<Instant>,
    /// Since when the group has had fewer than [`VOTERS`] voters.
    vacant_since: Option<Instant>,
    /// Since when this node has been missing from the group although it did not remove itself.
    removed_since: Option<Instant>,
    promotion: Promotion,
    promoted_at: Option<Instant>,
}

/// When the configuration is reviewed next.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Review {
    #[default]
    Now,
    At(Instant),
    OnChange,
}

/// rqlite cannot promote a member in place, so a non-voter leaves the group and joins again as a voter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Promotion {
    #[default]
    None,
    /// The intent to rejoin as a voter is stored on the volume, so this node may now leave the group.
    Marked { is_retry: bool },
    /// The last attempt to leave the group failed, and may or may not have taken effect.
    Unconfirmed,
}

impl Progress {
    /// Keeps the node in its group after [`Action::MarkJoining`] has failed.
    pub fn withdraw_mark(&mut self) {
        if let Promotion::Marked { is_retry } = self.promotion {
            self.promotion = if is_retry { Promotion::Unconfirmed } else { Promotion::None };
        }
    }

    fn end_promotion(&mut self, review: Review) {
        (self.vacant_since, self.removed_since) = (None, None);
        (self.promotion, self.review) = (Promotion::None, review);
    }
}

impl Step<'_> {
    pub(super) fn configure(&mut self) -> Result<(), Halt> {
        let (view, progress) = (self.view, &mut self.state.configuration);
        if view.unassigned.contains(&view.own) {
            progress.end_promotion(Review::Now);
            return Ok(());
        }
        let is_due = match progress.review {
            Review::Now => true,
            Review::At(time) => time <= view.now,
            Review::OnChange => false,
        };
        if !is_due || view.is_alone || view.is_rebuilding() || view.is_forked() {
            return Ok(());
        }
        progress.review = Review::At(view.now + RETRY_EVERY);
        if !view.departed.is_empty() {
            if let Some(why) = self.try_removals(&view.departed)? {
                return self.recover_with_peers_file(why);
            }
            self.state.configuration.removal_failing_since = None;
        }
        let is_member = view.seat.has_joined || self.state.configuration.promotion != Promotion::None;
        if is_member && view.lists_voters {
            return self.claim_vote();
        }
        if !is_member && view.seat.is_joining {
            return self.bootstrap_if_orphaned();
        }
        // A service that has not started yet may join as a replica, and no change of the members need follow that.
        if !view.lists_voters {
            self.state.configuration.review = Review::OnChange;
        }
        Ok(())
    }

    pub(super) fn remove_all(&mut self, departed: &BTreeMap<String, Departure>) -> Result<(), Halt> {
        self.try_removals(departed)?.map_or(Ok(()), |why| Err(obstacle(why)))
    }

    /// Removes this leaving node from the group. A join that is under way must finish first, or it could make
    /// the node a voter again just before the node is erased.
    pub(super) fn remove_self(&mut self) -> Result<(), Halt> {
        let view = self.view;
        let members = self.replies.members_at(&view.own)?.as_ref().map_err(obstacle)?;
        if view.seat.is_joining && view.seat.may_be_member && !members.contains_key(&view.own) {
            return Err(obstacle("this node is still joining"));
        }
        self.remove_all(&[(view.own.clone(), Departure::Leaving)].into())
    }

    /// Removes these nodes, unless no member would remain. Stops at the first failure, and returns its error.
    fn try_removals(&mut self, departed: &BTreeMap<String, Departure>) -> Result<Option<String>, Halt> {
        let view = self.view;
        let members = self.replies.members_at(&view.own)?.as_ref().map_err(obstacle)?;
        let mut leavers = Vec::from_iter(members.keys().filter(|it| departed.contains_key(*it)).cloned());
        if leavers.len() == members.len() {
            return Ok(None);
        }
        if view.has_raft && leavers.len() > 1 {
            // Remove dead nodes first, since committing their removal may need the votes of the live ones.
            let is_alive = self.replies.listening(&leavers)?;
            leavers.sort_by_key(|node_id| (is_alive[node_id], departed[node_id] == Departure::Leaving));
        }
        for node_id in leavers {
            if let Err(why) = self.replies.remove(&node_id, &view.own)? {
                return Ok(Some(why));
            }
            self.log(format!("removed {node_id} from the members of {}", view.service));
        }
        Ok(None)
    }

    /// Recovers a service that does not support epochs. Every survivor writes the same peers file, in which
    /// the surviving voters remain voters.
    fn recover_with_peers_file(&mut self, why: String) -> Result<(), Halt> {
        let view = self.view;
        let since = *self.state.configuration.removal_failing_since.get_or_insert(view.now);
        let has_no_epoch = view.record.as_ref().is_ok_and(|record| record.epoch.is_none());
        if !(self.state.replica.lacks_epochs && has_no_epoch && view.has_passed(since, view.timeout)) {
            return Err(obstacle(why));
        }
        let voters = self.replies.voters()?.as_ref().map_err(obstacle)?;
        // If enough voters are only down, and not removed, their return restores quorum without data loss.
        if Quorum::new(voters.keys(), |node_id| !view.is_gone(node_id)).has_quorum() {
            return Err(obstacle(why));
        }
        let members = self.replies.members_at(&view.own)?.as_ref().map_err(obstacle)?;
        let mut survivors = Vec::from_iter(members.iter().filter(|(node_id, _)| !view.is_gone(node_id)));
        survivors.sort_by_key(|(node_id, _)| !voters.contains_key(*node_id));
        let peers = survivors.iter().enumerate().map(|(place, &(node_id, &address))| Peer {
            node_id: node_id.clone(),
            address,
            is_voter: place < VOTERS || view.rejoins_as == JoinAs::Voter,
        });
        self.actions.push(Action::WritePeersFile(peers.collect()));
        self.report_recovery(members.keys().filter(|node_id| !view.is_gone(node_id)));
        self.actions.push(Action::Restart);
        self.state.configuration.removal_failing_since = None;
        Ok(())
    }

    /// Returns the other nodes that run the service and are not leaving.
    fn staying(&self) -> Vec<String> {
        self.view.others.iter().filter(|other| !self.view.departed.contains_key(*other)).cloned().collect()
    }

    /// Bootstraps the group if the node that was to do so left before it did. The new first node takes over
    /// once every other node has answered with an empty member list.
    fn bootstrap_if_orphaned(&mut self) -> Result<(), Halt> {
        let view = self.view;
        if !view.is_first || view.workers.contains(&view.own) {
            return Ok(());
        }
        let mut leaving =
            view.departed.keys().filter(|it| !view.is_gone(it) && !view.unassigned.contains(*it));
        if let Some(node_id) = leaving.next() {
            return Err(obstacle(format!("{node_id} is still leaving, and may have its data")));
        }
        let listings = self.replies.members_at_each(&self.staying())?;
        if listings.iter().all(|listing| listing.as_ref().is_ok_and(BTreeMap::is_empty)) {
            self.actions.push(Action::MarkBootstrap);
            self.log(format!("bootstrapping {} on this node: no other node has its data", view.service));
            self.actions.push(Action::Restart);
        }
        Ok(())
    }

    /// Begins this node's promotion if the group has too few voters. Non-voters try in the order of their
    /// ids, one timeout apart.
    fn claim_vote(&mut self) -> Result<(), Halt> {
        let (view, staying) = (self.view, self.staying());
        let progress = &mut self.state.configuration;
        // A service that has just started lists no voters.
        let Some(voters) = self.replies.voters()?.as_ref().ok().filter(|it| !it.is_empty()) else {
            return Ok(());
        };
        if voters.len() >= VOTERS || voters.contains_key(&view.own) {
            progress.end_promotion(Review::OnChange);
            return Ok(());
        }
        let vacant_since = *progress.vacant_since.get_or_insert(view.now);
        // A departing node may not know yet that it is leaving, and the others remove it whenever it joins.
        let was_removed = progress.promotion == Promotion::None
            && !self.replies.members_at(&view.own)?.as_ref().map_err(obstacle)?.contains_key(&view.own);
        progress.removed_since = was_removed.then(|| progress.removed_since.unwrap_or(view.now));
        let may_return = |since| {
            view.has_passed(since, DISMISSAL_ARRIVES)
                && view.is_due(progress.promoted_at, view.timeout * PROMOTION_BACKOFF)
        };
        let may_join = !view.is_leaving && progress.removed_since.is_none_or(may_return);
        let ahead = staying.iter().filter(|other| **other < view.own && !voters.contains_key(*other));
        if may_join && view.has_passed(vacant_since, ahead.map(|_| view.timeout).sum()) {
            // Persist the intent to rejoin before leaving, or a crash would keep the node out for ever.
            self.actions.push(Action::MarkJoining(JoinAs::Voter));
            progress.promotion = Promotion::Marked { is_retry: progress.promotion != Promotion::None };
        }
        Ok(())
    }

    pub(super) fn promote(&mut self) -> Result<(), Halt> {
        let (view, progress) = (self.view, &mut self.state.configuration);
        let Promotion::Marked { is_retry } = progress.promotion else { return Ok(()) };
        if view.is_leaving {
            progress.promotion = Promotion::Unconfirmed;
            return Ok(());
        }
        // A retry ignores a failure. If the first removal succeeded and only its reply was lost, the service
        // is out of the group and has no leader to ask.
        if let Err(why) = self.replies.remove(&view.own, &view.own)?
            && !is_retry
        {
            progress.promotion = Promotion::Unconfirmed;
            return Err(obstacle(why));
        }
        progress.end_promotion(Review::At(view.now + RETRY_EVERY));
        progress.promoted_at = Some(view.now);
        self.log(format!("promoting {} from replica to voter", view.service));
        self.actions.push(Action::Restart);
        Ok(())
    }
}

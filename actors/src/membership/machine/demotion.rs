//! Removes a worker from the groups of services that it no longer runs. The worker removes itself while it
//! can still vote; if it does not, the other members remove it. The worker deletes its copy of the registry
//! only while a quorum of other nodes serves the registry.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use orama_protocol::peers::VOTERS;
use orama_protocol::quorum::Quorum;
use orama_protocol::replicas::Replica;

use super::{Action, Halt, State, Step, obstacle};
use crate::membership::poll::Report;
use crate::service::group::ListError;

const RETRY_EVERY: Duration = Duration::from_secs(2);
const NOBODY: &str = "no other node runs it";

/// The workers that are still members of the group, although they should have left it.
#[derive(Clone, Debug, Default)]
pub(super) struct Workers {
    first_seen: BTreeMap<String, Instant>,
    /// Whether the service failed to list its members, so that the check must be repeated.
    is_unknown: bool,
}

/// Schedules the cleanup after a demotion, which removes workers from Raft groups and deletes their secrets
/// and registries. It is due from a change of placement until it has succeeded.
pub(in crate::membership) struct RoleSchedule {
    timeout: Duration,
    has_changed: bool,
    retry_at: Option<Instant>,
    failing_since: Option<Instant>,
}

impl RoleSchedule {
    pub fn new(timeout: Duration) -> Self {
        Self { timeout, has_changed: true, retry_at: None, failing_since: None }
    }

    pub fn placement_changed(&mut self) {
        self.has_changed = true;
    }

    pub fn is_retrying(&self) -> bool {
        self.retry_at.is_some()
    }

    pub fn is_due(&self, now: Instant) -> bool {
        self.has_changed || self.retry_at.is_some_and(|time| time <= now)
    }

    /// Records the outcome of the cleanup and schedules a retry if needed. Returns the alarm's text if it
    /// has been failing for longer than the timeout.
    pub fn finish<'a>(
        &mut self,
        outcome: Result<(), String>,
        mut groups: impl Iterator<Item = &'a State>,
        now: Instant,
    ) -> Option<String> {
        let is_open = groups.any(|group| group.workers.is_unknown || !group.workers.first_seen.is_empty());
        self.has_changed = false;
        self.retry_at = (is_open || outcome.is_err()).then(|| now + RETRY_EVERY);
        self.failing_since = outcome.is_err().then(|| self.failing_since.unwrap_or(now));
        let is_late = now >= self.failing_since? + self.timeout;
        outcome.err().filter(|_| is_late).map(|why| format!("{why}; bring back the nodes that run it"))
    }
}

impl Step<'_> {
    /// Removes workers that are still members after one timeout. The wait lets a node that was off learn
    /// whether the worker has been promoted meanwhile.
    pub(super) fn remove_workers(&mut self) -> Result<(), Halt> {
        let (view, before) = (self.view, std::mem::take(&mut self.state.workers));
        if view.workers.is_empty() || view.unassigned.contains(&view.own) {
            return Ok(());
        }
        let (name, members) =
            (&view.service, self.replies.members_at(&view.own)?.clone().unwrap_or_default());
        self.state.workers.is_unknown = members.is_empty();
        for node_id in members.into_keys().filter(|node_id| view.unassigned.contains(node_id)) {
            let first_seen = before.first_seen.get(&node_id).copied().unwrap_or(view.now);
            if view.has_passed(first_seen, view.timeout) {
                self.log(match self.replies.remove(&node_id, &view.own)? {
                    Ok(()) => format!("removed the worker {node_id} from the members of {name}"),
                    Err(why) => format!("cannot remove a worker from {name}: {why}"),
                });
            }
            self.state.workers.first_seen.insert(node_id, first_seen);
        }
        Ok(())
    }

    /// Removes this worker from the group. It asks the other nodes, since a removed member may never learn of
    /// its own removal.
    pub(super) fn leave_as_worker(&mut self) -> Result<(), Halt> {
        let (view, own, name) = (self.view, &self.view.own, &self.view.service);
        let has_asked = !self.replies.removals.is_empty();
        let must_leave =
            view.workers.contains(own) && view.unassigned.contains(own) && view.seat.may_be_member;
        // If the node was promoted while its removal request was in flight, it must still record that it has
        // left the group.
        if !must_leave && !has_asked {
            return Ok(());
        }
        if !has_asked && let Some(why) = self.may_hold_fork()? {
            return Err(obstacle(format!("cannot leave {name}, which keeps running here: {why}")));
        }
        // Other duties wait for this one, so query all nodes in parallel and send the removal to only one.
        let others = self.replies.trusted()?;
        let mut listings = Vec::from_iter(others.iter().zip(self.replies.members_at_each(others)?));
        listings.rotate_left(self.state.failed_leaves.checked_rem(others.len()).unwrap_or_default());
        listings.sort_by_key(|(_, listing)| match listing {
            Ok(members) => members.is_empty(),
            Err(error) => matches!(error, ListError::Failed(_)),
        });
        let left = match listings.first() {
            None => Err(NOBODY.to_owned()),
            Some(&(other, listing)) => match listing {
                Ok(members) if members.is_empty() => Err(format!("{other} names no members")),
                Ok(members) if !members.contains_key(own) => Ok(()),
                Ok(_) => self.replies.remove(own, other)?,
                // A secret rotation has changed the password, which this worker does not get. If the other
                // node is ready, the group already runs without this one.
                Err(ListError::Unauthorized(_)) => {
                    self.replies.ready(std::slice::from_ref(other))?[0].clone()
                }
                Err(ListError::Failed(why)) => Err(why.clone()),
            },
        };
        if let Err(why) = left {
            self.state.failed_leaves = self.state.failed_leaves.wrapping_add(1);
            return Err(obstacle(format!("cannot leave {name}, which keeps running here: {why}")));
        }
        self.actions.push(Action::MarkLeft(view.rejoins_as));
        self.log(format!("left the members of {name}"));
        if !view.unassigned.contains(own) {
            // The node has been promoted meanwhile. Restart the service, which rejoins when it starts.
            self.actions.push(Action::Restart);
        }
        Ok(())
    }

    /// Returns why this replica must not leave yet. If it was off when its node was demoted, it may have
    /// writes that the others lack, and it detects that fork only after it has contacted them.
    fn may_hold_fork(&mut self) -> Result<Option<&'static str>, Halt> {
        const FORKED: &str = "it has forked; to keep its side, promote this node again";
        if self.view.is_forked() {
            return Ok(Some(FORKED));
        }
        if !self.view.has_replica() || !self.view.seat.has_joined {
            return Ok(None);
        }
        let report = match self.replies.own_report()? {
            Err(Replica::Unsupported) => return Ok(None),
            Ok(report) if report.is_forked() => return Ok(Some(FORKED)),
            Ok(report) if !report.open => return Ok(Some("it is still starting")),
            report => report.as_ref().ok(),
        };
        // Knowing the leader is not enough: a heartbeat names it before the two logs have been compared.
        if report.and_then(Report::state).is_some_and(|state| state.synced) {
            return Ok(None);
        }
        if report.and_then(Report::leader).is_none() {
            self.state.replica.leaderless_since.get_or_insert(self.view.now);
        }
        Ok((!self.has_lost_leader()).then_some("it has not caught up with a leader yet"))
    }

    /// Deletes this worker's copy of the registry once a quorum of other nodes reports ready, so that one
    /// false answer cannot delete a copy that is still needed.
    pub(super) fn delete_registry(&mut self) -> Result<(), Halt> {
        if !self.view.has_unused_registry || !self.view.workers.contains(&self.view.own) {
            return Ok(());
        }
        let answers = self.replies.ready(self.replies.trusted()?)?;
        if answers.iter().filter(|answer| answer.is_ok()).count()
            < Quorum::majority_of(answers.len().min(VOTERS))
        {
            let why = answers.iter().find_map(|answer| answer.as_ref().err()).map_or(NOBODY, String::as_str);
            return Err(obstacle(format!("cannot delete this node's registry: {why}")));
        }
        self.actions.push(Action::DeleteRegistry);
        Ok(())
    }
}

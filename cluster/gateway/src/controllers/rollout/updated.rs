//! What the current health of updated nodes means for their release: it waits for them, and fails with them. Pure.

use orama_protocol::update::Release;

use super::health::Verdict;
use super::machine::View;
use crate::registry::{Lease, Outcome};

/// When no node waits for a release any more, trouble counts against it for this long after a node's update, seconds.
const WATCH: i64 = 24 * 3600;
/// A node that failed counts as updated again when it has been healthy for this long, seconds.
const RECOVERED: i64 = 10 * 60;

impl View<'_> {
    fn verdict(&self, lease: &Lease) -> Option<Verdict> {
        self.sights
            .health
            .verdict(&lease.node_id, &lease.version)
            .filter(|_| self.nodes.contains(&lease.node_id))
    }

    /// Why no further node gets this release right now. By version, as signing a release again changes its hash.
    pub fn doubt(&self, release: &Release) -> Option<String> {
        let updated =
            |lease: &&Lease| lease.outcome == Some(Outcome::Updated) && lease.version == release.version;
        self.rollout.leases.iter().filter(updated).find_map(|lease| match self.verdict(lease)? {
            Verdict::Healthy => None,
            Verdict::Doubtful(why) | Verdict::Failed(why) => Some(format!(
                "waits until {}, which runs {}, is healthy again: it {why}",
                lease.node_id, lease.version
            )),
        })
    }

    /// How a node failed after its trial.
    pub fn failure(&self, lease: &Lease) -> Option<String> {
        match self.verdict(lease).filter(|_| lease.ended_at.is_some())? {
            Verdict::Failed(why) => Some(format!("{} passed its trial, but now {why}", lease.node_id)),
            Verdict::Healthy | Verdict::Doubtful(_) => None,
        }
    }

    /// The outcome that a finished lease should have now, if that is another one.
    pub fn revised(&self, lease: &Lease) -> Option<Outcome> {
        let (ended_at, sight) = (lease.ended_at?, self.sights.shown.get(&lease.node_id));
        match lease.outcome? {
            Outcome::Updated => {
                let left = sight.filter(|sight| sight.version != lease.version);
                let back = left.and_then(|sight| sight.update.rolled_back.as_ref());
                if back.is_some_and(|back| back.release.version == lease.version) {
                    return Some(Outcome::RolledBack);
                }
                let mut ready = self.sights.shown.values().filter_map(|sight| sight.ready());
                let matters =
                    ended_at + WATCH > self.now || ready.any(|ready| ready.version == lease.version);
                (matters && self.failure(lease).is_some()).then_some(Outcome::Lost)
            }
            Outcome::Lost | Outcome::Forgiven => {
                let is_steady =
                    sight.is_some_and(|it| it.version == lease.version && it.at - it.since >= RECOVERED);
                (is_steady && self.verdict(lease) == Some(Verdict::Healthy)).then_some(Outcome::Updated)
            }
            Outcome::RolledBack | Outcome::Stayed => None,
        }
    }

    /// Set when nodes have an update server, and none of them can get releases from it.
    pub fn server_alarm(&self) -> Option<String> {
        let shown = self.sights.shown.iter().filter(|(node_id, _)| self.nodes.contains(*node_id));
        let servers: Vec<_> =
            shown.filter_map(|(node_id, it)| Some((node_id, it.update.server.as_ref()?))).collect();
        let (node_id, lasting) = servers.iter().find(|(_, server)| server.lasting)?;
        let error =
            lasting.error.as_ref().filter(|_| servers.iter().all(|(_, server)| server.error.is_some()))?;
        Some(format!(
            "no node can get releases from the update server ({node_id}: {error}); fix the server or [update] url, \
             then run `orama node update --all --check`"
        ))
    }
}

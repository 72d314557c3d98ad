//! Heartbeats to the guardians that hold shares of the key, from which they decide whether to release a share
//! without a hold. One is sent every minute while the volume is unlocked, and an announcement before an
//! orderly reboot. This module also tracks which guardians answer.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use actix::{ActorFutureExt, AsyncContext, Context, Handler, Message, ResponseActFuture, WrapFuture};
use futures_util::future::join_all;
use orama_keyshare::collector::Failure;
use orama_keyshare::lifecycle::Guardian;
use orama_protocol::guardian::Presence;
use tokio::sync::watch;

use super::{CustodyActor, Open};

/// How long a guardian without heartbeat support is skipped. It is then tried again, as it may be upgraded.
const UNKNOWN_ROUTE_PAUSE: Duration = Duration::from_secs(3600);
/// How long an orderly reboot may take, including the firmware and a file system check.
const REBOOT_SECONDS: u64 = 1800;

/// Announces an intentional reboot to the guardians. The reply comes when all have answered or timed out.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "()")]
pub struct AnnounceReboot;

/// A guardian that has not answered for this long counts as unreachable, even if WireGuard hears its host.
const UNRESPONSIVE_AFTER: Duration = Duration::from_secs(900);

#[derive(Default)]
pub(super) struct Heartbeats {
    /// The guardians without heartbeat support, and until when each is skipped.
    unknown_route: BTreeMap<Ipv4Addr, Instant>,
    /// The guardians that do not answer, and since when. They keep getting heartbeats even if they hold no
    /// share.
    unresponsive: BTreeMap<Guardian, Instant>,
    stopped: watch::Sender<bool>,
}

impl Heartbeats {
    /// Stops heartbeats permanently, including those in flight.
    pub fn stop(&mut self) {
        self.stopped.send_replace(true);
    }

    /// Runs a heartbeat, and cancels it when [`Self::stop`] is called. A cancelled heartbeat may
    /// already have sent its request, but in a session older than any that follows, and guardians order
    /// requests by their session.
    fn unless_stopped<F: Future>(&self, heartbeat: F) -> impl Future<Output = Option<F::Output>> + use<F> {
        let mut stopped = self.stopped.subscribe();
        async move {
            tokio::select! {
                biased;
                _ = stopped.wait_for(|stopped| *stopped) => None,
                answers = heartbeat => Some(answers),
            }
        }
    }

    fn wanted_by(&mut self, holders: BTreeSet<Guardian>, now: Instant) -> Vec<Guardian> {
        self.unknown_route.retain(|_, until| *until > now);
        let mut wanted = holders;
        wanted.extend(self.unresponsive.keys().cloned());
        wanted.retain(|guardian| !self.unknown_route.contains_key(&guardian.wg_ip));
        wanted.into_iter().collect()
    }

    /// Removes from `heard` the hosts whose guardian has not answered for [`UNRESPONSIVE_AFTER`].
    pub fn remove_unresponsive(&self, heard: &mut BTreeSet<Ipv4Addr>, now: Instant) {
        for (guardian, _) in self.unresponsive.iter().filter(|(_, since)| now >= **since + UNRESPONSIVE_AFTER)
        {
            heard.remove(&guardian.wg_ip);
        }
    }

    fn answered(&mut self, guardian: &Guardian, answer: Result<bool, Failure>, now: Instant) {
        match answer {
            Err(Failure::TimedOut | Failure::Unreachable(_)) => {
                self.unresponsive.entry(guardian.clone()).or_insert(now);
            }
            Ok(_) | Err(_) => {
                self.unresponsive.remove(guardian);
            }
        }
        match answer {
            Ok(true) => {}
            Ok(false) => {
                self.unknown_route.insert(guardian.wg_ip, now + UNKNOWN_ROUTE_PAUSE);
                tracing::info!("the guardian of {} does not support heartbeats", guardian.node_id);
            }
            // This is only a debug message, because unreachable peers and guardians are reported elsewhere.
            Err(refusal) => tracing::debug!("cannot send a heartbeat to {}: {refusal:?}", guardian.node_id),
        }
    }
}

impl CustodyActor {
    /// Sends a heartbeat. Once a reboot is announced it repeats that instead, since the services may take
    /// longer to stop than one announcement lasts.
    pub(super) fn send_heartbeat(&mut self, context: &mut Context<Self>) {
        // A leaving node sends nothing. Otherwise a guardian that missed the deletion would release its
        // share.
        let Some(open) = self.open.as_mut().filter(|open| open.withdrawal.is_none()) else { return };
        if *open.heartbeats.stopped.borrow() {
            return context.notify(AnnounceReboot);
        }
        let heartbeat = open.show(Presence::Alive);
        let shown = open.heartbeats.unless_stopped(heartbeat).into_actor(self);
        context.spawn(shown.map(|answers, actor, _| actor.take_answers(answers.unwrap_or_default())));
    }

    fn take_answers(&mut self, answers: Vec<(Guardian, Result<bool, Failure>)>) {
        let Some(open) = self.open.as_mut() else { return };
        for (guardian, answer) in answers {
            open.heartbeats.answered(&guardian, answer, orama_runtime::now());
        }
    }
}

impl Open {
    fn show(
        &mut self,
        presence: Presence,
    ) -> impl Future<Output = Vec<(Guardian, Result<bool, Failure>)>> + use<> {
        // `lifecycle` is `None` only during a synchronous step, or once the node is leaving.
        let holders = self.lifecycle.as_ref().map(|lifecycle| lifecycle.custody().guardians());
        self.heartbeats.unresponsive.retain(|guardian, _| self.candidates.contains_key(guardian));
        let holders = self.heartbeats.wanted_by(holders.unwrap_or_default(), orama_runtime::now());
        let (asker, of) = (self.asker.clone(), holders.len());
        async move {
            let asked = holders.into_iter().map(|guardian| {
                let asker = asker.clone();
                async move { (asker.show(&guardian, presence, of).await, guardian) }
            });
            join_all(asked).await.into_iter().map(|(answer, guardian)| (guardian, answer)).collect()
        }
    }
}

impl Handler<AnnounceReboot> for CustodyActor {
    type Result = ResponseActFuture<Self, ()>;

    fn handle(&mut self, _: AnnounceReboot, _: &mut Self::Context) -> Self::Result {
        let Some(open) = self.open.as_mut() else { return Box::pin(std::future::ready(()).into_actor(self)) };
        // A heartbeat that arrived after the announcement would cancel it.
        open.heartbeats.stop();
        let shown = open.show(Presence::Rebooting { for_seconds: REBOOT_SECONDS });
        Box::pin(shown.into_actor(self).map(|answers, actor, _| actor.take_answers(answers)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn guardian(last: u8) -> Guardian {
        Guardian { wg_ip: [10, 0, 0, last].into(), node_id: format!("node-10.0.0.{last}") }
    }

    #[test]
    fn a_heartbeat_under_way_makes_no_further_step_once_the_node_falls_silent() {
        use futures_util::FutureExt;
        let mut heartbeats = Heartbeats::default();
        assert_eq!(heartbeats.unless_stopped(async {}).now_or_never(), Some(Some(())));
        let (grant, session) = tokio::sync::oneshot::channel();
        let mut heartbeat = Box::pin(heartbeats.unless_stopped(session));
        assert_eq!(heartbeat.as_mut().now_or_never(), None);
        heartbeats.stop();
        grant.send(()).unwrap();
        assert_eq!(heartbeat.now_or_never(), Some(None));
        assert_eq!(heartbeats.unless_stopped(async {}).now_or_never(), Some(None));
    }

    #[test]
    fn a_guardian_that_knows_no_signs_is_left_alone_for_an_hour() {
        let (mut heartbeats, begin) = (Heartbeats::default(), Instant::now());
        let all = [guardian(1), guardian(2), guardian(3)];
        let holders = BTreeSet::from(all.clone());
        assert_eq!(heartbeats.wanted_by(holders.clone(), begin), all);
        heartbeats.answered(&all[0], Ok(true), begin);
        heartbeats.answered(&all[1], Ok(false), begin);
        heartbeats.answered(&all[2], Err(Failure::TimedOut), begin);
        let soon = begin + Duration::from_secs(3599);
        assert_eq!(heartbeats.wanted_by(holders.clone(), soon), [guardian(1), guardian(3)]);
        assert_eq!(heartbeats.wanted_by(holders, begin + UNKNOWN_ROUTE_PAUSE), all);
    }

    #[test]
    fn a_guardian_that_does_not_answer_counts_as_silent_until_it_does() {
        let (mut heartbeats, begin) = (Heartbeats::default(), Instant::now());
        let heard = |heartbeats: &Heartbeats, now| {
            let mut heard = BTreeSet::from([1, 2].map(|last| guardian(last).wg_ip));
            heartbeats.remove_unresponsive(&mut heard, now);
            heard.len()
        };
        heartbeats.answered(&guardian(1), Err(Failure::TimedOut), begin);
        heartbeats.answered(&guardian(2), Err(Failure::Refused("busy".into())), begin);
        let late = begin + UNRESPONSIVE_AFTER;
        heartbeats.answered(&guardian(1), Err(Failure::Unreachable("refused".into())), late);
        assert_eq!((heard(&heartbeats, late - Duration::from_secs(1)), heard(&heartbeats, late)), (2, 1));
        // The guardian keeps getting heartbeats even after a reshare has left it without a share.
        assert_eq!(heartbeats.wanted_by(BTreeSet::new(), late), [guardian(1)]);
        heartbeats.answered(&guardian(1), Ok(true), late);
        assert_eq!(heard(&heartbeats, late), 2);
    }
}

//! The life of a lease (RFC 2131, section 4.4). Pure: times are durations since the client started.
//! It never releases a lease, as a node wants its address back after a reboot. It never probes an address with ARP
//! either: where the provider's router answers every ARP request, the node would decline its only address.

use std::net::Ipv4Addr;
use std::time::Duration;

use orama_config::network::is_host;

use super::message::{Kind, Question, Reply, Server, option};

/// Until a question is repeated (section 4.1).
const ANSWER_WAIT: Duration = Duration::from_secs(4);
/// Unanswered questions that make a failed attempt.
const QUESTIONS: u32 = 2;
/// Bounds of the wait between further questions while the lease lasts (section 4.4.5).
const EXTEND_SOONEST: Duration = Duration::from_secs(60);
const EXTEND_LATEST: Duration = Duration::from_secs(3600);
/// Makes four seconds three to five, so that machines which booted together do not ask together.
const JITTER_PERCENT: u32 = 25;
/// Shortest lease, and the length of one that names none, in seconds.
const MIN_LEASE: u32 = 20;
const DEFAULT_LEASE: u32 = 3600;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// Acquired, confirmed or extended.
    Leased(Reply),
    /// Nobody extended the lease.
    Expired,
    /// A server says that the address is no longer this machine's.
    Revoked,
    /// An attempt brought no lease, and the next begins after `next`.
    Failed { refused: bool, tries: u32, next: Duration },
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Ask { question: Question, xid: u32, seconds: u16 },
    Report(Event),
}

#[derive(Clone, Copy, Debug)]
struct Binding {
    address: Ipv4Addr,
    server: Server,
    renew: Duration,
    rebind: Duration,
    expiry: Duration,
}

impl Binding {
    /// An infinite time is 0xffffffff seconds, or 136 years, and needs no case of its own.
    fn new(reply: &Reply, asked: Duration) -> Self {
        let lease = reply.seconds(option::LEASE_TIME).unwrap_or(DEFAULT_LEASE).max(MIN_LEASE);
        let before = |code, limit| reply.seconds(code).filter(|seconds| (1..limit).contains(seconds));
        let rebind = before(option::REBINDING_TIME, lease).unwrap_or(lease - lease / 8);
        let renew = before(option::RENEWAL_TIME, rebind).unwrap_or(rebind.min(lease / 2));
        let [renew, rebind, expiry] =
            [renew, rebind, lease].map(|seconds| asked + Duration::from_secs(seconds.into()));
        Self { address: reply.address, server: reply.server, renew, rebind, expiry }
    }
}

/// ```text
/// Selecting ─offer─► Requesting ─ACK─► Bound ─T1─► Renewing ─T2─► Rebinding ─expiry─► Selecting
///                                      ▲   └─link returns─► Confirming ─silence─► Bound
///     NAK: to Selecting                └─ ACK, from Renewing, Rebinding and Confirming
/// ```
#[derive(Clone, Copy, Debug)]
enum Phase {
    Selecting,
    Requesting {
        address: Ipv4Addr,
        server: Ipv4Addr,
    },
    Bound(Binding),
    Renewing(Binding),
    Rebinding(Binding),
    /// The RFC's INIT-REBOOT and REBOOTING.
    Confirming(Binding),
}

pub(crate) struct Machine {
    phase: Phase,
    /// When [`Self::due`] wants to be called.
    pub deadline: Duration,
    /// The address to ask for again.
    former: Option<Ipv4Addr>,
    xid: u32,
    /// Questions in this phase, and when the last was sent.
    sent: u32,
    asked: Duration,
    /// When the first question since the last lease was sent.
    began: Option<Duration>,
    failures: u32,
}

impl Machine {
    pub fn new() -> Self {
        let (phase, zero) = (Phase::Selecting, Duration::ZERO);
        Self { phase, deadline: zero, former: None, xid: 0, sent: 0, asked: zero, began: None, failures: 0 }
    }

    pub fn expects_reply(&self) -> bool {
        !matches!(self.phase, Phase::Bound(_))
    }

    /// The deadline has come. `random` is any number.
    pub fn due(&mut self, now: Duration, random: u32) -> Option<Step> {
        if self.binding().is_some_and(|held| now >= held.expiry) {
            self.enter(Phase::Selecting, now);
            return Some(Step::Report(Event::Expired));
        }
        let soon = now + orama_failure::jittered(ANSWER_WAIT, JITTER_PERCENT, random);
        // One early repeat, so that a single lost packet does not cost half of the remaining time.
        let before = |end: Duration| match self.sent {
            0 => soon.min(end),
            _ => end.min(now + (end.saturating_sub(now) / 2).clamp(EXTEND_SOONEST, EXTEND_LATEST)),
        };
        let (question, deadline) = match self.phase {
            Phase::Selecting | Phase::Requesting { .. } if self.sent >= QUESTIONS => {
                return Some(Step::Report(self.fail(now, false)));
            }
            Phase::Confirming(held) if self.sent >= QUESTIONS => {
                self.enter(Phase::Bound(held), held.renew);
                return None;
            }
            Phase::Bound(held) => {
                self.enter(Phase::Renewing(held), now);
                return None;
            }
            Phase::Renewing(held) if now >= held.rebind => {
                self.enter(Phase::Rebinding(held), now);
                return None;
            }
            Phase::Selecting => (Question::Discover { former: self.former }, soon),
            Phase::Requesting { address, server } => (Question::Select { address, server }, soon),
            Phase::Confirming(Binding { address, .. }) => (Question::Confirm { address }, soon),
            Phase::Renewing(Binding { address, server, rebind, .. }) => {
                (Question::Renew { address, server }, before(rebind))
            }
            Phase::Rebinding(Binding { address, expiry, .. }) => {
                (Question::Rebind { address }, before(expiry))
            }
        };
        // A request for an offer continues the offer's transaction.
        if self.sent == 0 && !matches!(question, Question::Select { .. }) {
            self.xid = random;
        }
        (self.sent, self.asked, self.deadline) = (self.sent + 1, now, deadline);
        let seconds = now.saturating_sub(*self.began.get_or_insert(now)).as_secs();
        Some(Step::Ask { question, xid: self.xid, seconds: seconds.try_into().unwrap_or(u16::MAX) })
    }

    pub fn receive(&mut self, now: Duration, reply: Reply) -> Option<Event> {
        if reply.xid != self.xid || (reply.kind != Kind::Nak && !is_host(reply.address)) {
            return None;
        }
        let is_asked = match self.phase {
            Phase::Selecting => {
                if reply.kind == Kind::Offer {
                    self.enter(
                        Phase::Requesting { address: reply.address, server: reply.server.address },
                        now,
                    );
                }
                false
            }
            Phase::Bound(_) => false,
            // The request is a broadcast, which other servers may refuse.
            Phase::Requesting { server, .. } => reply.kind == Kind::Ack || reply.server.address == server,
            Phase::Renewing(_) | Phase::Rebinding(_) | Phase::Confirming(_) => true,
        };
        match reply.kind {
            Kind::Ack if is_asked => {
                let held = Binding::new(&reply, self.asked);
                (self.former, self.began, self.failures) = (Some(held.address), None, 0);
                self.enter(Phase::Bound(held), held.renew);
                Some(Event::Leased(reply))
            }
            Kind::Nak if is_asked => {
                self.former = None;
                if self.binding().is_none() {
                    return Some(self.fail(now, true));
                }
                self.enter(Phase::Selecting, now);
                Some(Event::Revoked)
            }
            Kind::Ack | Kind::Nak | Kind::Offer | Kind::Discover | Kind::Request => None,
        }
    }

    /// The machine may be on another network now. For an infinite lease, nothing else would show that.
    pub fn link_returned(&mut self, now: Duration) {
        self.enter(self.binding().map_or(Phase::Selecting, Phase::Confirming), now);
    }

    fn binding(&self) -> Option<Binding> {
        match self.phase {
            Phase::Selecting | Phase::Requesting { .. } => None,
            Phase::Bound(held) | Phase::Renewing(held) | Phase::Rebinding(held) | Phase::Confirming(held) => {
                Some(held)
            }
        }
    }

    fn enter(&mut self, phase: Phase, deadline: Duration) {
        (self.phase, self.deadline, self.sent) = (phase, deadline, 0);
    }

    fn fail(&mut self, now: Duration, refused: bool) -> Event {
        let next = crate::task::pause(self.failures);
        self.failures = self.failures.saturating_add(1);
        self.enter(Phase::Selecting, now + next);
        Event::Failed { refused, tries: self.failures, next }
    }
}

#[cfg(test)]
mod tests {
    use super::super::message::tests::{ADDRESS, SERVER, reply};
    use super::*;

    /// Makes no jitter.
    const XID: u32 = JITTER_PERCENT;

    fn answer(machine: &mut Machine, kind: Kind, options: &[(u8, &[u8])]) -> Option<Event> {
        machine.receive(machine.asked, Reply { xid: XID, ..reply(kind, options) })
    }

    /// The next steps with the second of each, while no server answers.
    fn alone(machine: &mut Machine, steps: usize) -> Vec<String> {
        let step = || {
            let now = machine.deadline;
            let text = match machine.due(now, XID)? {
                Step::Ask { question, .. } => format!("{question:?}"),
                Step::Report(event) => format!("{event:?}"),
            };
            Some(format!("{} {}", now.as_secs(), text.split(' ').next()?))
        };
        std::iter::repeat_with(step).take(3 * steps).flatten().take(steps).collect()
    }

    /// With options 51, 58 and 59, as far as they are given.
    fn bound(times: &[u32]) -> Machine {
        let mut machine = Machine::new();
        assert_eq!(alone(&mut machine, 1), ["0 Discover"]);
        assert_eq!(answer(&mut machine, Kind::Offer, &[]), None);
        assert_eq!(alone(&mut machine, 1), ["0 Select"]);
        let times: Vec<_> = times.iter().map(|seconds| seconds.to_be_bytes()).collect();
        let options: Vec<_> = [51, 58, 59].into_iter().zip(times.iter().map(|time| &time[..])).collect();
        assert!(matches!(answer(&mut machine, Kind::Ack, &options), Some(Event::Leased(_))));
        machine
    }

    #[test]
    fn a_lease_is_renewed_then_rebound_and_at_last_asked_for_anew() {
        let mut machine = bound(&[800]);
        let expected = "400 Renew, 404 Renew, 552 Renew, 626 Renew, 686 Renew, 700 Rebind, 704 Rebind, 764 Rebind, \
                        800 Expired";
        assert_eq!(alone(&mut machine, 9).join(", "), expected);
        let question = Question::Discover { former: Some(ADDRESS) };
        assert_eq!(machine.due(machine.deadline, 9), Some(Step::Ask { question, xid: 9, seconds: 400 }));
    }

    #[test]
    fn an_acknowledgement_in_any_phase_starts_the_lease_again() {
        for (steps, next) in [(1, "450 Renew"), (6, "750 Renew")] {
            let mut machine = bound(&[800]);
            alone(&mut machine, steps);
            assert!(answer(&mut machine, Kind::Ack, &[(51, &[0, 0, 0, 100])]).is_some());
            assert_eq!(alone(&mut machine, 1), [next]);
        }
    }

    #[test]
    fn times_that_are_infinite_missing_or_out_of_order_still_make_a_lease() {
        for (times, renew) in [
            (&[u32::MAX; 3][..], u32::MAX / 2),
            (&[u32::MAX, 600], 600),
            (&[], 1800),
            (&[0, 0, 0], 10),
            (&[800, 800, 800], 400),
            (&[800, 700, 100], 100),
        ] {
            assert_eq!(bound(times).deadline.as_secs(), u64::from(renew), "{times:?}");
        }
    }

    #[test]
    fn a_refused_renewal_ends_the_lease_and_a_refused_offer_is_followed_by_a_pause() {
        let mut machine = bound(&[800]);
        alone(&mut machine, 1);
        assert_eq!(answer(&mut machine, Kind::Nak, &[]), Some(Event::Revoked));
        assert_eq!((machine.former, alone(&mut machine, 1)), (None, vec!["400 Discover".to_owned()]));
        answer(&mut machine, Kind::Offer, &[]);
        alone(&mut machine, 1);
        let refused = Event::Failed { refused: true, tries: 1, next: Duration::from_secs(1) };
        assert_eq!(answer(&mut machine, Kind::Nak, &[]), Some(refused));
        assert_eq!(alone(&mut machine, 4), ["401 Discover", "405 Discover", "409 Failed", "411 Discover"]);
    }

    #[test]
    fn a_returning_link_has_the_lease_confirmed_and_silence_keeps_it() {
        let mut machine = bound(&[800]);
        machine.link_returned(Duration::from_secs(100));
        assert_eq!(alone(&mut machine, 3), ["100 Confirm", "104 Confirm", "400 Renew"]);
    }

    #[test]
    fn replies_that_were_not_asked_for_change_nothing() {
        let (mut machine, now) = (Machine::new(), Duration::ZERO);
        alone(&mut machine, 1);
        let offer = Reply { xid: XID, ..reply(Kind::Offer, &[]) };
        for stray in [
            Reply { xid: XID + 1, ..offer.clone() },
            Reply { address: Ipv4Addr::LOCALHOST, ..offer.clone() },
            Reply { kind: Kind::Ack, ..offer.clone() },
        ] {
            assert_eq!(machine.receive(now, stray), None);
            assert!(matches!(machine.phase, Phase::Selecting));
        }
        machine.receive(now, offer.clone());
        let server = Server { address: Ipv4Addr::new(192, 0, 2, 2), ..SERVER };
        assert_eq!(machine.receive(now, Reply { kind: Kind::Nak, server, ..offer }), None);
        assert_eq!(alone(&mut machine, 1), ["0 Select"]);
        assert_eq!(answer(&mut bound(&[800]), Kind::Nak, &[]), None);
    }
}

//! When a share of a disk key goes out at once, when it is held down, and what operators decide: a pure machine. It
//! reads no clock (time is passed in), writes nothing (`is_dirty` says when the facts must be written), and knows
//! no network.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use super::owner::{Hold, HoldState, Owner};
use crate::auth::SessionOrder;
use crate::names::{Identity, SecretName};

/// Owners that are watched: more than there are hosts in a /24 overlay. Their facts fit into the store's note.
pub const OWNERS_MAX: usize = 300;
/// Owners at one mesh address: one, and what it was before it was enrolled anew. No few peers can fill the table.
pub const OWNERS_PER_PEER: usize = OWNERS_MAX / 10;
/// Revoked identities that are refused. An older one is forgotten once its shares are deleted: it has nothing to ask for.
pub const REVOKED_MAX: usize = 200;
/// How long shares go out after a hold ran out or was approved: the owner opens its volume and splits its key anew.
pub const RELEASED_FOR: Duration = Duration::from_secs(15 * 60);
/// Different old generations that are remembered for the report.
const OLD_HEADERS_MAX: usize = 32;
/// A request for an old generation is reported for at least this long, so that the gateway sees it.
const OLD_HEADER_STANDS: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    /// An owner that gave no sign of life for so long is absent.
    pub window: Duration,
    /// How long a share is held down; zero: never.
    pub hold_down: Duration,
}

/// Where a request comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// Source address of the connection; inside WireGuard nobody can forge it.
    pub overlay: IpAddr,
    /// The address behind it in the Internet; none: it could not be learned.
    pub public: Option<IpAddr>,
}

/// ```text
///   unknown ──first request──► Here ◄───"alive"─── Rebooting
///                              ▲ │ └──"rebooting"─────▲ │
///                              │ └─silent for `window`┐ │ its time passed
///   next request after the     │                      ▼ ▼
///   hold ran out or was        └───────────────────── Away
///   approved                     it asks, or gives signs of life: a hold begins
/// ```
/// A request from another place than the usual one begins a hold as well, whatever the standing; when that hold is over,
/// its place is the usual one. While the owner is heard at its usual place, holds of other places do not run out. While
/// somebody uses its WireGuard key from elsewhere, the usual place is held down as well, approved or not: see
/// [`Owner::is_twofold`].
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    Release,
    Held { until: Duration, why: Why },
    Revoked,
}

/// Why a share is held down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Why {
    Absent,
    OtherAddress,
    TwoAddresses,
    AddressUnknown,
    TooManyPlaces,
}

/// What the owner of secrets shows besides asking for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sign<'a> {
    Alive,
    Rebooting(Duration),
    /// It stored this secret.
    Stored(&'a SecretName),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ApproveError {
    #[error("no such owner has keys here")]
    NoOwner,
    #[error("this node has no held request; name an address to approve it in advance")]
    NothingHeld,
    #[error("requests come from several addresses: name the one to approve")]
    WhichAddress,
    #[error("the mesh address of this owner is not known yet")]
    NoOverlay,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this guardian has yet to delete the shares of {REVOKED_MAX} revoked identities; check its disk")]
pub struct TooManyRevoked;

/// Why no keys of one more owner are taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Crowded {
    #[error("this guardian already tracks the keys of {OWNERS_MAX} nodes")]
    Guardian,
    #[error("this guardian already keeps keys of {OWNERS_PER_PEER} nodes that are or were at {0}")]
    Peer(IpAddr),
}

/// An old generation that was asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OldAsked {
    pub owner: String,
    pub place: Place,
    pub asked: u64,
    pub newest: u64,
    pub at: Duration,
    pub requests: u64,
    /// The first request came from the owner's usual place, as after its disk was restored from a snapshot.
    was_at_usual: bool,
}

pub struct Machine {
    pub(super) rules: Rules,
    pub(super) owners: BTreeMap<Identity, Owner>,
    /// Digests of owners, the latest last.
    pub(super) revoked: Vec<String>,
    old_headers: Vec<OldAsked>,
    dirty: bool,
}

impl Machine {
    pub fn new(rules: Rules) -> Self {
        Self { rules, owners: BTreeMap::new(), revoked: Vec::new(), old_headers: Vec::new(), dirty: false }
    }

    /// Whether the durable facts changed since they were last written.
    pub fn is_dirty(&self) -> bool {
        self.dirty
    }

    pub fn set_dirty(&mut self, dirty: bool) {
        self.dirty = dirty;
    }

    pub fn is_revoked(&self, identity: &Identity) -> bool {
        !self.revoked.is_empty() && self.revoked.contains(&identity.digest())
    }

    /// Whether keys of one more owner can be watched.
    fn has_room_for(&self, identity: &Identity) -> bool {
        self.owners.contains_key(identity) || self.owners.len() < OWNERS_MAX
    }

    /// Whether a peer may leave keys of this owner here.
    pub fn admit(&self, identity: &Identity, overlay: IpAddr) -> Result<(), Crowded> {
        if self.owners.contains_key(identity) {
            return Ok(());
        }
        if self.in_the_way(Crowded::Peer(overlay)).len() >= OWNERS_PER_PEER {
            return Err(Crowded::Peer(overlay));
        }
        if self.has_room_for(identity) { Ok(()) } else { Err(Crowded::Guardian) }
    }

    /// Whose going would make room.
    pub fn in_the_way(&self, crowded: Crowded) -> Vec<Identity> {
        let counts = |owner: &Owner| match crowded {
            Crowded::Guardian => true,
            Crowded::Peer(overlay) => owner.home() == Some(overlay),
        };
        self.owners.iter().filter(|(_, owner)| counts(owner)).map(|(identity, _)| identity.clone()).collect()
    }

    /// The owner asks for a secret that is there.
    pub fn ask(&mut self, identity: &Identity, name: &SecretName, place: Place, now: Duration) -> Verdict {
        if self.is_revoked(identity) {
            return Verdict::Revoked;
        }
        if self.rules.hold_down.is_zero() || !self.has_room_for(identity) {
            return Verdict::Release;
        }
        let rules = self.rules;
        let owner = self.owner(identity, now);
        let before = owner.durable();
        owner.pass_time(&rules, now);
        owner.notice(place, now);
        let at_usual = owner.is_at_usual(place);
        let verdict = if at_usual && !owner.is_away() && !owner.is_twofold(&rules, now) {
            owner.seen(now);
            Verdict::Release
        } else if owner.stored_lately(name, place, now) && !owner.is_twofold(&rules, now) {
            Verdict::Release
        } else {
            if at_usual {
                owner.hold_others_longer(place, now + rules.hold_down, now);
            }
            match owner.hold(&rules, place, now) {
                Ok(hold) => {
                    hold.requests += 1;
                    match hold.state(now) {
                        HoldState::Held => Verdict::Held { until: hold.ends, why: hold.why },
                        HoldState::Released | HoldState::Approved => {
                            owner.settle(place, now);
                            Verdict::Release
                        }
                    }
                }
                Err(why) => Verdict::Held { until: now + rules.hold_down, why },
            }
        };
        owner.pass_time(&rules, now);
        self.dirty |= owner.durable() != before;
        verdict
    }

    pub fn knows(&self, identity: &Identity) -> bool {
        self.owners.contains_key(identity)
    }

    /// Somebody speaks in the owner's name, and asks for nothing yet.
    pub fn notice(&mut self, identity: &Identity, place: Place, now: Duration) {
        let Some(owner) = self.owners.get_mut(identity) else { return };
        let before = owner.durable();
        owner.notice(place, now);
        self.dirty |= owner.durable() != before;
    }

    /// A heartbeat or the announcement of a reboot. Each has its own connection, so they can arrive in any order: a
    /// heartbeat from an earlier session than the announcement was overtaken by it, and is ignored.
    pub fn presence(
        &mut self,
        identity: &Identity,
        session: SessionOrder,
        place: Place,
        sign: Sign<'_>,
        now: Duration,
    ) {
        if let Some(owner) = self.owners.get_mut(identity).filter(|owner| owner.is_at_usual(place)) {
            match sign {
                Sign::Alive if owner.announced_in > Some(session) => return,
                Sign::Rebooting(_) => owner.announced_in = Some(session),
                Sign::Alive | Sign::Stored(_) => {}
            }
        }
        self.show(identity, place, sign, now);
    }

    /// The owner shows itself. Who has no keys here is not remembered, unless it stores one now. A sign from nobody knows
    /// where begins no hold: its time would run for a copy as well.
    pub fn show(&mut self, identity: &Identity, place: Place, sign: Sign<'_>, now: Duration) {
        let stores = matches!(sign, Sign::Stored(_));
        let known = self.owners.contains_key(identity);
        if self.is_revoked(identity) || !(known || stores && self.has_room_for(identity)) {
            return;
        }
        let rules = self.rules;
        let owner = self.owner(identity, now);
        let before = owner.durable();
        owner.pass_time(&rules, now);
        owner.notice(place, now);
        if let Sign::Stored(name) = sign {
            owner.remember_stored(name, place, now);
        }
        if owner.is_at_usual(place) && !owner.is_away() {
            match sign {
                Sign::Alive => owner.alive(now),
                Sign::Stored(_) => owner.seen(now),
                Sign::Rebooting(time) => owner.goes_down(now + time, now),
            }
            // Two of them: whoever asks from elsewhere has a copy.
            owner.hold_others_longer(place, now + rules.hold_down, now);
        } else if rules.hold_down.is_zero() {
            owner.settle(place, now);
        } else if place.public.is_some()
            && let Ok(hold) = owner.hold(&rules, place, now)
            && hold.state(now) != HoldState::Held
        {
            owner.settle(place, now);
        }
        owner.pass_time(&rules, now);
        self.dirty |= owner.durable() != before;
        // Forget requests for an old generation once the node runs again and has stopped asking. A request
        // from another address stays reported until an operator deals with it.
        self.old_headers.retain(|old| {
            let is_over = old.was_at_usual && old.place == place && now >= old.at + OLD_HEADER_STANDS;
            !(is_over && old.owner == identity.digest())
        });
    }

    /// Marks who became absent, and forgets holds that are long over.
    pub fn tick(&mut self, now: Duration) {
        for owner in self.owners.values_mut() {
            let before = owner.durable();
            owner.pass_time(&self.rules, now);
            self.dirty |= owner.durable() != before;
        }
    }

    /// A secret that is not there was asked for, and a newer one of its kind is.
    pub fn old_header(&mut self, identity: &Identity, place: Place, asked: u64, newest: u64, now: Duration) {
        let owner = identity.digest();
        let same = |old: &&mut OldAsked| old.owner == owner && old.asked == asked && old.place == place;
        if let Some(old) = self.old_headers.iter_mut().find(same) {
            (old.newest, old.at, old.requests) = (newest, now, old.requests.saturating_add(1));
            return;
        }
        if self.old_headers.len() >= OLD_HEADERS_MAX {
            self.old_headers.remove(0);
        }
        let was_at_usual = self.owners.get(identity).is_some_and(|owner| owner.is_at_usual(place));
        self.old_headers.push(OldAsked { owner, place, asked, newest, at: now, requests: 1, was_at_usual });
    }

    fn forget_old_headers(&mut self, digest: &str) {
        self.old_headers.retain(|old| old.owner != digest);
    }

    pub fn old_headers(&self) -> &[OldAsked] {
        &self.old_headers
    }

    /// Its last key is gone: there is nothing to watch over any more.
    pub fn forget(&mut self, identity: &Identity) {
        self.forget_old_headers(&identity.digest());
        self.dirty |= self.owners.remove(identity).is_some();
    }

    /// The same, unless it stored something meanwhile.
    pub fn forget_idle(&mut self, identity: &Identity, now: Duration) {
        if self.owners.get(identity).is_some_and(|owner| !owner.has_stored_lately(now)) {
            self.forget(identity);
        }
    }

    /// An operator knows that it is the owner who asks. `address` is a public one.
    pub fn approve(
        &mut self,
        digest: &str,
        address: Option<IpAddr>,
        now: Duration,
    ) -> Result<(), ApproveError> {
        let has_old_header = self.old_headers.iter().any(|old| old.owner == digest);
        match self.approve_hold(digest, address, now) {
            Err(ApproveError::NothingHeld | ApproveError::NoOwner) if has_old_header => {}
            approved => approved?,
        }
        self.forget_old_headers(digest);
        Ok(())
    }

    fn approve_hold(
        &mut self,
        digest: &str,
        address: Option<IpAddr>,
        now: Duration,
    ) -> Result<(), ApproveError> {
        let rules = self.rules;
        let owner = self.owners.iter_mut().find(|(identity, _)| identity.digest() == digest);
        let (_, owner) = owner.ok_or(ApproveError::NoOwner)?;
        owner.pass_time(&rules, now);
        let held = |hold: &&Hold| hold.state(now) == HoldState::Held;
        let place = match address {
            Some(address) => {
                let asks = owner.holds.iter().filter(held).find(|hold| hold.place.public == Some(address));
                let overlay = match (asks, owner.usual) {
                    (Some(hold), _) => hold.place.overlay,
                    (None, Some(usual)) => usual.overlay,
                    (None, None) => return Err(ApproveError::NoOverlay),
                };
                Place { overlay, public: Some(address) }
            }
            None => {
                let mut asking = owner.holds.iter().filter(held).map(|hold| hold.place);
                match (asking.next(), asking.next()) {
                    (Some(place), None) => place,
                    (Some(_), Some(_)) => return Err(ApproveError::WhichAddress),
                    (None, _) => return Err(ApproveError::NothingHeld),
                }
            }
        };
        owner.approve(place, now);
        self.dirty = true;
        Ok(())
    }

    /// This owner's identity, if it has keys here, and where in the mesh it is.
    pub fn whereabouts(&self, digest: &str) -> (Option<Identity>, Option<IpAddr>) {
        let owner = self.owners.iter().find(|(identity, _)| identity.digest() == digest);
        (owner.map(|(identity, _)| identity.clone()), owner.and_then(|(_, owner)| Some(owner.usual?.overlay)))
    }

    /// The owner is refused from now on. Gives its identity, if it has keys here, so that they are deleted.
    pub fn revoke(&mut self, digest: &str) -> Result<Option<Identity>, TooManyRevoked> {
        if !self.revoked.iter().any(|known| known == digest) {
            if self.revoked.len() >= REVOKED_MAX {
                let with_shares: Vec<String> = self.owners.keys().map(Identity::digest).collect();
                let oldest = self.revoked.iter().position(|known| !with_shares.contains(known));
                self.revoked.remove(oldest.ok_or(TooManyRevoked)?);
            }
            self.revoked.push(digest.to_owned());
            self.dirty = true;
        }
        let identity = self.owners.keys().find(|identity| identity.digest() == digest).cloned();
        Ok(identity)
    }

    /// Everybody with keys here, by identity.
    pub fn owners(&self) -> impl Iterator<Item = (&Identity, &Owner)> {
        self.owners.iter()
    }

    pub(super) fn owner(&mut self, identity: &Identity, now: Duration) -> &mut Owner {
        self.owners.entry(identity.clone()).or_insert_with(|| Owner::new(now))
    }
}

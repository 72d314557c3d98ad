//! Decides which profile one service should have. This module does no I/O. A new mode or revision is stored
//! only after its trial, so after a power cut the previous profile applies. The stored profile is verified
//! again at each boot, against the running release and its signers.

use std::net::Ipv4Addr;
use std::sync::Arc;

use orama_config::settings::credentials::{INHERITED, Values};
use orama_config::settings::services::{Resolved, Service};
use orama_protocol::node_id;
use orama_protocol::profiles::ProfileChange;
use orama_protocol::tasks::AWAITS_TASK;
use orama_release::Hash;
use zeroize::Zeroizing;

use super::change::{Change, Kind, Outcome, Stored};
use super::latest::Latest;
use super::placement::{Shipped, runs_on_worker};
use crate::shared::facts::Active;
use crate::shared::facts::Listed;
use crate::shared::facts::allocations::VersionElsewhere;
use crate::shared::facts::images::ImageState;
use crate::shared::facts::origin::{Origin, Root, Standing};
use crate::shared::facts::task_runs::Awaited;

type Verified = Result<(Active, bool), String>;

#[derive(Clone)]
pub(super) struct Profile {
    pub shipped: Shipped,
    pub origin: Origin,
    /// The profile in the service's declaration. `shipped` has a placeholder if this release cannot read it.
    pub declared_text: String,
    /// Why this node refuses the service's declaration.
    refusal: Option<String>,
    removal: Removal,
    /// Why the service cannot be turned off, or `None` if it can.
    pinned: Option<String>,
    /// The profile in use, except while another is on trial.
    pub active: Active,
    stored: Stored,
    /// The sequence number of settings that are not tried here, and the node on which they failed.
    stopped: Option<(u64, Ipv4Addr)>,
    awaited: Option<Awaited>,
    /// The image to run, once the task before it has succeeded.
    passed: Option<Hash>,
    /// The other nodes' image when this node last lacked one, kept in case they stop answering.
    seen_elsewhere: Option<SeenElsewhere>,
    is_profile_behind: bool,
    /// The profile that the settings last asked for, and the result of verifying it.
    verified: Option<(Service, Verified)>,
}

#[derive(Clone, Copy)]
struct SeenElsewhere {
    image: Hash,
    /// The last version's image at that time. A later deployment ends the wait for an image that no node has any more.
    last: Hash,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Removal {
    None,
    /// The declaration is gone, and the service's file still has its credentials.
    Begun,
    Cleared,
}

/// What the latest settings mean for the service on this node.
#[expect(clippy::large_enum_variant, reason = "it lives only during one step")]
enum Decision {
    /// Nothing is left to change. The note says why a revision is ignored.
    Done(Option<String>),
    Waiting(String),
    Refused(String),
    /// The change has failed here.
    Reverted(String),
    /// The change has failed on that other node.
    Stopped(Ipv4Addr),
    Try(Kind),
}

pub(super) struct ProfileReport {
    pub service: String,
    pub stored: Stored,
    pub active: Active,
    pub sequence: u64,
    pub record: u64,
    pub change: ProfileChange,
    pub detail: Option<String>,
    pub awaited: Option<Awaited>,
    /// Whether the last version's image has yet to pass its trial here.
    pub is_behind: bool,
    /// Whether the latest profile or credentials have yet to pass theirs.
    pub is_profile_behind: bool,
    pub is_leaving: bool,
}

impl Shipped {
    fn unrevised(&self) -> Active {
        Active::unrevised(Arc::clone(&self.policy))
    }

    /// Verifies the wanted profile against the release. Returns it, and whether its revision is ignored
    /// because it was written for another release's profile.
    fn verify(&self, wanted: &Service, cluster: &str) -> Verified {
        if wanted.mode.is_none() && wanted.profile.is_none() {
            return Ok((self.unrevised(), false));
        }
        let resolved = wanted.resolve(&self.release, cluster)?;
        resolved.check_signatures(&self.release, &wanted.signatures)?;
        let Resolved { policy, revision, superseded, .. } = resolved;
        Ok((Active { policy: Arc::new(policy), revision, ..self.unrevised() }, superseded))
    }
}

impl Profile {
    pub fn new(shipped: Shipped, pinned: Option<String>) -> Self {
        Self {
            active: shipped.unrevised(),
            shipped,
            origin: Origin::Release,
            declared_text: String::new(),
            refusal: None,
            removal: Removal::None,
            pinned,
            stored: Stored::default(),
            stopped: None,
            awaited: None,
            passed: None,
            seen_elsewhere: None,
            is_profile_behind: false,
            verified: None,
        }
    }

    /// Returns a declared service, which is refused until [`Self::admit`]. The file of an earlier service with that name
    /// is ignored.
    pub fn declared(shipped: Shipped, (text, approval): (&str, &str), stored: Stored) -> Self {
        let mut profile = Self {
            origin: Origin::Settings(Standing::Refused),
            declared_text: text.into(),
            ..Self::new(shipped, None)
        };
        if stored.approval.as_deref() == Some(approval) {
            profile.load(stored);
            profile.origin = Origin::Settings(Standing::Displaced);
        }
        profile
    }

    pub fn is_approved(&self) -> bool {
        self.stored.approval.is_some()
    }

    /// Lets the service run if `verdict` is `Ok`, with the hash that the release signers have signed. An `Err` is
    /// reported as the reason for refusing it.
    pub fn admit(&mut self, verdict: Result<String, String>, latest: &Latest) {
        match verdict {
            Ok(approval) => {
                self.origin = Origin::Settings(Standing::Accepted);
                self.refusal = None;
                self.stored.approval = Some(approval);
                self.take_first_credentials(latest);
            }
            Err(why) => self.refusal = Some(why),
        }
    }

    /// Begins the removal of a declared service. A refused one stays refused, so that it gets no rights meanwhile.
    pub fn leave(&mut self) {
        let standing = if self.origin.is_refused() { Standing::Refused } else { Standing::Leaving };
        self.origin = Origin::Settings(standing);
        if !self.is_leaving() {
            self.removal = Removal::Begun;
        }
    }

    pub fn is_leaving(&self) -> bool {
        self.removal != Removal::None
    }

    pub fn has_left(&self) -> bool {
        self.removal == Removal::Cleared
    }

    pub fn listed(&self) -> Listed {
        Listed {
            release: Arc::clone(&self.shipped.release),
            active: self.active.clone(),
            origin: self.origin,
        }
    }

    pub fn name(&self) -> &str {
        &self.shipped.policy.name
    }

    /// Activates the stored profile at the unlock. If this release rejects the stored revision, the stored
    /// mode still applies, so that `enforce` is not lost.
    pub fn load(&mut self, stored: Stored) {
        let mode = Service { mode: stored.confirmed.mode, ..Service::default() };
        let verify = |wanted| self.shipped.verify(wanted, &stored.cluster);
        let verified = verify(&stored.confirmed).or_else(|_| verify(&mode));
        self.active = verified.map_or_else(|_| self.shipped.unrevised(), |(active, _)| active);
        self.active.credentials = stored.credentials.clone();
        self.active.root.set_image(stored.image);
        self.stored = stored;
    }

    /// Adopts credentials that the service has no value for yet. They need no trial, since the service cannot
    /// run without them, nor open a lost cluster's data without that cluster's stable secret.
    pub fn take_first_credentials(&mut self, latest: &Latest) {
        let offered = latest.credentials.get(self.name()).cloned().flatten().unwrap_or_default();
        let inherited = latest.credentials.get(INHERITED).cloned().flatten().unwrap_or_default();
        let (policy, kept) = (&self.active.policy, &self.active.credentials);
        let values = kept.select(&policy.credentials(), &offered);
        self.set_credentials(values.with_inherited(&policy.stable_secrets(), kept, &inherited));
    }

    fn set_credentials(&mut self, values: Values) {
        (self.active.credentials, self.stored.credentials) = (values.clone(), values);
    }

    /// Returns the image that these settings give the service. It is adopted without a trial if the node has no other
    /// to run. A node that does not run the service forgets its version, so that it never returns to an outdated one.
    fn follow_image(&mut self, latest: &Latest, is_off: bool, has_task: bool) -> Option<Hash> {
        let Root::Deployed(current) = self.active.root else { return None };
        if latest.deployed.is_none() {
            return current;
        }
        let name = self.name();
        let wanted = latest.version(name).map(|version| version.image).filter(|_| !is_off);
        let is_free = self.lacks_image(latest);
        let has_passed =
            |image: &Hash| self.passed == Some(*image) || self.verdict(latest, *image) == Some(None);
        self.passed = wanted.filter(has_passed);
        if wanted.is_none() || is_free && (!has_task || self.passed.is_some()) {
            self.active.root = Root::Deployed(wanted);
            self.stored.image = wanted;
        }
        wanted
    }

    /// Returns whether the service is deployed, and this node has no version of it that could run.
    fn lacks_image(&self, latest: &Latest) -> bool {
        let Root::Deployed(current) = self.active.root else { return false };
        current.is_none_or(|image| {
            matches!(
                latest.image_state(self.name(), image),
                Some(ImageState::Missing | ImageState::Failed(_))
            )
        })
    }

    /// Gives a node that is new to a service with a number of instances the version that the other nodes use. The last
    /// version may have failed there, or still be on trial. So may the latest profile and credentials, and as the node has
    /// no others, it then takes no version yet. Returns what the node waits for, if anything.
    fn take_version_of_others(&mut self, latest: &Latest, wanted: &Service) -> Option<Decision> {
        let last = latest.version(self.name()).filter(|_| self.lacks_image(latest))?.image;
        let (new, superseded) = self.verify(wanted, &latest.cluster).ok()?;
        new.policy.instance_count()?;
        let elsewhere = latest.elsewhere.get(self.name()).copied().unwrap_or_default();
        if let VersionElsewhere::Image(image) | VersionElsewhere::ProfileBehind(image) = elsewhere {
            self.seen_elsewhere = Some(SeenElsewhere { image, last });
        }
        let (image, awaited) = match elsewhere {
            VersionElsewhere::Unknown => (None, "asking the other nodes for their version"),
            VersionElsewhere::ProfileBehind(_) => {
                (None, "its profile or credentials have not passed on the other nodes")
            }
            VersionElsewhere::Image(_) | VersionElsewhere::None => {
                let seen = self.seen_elsewhere.filter(|seen| seen.last == last && seen.image != last)?;
                (Some(seen.image), "fetching its image")
            }
        };
        let new = Active { root: Root::Deployed(image), credentials: self.active.credentials.clone(), ..new };
        self.stored = self.stored_with(latest, wanted.clone(), &new, superseded);
        self.active = new;
        self.take_first_credentials(latest);
        self.lacks_image(latest).then(|| Decision::Waiting(awaited.into()))
    }

    /// Returns the result of the task before that image under these settings: `Some(None)` for a success.
    fn verdict(&self, latest: &Latest, image: Hash) -> Option<Option<String>> {
        let verdict = latest.verdicts.get(self.name())?;
        (verdict.sequence == latest.revision_sum(self.name()) && verdict.image == image.to_string())
            .then(|| verdict.failure.clone())
    }

    /// Returns what to report about a version whose task has not succeeded.
    fn await_task(&mut self, latest: &Latest, new: Active, stored: Stored) -> Decision {
        // The task of a first version needs the packet filter of its profile.
        if self.active.root.lacks_version() {
            self.active = Active { root: Root::Deployed(None), ..new.clone() };
            self.stored = Stored { image: None, ..stored };
        }
        if let Some(why) = new.root.image().and_then(|image| self.verdict(latest, image)).flatten() {
            return Decision::Reverted(why);
        }
        if let Some(ImageState::Failed(why)) =
            new.root.image().and_then(|image| latest.image_state(self.name(), image))
        {
            return Decision::Refused(why.clone());
        }
        let task = new.policy.task_before_version().map(|task| task.name.clone()).unwrap_or_default();
        self.awaited = Some(Awaited { active: new, sequence: latest.revision_sum(self.name()) });
        Decision::Waiting(format!("{AWAITS_TASK} {task}"))
    }

    /// Returns the values that these settings give to the credentials of `new`, or `None` while a worker has yet to
    /// fetch them.
    fn credentials_for(new: &Active, latest: &Latest) -> Option<Values> {
        let (stable_secrets, none) = (new.policy.stable_secrets(), Values::default());
        let select = |table: &str, names| match latest.credentials.get(table) {
            Some(Some(values)) => Some(values.select(names, &none)),
            Some(None) if !names.is_empty() => None,
            Some(None) | None => Some(Values::default()),
        };
        let names = new.policy.credentials();
        let inherited = select(INHERITED, &stable_secrets)?;
        Some(select(&new.policy.name, &names)?.with_inherited(&stable_secrets, &none, &inherited))
    }

    pub fn conclude(&mut self, change: &Change, outcome: Outcome) {
        let Kind::Profile { new, stored, .. } = &change.kind else { return };
        match outcome {
            Outcome::Confirmed => {
                self.active = new.clone();
                self.seen_elsewhere = None;
                self.stored = Stored { attempt: None, ..stored.clone() };
            }
            Outcome::Reverted(why) => {
                self.stored.reverted = Some((change.sequence, why));
                self.stored.attempt = stored.attempt;
            }
            Outcome::Stopped(node) => self.stopped = Some((change.sequence, node)),
            Outcome::Alone | Outcome::Interrupted => {}
        }
    }

    pub fn plan(
        &mut self,
        latest: &Latest,
        own_id: &str,
        is_worker: bool,
    ) -> (ProfileReport, Option<Change>) {
        let sequence = latest.revision_sum(self.name());
        let mut trial = None;
        let (change, detail) = match self.decide(latest, own_id, is_worker) {
            Decision::Done(note) => (ProfileChange::Done, note),
            Decision::Waiting(why) => (ProfileChange::Waiting, Some(why)),
            Decision::Refused(why) => (ProfileChange::Refused, Some(why)),
            Decision::Reverted(why) => (ProfileChange::Reverted, Some(why)),
            Decision::Stopped(node) => {
                (ProfileChange::Stopped, Some(format!("the change failed on {}", node_id(node))))
            }
            Decision::Try(kind) => {
                trial = Some(Change {
                    sequence,
                    kind,
                    is_rollback: latest.is_rollback(self.name(), self.active.root.image()),
                });
                (ProfileChange::Waiting, None)
            }
        };
        let report = ProfileReport {
            service: self.name().into(),
            stored: self.stored.clone(),
            active: self.active.clone(),
            sequence: latest.sequence,
            record: latest.record(self.name()),
            change,
            detail,
            awaited: self.awaited.take(),
            is_behind: latest
                .version(self.name())
                .is_some_and(|it| Some(it.image) != self.active.root.image()),
            is_profile_behind: std::mem::take(&mut self.is_profile_behind),
            is_leaving: self.is_leaving(),
        };
        (report, trial)
    }

    fn decide(&mut self, latest: &Latest, own_id: &str, is_worker: bool) -> Decision {
        if self.is_leaving() {
            self.stored = Stored::default();
            self.removal = Removal::Cleared;
            return Decision::Waiting("it is being removed".into());
        }
        if let Some(why) = &self.refusal {
            return Decision::Refused(why.clone());
        }
        if latest.awaited.contains(self.name()) {
            return Decision::Waiting("fetching its record".into());
        }
        // Keep the profile if the settings are missing or unreadable.
        if latest.revision_sum(self.name()) == 0 {
            return Decision::Done(None);
        }
        let mut wanted = latest.settings.service_on(own_id, self.name());
        let is_turned_off = wanted.run.take() == Some(false);
        if let Some(why) = self.pinned.as_ref().filter(|_| is_turned_off && !is_worker) {
            return Decision::Refused(why.clone());
        }
        let is_placed = if is_worker {
            runs_on_worker(&latest.settings, own_id, &self.shipped.policy)
        } else {
            !is_turned_off
        };
        let is_off = !is_placed || latest.away.contains(self.name());
        if !is_off {
            self.take_first_credentials(latest);
        } else if self.shipped.policy.cluster.membership.is_none() {
            // A replica keeps its credentials, since it may have to restart before it has left its group.
            self.set_credentials(Values::default());
        }
        if !is_off && let Some(waiting) = self.take_version_of_others(latest, &wanted) {
            return waiting;
        }
        self.follow(latest, wanted, is_off)
    }

    /// Adopts the wanted profile, version and credentials if they need no trial, or else says what they wait for.
    fn follow(&mut self, latest: &Latest, wanted: Service, is_off: bool) -> Decision {
        let root_before = self.active.root;
        let verified = self.verify(&wanted, &latest.cluster);
        let has_task =
            verified.as_ref().map_or(&self.active, |(new, _)| new).policy.task_before_version().is_some();
        let image = self.follow_image(latest, is_off, has_task);
        let is_first = self.active.root != root_before;
        let (mut new, superseded) = match verified {
            Ok(verified) => verified,
            Err(why) => return Decision::Refused(why),
        };
        new.root.set_image(image);
        if !is_off {
            let Some(values) = Self::credentials_for(&new, latest) else {
                return Decision::Waiting("fetching its credentials".into());
            };
            if let Err(why) = new.policy.check_credentials(|name| values.get(name)) {
                return Decision::Refused(why);
            }
            new.credentials = values;
        }
        let note =
            superseded.then(|| "the revision is for another release's profile, and is ignored".to_owned());
        let is_new = !new.is(&self.active);
        let is_understood = latest.problems.is_empty();
        if is_new && !is_understood {
            return Decision::Refused("this release does not understand all of the settings".into());
        }
        // Gateways take a deployed service's names and ports from its profile, also where it does not run.
        if !is_understood || is_new && is_off && !new.root.is_deployed() {
            return Decision::Done(note);
        }
        let stored = self.stored_with(latest, wanted, &new, superseded);
        let has_other_profile = !new.has_profile_of(&self.active);
        if has_task && new.root != self.active.root && self.passed.is_none() {
            self.is_profile_behind = has_other_profile;
            return self.await_task(latest, new, stored);
        }
        // Without a version there is nothing to try a profile on, and the first version starts with the latest one.
        if !is_new || is_first || new.root.lacks_version() || new.differs_only_in_instances(&self.active) {
            self.active = new;
            self.stored = stored;
            return Decision::Done(note);
        }
        self.is_profile_behind = has_other_profile;
        self.trial(latest, new, stored)
    }

    /// [`Shipped::verify`], which is too slow to repeat for every service whenever another one is deployed.
    fn verify(&mut self, wanted: &Service, cluster: &str) -> Verified {
        self.verified.take_if(|(known, _)| known != wanted);
        let verify = || (wanted.clone(), self.shipped.verify(wanted, cluster));
        self.verified.get_or_insert_with(verify).1.clone()
    }

    /// Returns the content of the service's file once `new` is in use.
    fn stored_with(&self, latest: &Latest, mut wanted: Service, new: &Active, superseded: bool) -> Stored {
        // A rollback would activate a superseded revision, so store it only if it has passed a trial here.
        let confirmed = &self.stored.confirmed;
        if superseded && (&wanted.profile, &wanted.base) != (&confirmed.profile, &confirmed.base) {
            wanted.profile = None;
            wanted.base = None;
        }
        Stored {
            cluster: if wanted == Service::default() { String::new() } else { latest.cluster.clone() },
            confirmed: wanted,
            reverted: None,
            attempt: None,
            credentials: new.credentials.clone(),
            approval: self.stored.approval.clone(),
            image: new.root.image(),
        }
    }

    /// Tries `new` once its image is here, unless it has failed already.
    fn trial(&self, latest: &Latest, new: Active, stored: Stored) -> Decision {
        let stored = Stored { attempt: self.attempt(latest, &stored), ..stored };
        let is_same_attempt = stored.attempt.is_some() && stored.attempt == self.stored.attempt;
        if let Some((sequence, why)) = &self.stored.reverted
            && (*sequence == latest.revision_sum(self.name()) || is_same_attempt)
        {
            return Decision::Reverted(why.clone());
        }
        if let Some((_, node)) =
            self.stopped.filter(|(sequence, _)| *sequence == latest.revision_sum(self.name()))
        {
            return Decision::Stopped(node);
        }
        match stored.image.map(|image| latest.image_state(self.name(), image)) {
            None | Some(Some(ImageState::Installed(_))) => {
                Decision::Try(Kind::Profile { old: self.active.clone(), new, stored })
            }
            Some(Some(ImageState::Failed(why))) => Decision::Refused(why.clone()),
            Some(Some(ImageState::Missing) | None) => Decision::Waiting("fetching its image".into()),
        }
    }

    /// Identifies the trial of a new image. Settings change with every other service's deployment, and repeating a
    /// failed trial would stop this service each time.
    fn attempt(&self, latest: &Latest, wanted: &Stored) -> Option<Hash> {
        let version = latest.version(self.name()).filter(|_| wanted.image != self.active.root.image())?;
        let parts = serde_json::to_vec(&(version, &wanted.confirmed, &wanted.credentials));
        Some(Hash::of(&Zeroizing::new(parts.expect("plain data is JSON"))))
    }
}

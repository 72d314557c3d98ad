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

use super::change::{Change, Kind, Outcome, Stored};
use super::latest::Latest;
use super::placement::{Shipped, runs_on_worker};
use crate::shared::facts::Active;
use crate::shared::facts::Listed;
use crate::shared::facts::images::ImageState;
use crate::shared::facts::origin::{Origin, Root, Standing};
use crate::shared::facts::task_runs::Awaited;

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
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Removal {
    None,
    /// The declaration is gone, and the service's file still has its credentials.
    Begun,
    Cleared,
}

pub(super) struct ProfileReport {
    pub service: String,
    pub stored: Stored,
    pub active: Active,
    pub sequence: u64,
    pub change: ProfileChange,
    pub detail: Option<String>,
    pub awaited: Option<Awaited>,
    pub is_leaving: bool,
}

impl Shipped {
    fn unrevised(&self) -> Active {
        Active::unrevised(Arc::clone(&self.policy))
    }

    /// Verifies the wanted profile against the release. Returns it, and whether its revision is ignored
    /// because it was written for another release's profile.
    fn verify(&self, wanted: &Service, cluster: &str) -> Result<(Active, bool), String> {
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
        let Some(deployed) = &latest.deployed else { return current };
        let name = self.name();
        let wanted = deployed.get(name).and_then(|images| images.last().copied()).filter(|_| !is_off);
        let is_missing = |image| {
            matches!(latest.image_state(name, image), Some(ImageState::Missing | ImageState::Failed(_)))
        };
        let is_free = current.is_none_or(is_missing);
        let has_passed =
            |image: &Hash| self.passed == Some(*image) || self.verdict(latest, *image) == Some(None);
        self.passed = wanted.filter(has_passed);
        if wanted.is_none() || is_free && (!has_task || self.passed.is_some()) {
            self.active.root = Root::Deployed(wanted);
            self.stored.image = wanted;
        }
        wanted
    }

    /// Returns the result of the task before that image under these settings: `Some(None)` for a success.
    fn verdict(&self, latest: &Latest, image: Hash) -> Option<Option<String>> {
        let verdict = latest.verdicts.get(self.name())?;
        (verdict.sequence == latest.sequence && verdict.image == image.to_string())
            .then(|| verdict.failure.clone())
    }

    /// Returns what to report about a version whose task has not succeeded.
    fn await_task(
        &mut self,
        latest: &Latest,
        new: Active,
        stored: Stored,
    ) -> (ProfileChange, Option<String>) {
        // The task of a first version needs the packet filter of its profile.
        if self.active.root.lacks_version() {
            self.active = Active { root: Root::Deployed(None), ..new.clone() };
            self.stored = Stored { image: None, ..stored };
        }
        if let Some(why) = new.root.image().and_then(|image| self.verdict(latest, image)).flatten() {
            return (ProfileChange::Reverted, Some(why));
        }
        if let Some(ImageState::Failed(why)) =
            new.root.image().and_then(|image| latest.image_state(self.name(), image))
        {
            return (ProfileChange::Refused, Some(why.clone()));
        }
        let detail = new.policy.task_before_version().map(|task| format!("{AWAITS_TASK} {}", task.name));
        self.awaited = Some(Awaited { active: new, sequence: latest.sequence });
        (ProfileChange::Waiting, detail)
    }

    /// Returns the values that these settings give to the credentials of `new`.
    fn credentials_for(new: &Active, latest: &Latest) -> Result<Values, (ProfileChange, Option<String>)> {
        let (stable_secrets, none) = (new.policy.stable_secrets(), Values::default());
        let select = |table: &str, names| match latest.credentials.get(table) {
            Some(Some(values)) => Ok(values.select(names, &none)),
            Some(None) if !names.is_empty() => {
                Err((ProfileChange::Waiting, Some("fetching its credentials".into())))
            }
            Some(None) | None => Ok(Values::default()),
        };
        let (names, inherited) = (new.policy.credentials(), select(INHERITED, &stable_secrets)?);
        let values = select(&new.policy.name, &names)?.with_inherited(&stable_secrets, &none, &inherited);
        new.policy
            .check_credentials(|name| values.get(name))
            .map_err(|why| (ProfileChange::Refused, Some(why)))?;
        Ok(values)
    }

    pub fn conclude(&mut self, change: &Change, outcome: Outcome) {
        let Kind::Profile { new, stored, .. } = &change.kind else { return };
        match outcome {
            Outcome::Confirmed => (self.active, self.stored) = (new.clone(), stored.clone()),
            Outcome::Reverted(why) => self.stored.reverted = Some((change.sequence, why)),
            Outcome::Stopped(node) => self.stopped = Some((change.sequence, node)),
            Outcome::Alone | Outcome::Interrupted => {}
        }
    }

    pub fn plan(
        &mut self,
        latest: &Latest,
        node_id: &str,
        is_worker: bool,
    ) -> (ProfileReport, Option<Change>) {
        let (sequence, compared) = (latest.sequence, self.compare(latest, node_id, is_worker));
        let (change, detail) = compared.as_ref().err().cloned().unwrap_or((ProfileChange::Waiting, None));
        let (service, stored) = (self.name().into(), self.stored.clone());
        let (active, awaited) = (self.active.clone(), self.awaited.take());
        let report = ProfileReport {
            service,
            stored,
            active,
            sequence,
            change,
            detail,
            awaited,
            is_leaving: self.is_leaving(),
        };
        (report, compared.ok().map(|kind| Change { sequence, kind }))
    }

    /// Returns the change to try. If there is none, `Err` holds the status to report and its reason.
    fn compare(
        &mut self,
        latest: &Latest,
        own: &str,
        is_worker: bool,
    ) -> Result<Kind, (ProfileChange, Option<String>)> {
        let refused = |why: String| (ProfileChange::Refused, Some(why));
        if self.is_leaving() {
            (self.stored, self.removal) = (Stored::default(), Removal::Cleared);
            return Err((ProfileChange::Waiting, Some("it is being removed".into())));
        }
        self.refusal.clone().map_or(Ok(()), |why| Err(refused(why)))?;
        // Keep the profile if the settings are missing or unreadable.
        if latest.sequence == 0 {
            return Err((ProfileChange::Done, None));
        }
        let mut wanted = latest.settings.service_on(own, self.name());
        let is_turned_off = wanted.run.take() == Some(false);
        if let Some(why) = self.pinned.clone().filter(|_| is_turned_off && !is_worker) {
            return Err(refused(why));
        }
        let is_off = match is_worker {
            true => !runs_on_worker(&latest.settings, own, &self.shipped.policy),
            false => is_turned_off,
        };
        let is_off = is_off || latest.away.contains(self.name());
        match is_off {
            // A replica keeps its credentials, since it may have to restart before it has left its group.
            true if self.shipped.policy.cluster.membership.is_some() => {}
            true => self.set_credentials(Values::default()),
            false => self.take_first_credentials(latest),
        }
        let before = self.active.root;
        let verified = self.shipped.verify(&wanted, &latest.cluster);
        let has_task =
            verified.as_ref().map_or(&self.active, |(new, _)| new).policy.task_before_version().is_some();
        let image = self.follow_image(latest, is_off, has_task);
        let is_first = self.active.root != before;
        let (mut new, superseded) = verified.map_err(refused)?;
        new.root.set_image(image);
        if !is_off {
            new.credentials = Self::credentials_for(&new, latest)?;
        }
        let note =
            superseded.then(|| "the revision is for another release's profile, and is ignored".to_owned());
        let (is_new, is_understood) = (!new.is(&self.active), latest.problems.is_empty());
        if is_new && !is_understood {
            return Err(refused("this release does not understand all of the settings".into()));
        }
        // Gateways take a deployed service's names and ports from its profile, also where it does not run.
        if !is_understood || is_new && is_off && !new.root.is_deployed() {
            return Err((ProfileChange::Done, note));
        }
        // A rollback would activate a superseded revision, so store it only if it has passed a trial here.
        let confirmed = &self.stored.confirmed;
        if superseded && (&wanted.profile, &wanted.base) != (&confirmed.profile, &confirmed.base) {
            (wanted.profile, wanted.base) = (None, None);
        }
        let cluster = if wanted == Service::default() { String::new() } else { latest.cluster.clone() };
        let (credentials, approval) = (new.credentials.clone(), self.stored.approval.clone());
        let stored = Stored { cluster, confirmed: wanted, reverted: None, credentials, approval, image };
        if has_task && new.root != self.active.root && self.passed.is_none() {
            return Err(self.await_task(latest, new, stored));
        }
        // Without a version there is nothing to try a profile on, and the first version starts with the latest one.
        if !is_new || is_first || new.root.lacks_version() {
            (self.active, self.stored) = (new, stored);
            return Err((ProfileChange::Done, note));
        }
        match (self.stored.reverted.clone(), self.stopped) {
            (Some((sequence, why)), _) if sequence == latest.sequence => {
                Err((ProfileChange::Reverted, Some(why)))
            }
            (_, Some((sequence, node))) if sequence == latest.sequence => {
                Err((ProfileChange::Stopped, Some(format!("the change failed on {}", node_id(node)))))
            }
            _ => match image.map(|image| latest.image_state(self.name(), image)) {
                None | Some(Some(ImageState::Installed(_))) => {
                    Ok(Kind::Profile { old: self.active.clone(), new, stored })
                }
                Some(Some(ImageState::Failed(why))) => Err(refused(why.clone())),
                Some(Some(ImageState::Missing) | None) => {
                    Err((ProfileChange::Waiting, Some("fetching its image".into())))
                }
            },
        }
    }
}

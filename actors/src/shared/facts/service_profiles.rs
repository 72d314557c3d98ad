//! Which services this node has, and the current profile of each. The settings actor is the only owner of this list: it
//! begins with the release's services, and follows the owner's declarations once the volume is open. Nothing else keeps a
//! copy of it. Readers ask when they need it, and learn of a change from [`ServiceProfiles::watch`].
//! The trials actor writes which trial runs, and the profile that it tries.

use std::collections::BTreeMap;
use std::sync::Arc;

use orama_config::settings::credentials::Values;
use orama_policy::Policy;
use orama_protocol::alarms::AlarmPrefix;
use orama_protocol::profiles::{ProfileChange, ProfileInUse, ReleaseProfile};
use orama_protocol::tasks::Verdict;
use orama_protocol::trials::{Trial, Turn};
use tokio::sync::watch;

use super::layered::Layered;
use super::origin::{Origin, Root, Standing};
use super::profiles::{Active, Awaited, Entry, Failing, Listed, Profiles, Verdicts};
use super::publisher::{self, Publisher};
use super::{AlarmBook, LocalNode};

/// The alarms `KIND-SERVICE` that can outlast their service's process. Nobody would clear them once it is gone.
const ALARM_KINDS: [AlarmPrefix; 9] = [
    AlarmPrefix::ASIDE,
    AlarmPrefix::COPIES,
    AlarmPrefix::HOME,
    AlarmPrefix::IMAGE,
    AlarmPrefix::KILLED,
    AlarmPrefix::LEFT,
    AlarmPrefix::PROFILE,
    AlarmPrefix::QUOTA,
    AlarmPrefix::RESTORE_ROOM,
];

/// A handle to the list of services and their profiles.
#[derive(Clone)]
pub struct ServiceProfiles(Arc<Inner>);

struct Inner {
    node: LocalNode,
    alarms: AlarmBook,
    channel: watch::Sender<Profiles>,
}

impl ServiceProfiles {
    pub(super) fn new(node: &LocalNode, alarms: &AlarmBook) -> Self {
        Self(Arc::new(Inner {
            node: node.clone(),
            alarms: alarms.clone(),
            channel: watch::Sender::default(),
        }))
    }

    /// Subscribes to changes of the services' profiles, placement, copies, images and instances.
    pub fn watch(&self) -> watch::Receiver<Profiles> {
        self.0.channel.subscribe()
    }

    /// Returns the profile for the service's next start, or `None` if the settings actor does not manage it.
    pub fn policy(&self, service: &str) -> Option<Arc<Policy>> {
        self.0.channel.borrow().services.get(service).map(|entry| Arc::clone(&entry.active.get().policy))
    }

    pub fn release_profile(&self, service: &str) -> Option<Arc<ReleaseProfile>> {
        self.0.channel.borrow().services.get(service).map(|entry| Arc::clone(&entry.release))
    }

    /// Returns the current profile of each service that may have a process, the release's first and in their start order.
    pub fn policies(&self) -> Vec<Arc<Policy>> {
        self.map_listed(|entry| Arc::clone(&entry.active.get().policy))
    }

    /// Like [`Self::policies`], for a caller that has the release's profiles before, or without, a settings actor.
    pub(crate) fn policies_or(&self, shipped: &[Arc<Policy>]) -> Vec<Arc<Policy>> {
        let listed = self.policies();
        let unlisted = shipped.iter().filter(|policy| listed.iter().all(|it| it.name != policy.name));
        unlisted.cloned().chain(listed.iter().cloned()).collect()
    }

    /// Returns all services but the refused ones. This copies their credentials, unlike [`Self::policies`].
    pub(crate) fn listed(&self) -> Vec<Listed> {
        self.map_listed(|Entry { release, active, origin, .. }| Listed {
            release: Arc::clone(release),
            active: active.get().clone(),
            origin: *origin,
        })
    }

    fn map_listed<T>(&self, map: impl Fn(&Entry) -> T) -> Vec<T> {
        let profiles = self.0.channel.borrow();
        let entries = profiles.order.iter().filter_map(|name| profiles.services.get(name));
        entries.filter(|entry| !entry.origin.is_refused()).map(map).collect()
    }

    /// Returns whether the service has all credentials that it needs. A worker fetches them only after the settings.
    pub(crate) fn has_credentials(&self, service: &str) -> bool {
        self.0.channel.borrow().services.get(service).is_some_and(|entry| {
            let Active { policy, credentials, .. } = entry.active.get();
            policy.credentials().into_iter().all(|name| credentials.get(name).is_some())
        })
    }

    /// Returns the services that have run before, and that this release refuses.
    pub(crate) fn displaced(&self) -> Vec<String> {
        let profiles = self.0.channel.borrow();
        let displaced = profiles
            .services
            .iter()
            .filter(|(_, entry)| entry.origin == Origin::Settings(Standing::Displaced));
        displaced.map(|(name, _)| name.clone()).collect()
    }

    pub(crate) fn origin(&self, service: &str) -> Option<Origin> {
        Some(self.0.channel.borrow().services.get(service)?.origin)
    }

    pub(crate) fn root(&self, service: &str) -> Option<Root> {
        Some(self.0.channel.borrow().services.get(service)?.active.get().root)
    }

    /// Returns whether the service comes from the owner's settings, and not from the release.
    pub(crate) fn is_declared(&self, service: &str) -> bool {
        self.origin(service).is_some_and(Origin::is_declared)
    }

    pub(crate) fn data_of(&self, service: &str) -> Vec<String> {
        self.0.channel.borrow().data_of(service)
    }

    /// Replaces the list. A service that stays keeps its current profile and its progress.
    pub(crate) fn publish_list(&self, _: Publisher<publisher::Settings>, list: Vec<Listed>) {
        let mut gone = Default::default();
        self.0.channel.send_modify(|profiles| {
            profiles.awaited.retain(|name, _| list.iter().any(|listed| listed.release.service == *name));
            gone = std::mem::take(&mut profiles.services);
            profiles.order = list.iter().map(|listed| listed.release.service.clone()).collect();
            for listed in list {
                let name = listed.release.service.clone();
                let entry = match gone.remove(&name).filter(|it| Arc::ptr_eq(&it.release, &listed.release)) {
                    Some(entry) => Entry { origin: listed.origin, ..entry },
                    None => Entry::new(listed),
                };
                profiles.services.insert(name, entry);
            }
        });
        for name in gone.keys() {
            ALARM_KINDS.iter().for_each(|kind| self.0.alarms.clear(kind.of(name)));
        }
    }

    pub fn in_use(&self) -> BTreeMap<String, ProfileInUse> {
        let node_id = self.0.node.variables().map(|variables| variables.node_id).unwrap_or_default();
        let profiles = self.0.channel.borrow();
        let report = |(name, entry): (&String, &Entry)| {
            let is_placed = profiles.runs_on(&node_id, name);
            let is_standby = is_placed && profiles.lacks_instance(name);
            let run = is_placed && !is_standby;
            let mut in_use = ProfileInUse {
                run,
                is_standby,
                instances: profiles.instance_count(name),
                is_behind: run && entry.progress.is_behind,
                mode: entry.active.get().mode().into(),
                revision: entry.active.get().revision.clone(),
                image: entry.active.get().root.image().map(|image| image.to_string()),
                ..entry.progress.clone()
            };
            let turn = profiles.turns.get(&Trial::Profile(name.clone()));
            match turn.filter(|_| in_use.change == ProfileChange::Waiting) {
                Some(Turn::Waiting(why)) => in_use.detail = Some(why.clone()),
                Some(Turn::Trying) => in_use.change = ProfileChange::Trying,
                _ => {}
            }
            // A command that waits for all nodes must not end before those with the instances are known.
            let is_complete = profiles.allocations.get(name).is_some_and(|it| it.is_complete);
            if is_standby && !is_complete && in_use.change == ProfileChange::Done {
                in_use.change = ProfileChange::Waiting;
                in_use.detail = Some("choosing the nodes for its instances".into());
            }
            (name.clone(), in_use)
        };
        profiles.services.iter().map(report).collect()
    }

    /// Returns the trials that this node is running or has announced.
    pub fn trials(&self) -> Vec<Trial> {
        let turns = &self.0.channel.borrow().turns;
        turns.iter().filter(|(_, turn)| **turn == Turn::Trying).map(|(trial, _)| trial.clone()).collect()
    }

    pub(crate) fn edit_turns(
        &self,
        _: Publisher<publisher::Trials>,
        edit: impl FnOnce(&mut BTreeMap<Trial, Turn>),
    ) {
        self.0.channel.send_if_modified(|profiles| {
            edit(&mut profiles.turns);
            false
        });
    }

    pub(crate) fn active(&self, service: &str) -> Option<Active> {
        self.0.channel.borrow().services.get(service).map(|entry| entry.active.get().clone())
    }

    /// Publishes the profile that the volume has stored for a service.
    pub(crate) fn publish_stored_profile(&self, _: Publisher<publisher::Settings>, active: Active) {
        self.edit_active(active, Layered::set_base);
    }

    /// Publishes the profile that a trial switches to, or reverts to.
    pub(crate) fn publish_trial_profile(&self, _: Publisher<publisher::Trials>, active: Active) {
        self.edit_active(active, Layered::set_changed);
    }

    /// Returns whether a trial has switched to the service's current profile, and has no outcome yet.
    pub(crate) fn is_on_trial(&self, service: &str) -> bool {
        self.0.channel.borrow().on_trial.contains_key(service)
    }

    pub(crate) fn publish_on_trial(&self, _: Publisher<publisher::Trials>, service: &str, is_on_trial: bool) {
        self.0.channel.send_modify(|profiles| {
            if is_on_trial {
                profiles.on_trial.insert(service.into(), Failing::default());
            } else {
                profiles.on_trial.remove(service);
            }
        });
    }

    pub(crate) fn failing(&self, service: &str) -> Failing {
        self.0.channel.borrow().on_trial.get(service).cloned().unwrap_or_default()
    }

    /// Does nothing unless the service is on trial.
    pub(crate) fn publish_failing(&self, _: Publisher<publisher::Regressions>, service: &str, new: Failing) {
        self.0.channel.send_if_modified(|profiles| {
            if let Some(known) = profiles.on_trial.get_mut(service) {
                known.latest = known.latest.max(new.latest);
                known.lasting = known.lasting.take().max(new.lasting);
            }
            false
        });
    }

    /// Returns the sum of the revisions of the settings and of the service's record that this node has.
    pub(crate) fn revision_sum(&self, service: &str) -> u64 {
        self.0.channel.borrow().services.get(service).map_or(0, |entry| entry.progress.revision_sum())
    }

    /// Returns whether this node will not take the latest change of the service.
    pub(crate) fn has_given_up(&self, service: &str) -> bool {
        let change = self.0.channel.borrow().services.get(service).map(|entry| entry.progress.change);
        matches!(change, Some(ProfileChange::Reverted | ProfileChange::Refused | ProfileChange::Stopped))
    }

    fn edit_active(&self, active: Active, set: fn(&mut Layered<Active>, Active)) {
        self.0.channel.send_modify(|profiles| {
            if let Some(entry) = profiles.services.get_mut(&active.policy.name) {
                set(&mut entry.active, active);
            }
        });
    }

    /// Gives the service's current profile these credentials. Returns whether it had other ones before.
    /// The result becomes the base layer, so a profile that Trials has published is copied into the base.
    pub(crate) fn publish_credentials(
        &self,
        _: Publisher<publisher::Settings>,
        service: &str,
        values: &Values,
    ) -> bool {
        self.0.channel.send_if_modified(|profiles| {
            let Some(Entry { active, .. }) = profiles.services.get_mut(service) else { return false };
            let before = active.get().clone();
            let is_changed = before.credentials != *values;
            active.set_base(Active { credentials: values.clone(), ..before });
            is_changed
        })
    }

    pub(crate) fn publish_progress(
        &self,
        _: Publisher<publisher::Settings>,
        service: &str,
        [sequence, record]: [u64; 2],
        change: ProfileChange,
        detail: Option<String>,
        is_behind: bool,
    ) {
        self.0.channel.send_if_modified(|profiles| {
            if let Some(Entry { progress, .. }) = profiles.services.get_mut(service) {
                (progress.sequence, progress.change, progress.detail) = (sequence, change, detail);
                progress.record = record;
                progress.is_behind = is_behind;
            }
            false
        });
    }

    /// Returns whether the settings have a profile or credentials for the service that have not passed their trial here.
    pub(crate) fn is_profile_behind(&self, service: &str) -> bool {
        self.0.channel.borrow().services.get(service).is_some_and(|entry| entry.is_profile_behind)
    }

    pub(crate) fn publish_profile_behind(
        &self,
        _: Publisher<publisher::Settings>,
        service: &str,
        is_behind: bool,
    ) {
        self.0.channel.send_if_modified(|profiles| {
            if let Some(entry) = profiles.services.get_mut(service) {
                entry.is_profile_behind = is_behind;
            }
            false
        });
    }

    pub(crate) fn awaited_version(&self, service: &str) -> Option<Awaited> {
        self.0.channel.borrow().awaited.get(service).cloned()
    }

    pub(crate) fn publish_awaited_version(
        &self,
        _: Publisher<publisher::Settings>,
        service: &str,
        new: Option<Awaited>,
    ) {
        self.0.channel.send_if_modified(|profiles| {
            match new {
                Some(awaited) => profiles.awaited.insert(service.into(), awaited),
                None => profiles.awaited.remove(service),
            };
            false
        });
    }

    pub(crate) fn verdicts(&self) -> Verdicts {
        self.0.channel.borrow().verdicts.clone()
    }

    /// Keeps the verdict if the service waits for one.
    pub(crate) fn publish_verdict(&self, _: Publisher<publisher::Service>, verdict: Verdict) {
        self.0.channel.send_if_modified(|profiles| {
            let is_awaited = profiles.awaited.contains_key(&verdict.service);
            is_awaited && profiles.verdicts.insert(verdict.service.clone(), verdict.clone()) != Some(verdict)
        });
    }

    pub(super) fn channel(&self) -> &watch::Sender<Profiles> {
        &self.0.channel
    }
}

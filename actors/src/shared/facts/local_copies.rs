//! Whether a service may start on this node's copy of its unshared data. `homes` writes these facts. A hold is derived
//! from them and the settings whenever it is asked for, so new settings hold a service from the moment they are published.

use std::sync::Arc;

use orama_config::settings::homes::Home;

use super::copies::{Copies, DiskCheck, Hold, Shared};
use super::publisher::{self, Publisher};
use super::{ClusterMembership, LocalNode, ServicePlacement, ServiceProfiles};
use crate::shared::supervise::lock;

/// A handle to this node's copies of unshared data.
#[derive(Clone)]
pub struct LocalCopies(Arc<Inner>);

struct Inner {
    node: LocalNode,
    membership: ClusterMembership,
    profiles: ServiceProfiles,
    placement: ServicePlacement,
    shared: Shared,
    data_folders: tokio::sync::Mutex<()>,
}

impl LocalCopies {
    pub(super) fn new(
        node: &LocalNode,
        membership: &ClusterMembership,
        profiles: &ServiceProfiles,
        placement: &ServicePlacement,
    ) -> Self {
        Self(Arc::new(Inner {
            node: node.clone(),
            membership: membership.clone(),
            profiles: profiles.clone(),
            placement: placement.clone(),
            shared: Shared::default(),
            data_folders: tokio::sync::Mutex::default(),
        }))
    }

    /// The lock that is held while a service's data folder is copied, replaced or moved.
    pub fn data_folders(&self) -> &tokio::sync::Mutex<()> {
        &self.0.data_folders
    }

    /// Returns why a service that is placed on this node does not start, and what to do about it.
    pub fn hold(&self, service: &str) -> Option<String> {
        let (hold, node_id) = (self.held_by(service)?, self.0.node.variables()?.node_id);
        Some(match self.0.placement.holder(service).filter(|home| home.node_id != node_id) {
            // To accept a spare copy would give up the one that clients use.
            Some(home) if matches!(hold, Hold::Rewound | Hold::NoData | Hold::Unanswered) => format!(
                "{service} does not start on this node's spare copy, which may be old or missing; to run it only at its \
                 home, run `orama service move {service} --to {}`",
                home.node_id
            ),
            _ => hold.text(service, &node_id),
        })
    }

    /// Returns whether the service is placed on this node, and not held.
    pub fn may_run(&self, service: &str) -> bool {
        self.0.placement.runs_here(service) && self.held_by(service).is_none()
    }

    /// Like [`Self::may_run`], once the disk is known to be current.
    pub(crate) fn may_run_after_check(&self, service: &str) -> bool {
        let checked = Copies { check: DiskCheck::Answered, ..self.get() };
        self.0.placement.runs_here(service) && self.held_with(service, Some(&checked)).is_none()
    }

    pub(crate) fn held_by(&self, service: &str) -> Option<Hold> {
        self.held_with(service, None)
    }

    /// `assumed` takes the place of the published facts.
    fn held_with(&self, service: &str, assumed: Option<&Copies>) -> Option<Hold> {
        self.0
            .profiles
            .policy(service)
            .filter(|policy| policy.has_unshared_data() && self.0.placement.runs_here(service))?;
        let (node_id, key) = (self.0.node.variables()?.node_id, self.0.membership.machines().own_key.clone());
        let profiles = self.0.profiles.channel().borrow();
        let home = profiles.placement.homes.get(service).filter(|home| home.node == node_id);
        let copies = assumed.or(profiles.copies.as_ref())?;
        let hold = copies.hold(service, home.map(|it| (it, Some(&it.key) == key.as_ref())));
        let is_unknown = profiles.lacks_home(service);
        drop(profiles);
        // A machine that has got the id of the home has not got its data.
        let is_other = || {
            self.0.placement.runs_only_at_home(service)
                && self.0.placement.holder(service).map(|it| it.public_key) != key
        };
        hold.or_else(|| is_unknown.then_some(Hold::UnknownHome))
            .or_else(|| is_other().then_some(Hold::NoData))
    }

    /// Returns why a service is held on old or foreign data, which only the owner can resolve. A missing data folder does
    /// not count, since the running release may have changed the folder's path by mistake.
    pub(crate) fn hold_for_owner(&self) -> Option<String> {
        let copies = self.get();
        let homes = self.0.profiles.channel().borrow().placement.homes.clone();
        homes.keys().chain(copies.stored.services.keys()).find_map(|service| match self.held_by(service)? {
            Hold::NoData if copies.missing.contains(service) => None,
            Hold::NoData | Hold::Rewound => self.hold(service),
            Hold::Checking | Hold::Unanswered | Hold::UnknownHome | Hold::MovingTo(_) => None,
        })
    }

    /// Returns the owner's record of the service's home if it names this machine.
    pub(crate) fn own_home(&self, service: &str) -> Option<Home> {
        self.0
            .placement
            .home(service)
            .filter(|home| Some(&home.key) == self.0.membership.machines().own_key.as_ref())
    }

    pub(crate) fn get(&self) -> Copies {
        self.0.profiles.channel().borrow().copies.clone().unwrap_or_default()
    }

    pub(crate) fn shared(&self, _: Publisher<publisher::Homes>) -> &Shared {
        &self.0.shared
    }

    /// Returns the space that this node's copy took when it was last measured.
    pub(crate) fn data_bytes(&self, service: &str) -> Option<u64> {
        lock(&self.0.shared.bytes).get(service).copied()
    }

    pub(crate) fn publish(&self, _: Publisher<publisher::Homes>, copies: Copies) {
        self.0.profiles.channel().send_if_modified(|profiles| {
            let (counter, before) = (copies.stored.counter, profiles.copies.replace(copies));
            let with_counter = |mut before: Copies| {
                before.stored.counter = counter;
                before
            };
            before.map(with_counter) != profiles.copies
        });
    }
}

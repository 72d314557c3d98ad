//! Which deployed images this node has. `images` writes these facts. A deployed service starts only once the image of its
//! current profile has been verified in this boot.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use orama_release::Hash;

use super::ServiceProfiles;
use super::images::{ImageState, Images, Installed, Shared};
use super::origin::Root;
use super::publisher::{self, Publisher};

/// A handle to this node's deployed images.
#[derive(Clone)]
pub struct LocalImages(Arc<Inner>);

struct Inner {
    profiles: ServiceProfiles,
    shared: Shared,
    /// The free space that is reserved for the agent and for services such as the registry.
    reserved_bytes: AtomicU64,
}

impl LocalImages {
    pub(super) fn new(profiles: &ServiceProfiles) -> Self {
        Self(Arc::new(Inner {
            profiles: profiles.clone(),
            shared: Shared::default(),
            reserved_bytes: AtomicU64::default(),
        }))
    }

    pub(crate) fn all(&self) -> Images {
        self.0.profiles.channel().borrow().images.clone()
    }

    pub(crate) fn state(&self, service: &str, image: Hash) -> Option<ImageState> {
        self.0.profiles.channel().borrow().images.get(&(service.into(), image)).cloned()
    }

    /// Returns the images of each deployed service, the one to run last. It is `None` until settings have been read.
    pub(crate) fn deployed(&self) -> Option<BTreeMap<String, Vec<Hash>>> {
        self.0.profiles.channel().borrow().placement.images.clone()
    }

    /// Returns whether [`Self::deployed`] lacks an application whose record the node is waiting for.
    pub(crate) fn awaits_record(&self) -> bool {
        self.0.profiles.channel().borrow().placement.awaits_record
    }

    /// Returns the image that the service starts with, or why it has none. A service that is not deployed needs none.
    pub(crate) fn image_of(&self, service: &str) -> Result<Option<Arc<Installed>>, String> {
        let Some(Root::Deployed(image)) = self.0.profiles.root(service) else {
            return Ok(None);
        };
        let deploy = || match self.0.profiles.awaited_version(service) {
            Some(_) => format!("{service} waits for the task before its version; see `orama task list`"),
            None => format!("no version of {service} is deployed; run `orama deploy IMAGE --name {service}`"),
        };
        match self.state(service, image.ok_or_else(deploy)?) {
            Some(ImageState::Installed(installed)) => Ok(Some(installed)),
            Some(ImageState::Failed(why)) => Err(format!("{service} waits for its image: {why}")),
            Some(ImageState::Missing) => Err(format!("{service} waits while the node fetches its image")),
            None => Err(format!("{service} waits while the node verifies its image")),
        }
    }

    /// Returns whether the service has a version that the node has not looked at yet.
    pub(crate) fn is_verifying(&self, service: &str) -> bool {
        let image = self.0.profiles.root(service).and_then(Root::image);
        image.is_some_and(|image| self.state(service, image).is_none())
    }

    /// Returns whether the service is deployed, and has no version or waits for its files.
    pub(crate) fn lacks_image(&self, service: &str) -> bool {
        let Some(Root::Deployed(image)) = self.0.profiles.root(service) else { return false };
        image.is_none_or(|image| self.state(service, image) == Some(ImageState::Missing))
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.0.shared.bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn reserved_bytes(&self) -> u64 {
        self.0.reserved_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn publish_reserved_bytes(&self, _: Publisher<publisher::Service>, bytes: u64) {
        self.0.reserved_bytes.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn shared(&self, _: Publisher<publisher::Images>) -> &Shared {
        &self.0.shared
    }

    pub(crate) fn edit(&self, _: Publisher<publisher::Images>, edit: impl FnOnce(&mut Images)) {
        self.0.profiles.channel().send_if_modified(|profiles| {
            let before = profiles.images.clone();
            edit(&mut profiles.images);
            profiles.images != before
        });
    }
}

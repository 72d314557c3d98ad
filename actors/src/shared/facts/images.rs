//! The states of this node's deployed images, as plain data.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use orama_policy::Entrypoint;
use orama_release::Hash;

/// By service and image. An image that the node has not looked at yet has no entry.
pub(crate) type Images = BTreeMap<(String, Hash), ImageState>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ImageState {
    Missing,
    /// The last attempt to fetch or install it failed for this reason.
    Failed(String),
    Installed(Arc<Installed>),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Installed {
    pub root: PathBuf,
    pub entrypoint: Entrypoint,
}

#[derive(Default)]
pub(crate) struct Shared {
    /// The lock that is held while a store is changed.
    pub turn: Arc<tokio::sync::Mutex<()>>,
    /// Wakes the loop, since an upload has begun or ended.
    pub wake: tokio::sync::Notify,
    /// The upload that has last been found to have all its files, until the loop installs it.
    pub complete: std::sync::Mutex<Option<(String, Hash)>>,
    /// The space that all images take.
    pub bytes: AtomicU64,
}

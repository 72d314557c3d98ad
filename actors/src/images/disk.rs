//! The stores in `images/SERVICE` on the volume. One call at a time changes them, and none takes the space that is reserved
//! for the agent and the control plane. An empty file `uploads/IMAGE` there keeps an image that the settings do not name.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use actix_web::web::Bytes;
use orama_container::{Hash, Needs, Permit, Store};
use tokio::sync::OwnedMutexGuard;

use super::plan::UPLOAD_KEPT;
use super::{Key, PUBLISHER};
use crate::shared::facts::images::{ImageState, Installed};
use crate::shared::facts::{LocalImages, LocalNode};

const IMAGES: &str = "images";
const UPLOADS: &str = "uploads";
/// A service keeps this many uploads, the latest ones, so that two commands can run at once.
const UPLOADS_MAX: usize = 2;
/// Images leave one in this many of the volume's bytes and inodes free, besides what is reserved.
const FREE_ONE_IN: u64 = 20;

#[derive(Clone)]
pub(super) struct Disk {
    node: LocalNode,
    images: LocalImages,
    volume_root: PathBuf,
}

fn names_in(folder: &Path) -> io::Result<Vec<String>> {
    match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.file_name().to_string_lossy().into())).collect(),
    }
}

impl Disk {
    pub fn new(node: &LocalNode, images: &LocalImages, volume_root: &Path) -> Self {
        Self { node: node.clone(), images: images.clone(), volume_root: volume_root.into() }
    }

    fn folder(&self, service: &str) -> PathBuf {
        self.volume_root.join(IMAGES).join(service)
    }

    pub fn store(&self, service: &str) -> Store {
        Store::at(&self.folder(service))
    }

    pub fn has_root(&self, (service, image): &Key) -> bool {
        self.store(service).root(image).exists()
    }

    fn permit(&self, bytes: u64, inodes: u64) -> io::Result<()> {
        self.node.check_running()?;
        if (bytes, inodes) == (0, 0) {
            return Ok(());
        }
        let volume = nix::sys::statvfs::statvfs(&self.volume_root)?;
        let kept = self.images.reserved_bytes() + volume.blocks() * volume.fragment_size() / FREE_ONE_IN;
        let free = (volume.blocks_available() * volume.fragment_size()).saturating_sub(kept);
        let free_inodes = volume.files_available().saturating_sub(volume.files() / FREE_ONE_IN);
        let lack = match (bytes + inodes * volume.fragment_size() / 2, volume.files()) {
            (needed, _) if needed > free => {
                format!("{} MiB more, and {} MiB are free", needed.div_ceil(1 << 20), free >> 20)
            }
            (_, 1..) if inodes > free_inodes => format!("{inodes} more inodes, and {free_inodes} are free"),
            _ => return Ok(()),
        };
        let text = format!("the image needs {lack} for images; enlarge the node's disk, or remove a service");
        Err(io::Error::new(ErrorKind::StorageFull, text))
    }

    pub async fn turn(&self) -> OwnedMutexGuard<()> {
        Arc::clone(&self.images.shared(PUBLISHER).turn).lock_owned().await
    }

    /// Runs `work` on a thread of its own, since it may take minutes. The turn lasts even if the caller stops waiting.
    pub async fn run<T: Send + 'static>(
        &self,
        turn: OwnedMutexGuard<()>,
        work: impl FnOnce(&Self, Permit<'_>) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let (disk, (answer, answered)) = (self.clone(), tokio::sync::oneshot::channel());
        orama_runtime::thread("images", move || {
            let (_turn, permit) = (turn, |bytes, inodes| disk.permit(bytes, inodes));
            drop(answer.send(permit(0, 0).and_then(|()| work(&disk, &permit))));
        })?;
        answered.await.map_err(|_| io::Error::other("a thread panicked"))?
    }

    pub async fn receive(&self, (service, image): &Key, cursor: u64, pack: Bytes) -> io::Result<Needs> {
        let (store, image) = (self.store(service), *image);
        self.run(self.turn().await, move |_, permit| store.receive(&image, cursor, &pack, permit)).await
    }

    /// Records a request for an upload. It blocks.
    pub fn note_upload(&self, (service, image): &Key) -> io::Result<()> {
        let folder = self.folder(service).join(UPLOADS);
        DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
        File::create(folder.join(image.to_string()))?.set_modified(orama_runtime::system_time())
    }

    /// Records that a request has found all files of an upload, so that the loop need not look for them again.
    pub fn note_complete(&self, key: &Key) {
        *self.complete() = Some(key.clone());
    }

    /// Each attempt to install the image forgets this.
    pub fn is_complete(&self, key: &Key) -> bool {
        self.complete().as_ref() == Some(key)
    }

    fn complete(&self) -> MutexGuard<'_, Option<Key>> {
        self.images.shared(PUBLISHER).complete.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Builds and verifies a root, and returns false if a file is missing or damaged. The image is published within the
    /// turn, so that a request that has waited for the turn finds it installed.
    pub async fn install(&self, key: &Key, verified: Option<Hash>) -> io::Result<bool> {
        let key = key.clone();
        let install = move |disk: &Self, permit: Permit<'_>| {
            disk.complete().take_if(|complete| *complete == key);
            let store = disk.store(&key.0);
            let Some(entrypoint) = store.install_beside(&key.1, verified.as_ref(), permit)? else {
                return Ok(false);
            };
            let state = ImageState::Installed(Arc::new(Installed { root: store.root(&key.1), entrypoint }));
            disk.images.edit(PUBLISHER, |images| drop(images.insert(key, state)));
            Ok(true)
        };
        self.run(self.turn().await, install).await
    }

    /// Forgets the service's uploads that have had no request after that time.
    pub async fn forget_uploads(&self, service: &str, until: SystemTime) -> io::Result<()> {
        let folder = self.folder(service).join(UPLOADS);
        let forget = move |_: &Self, _: Permit<'_>| {
            for path in names_in(&folder)?.iter().map(|name| folder.join(name)) {
                if fs::metadata(&path)?.modified()? <= until {
                    fs::remove_file(path)?;
                }
            }
            Ok(())
        };
        self.run(self.turn().await, forget).await
    }

    /// Returns the service's uploads that are kept, each with the time since its last request, and forgets the others.
    fn uploads_of(&self, service: &str) -> io::Result<Vec<(Key, Duration)>> {
        let (folder, now, mut uploads) =
            (self.folder(service).join(UPLOADS), orama_runtime::system_time(), Vec::new());
        for image in names_in(&folder)?.iter().filter_map(|name| name.parse::<Hash>().ok()) {
            let time = fs::metadata(folder.join(image.to_string()))?.modified()?;
            // The clock may have been set back.
            uploads.push((
                (service.to_owned(), image),
                now.duration_since(time).unwrap_or_else(|it| it.duration()),
            ));
        }
        uploads.sort_by_key(|(_, idle)| *idle);
        let kept = uploads.iter().take(UPLOADS_MAX).take_while(|(_, idle)| *idle < UPLOAD_KEPT).count();
        uploads
            .drain(kept..)
            .try_for_each(|((_, image), _)| fs::remove_file(folder.join(image.to_string())))?;
        Ok(uploads)
    }

    pub async fn uploads(&self) -> io::Result<Vec<(Key, Duration)>> {
        if !self.volume_root.join(IMAGES).exists() {
            return Ok(Vec::new());
        }
        let all = |disk: &Self, _: Permit<'_>| {
            let services = names_in(&disk.volume_root.join(IMAGES))?;
            Ok(services
                .iter()
                .map(|service| disk.uploads_of(service))
                .collect::<io::Result<Vec<_>>>()?
                .concat())
        };
        self.run(self.turn().await, all).await
    }

    /// Returns the space that the service's images take. It needs no turn, so no upload waits for it.
    pub async fn size(&self, service: &str) -> io::Result<u64> {
        let (disk, store) = (self.clone(), self.store(service));
        let measure = move || store.size(&|bytes, inodes| disk.permit(bytes, inodes));
        orama_runtime::blocking(measure).await.map_err(io::Error::other)?
    }

    /// Deletes all other images, from the stores of `only` or else from all. Returns the space that each of those
    /// stores takes afterwards.
    pub async fn prune(
        &self,
        kept: &BTreeMap<String, BTreeSet<Hash>>,
        only: Option<BTreeSet<String>>,
    ) -> io::Result<BTreeMap<String, u64>> {
        if !self.volume_root.join(IMAGES).exists() {
            return Ok(BTreeMap::new());
        }
        let mut kept = kept.clone();
        let all = move |disk: &Self, permit: Permit<'_>| {
            let mut sizes = BTreeMap::new();
            let mut services = names_in(&disk.volume_root.join(IMAGES))?;
            services.retain(|service| only.as_ref().is_none_or(|only| only.contains(service)));
            for service in services {
                // An upload may have begun since the caller looked.
                let mut images = kept.remove(&service).unwrap_or_default();
                images.extend(disk.uploads_of(&service)?.into_iter().map(|((_, image), _)| image));
                sizes.insert(service.clone(), disk.store(&service).prune(&images, permit)?);
                if images.is_empty() {
                    fs::remove_dir_all(disk.folder(&service))?;
                }
            }
            Ok(sizes)
        };
        self.run(self.turn().await, all).await
    }
}

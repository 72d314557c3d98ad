//! Keeps the images of deployed services on the volume. This loop verifies each one before its first use in a boot, fetches
//! what is missing from peers, and deletes what is no longer needed. `plan` says which images those are, `disk` guards the
//! stores, and `requests` answers the gateway and the peers. It starts and stops nothing.

mod disk;
mod plan;
mod removals;
mod requests;
mod unreachable;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use orama_container::{Hash, Needs};
use orama_protocol::alarms::AlarmPrefix;
use orama_protocol::routes::IMAGE_FILES;

use self::disk::Disk;
use self::plan::{Need, Plan};
use self::removals::Removals;
pub(crate) use self::requests::routes;
pub use self::requests::{export, receive};
use self::unreachable::Unreachable;
use crate::shared::facts::images::ImageState;
use crate::shared::facts::{
    AlarmBook, Facts, LocalImages, LocalNode, ServicePlacement, ServiceProfiles, ServiceStates,
};
use crate::shared::peers::{self, PeerError, RoundRobin};

crate::shared::facts::claim_publisher!(Images);

/// The pause after a round in which nothing arrived. It doubles up to the second.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const LAST_PAUSE: Duration = Duration::from_secs(30);
/// The interval at which a node that has every image looks for expired uploads.
const IDLE_PAUSE: Duration = Duration::from_secs(600);
/// An image is fetched for this long before the next one has its turn.
const TURN: Duration = Duration::from_secs(2);
const PEERS_PER_TURN: usize = 8;
const ALARM_AFTER: Duration = Duration::from_secs(60);

type Key = (String, Hash);

/// An image that is not installed yet.
struct Transfer {
    cursor: u64,
    /// The peer that has last sent something.
    source: Option<Ipv4Addr>,
    /// Each image has its own, since two that shared one could each meet the same peers in every round.
    peers: RoundRobin,
    advanced_at: Instant,
}

/// The subjects that the loop uses. It publishes the images, and raises alarms.
#[derive(Clone)]
struct Inputs {
    node: LocalNode,
    alarms: AlarmBook,
    profiles: ServiceProfiles,
    placement: ServicePlacement,
    images: LocalImages,
    states: ServiceStates,
}

impl From<&Facts> for Inputs {
    fn from(facts: &Facts) -> Self {
        let Facts { node, alarms, profiles, placement, images, states, .. } = facts.clone();
        Self { node, alarms, profiles, placement, images, states }
    }
}

struct Keeper {
    inputs: Inputs,
    disk: Disk,
    transfers: BTreeMap<Key, Transfer>,
    unreachable: Unreachable,
    removals: Removals,
    /// The images that each service's store may hold. It is `None` until all stores have been pruned once.
    stored: Option<BTreeMap<String, BTreeSet<Hash>>>,
    /// The space that each service's store takes.
    sizes: BTreeMap<String, u64>,
}

pub fn start(facts: &Facts, volume_root: &Path) {
    let (known, root) = (Inputs::from(facts), volume_root.to_owned());
    facts.tasks.forever("images", async move || Keeper::new(&known, &root).follow().await);
}

impl Keeper {
    fn new(inputs: &Inputs, volume_root: &Path) -> Self {
        Self {
            inputs: inputs.clone(),
            disk: Disk::new(&inputs.node, &inputs.images, volume_root),
            transfers: BTreeMap::new(),
            unreachable: Unreachable::default(),
            removals: Removals::default(),
            stored: None,
            sizes: BTreeMap::new(),
        }
    }

    async fn follow(mut self) {
        let inputs = self.inputs.clone();
        let mut failures = 0_u32;
        let (mut node, mut profiles) = (inputs.node.watch(), inputs.profiles.watch());
        while node.wait_for(|node| node.volume_ready && node.phase.may_run_services()).await.is_ok() {
            self.forget_uploads_of_removed().await;
            let plan = self.plan().await;
            if self.round(&plan).await {
                failures = 0;
                continue;
            }
            let is_idle = self.transfers.is_empty() && !plan.is_changing;
            let due =
                if is_idle { IDLE_PAUSE } else { orama_failure::pause(FIRST_PAUSE, LAST_PAUSE, failures) };
            failures = if is_idle { 0 } else { failures.saturating_add(1) };
            tokio::select! {
                _ = profiles.changed() => {}
                () = inputs.images.shared(PUBLISHER).wake.notified() => failures = 0,
                () = tokio::time::sleep(due) => {}
            }
        }
    }

    async fn forget_uploads_of_removed(&mut self) {
        let now = orama_runtime::system_time();
        let Some(deployed) = self.inputs.images.deployed().filter(|_| !self.inputs.images.awaits_record())
        else {
            return;
        };
        let is_listed = |service: &str| self.inputs.profiles.root(service).is_some();
        for (service, until) in self.removals.update(&deployed, is_listed, now) {
            if let Err(error) = self.disk.forget_uploads(&service, until).await {
                tracing::warn!(service, "cannot forget the uploads of a removed service: {error}");
            }
        }
    }

    async fn plan(&self) -> Plan {
        let uploads =
            self.disk.uploads().await.inspect_err(|error| tracing::warn!("cannot list the images: {error}"));
        Plan::of(&self.inputs, uploads.ok())
    }

    /// Gives each image that is needed one turn. Returns whether any has advanced.
    async fn round(&mut self, plan: &Plan) -> bool {
        // Verifying comes first, since a service waits for it.
        for (key, _) in plan.needed.iter().filter(|(_, need)| *need != Need::Spare) {
            if self.inputs.images.state(&key.0, key.1).is_none() {
                let result = if self.disk.has_root(key) { self.install(key).await } else { Ok(false) };
                self.publish_unless_installed(key, &result);
            }
        }
        self.prune(plan).await;
        let is_open = |(key, need): &&(Key, Need)| match self.inputs.images.state(&key.0, key.1) {
            Some(ImageState::Installed(_)) => false,
            _ => *need != Need::Spare || !self.disk.has_root(key),
        };
        let (open, mut has_advanced) = (Vec::from_iter(plan.needed.iter().filter(is_open)), false);
        self.transfers.retain(|key, _| open.iter().any(|(needed, _)| needed == key));
        for (key, need) in open {
            if *need == Need::Spare && has_advanced {
                break;
            }
            let result = self.fetch(key).await;
            self.publish_unless_installed(key, &result);
            has_advanced |= result.unwrap_or(false);
        }
        self.report(plan);
        has_advanced
    }

    fn publish_unless_installed(&self, key: &Key, result: &io::Result<bool>) {
        let state = match result {
            Ok(_) => ImageState::Missing,
            Err(_) if self.inputs.node.check_running().is_err() => return,
            Err(error) => ImageState::Failed(error.to_string()),
        };
        self.inputs.images.edit(PUBLISHER, |images| {
            if !matches!(images.get(key), Some(ImageState::Installed(_))) {
                images.insert(key.clone(), state);
            }
        });
    }

    /// Returns false if a file is missing or damaged.
    async fn install(&mut self, key: &Key) -> io::Result<bool> {
        if !self.disk.install(key, self.verified_image(&key.0)).await? {
            return Ok(false);
        }
        tracing::info!(service = key.0, "image {:.12} is verified", key.1.to_string());
        self.transfers.remove(key);
        match self.disk.size(&key.0).await {
            Ok(bytes) => self.publish_sizes([(key.0.clone(), bytes)].into()),
            Err(error) => tracing::warn!(service = key.0, "cannot measure the images: {error}"),
        }
        Ok(true)
    }

    /// Returns the service's latest version that has been verified in this boot.
    fn verified_image(&self, service: &str) -> Option<Hash> {
        let images = &self.inputs.images;
        let is_verified =
            |image: &Hash| matches!(images.state(service, *image), Some(ImageState::Installed(_)));
        images.deployed()?.remove(service)?.into_iter().rfind(is_verified)
    }

    fn publish_sizes(&mut self, measured: BTreeMap<String, u64>) {
        self.sizes.extend(measured);
        self.sizes.retain(|_, bytes| *bytes > 0);
        self.inputs.images.shared(PUBLISHER).bytes.store(self.sizes.values().sum(), Ordering::Relaxed);
    }

    /// Returns whether a file has arrived or the image is installed.
    async fn fetch(&mut self, key: &Key) -> io::Result<bool> {
        let began = orama_runtime::now();
        let new = || Transfer { cursor: 0, source: None, peers: RoundRobin::new(), advanced_at: began };
        let transfer = self.transfers.entry(key.clone()).or_insert_with(new);
        if self.disk.is_complete(key) {
            transfer.cursor = 0;
            return self.install(key).await;
        }
        // After an error, the next turn looks at all files again.
        let mut needs =
            self.disk.receive(key, std::mem::take(&mut transfer.cursor), Default::default()).await?;
        let entitled = Vec::from_iter(
            self.inputs
                .node
                .get()
                .members
                .iter()
                .filter(|it| plan::may_have(&self.inputs.placement, it, &key.0))
                .map(|it| it.wg_ip),
        );
        let candidates =
            transfer.source.take().into_iter().chain(transfer.peers.next(&entitled, PEERS_PER_TURN));
        let mut sources = self.unreachable.order(candidates, orama_runtime::now());
        let mut has_advanced = false;
        while let Some(&source) = sources.first().filter(|_| !needs.wanted.is_empty()) {
            match ask(&self.disk, &mut self.unreachable, source, key, &needs).await? {
                Some(later) => (needs, has_advanced, transfer.source) = (later, true, Some(source)),
                None => sources.retain(|other| *other != source),
            }
            if orama_runtime::elapsed(began) > TURN {
                break;
            }
        }
        if has_advanced {
            transfer.advanced_at = orama_runtime::now();
        }
        if needs.wanted.is_empty() {
            return self.install(key).await;
        }
        transfer.cursor = needs.cursor;
        Ok(has_advanced)
    }

    /// Prunes only the stores that hold an image which is no longer kept. Pruning reads all manifests of a store, and
    /// every upload waits for it.
    async fn prune(&mut self, plan: &Plan) {
        if let Some(stored) = &mut self.stored {
            let kept =
                plan.kept.iter().flatten().flat_map(|(service, all)| all.iter().map(move |it| (service, it)));
            let needed = plan.needed.iter().map(|((service, image), _)| (service, image));
            for (service, image) in kept.chain(needed) {
                stored.entry(service.clone()).or_default().insert(*image);
            }
        }
        let Some(kept) = &plan.kept else { return };
        let due = self.stored.as_ref().map(|stored| {
            let has_surplus =
                |(service, images): &(&String, &BTreeSet<Hash>)| kept.get(*service) != Some(images);
            BTreeSet::from_iter(stored.iter().filter(has_surplus).map(|(service, _)| service.clone()))
        });
        if due.as_ref().is_some_and(BTreeSet::is_empty) {
            return;
        }
        self.inputs.images.edit(PUBLISHER, |images| {
            images.retain(|(service, image), _| kept.get(service).is_some_and(|kept| kept.contains(image)));
        });
        match self.disk.prune(kept, due).await {
            Ok(sizes) => {
                self.publish_sizes(sizes);
                self.stored = Some(kept.clone());
            }
            Err(error) => tracing::warn!("cannot delete the images that are no longer needed: {error}"),
        }
    }

    /// Raises `image-SERVICE` if a service has no version, or one that it needs has stopped arriving.
    fn report(&self, plan: &Plan) {
        for listed in self.inputs.profiles.listed().iter().filter(|listed| listed.active.root.is_deployed()) {
            let name = &listed.release.service;
            let is_stalled = |key: &&Key| {
                key.0 == *name
                    && self
                        .transfers
                        .get(key)
                        .is_some_and(|it| orama_runtime::elapsed(it.advanced_at) > ALARM_AFTER)
            };
            let current = plan.needed.iter().filter(|(_, need)| *need == Need::Current).map(|(key, _)| key);
            let stalled = current.clone().find(is_stalled).map(|key| match self.inputs.images.state(name, key.1) {
                Some(ImageState::Failed(why)) => format!("cannot install the image of {name}: {why}"),
                _ => format!(
                    "cannot fetch the image of {name}: no node that answers has its files; start the other nodes, or \
                     run `orama deploy IMAGE --name {name}`"
                ),
            });
            let has_none = self.inputs.placement.runs_here(name) && current.clone().all(|key| key.0 != *name);
            let text = stalled.or_else(|| self.inputs.images.image_of(name).err().filter(|_| has_none));
            self.inputs.alarms.raise_or_clear(AlarmPrefix::IMAGE.of(name), text);
        }
    }
}

/// Returns what the image needs after one pack from `source`, or `None` if that peer has not helped.
async fn ask(
    disk: &Disk,
    unreachable: &mut Unreachable,
    source: Ipv4Addr,
    key: &Key,
    needs: &Needs,
) -> io::Result<Option<Needs>> {
    let asked_at = orama_runtime::now();
    let reply = peers::request(source, IMAGE_FILES).of(&key.0).fetch(&needs.wanted).await;
    if matches!(reply, Err(PeerError::Unreachable(_))) {
        unreachable.failed(source, asked_at, orama_runtime::now());
    } else {
        unreachable.answered(source);
    }
    let Ok(Some(pack)) = reply else { return Ok(None) };
    match disk.receive(key, needs.cursor, pack).await {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            tracing::warn!(service = key.0, "cannot use the files from {source}: {error}");
            Ok(None)
        }
        later => Ok(Some(later?).filter(|later| later.wanted != needs.wanted)),
    }
}

//! Keeps the images of deployed services on the volume. This loop verifies each one before its first use in a boot, fetches
//! what is missing from peers, and deletes what is no longer needed. `plan` says which images those are, `disk` guards the
//! stores, and `requests` answers the gateway and the peers. It starts and stops nothing.

mod disk;
mod plan;
mod requests;
mod unreachable;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use orama_container::{Hash, Needs};
use orama_protocol::alarms::AlarmPrefix;
use orama_protocol::routes::IMAGE_FILES;

use self::disk::Disk;
use self::plan::{Need, Plan};
pub(crate) use self::requests::routes;
pub use self::requests::{export, receive};
use self::unreachable::Unreachable;
use crate::shared::facts::images::{ImageState, Installed};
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
    /// The images that were kept, and those that were installed, when the stores were last pruned.
    pruned: Option<(BTreeMap<String, BTreeSet<Hash>>, usize)>,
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
            pruned: None,
        }
    }

    async fn follow(mut self) {
        let inputs = self.inputs.clone();
        let mut failures = 0_u32;
        let (mut node, mut profiles) = (inputs.node.watch(), inputs.profiles.watch());
        while node.wait_for(|node| node.volume_ready && node.phase.may_run_services()).await.is_ok() {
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
        let image = key.1;
        let installed = self.disk.change(&key.0, move |store, permit| {
            Ok(store
                .install(&image, permit)?
                .map(|entrypoint| Installed { root: store.root(&image), entrypoint }))
        });
        let Some(installed) = installed.await? else { return Ok(false) };
        tracing::info!(service = key.0, "image {:.12} is verified", image.to_string());
        self.transfers.remove(key);
        let state = ImageState::Installed(Arc::new(installed));
        self.inputs.images.edit(PUBLISHER, |images| drop(images.insert(key.clone(), state)));
        Ok(true)
    }

    /// Returns whether a file has arrived or the image is installed.
    async fn fetch(&mut self, key: &Key) -> io::Result<bool> {
        let began = orama_runtime::now();
        let new = || Transfer { cursor: 0, source: None, peers: RoundRobin::new(), advanced_at: began };
        let transfer = self.transfers.entry(key.clone()).or_insert_with(new);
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

    async fn prune(&mut self, plan: &Plan) {
        let Some(kept) = &plan.kept else { return };
        let installed =
            self.inputs.images.all().values().filter(|it| matches!(it, ImageState::Installed(_))).count();
        if self.pruned.as_ref().is_some_and(|(before, count)| (before, *count) == (kept, installed)) {
            return;
        }
        self.inputs.images.edit(PUBLISHER, |images| {
            images.retain(|(service, image), _| kept.get(service).is_some_and(|kept| kept.contains(image)));
        });
        match self.disk.prune(kept).await {
            Ok(bytes) => {
                self.inputs.images.shared(PUBLISHER).bytes.store(bytes, Ordering::Relaxed);
                self.pruned = Some((kept.clone(), installed));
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

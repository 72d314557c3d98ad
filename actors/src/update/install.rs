//! What the machine of updates asks for: looking for a release, and bringing one into the standby slot. Fetching is done by
//! the swarm; disks are read and written on a thread of their own, which ends at the next chunk when the job is dropped.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use futures_util::future::join_all;
use orama_protocol::node_id;
use orama_protocol::update::Progress;
use orama_release::{Hash, Recipe, RecipeFile};

use super::machine::{Found, Look};
use super::memory::Memory;
use super::select::{self, Chosen, Here, choose};
use super::source::{self, Offer, Source};
use super::store::Store;
use super::swarm::Swarm;
use super::{Links, UpdateSettings};
use crate::custody::heard;
use crate::describe;
use crate::ports::StandbySlot;
use crate::wg::GetWireguard;

/// Nodes that are asked for releases and pieces: enough of a large cluster.
const NODES_MAX: usize = 16;
/// What stays free in the volume for the services, bytes.
const SPARE_BYTES: u64 = 64 << 20;
/// How far back a release is looked for that this node can take: years, where one comes out every week.
const STEPS_MAX: usize = 256;
/// For all these steps. A quarter of the time between two looks, in which nothing else is looked for.
const STEPS_LIMIT: Duration = Duration::from_secs(900);
/// The same where it is only looked for behind offers that are signed by strangers.
const STEPS_LIMIT_BY_CHANCE: Duration = Duration::from_secs(60);
const COUNT_EVERY: Duration = Duration::from_millis(500);

pub struct Job {
    pub links: Links,
    pub settings: Arc<UpdateSettings>,
}

impl Job {
    /// Asks everybody for releases and judges what they offer. When the newest is for others only, because one must be
    /// installed before it or because other people sign now, the one before it is asked for, and so on.
    pub async fn check(&self, memory: &Memory, look: &Look) -> Result<(Found, Option<Chosen>), String> {
        let settings = &self.settings;
        let Some(trust) = &settings.trust else { return Err(super::NO_SIGNER.into()) };
        let client = source::client().map_err(|error| describe(&error))?;
        let mut sources = self.nodes().await;
        sources.extend(settings.url.clone().map(|url| Source::Server { url }));
        if sources.is_empty() {
            return Err(
                "cannot check for releases: no update server is configured and no peer is reachable".into()
            );
        }
        let ask = async |version: Option<&str>| {
            join_all(sources.iter().map(|source| source.offer(&client, &settings.arch, version))).await
        };
        let mut memory = memory.clone();
        let mut running = None;
        if memory.floor == 0 {
            let offers = ask(Some(&settings.version)).await.into_iter().flatten().flatten();
            running = select::sequence_of(trust, &settings.root_hash, offers);
            memory.floor = running.unwrap_or(0);
        }
        let (mut offers, mut silent) = (vec![], None);
        for (source, answer) in sources.iter().zip(ask(look.version.as_deref()).await) {
            match (answer, source) {
                (Ok(offer), _) => offers.extend(offer.map(|offer| (source, offer))),
                (Err(why), Source::Server { .. }) => silent = Some(why),
                // A host of the cluster that is no node, or a node that does not run yet.
                (Err(why), Source::Node { .. }) => tracing::debug!("update: {why}"),
            }
        }
        if let Some(why) = silent.filter(|_| offers.is_empty()) {
            return Err(why);
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let here = Here {
            arch: &settings.arch,
            version: &settings.version,
            root_hash: &settings.root_hash,
            trust,
            slot_bytes: settings.slots.slot_bytes(),
            clock: now.as_secs(),
            minimum_age: settings.minimum_age,
        };
        let mut told = BTreeSet::new();
        let mut judged = |offers: &[(&Source, Offer)]| {
            let offers = offers.iter().map(|(_, offer)| offer.clone()).collect();
            let (mut found, chosen, problems) = choose(&here, &memory, look, offers);
            // The releases before may have the same problem.
            for problem in problems.iter().filter(|problem| told.insert((*problem).clone())) {
                tracing::warn!("update: {problem}");
            }
            if found.newest.is_none() {
                found.passed_over = problems.into_iter().next();
            }
            found.running = running;
            (found, chosen)
        };
        let first = judged(&offers);
        // What another source says stands, unless something better is found behind an offer that is not for this node.
        let stands = first.1.as_ref().is_some_and(|chosen| !select::needs_another(&memory, &chosen.manifest));
        let (installable, begun) =
            (|found: &Found| found.newest.is_some() && found.passed_over.is_none(), Instant::now());
        if look.version.is_some() || installable(&first.0) {
            return Ok(first);
        }
        let limit = if stands { STEPS_LIMIT_BY_CHANCE } else { STEPS_LIMIT };
        for _ in 0..STEPS_MAX {
            let leads_on = |(_, offer): &(_, Offer)| select::leads_on(trust, &memory, offer);
            let (on, others) = offers.into_iter().partition::<Vec<_>, _>(leads_on);
            // One of them may be what the newest needs first.
            let (found, chosen) = judged(&others);
            if installable(&found) {
                return Ok((found, chosen));
            }
            offers = on;
            if offers.is_empty() || begun.elapsed() > limit {
                break;
            }
            let before = offers.iter().map(|(source, offer)| source.before(&client, &settings.arch, offer));
            let before = join_all(before).await;
            offers = offers
                .iter()
                .zip(before)
                .filter_map(|((source, _), offer)| Some((*source, offer?)))
                .collect();
            let (found, chosen) = judged(&offers);
            let ends =
                chosen.as_ref().is_some_and(|chosen| !select::needs_another(&memory, &chosen.manifest));
            if installable(&found) || (ends && !stands) {
                return Ok((found, chosen));
            }
        }
        Ok(first)
    }

    /// Other members of the mesh that are alive.
    async fn nodes(&self) -> Vec<Source> {
        let Ok(Ok(status)) = self.links.wg.ask(GetWireguard).await else { return vec![] };
        let mut heard: Vec<Ipv4Addr> = heard(&status).into_iter().collect();
        // Not always the same ones, where there are many.
        heard.sort_by_key(|address| u64::from(u32::from(*address)).wrapping_mul(salt() | 1));
        let source = |address: Ipv4Addr| Source::Node { name: node_id(address), address };
        heard.into_iter().take(NODES_MAX).map(source).collect()
    }

    /// Fetches and writes the release and reads it back. `written` is called between the two.
    pub async fn install(
        &self,
        chosen: Chosen,
        store: &Store,
        progress: &RefCell<Progress>,
        written: impl FnOnce(),
    ) -> Result<Box<dyn StandbySlot>, String> {
        let running: Hash = self.settings.root_hash.parse().map_err(|_| "the running root has no hash")?;
        let client = source::client().map_err(|error| describe(&error))?;
        let mut sources: Vec<_> = chosen.offers.iter().map(|offer| offer.pieces.clone()).collect();
        let partial = self.nodes().await.iter().filter_map(Source::pieces).collect::<Vec<_>>();
        sources.extend(
            partial.into_iter().filter(|pieces| !chosen.offers.iter().any(|offer| offer.pieces == *pieces)),
        );
        let own = self.links.facts.node().identity.map(|identity| identity.node_id).unwrap_or_default();
        let swarm = Swarm::new(&client, store, sources, progress, &own);

        let manifest = &chosen.manifest;
        let from_running = manifest.recipe_for(&running);
        let mut standby = self.write(&swarm, &chosen, from_running, store, progress).await;
        let from_nothing = manifest.recipes.iter().find(|recipe| recipe.base.is_none());
        if let (Err(why), Some(from_nothing)) =
            (&standby, from_nothing.filter(|other| *other != from_running))
        {
            tracing::warn!("update: cannot apply the delta: {why}; downloading the full release");
            standby = self.write(&swarm, &chosen, from_nothing, store, progress).await;
        }
        let mut standby = standby?;
        written();
        blocking(move || standby.seal().map(|()| standby).map_err(|error| error.to_string())).await
    }

    /// Fetches what one recipe needs, and carries it out.
    async fn write(
        &self,
        swarm: &Swarm<'_>,
        chosen: &Chosen,
        file: &RecipeFile,
        store: &Store,
        progress: &RefCell<Progress>,
    ) -> Result<Box<dyn StandbySlot>, String> {
        let keep = |error: std::io::Error| format!("cannot store the release in the volume: {error}");
        let (latest, layout) = (&chosen.offers[0].latest, chosen.manifest.layout());
        swarm.fetch(vec![(file.sha256, file.bytes)]).await?;
        let recipe = store.get(&file.sha256).ok_or("cannot read the recipe from the volume")?;
        let recipe = Recipe::parse(&recipe, &layout).map_err(|error| describe(&error))?;
        let wanted: BTreeMap<Hash, u64> = recipe.steps.iter().filter_map(|step| step.piece()).collect();

        // What is left of other releases makes room, and from here on others can have what is here.
        let mut kept: BTreeSet<Hash> = wanted.keys().copied().collect();
        kept.extend([file.sha256, latest.sha256]);
        store.keep_only(&kept).map_err(keep)?;
        store.put(&latest.sha256, &chosen.offers[0].manifest).map_err(keep)?;
        store.set_latest(latest).map_err(keep)?;
        let missing: u64 =
            wanted.iter().filter(|(hash, bytes)| !store.has(hash, **bytes)).map(|(_, bytes)| bytes).sum();
        room_for(missing, &self.settings.volume_root)?;
        {
            let mut progress = progress.borrow_mut();
            progress.chunks = recipe.steps.len() as u64;
            progress.saved_bytes = layout.end().saturating_sub(wanted.values().sum());
        }
        swarm.fetch(wanted.into_iter().collect()).await?;

        let done = Arc::new(AtomicU64::new(0));
        let (slots, store, count) = (Arc::clone(&self.settings.slots), store.clone(), Arc::downgrade(&done));
        let manifest = chosen.manifest.clone();
        let mut writing = std::pin::pin!(blocking(move || {
            let standby = slots.standby(&manifest).map_err(|error| error.to_string())?;
            let running = slots.running().map_err(|error| error.to_string())?;
            for (index, step) in recipe.steps.iter().enumerate() {
                // Dropped with the job: the volume is about to be closed, or an operator said stop.
                let Some(count) = count.upgrade() else { return Err("the download was cancelled".into()) };
                let place = layout.chunk(index);
                let mut there = vec![0; (place.end - place.start) as usize];
                standby
                    .read_exact_at(&mut there, place.start)
                    .map_err(|error| format!("cannot read the standby slot: {error}"))?;
                if Hash::of(&there) != step.makes {
                    drop(there);
                    let piece = step.piece().and_then(|(hash, _)| store.get(&hash));
                    let chunk = step.make(&*running, &*standby, piece.as_deref());
                    let chunk = chunk.map_err(|error| format!("chunk {index}: {}", describe(&error)))?;
                    let written = standby.write_all_at(&chunk, place.start);
                    written.map_err(|error| format!("cannot write the standby slot: {error}"))?;
                }
                count.store(index as u64 + 1, Ordering::Relaxed);
            }
            Ok(standby)
        }));
        loop {
            let waited = tokio::time::timeout(COUNT_EVERY, &mut writing).await;
            progress.borrow_mut().chunks_done = done.load(Ordering::Relaxed);
            if let Ok(written) = waited {
                return written;
            }
        }
    }
}

fn room_for(bytes: u64, volume_root: &std::path::Path) -> Result<(), String> {
    let volume = nix::sys::statvfs::statvfs(volume_root)
        .map_err(|error| format!("cannot read the volume's free space: {error}"))?;
    let free = volume.blocks_available() * volume.fragment_size();
    if free >= bytes + SPARE_BYTES {
        return Ok(());
    }
    let mib = |bytes: u64| bytes.div_ceil(1 << 20);
    Err(format!(
        "the release needs {} MiB in the volume, where {} are free",
        mib(bytes + SPARE_BYTES),
        mib(free)
    ))
}

pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|_| Err("the update's thread panicked".into()))
}

/// A number of this node's own, the same as long as it runs.
fn salt() -> u64 {
    static SALT: std::sync::OnceLock<u64> = std::sync::OnceLock::new();
    *SALT.get_or_init(|| getrandom::u64().unwrap_or(0x5bd1_e995))
}

//! Keeps each service at the profile that the owner's settings ask for. `placement` turns services on and off at once.
//! A new mode or revision waits for this node's `turn`, and is stored only after its `trial`, so a power cut boots the
//! previous profile. What is stored is judged again at each boot, against the release and the signers of that boot.
//!
//! ```text
//! settings ─► valid and signed ─► waiting ─► trying ─► stored: done
//!                  └─► refused       │          └─► reverted
//!                                    └─ another node reverted ─► stopped
//! ```

mod placement;
mod trial;
mod turn;

use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use orama_config::settings::services::{Resolved, Service};
use orama_config::settings::{Document, Settings};
use orama_policy::Policy;
use orama_protocol::profiles::{ProfileChange, ReleaseProfile};
use orama_protocol::statement::Body as _;
use orama_volume::vault::{AGENT_DIRECTORY, read_bounded, write_atomically};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

pub(crate) use self::placement::Placement;
use self::trial::Outcome;
pub use self::turn::{Answer, MeshPeers, PeerState, Peers};
pub(crate) use self::turn::{PEER_PATH, for_peers};
use crate::describe;
use crate::facts::{Active, Facts};
use crate::services::ServicesActor;
use crate::supervise::Link;

/// How long a service must stay healthy on the first node. Every other wait is a multiple or a part of it.
pub const PROFILE_TRIAL: Duration = Duration::from_secs(60);
/// Twice a statement's body, for escapes, and room for a reason.
const FILE_LIMIT_BYTES: usize = 96 * 1024;

/// A service of the running release.
#[derive(Clone)]
pub struct Shipped {
    pub policy: Arc<Policy>,
    pub release: Arc<ReleaseProfile>,
}

/// `profile-NAME.json` in the agent's directory of the volume.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Stored {
    /// Which the signatures name.
    cluster: String,
    /// The settings of the last profile that passed its trial.
    confirmed: Service,
    /// The revision of the settings whose trial failed, and why. Another revision tries again.
    reverted: Option<(u64, String)>,
}

/// The owner's latest settings.
struct Latest {
    sequence: u64,
    cluster: String,
    settings: Settings,
    is_understood: bool,
}

struct Follower<P> {
    facts: Facts,
    services: Link<ServicesActor>,
    peers: Rc<P>,
    shipped: Shipped,
    /// Why it cannot be turned off.
    pinned: Option<String>,
    file: PathBuf,
    limit: Duration,
}

/// Call it before the volume is ready. `limit` is [`PROFILE_TRIAL`] on a real node.
pub fn follow<P: Peers + 'static>(
    facts: &Facts,
    services: &Link<ServicesActor>,
    shipped: &[Shipped],
    volume_root: &Path,
    peers: P,
    limit: Duration,
) {
    let (peers, pinned) = (Rc::new(peers), placement::pinned(shipped));
    for shipped in shipped {
        let name = &shipped.policy.name;
        let file = volume_root.join(AGENT_DIRECTORY).join(format!("profile-{name}.json"));
        facts.add_profile(Arc::clone(&shipped.release), shipped.unrevised());
        let (loaded, stored) = (shipped.clone(), file.clone());
        facts.on_volume_ready(move |facts| facts.set_active(loaded.at_boot(Stored::read(&stored))));
        let follower = Follower {
            facts: facts.clone(),
            services: services.clone(),
            peers: Rc::clone(&peers),
            shipped: shipped.clone(),
            pinned: pinned[name].clone(),
            file,
            limit,
        };
        actix_rt::spawn(follower.follow());
    }
    placement::follow(facts, services, shipped, volume_root);
}

impl Shipped {
    fn unrevised(&self) -> Active {
        Active { policy: Arc::clone(&self.policy), revision: None }
    }

    /// Also says whether the release has superseded the revision.
    fn judge(&self, wanted: &Service, cluster: &str) -> Result<(Active, bool), String> {
        if wanted.mode.is_none() && wanted.profile.is_none() {
            return Ok((self.unrevised(), false));
        }
        let resolved = wanted.resolve(&self.release, cluster)?;
        resolved.check_signatures(&self.release, &wanted.signatures)?;
        let Resolved { policy, revision, superseded, .. } = resolved;
        Ok((Active { policy: Arc::new(policy), revision }, superseded))
    }

    /// A revision that this release no longer accepts does not take `enforce` with it.
    fn at_boot(&self, Stored { cluster, confirmed, .. }: Stored) -> Active {
        let mode = Service { mode: confirmed.mode, ..Service::default() };
        let judged = self.judge(&confirmed, &cluster).or_else(|_| self.judge(&mode, &cluster));
        judged.map_or_else(|_| self.unrevised(), |(active, _)| active)
    }
}

impl Stored {
    /// Without a readable file the service starts as the release says, and tries the settings again.
    fn read(file: &Path) -> Self {
        let bytes = read_bounded(file, FILE_LIMIT_BYTES).ok();
        bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
    }
}

impl Latest {
    fn of(facts: &Facts) -> Option<Self> {
        let statement = facts.statements().statement(Document::KIND)?;
        let read = Document::of(&statement).ok().map(|document| document.lenient());
        let is_understood = read.as_ref().is_some_and(|(_, problems)| problems.is_empty());
        let settings = read.map(|(settings, _)| settings).unwrap_or_default();
        Some(Self { sequence: statement.sequence, cluster: statement.cluster, settings, is_understood })
    }
}

impl<P: Peers> Follower<P> {
    fn name(&self) -> &str {
        &self.shipped.policy.name
    }

    fn active(&self) -> Active {
        self.facts.active(self.name()).unwrap_or_else(|| self.shipped.unrevised())
    }

    async fn follow(self) {
        let (mut changes, mut node) = (self.facts.statements().changes(), self.facts.watch());
        if node.wait_for(|node| node.volume_ready).await.is_err() {
            return;
        }
        let mut on_disk = Stored::read(&self.file);
        let (mut stored, mut stopped) = (on_disk.clone(), None);
        while node.wait_for(|node| node.volume_ready).await.is_ok() {
            changes.mark_unchanged();
            let latest = Latest::of(&self.facts);
            let (change, detail) = match &latest {
                // Settings that are lost are no reason to change a profile.
                None => (ProfileChange::Done, None),
                Some(latest) => match self.pursue(latest, &mut stored, &mut stopped, &mut changes).await {
                    Some(end) => end,
                    None => continue,
                },
            };
            let unstored = if stored == on_disk { None } else { self.store(&stored).await.err() };
            if unstored.is_none() {
                on_disk.clone_from(&stored);
            }
            let is_stored = unstored.is_none();
            self.conclude(latest.map_or(0, |latest| latest.sequence), change, detail, unstored);
            tokio::select! {
                _ = changes.changed() => {}
                () = tokio::time::sleep(self.limit), if !is_stored => {}
            }
        }
    }

    /// How the node ends up under these settings, and why. `None`: begin again.
    async fn pursue(
        &self,
        latest: &Latest,
        stored: &mut Stored,
        stopped: &mut Option<(u64, String)>,
        changes: &mut watch::Receiver<u64>,
    ) -> Option<(ProfileChange, Option<String>)> {
        let (name, sequence) = (self.name(), latest.sequence);
        let node_id = self.facts.variables().map(|variables| variables.node_id).unwrap_or_default();
        let mut wanted = latest.settings.service_on(&node_id, name);
        let (is_turned_off, is_worker) = (wanted.run.take() == Some(false), self.facts.is_worker(&node_id));
        let is_off = match is_worker {
            true => !placement::runs_on_worker(&latest.settings, &node_id, &self.shipped.policy),
            false => is_turned_off,
        };
        let (new, superseded) = match (self.shipped.judge(&wanted, &latest.cluster), &self.pinned) {
            (_, Some(why)) if is_off && !is_worker => {
                return Some((ProfileChange::Refused, Some(why.clone())));
            }
            (Err(why), _) => return Some((ProfileChange::Refused, Some(why))),
            (Ok(judged), _) => judged,
        };
        let is_new = !new.is(&self.active());
        let note =
            superseded.then(|| "the revision is for another release's profile, and is ignored".to_owned());
        if !latest.is_understood {
            let why = "this release does not understand all of the settings";
            let refused = (ProfileChange::Refused, Some(why.into()));
            return Some(if is_new { refused } else { (ProfileChange::Done, note) });
        }
        if is_new && is_off {
            return Some((ProfileChange::Done, note));
        }
        if is_new {
            let of_these =
                |end: &Option<(u64, String)>| end.clone().filter(|end| end.0 == sequence).map(|end| end.1);
            if let Some(why) = of_these(&stored.reverted) {
                return Some((ProfileChange::Reverted, Some(why)));
            }
            if let Some(why) = of_these(stopped) {
                return Some((ProfileChange::Stopped, Some(why)));
            }
            self.facts.set_progress(name, sequence, ProfileChange::Waiting, None);
            let turn = tokio::select! {
                biased;
                _ = changes.changed() => return None,
                turn = self.await_turn(sequence, &new) => turn,
            };
            // Newer settings do not interrupt a trial: it ends on a profile that is known to work.
            let outcome = match turn {
                Ok(soak) => self.try_out(new.clone(), soak).await,
                Err(node) => {
                    *stopped = Some((sequence, format!("the change failed on {node}")));
                    return None;
                }
            };
            match outcome {
                Outcome::Confirmed => self.facts.refusals().forget_allowed(&new.policy),
                Outcome::Interrupted => return None,
                Outcome::Reverted(why) => {
                    stored.reverted = Some((sequence, why.clone()));
                    return Some((ProfileChange::Reverted, Some(why)));
                }
            }
        }
        // A rollback would start a superseded revision, so it is kept only if it has passed a trial here.
        if superseded
            && (&wanted.profile, &wanted.base) != (&stored.confirmed.profile, &stored.confirmed.base)
        {
            (wanted.profile, wanted.base) = (None, None);
        }
        let cluster = if wanted == Service::default() { String::new() } else { latest.cluster.clone() };
        *stored = Stored { cluster, confirmed: wanted, reverted: None };
        Some((ProfileChange::Done, note))
    }

    async fn store(&self, stored: &Stored) -> Result<(), String> {
        let (file, bytes) = (self.file.clone(), serde_json::to_vec(stored).expect("plain data is JSON"));
        let written = tokio::task::spawn_blocking(move || write_atomically(&file, &bytes, 0o600)).await;
        written.map_err(|error| describe(&error))?.map_err(|error| describe(&error))
    }

    fn conclude(
        &self,
        sequence: u64,
        change: ProfileChange,
        detail: Option<String>,
        unstored: Option<String>,
    ) {
        let (name, alarm) = (self.name(), format!("profile-{}", self.name()));
        let unstored = unstored.map(|why| format!("{why}, so a reboot would repeat the trial"));
        // A node that was stopped has nothing to add to the alarm of the one that reverted.
        let has_failed = matches!(change, ProfileChange::Reverted | ProfileChange::Refused);
        match detail.as_ref().filter(|_| has_failed).or(unstored.as_ref()) {
            Some(why) => {
                let text =
                    format!("settings of {name} ({}): {why}; see `orama service status`", change.as_str());
                self.facts.set_alarm(&alarm, &text);
            }
            None => self.facts.clear_alarm(&alarm),
        }
        self.facts.set_progress(name, sequence, change, detail.or(unstored));
    }
}

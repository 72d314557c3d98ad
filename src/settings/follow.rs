//! The task that keeps a running node at its settings, and the real surroundings of a network trial.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use orama_actors::boot::machine::Phase;
use orama_actors::facts::Facts;
use orama_actors::ports::Console;
use orama_actors::registry::Registry;
use orama_actors::update::{client, get};
use orama_actors::wg::GetWireguard;
use orama_config::network::UplinkConfig;
use orama_protocol::peers::is_heard;
use orama_protocol::statement::PROGRESS_PATH;
use orama_protocol::update::RELEASE_PORT;
use orama_uplink::{Uplink, UplinkStatus};
use orama_volume::vault::AGENT_DIRECTORY;
use tokio::time::{sleep, timeout};

use super::kept::describe_network;
use super::trial::{self, Answer, Change, Outcome, Surroundings};
use super::{Keeper, VOLUME_FILE};
use crate::diagnosis::echo;

/// After a write that failed, and while no peer can confirm a new network.
const AGAIN: Duration = Duration::from_secs(60);
/// A locked node that hears no peer for this many trial limits switches to its other network.
const LOCKED_LIMITS: u32 = 5;
const CUSTODY_POLL: Duration = Duration::from_secs(1);
const ANSWER_LIMIT: Duration = Duration::from_secs(3);
const ANSWER_LIMIT_BYTES: usize = 1024;

struct Follower {
    keeper: Arc<Mutex<Keeper>>,
    /// In the volume.
    file: PathBuf,
    registry: Registry,
    uplink: Option<Uplink>,
    console: Arc<dyn Console>,
    trial_limit: Duration,
}

impl Keeper {
    /// Follows the owner's settings for as long as the agent lives.
    pub fn start(
        self,
        registry: &Registry,
        volume_root: &Path,
        uplink: Option<Uplink>,
        console: Arc<dyn Console>,
        trial_limit: Duration,
    ) {
        let (keeper, file) =
            (Arc::new(Mutex::new(self)), volume_root.join(AGENT_DIRECTORY).join(VOLUME_FILE));
        let (loader, loaded) = (Arc::clone(&keeper), file.clone());
        registry.facts.on_volume_ready(move |facts| lock(&loader).load(&loaded, facts));
        let follower = Follower { keeper, file, registry: registry.clone(), uplink, console, trial_limit };
        actix_rt::spawn(async move {
            follower.alternate_while_locked().await;
            follower.follow().await;
        });
    }
}

impl Follower {
    fn facts(&self) -> &Facts {
        &self.registry.facts
    }

    /// Whichever of two networks works leaves a way in, as after a move to an address that did not work before.
    async fn alternate_while_locked(&self) {
        let mut node = self.facts().watch();
        if lock(&self.keeper).other.is_none() {
            return;
        }
        while timeout(LOCKED_LIMITS * self.trial_limit, node.wait_for(|it| it.volume_ready)).await.is_err() {
            let mesh = self.registry.wg.ask(GetWireguard).await;
            let hears = matches!(mesh, Ok(Ok(mesh)) if mesh.peers.iter().any(is_heard));
            // A node that has left still has its files on the boot partition, and may be enrolling again.
            let now = self.facts().node();
            let is_locked = now.identity.is_some() && now.phase != Phase::Provisioning && !now.volume_ready;
            if let Some(uplink) = self.uplink.as_ref().filter(|_| is_locked && !hears) {
                let network = lock(&self.keeper).alternate();
                self.console
                    .line(&format!("settings: no peer answers; trying {}", describe_network(&network)));
                uplink.apply(network);
            }
        }
    }

    async fn follow(&self) {
        let (mut changes, mut outcome) = (self.facts().statements().changes(), None);
        while self.facts().watch().wait_for(|node| node.volume_ready).await.is_ok() {
            changes.mark_unchanged();
            let is_alone = matches!(outcome, Some((_, Outcome::Alone)));
            let (stored, pending) = self.apply(outcome.take()).await;
            let Some(change) = pending.filter(|_| self.uplink.is_some()) else {
                tokio::select! {
                    _ = changes.changed() => {}
                    () = sleep(AGAIN), if !stored => {}
                }
                continue;
            };
            let turn = async {
                sleep(if is_alone { AGAIN } else { Duration::ZERO }).await;
                // Until custody has read the header, the node knows no others and would take itself for the first.
                while self.facts().custody().is_none() {
                    sleep(CUSTODY_POLL).await;
                }
                trial::await_turn(self, change.sequence, self.trial_limit).await
            };
            let result = tokio::select! {
                biased;
                _ = changes.changed() => continue,
                turn = turn => match turn {
                    // Not interrupted by newer settings: it ends on a network that works.
                    Ok(()) => trial::attempt(self, &change, self.trial_limit).await,
                    Err(node) => Outcome::Stopped(node),
                },
            };
            outcome = Some((change, result));
        }
    }

    /// Whether everything is stored, and the network to try.
    async fn apply(&self, outcome: Option<(Change, Outcome)>) -> (bool, Option<Change>) {
        let (keeper, file, facts) = (Arc::clone(&self.keeper), self.file.clone(), self.facts().clone());
        let applied = tokio::task::spawn_blocking(move || {
            let mut keeper = lock(&keeper);
            if let Some((change, outcome)) = outcome {
                keeper.conclude(change, outcome);
            }
            (keeper.apply(&file, &facts), keeper.pending.clone())
        });
        applied.await.unwrap_or((false, None))
    }
}

impl Surroundings for Follower {
    async fn switch(&self, network: &UplinkConfig) {
        let Some(uplink) = &self.uplink else { return };
        self.console.line(&format!("settings: switching to network {}", describe_network(network)));
        uplink.apply(network.clone());
        if uplink.status().wait_for(|status| matches!(status, UplinkStatus::Up(_))).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    async fn ping(&self) -> BTreeMap<Ipv4Addr, u32> {
        let members: Vec<_> = self.facts().node().members.iter().map(|member| member.wg_ip).collect();
        let echoed = echo::largest(self.nodes().0, &members).await;
        echoed.inspect_err(|error| tracing::warn!("cannot ping the peers: {error}")).unwrap_or_default()
    }

    fn nodes(&self) -> (Ipv4Addr, Vec<Ipv4Addr>) {
        let node = self.facts().node();
        let others = node.members.iter().filter(|member| member.is_node).map(|member| member.wg_ip).collect();
        (node.identity.map_or(Ipv4Addr::UNSPECIFIED, |identity| identity.wg_ip), others)
    }

    async fn ask(&self, node: Ipv4Addr) -> Answer {
        let (url, Ok(client)) = (format!("http://{node}:{RELEASE_PORT}{PROGRESS_PATH}"), client()) else {
            return Answer::At(None);
        };
        match get(&client, &url, ANSWER_LIMIT, ANSWER_LIMIT_BYTES).await {
            Ok(Some(body)) => Answer::At(serde_json::from_slice(&body).ok()),
            Ok(None) => Answer::TooOld,
            Err(_) => Answer::Silent,
        }
    }
}

fn lock(keeper: &Mutex<Keeper>) -> MutexGuard<'_, Keeper> {
    keeper.lock().unwrap_or_else(PoisonError::into_inner)
}

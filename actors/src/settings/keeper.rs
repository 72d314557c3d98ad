//! Preserves a node's network, update URL, window and channel across updates and rollbacks, and decides which
//! network it uses or tries. This module does no I/O. The values needed before the unlock are stored on the
//! boot partition. That copy is not authenticated, so the
//! volume's copy corrects it after the unlock.

use std::net::Ipv4Addr;

use orama_config::network::UplinkConfig;
use orama_config::settings::Settings;
use orama_protocol::statement::{NetworkChange, Progress, SettingsInUse};

use super::change::{Change, Kind, Outcome};
use super::kept::{Kept, Next, Seeded, describe_network};
use super::latest::Latest;

#[derive(Clone)]
pub struct Keeper {
    /// Whether the node has a boot partition. Without one, nothing is stored and the network never changes.
    pub(super) is_durable: bool,
    pub(super) image: Kept,
    /// The network that the seed names in this boot.
    pub(super) seed: Seeded,
    /// The network in use, except while another is on trial.
    pub(super) running: UplinkConfig,
    /// The alternative network, to try if no peer answers before the unlock.
    pub(super) other: Option<UplinkConfig>,
    /// The value that `kept.beside_dhcp` takes when the node switches to `other`.
    pub(super) other_beside_dhcp: Option<UplinkConfig>,
    pub(super) next: Option<Next>,
    /// The sequence number of settings whose network is not tried here, and the node on which it failed.
    pub(super) stopped: Option<(u64, Ipv4Addr)>,
    /// The stored values: from the boot partition until the unlock, and from the volume afterwards.
    pub(super) kept: Kept,
}

pub(super) struct NetworkReport {
    pub for_volume: Kept,
    pub for_partition: Kept,
    pub in_use: SettingsInUse,
}

impl Keeper {
    /// Returns the static network, if any, during whose use the node also runs DHCP on its other interfaces.
    pub fn beside_dhcp(&self) -> Option<UplinkConfig> {
        self.kept.beside_dhcp.clone()
    }

    /// Returns the network that the seed names now, and the one that it named when it was last stored.
    pub fn seeded_networks(&self) -> Vec<UplinkConfig> {
        self.seed.network.iter().chain(&self.kept.seed).cloned().collect()
    }

    /// Swaps the running network with the alternative, and returns the one to use now. It is for a locked
    /// node.
    pub(super) fn alternate(&mut self) -> UplinkConfig {
        if let Some(other) = &mut self.other {
            std::mem::swap(other, &mut self.running);
            std::mem::swap(&mut self.other_beside_dhcp, &mut self.kept.beside_dhcp);
        }
        self.running.clone()
    }

    /// Takes over the volume's copy of the stored values at the unlock, and records the seed of this boot.
    pub(super) fn load(&mut self, in_volume: Option<Kept>) {
        let kept = in_volume.filter(|_| self.is_durable).unwrap_or_else(|| self.kept.clone());
        // For the address in use, keep the current DHCP choice for the other interfaces, since it works. The
        // volume's value applies only to a different address.
        let is_running = |it: &UplinkConfig| it.has_address_of(&self.running);
        let unused = kept.beside_dhcp.clone().filter(|it| !is_running(it));
        let beside_dhcp = self.beside_dhcp().filter(is_running).or(unused);
        self.kept = Kept { beside_dhcp, next: None, time: None, hold_down_seconds: None, ..kept }
            .or_image(&self.image);
        let (kept, seed) = (&mut self.kept, &self.seed);
        let changed = kept.changed_seed(seed);
        if let Some(network) = changed.clone().or(kept.doubtful_seed(seed)).filter(|it| *it == self.running) {
            (kept.network, kept.original, kept.seed) = (network.clone(), None, Some(network));
        }
        kept.seed = changed.or(kept.seed.take());
        if seed.is_incomplete {
            return;
        }
        if seed.network.is_some() {
            kept.seen = Some(seed.clone());
        }
        kept.seen.get_or_insert(Seeded { network: kept.seed.clone(), ..Seeded::default() });
    }

    /// Returns this node's effective settings: the owner's, on top of the node's own update values.
    pub(super) fn resolve(&self, latest: &Latest, node_id: &str) -> Settings {
        latest.settings.clone().for_node(node_id, self.kept.update())
    }

    pub(super) fn conclude(&mut self, change: &Change, outcome: Outcome) {
        let (sequence, Kind::Network { new, .. }) = (change.sequence, &change.kind) else { return };
        let next = Next { network: new.clone(), sequence, boots: 0, failed: false, why: None };
        match outcome {
            Outcome::Confirmed => {
                self.kept.confirm(new);
                (self.running, self.next) = (next.network, None);
            }
            Outcome::Reverted(why) => self.next = Some(Next { failed: true, why: Some(why), ..next }),
            Outcome::Stopped(node) => (self.stopped, self.next) = (Some((sequence, node)), None),
            Outcome::Alone => self.next = Some(next),
            Outcome::Interrupted => {}
        }
    }

    /// Compares the network in the settings with the one in use. Returns what to store and report, and the
    /// change to try, if any. `settings` is the result of [`Self::resolve`].
    pub(super) fn plan(&mut self, latest: &Latest, settings: &Settings) -> (NetworkReport, Option<Change>) {
        let (sequence, mut problems, own) =
            (latest.sequence, latest.problems.clone(), self.kept.own_network());
        let wanted = match settings.network.as_ref().map(|keys| keys.over(own)) {
            Some(_) if !self.is_durable => {
                Err("ignoring [network]: a development node uses the host's".into())
            }
            // Keep the network if the settings are missing, or this release does not fully understand them.
            _ if sequence == 0 || !problems.is_empty() => Ok(self.kept.network.clone()),
            Some(wanted) => wanted,
            None => Ok(own.clone()),
        };
        let new = wanted.unwrap_or_else(|problem| {
            problems.push(problem);
            self.kept.network.clone()
        });
        let network = self.compare(sequence, &new, &mut problems);
        let needs_trial = matches!(network, NetworkChange::Pending | NetworkChange::NextBoot);
        let in_use = SettingsInUse {
            network: describe_network(&self.running),
            next_network: needs_trial.then(|| describe_network(&new)),
            update_url: settings.update.url(None),
            update_window: settings.update.window(None).map(|window| window.to_string()),
            update_channel: settings.update.channel(orama_release::DEFAULT_CHANNEL),
            problems,
            progress: Some(Progress { sequence, network }),
        };
        let for_partition = self.kept.for_next_boot(&self.running, self.next.clone(), settings);
        let kind = Kind::Network { old: self.running.clone(), new, is_retry: self.next.is_some() };
        let report = NetworkReport { for_volume: self.kept.clone(), for_partition, in_use };
        (report, needs_trial.then_some(Change { sequence, kind, is_rollback: false }))
    }

    fn compare(&mut self, sequence: u64, wanted: &UplinkConfig, problems: &mut Vec<String>) -> NetworkChange {
        let is_new = *wanted != self.running;
        self.next.take_if(|next| !is_new || next.network != *wanted || next.sequence != sequence);
        if !is_new {
            self.kept.confirm(wanted);
            return NetworkChange::Done;
        }
        let [new, old] = [wanted, &self.running].map(describe_network);
        if let Some(next) = self.next.as_mut().filter(|next| next.failed || next.boots > 0) {
            (next.failed, next.boots) = (true, 0);
            let why = next.why.as_deref().unwrap_or("the node did not unlock");
            problems.push(format!("with network {new}, {why}; the node went back to {old}"));
            return NetworkChange::Reverted;
        }
        if let Some((_, node)) = self.stopped.filter(|(stopped, _)| *stopped == sequence) {
            problems.push(format!("network {new} is not tried, because the change failed at node-{node}"));
            return NetworkChange::Stopped;
        }
        if self.next.is_some() { NetworkChange::NextBoot } else { NetworkChange::Pending }
    }
}

//! The leases of the disruption budget, and when each ends. Wherever the node answers, its own uptime measures the
//! time, so gateways need not agree on a clock.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use orama_protocol::agent::{ServiceState, Status};
use serde::{Deserialize, Serialize};

use crate::clients::sql::SqlError;
use crate::registry::{Has, Node, Registry, subject};

pub const RECORD: &str = "disruption_leases";
/// A command that shows no effect for this long was lost. A shutdown shows at once.
const PENDING_SECONDS: u64 = 120;
/// A node that is not healthy again after this long is no longer coming back, but simply unhealthy.
const RETURNING_SECONDS: u64 = 300;
/// The longest time from the end of the nodes' poll to the command.
pub(super) const ANSWERS_EXPIRE: Duration = Duration::from_secs(15);
/// Kept for one command that is repeated, so that the record stays small.
const REPEATS_MAX: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Disruption {
    /// Also into another release.
    Reboot,
    PowerOff,
    Leave,
    /// Without a name, all services.
    Stop(Option<String>),
    Restart(String),
}

impl Disruption {
    pub(super) fn affects(&self, service: &str) -> bool {
        match self {
            Self::Reboot | Self::PowerOff | Self::Leave | Self::Stop(None) => true,
            Self::Stop(Some(name)) | Self::Restart(name) => name == service,
        }
    }

    /// Completes "the node is ...".
    pub(super) const fn doing(&self) -> &'static str {
        match self {
            Self::Reboot => "rebooting",
            Self::PowerOff => "powering off",
            Self::Leave => "leaving",
            Self::Stop(_) => "stopping it",
            Self::Restart(_) => "restarting it",
        }
    }
}

/// Identifies a granted lease. Dropping it does not release it.
#[derive(Clone, Debug)]
pub struct Lease {
    number: Option<u64>,
    /// When the nodes gave the answers that justify it. None if it needed none.
    pub(super) polled: Option<Instant>,
}

impl Lease {
    /// For a disruption that the budget does not count.
    pub(super) const FREE: Self = Self { number: None, polled: None };

    /// Such a lease must not be used: a registry that was this slow may have lost a voter since the poll.
    pub fn is_stale(&self) -> bool {
        self.polled.is_some_and(|polled| orama_runtime::elapsed(polled) > ANSWERS_EXPIRE)
    }

    /// Blocks.
    pub fn release(self, registry: &Registry<impl Has<subject::Records>>) -> Result<(), SqlError> {
        let Some(number) = self.number else { return Ok(()) };
        let without = |leases: Option<Leases>| {
            let mut leases = leases.unwrap_or_default();
            leases.held.retain(|held| held.number != number);
            leases
        };
        registry.update_record(RECORD, without).map(drop)
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Leases {
    /// Of the last lease. It only rises, so the record never returns to an earlier text.
    pub number: u64,
    pub held: Vec<Held>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Held {
    number: u64,
    /// The node's WireGuard key, as its id may be reused.
    pub public_key: String,
    pub disruption: Disruption,
    /// Seconds since the epoch.
    taken_at: i64,
    /// None if the node did not answer.
    before: Option<Before>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Before {
    boot_id: String,
    uptime_seconds: u64,
    /// Of the services that are to stop or restart.
    pids: BTreeMap<String, u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The node counts as down, whatever it reports.
    Pending,
    /// It has been down and is not healthy yet. What it reports counts.
    Returning,
    Over,
}

impl Leases {
    pub fn grant(
        &mut self,
        node: &Node,
        disruption: &Disruption,
        status: Option<&Status>,
        now: i64,
    ) -> Lease {
        let is_same = |held: &Held| held.public_key == node.public_key && held.disruption == *disruption;
        if self.held.iter().filter(|held| is_same(held)).count() >= REPEATS_MAX
            && let Some(oldest) = self.held.iter().position(is_same)
        {
            self.held.remove(oldest);
        }
        let before = status.map(|status| {
            let affected = status.services.iter().filter(|(name, _)| disruption.affects(name));
            Before {
                boot_id: status.boot_id.chars().take(64).collect(),
                uptime_seconds: status.uptime_seconds,
                pids: affected.filter_map(|(name, it)| Some((name.clone(), it.pid?))).take(64).collect(),
            }
        });
        self.number += 1;
        let (number, public_key) = (self.number, node.public_key.clone());
        self.held.push(Held { number, public_key, disruption: disruption.clone(), taken_at: now, before });
        Lease { number: Some(number), polled: None }
    }
}

impl Held {
    /// `status` was read after the lease was granted; None if the node does not answer.
    pub fn progress(&self, status: Option<&Status>, now: i64) -> Progress {
        let age = now.abs_diff(self.taken_at);
        let until = |limit, age, progress| if age < limit { progress } else { Progress::Over };
        let Some(status) = status else {
            return match self.disruption {
                // It is expected to stay away; but one slow answer is no proof that it has gone.
                Disruption::PowerOff => until(PENDING_SECONDS, age, Progress::Pending),
                _ => until(RETURNING_SECONDS, age, Progress::Pending),
            };
        };
        let uptime = status.uptime_seconds;
        let has_rebooted = match &self.before {
            Some(before) => !status.boot_id.starts_with(&before.boot_id) || uptime < before.uptime_seconds,
            None => uptime < age,
        };
        if has_rebooted {
            return if status.healthy {
                Progress::Over
            } else {
                until(RETURNING_SECONDS, uptime, Progress::Returning)
            };
        }
        let Some(before) = &self.before else { return until(PENDING_SECONDS, age, Progress::Pending) };
        let age = uptime - before.uptime_seconds;
        let service = |name: &str| status.services.get(name);
        let have_ended =
            before.pids.iter().all(|(name, pid)| service(name).and_then(|it| it.pid) != Some(*pid));
        match &self.disruption {
            Disruption::Restart(name) if have_ended && service(name).is_some_and(|it| !it.healthy) => {
                until(RETURNING_SECONDS, age, Progress::Returning)
            }
            Disruption::Restart(_) | Disruption::Stop(_) if have_ended => Progress::Over,
            // A service may have a long grace, and those that it needs are stopped only after it.
            Disruption::Stop(None)
                if status.services.values().any(|it| it.state == ServiceState::Stopping) =>
            {
                Progress::Pending
            }
            _ => until(PENDING_SECONDS, age, Progress::Pending),
        }
    }
}

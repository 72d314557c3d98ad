//! The agent's API: plain HTTP on the node's WireGuard address, TCP 9998, bearer token on every request.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

use crate::alarms::NamedAlarm;
use crate::peers::CustodyStatus;
use crate::service_data::OwnData;
use crate::states::NodePhase;
use crate::trials::Trial;
use crate::update::UpdateStatus;
use crate::words::words;
use crate::{Redacted, empty_is_absent};

/// Part of the error with which an agent rejects a command that needs the owner's signature.
pub const NEEDS_OWNER: &str = "needs the signature of the node's owner";
/// Most log lines one request may ask for.
pub const LOG_LINES_MAX: usize = 1000;
/// Lines returned when the request gives no number.
pub const LOG_LINES_DEFAULT: usize = 100;

/// The number of log lines requested, from 1 to [`LOG_LINES_MAX`]. Larger values are capped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogLines(usize);

impl LogLines {
    pub const fn get(self) -> usize {
        self.0
    }
}

impl Default for LogLines {
    fn default() -> Self {
        Self(LOG_LINES_DEFAULT)
    }
}

impl std::str::FromStr for LogLines {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.parse::<u64>() {
            Ok(lines @ 1..) => Ok(Self(lines.min(LOG_LINES_MAX as u64) as usize)),
            Ok(0) | Err(_) => Err("lines is not a positive number"),
        }
    }
}

/// Services that a log or command request may name; `agent` is the agent's own log.
pub const LOG_SERVICES: [&str; 9] =
    ["rqlite", "registry", "olric", "ipfs", "ipfs-cluster", "gateway", "coredns", "vault-guardian", "agent"];

/// `GET /v1/agent/status`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Status {
    pub node_id: Option<String>,
    /// Version of the OS image, from the verified rootfs.
    pub version: String,
    /// Phase of the boot machine: `starting`, `enrolling`, `provisioning`, `joining`, `unlocking`,
    /// `waiting-for-peers`, `waiting-for-owner`, `mounting`, `starting-services`, `running`, `degraded`, `rebooting`, ...
    pub phase: NodePhase,
    /// Why the node is in this phase and what it is waiting for. May be empty.
    pub reason: String,
    /// True when the phase is `running` and every service is healthy.
    pub healthy: bool,
    pub uptime_seconds: u64,
    /// Changes with each boot. Commands signed by the owner include it.
    #[serde(default)]
    pub boot_id: String,
    /// Active rootfs slot, `a` or `b`.
    pub slot: String,
    /// Whether Secure Boot was enforced for this boot.
    #[serde(default)]
    pub secure_boot: bool,
    /// Human-readable: whether the machine has a TPM and the early state is sealed to it.
    #[serde(default)]
    pub tpm: String,
    /// Usage of the data volume; null while it is locked.
    #[serde(default)]
    pub disk_percent: Option<u8>,
    /// Human-readable result of the last comparison with the time servers.
    #[serde(default)]
    pub clock: String,
    /// Traffic allowed outside the mesh.
    #[serde(default)]
    pub firewall: Vec<FirewallRule>,
    pub wireguard: Option<WireguardStatus>,
    pub unlock: Option<UnlockStatus>,
    /// Revision of the last peer list that the node accepted; 0 before the first.
    #[serde(default)]
    pub peers_revision: u64,
    /// Who holds the volume key; null until the volume is unlocked and its header is authenticated.
    #[serde(default)]
    pub custody: Option<CustodyStatus>,
    /// What the node's guardian stores for other nodes; null if no guardian runs.
    #[serde(default)]
    pub held: Option<HeldStatus>,
    /// Alarms that need an operator, newest last, such as a modified header or a rejected profile.
    pub alarms: Vec<String>,
    /// The same alarms with their names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub named_alarms: Vec<NamedAlarm>,
    pub services: BTreeMap<String, ServiceStatus>,
    pub agent: AgentStatus,
    /// `os_update` in one line.
    pub update: String,
    #[serde(default)]
    pub os_update: Option<UpdateStatus>,
    /// The trials that run or are about to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trials: Vec<Trial>,
    /// Unix seconds: the date of the sources that the image was built from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_date: Option<u64>,
    /// The node's `[update] minimum_age_hours`, while the newest release is younger than that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub minimum_age_hours: Option<u16>,
    /// The services that do not replicate their data, by name. A locked node omits it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own_data: Option<BTreeMap<String, OwnData>>,
    /// Its services that have a replica of their data here.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replicas: Vec<String>,
    /// Its added, deployed and public services that other nodes can serve instead, each with the ids of those nodes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sites: BTreeMap<String, Vec<String>>,
}

impl Status {
    /// Whether the node is waiting for its key, in which case a reboot interrupts nothing.
    pub fn is_locked(&self) -> bool {
        self.phase.is_locked()
    }

    /// Returns the name of the alarm with this text from `alarms`.
    pub fn alarm_name(&self, text: &str) -> Option<&str> {
        self.named_alarms.iter().find(|alarm| alarm.text == text).map(|alarm| alarm.name.as_str())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FirewallRule {
    /// The service, or the agent's function, that needs the rule.
    pub of: String,
    /// `in` or `out`.
    pub direction: String,
    /// `tcp` or `udp`.
    pub protocol: String,
    /// Null: any.
    pub port: Option<u16>,
}

/// What the node's guardian stores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HeldStatus {
    pub secrets: u64,
    /// Number of identities that own them.
    pub owners: u64,
    /// False while the volume is locked: shares are then served, but not stored or deleted.
    pub writable: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct AgentStatus {
    pub version: String,
    /// Resident set of the agent, bytes, from /proc/self/statm.
    pub rss_bytes: u64,
    /// Processes that run as root, excluding kernel threads. Should be 1.
    pub root_processes: u32,
    /// Times an actor was restarted after a panic, by actor name.
    pub actor_restarts: BTreeMap<String, u32>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct WireguardStatus {
    pub address: String,
    pub public_key: String,
    pub peers: Vec<WireguardPeerStatus>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct WireguardPeerStatus {
    pub public_key: String,
    pub endpoint: Option<String>,
    pub allowed_ips: Vec<String>,
    /// Seconds since the last handshake; none yet: null.
    pub last_handshake_seconds: Option<u64>,
    pub rx_bytes: u64,
    pub tx_bytes: u64,
}

/// Progress of the current or last collection of key shares.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnlockStatus {
    pub generation: u64,
    pub needed: u8,
    pub holders: u8,
    pub good: u8,
    /// The response of each guardian.
    pub guardians: Vec<GuardianStatus>,
    /// Seconds until the next attempt; null when none is planned.
    pub next_try_seconds: Option<u64>,
    /// Attempts since boot.
    pub attempts: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GuardianStatus {
    pub node_id: String,
    pub wg_ip: String,
    /// `good`, `asked`, `unreachable`, `timed-out`, `refused`, `no-share`, `wrong-digest`, `wrong-generation`, `malformed`.
    pub answer: String,
    /// Human-readable detail. May be empty.
    pub detail: String,
}

words! {
    /// What a service is doing.
    ServiceState, "state of a service":
    /// Waiting for the volume or for services that start before it.
    Waiting = "waiting",
    /// A prepare step runs.
    Preparing = "preparing",
    /// Executed, not ready yet.
    Starting = "starting",
    Running = "running",
    /// Exited, and will be restarted after a delay.
    Backoff = "backoff",
    Stopping = "stopping",
    Stopped = "stopped",
    /// Exited too often and will not be restarted.
    Failed = "failed",
    /// Its policy did not load.
    Refused = "refused",
    /// Stands for a value from a newer agent. Never sent.
    Unknown = "unknown",
}

impl ServiceState {
    /// Whether services that start after this one need not wait longer: it runs, or has had its first chance. Order is
    /// order, not requirement: a service without its database still says so in its own words.
    pub const fn is_settled(self) -> bool {
        !matches!(self, Self::Waiting | Self::Preparing | Self::Starting | Self::Stopping)
    }

    /// A gateway must be able to read the rest of a newer node's status.
    fn or_unknown<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(String::deserialize(deserializer)?.parse().unwrap_or(Self::Unknown))
    }
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ServiceStatus {
    #[serde(deserialize_with = "ServiceState::or_unknown")]
    pub state: ServiceState,
    /// It runs and serves its clients: its readiness probe passes, it is not paused, and its quota has room.
    pub healthy: bool,
    pub pid: Option<u32>,
    pub restarts: u32,
    pub uptime_seconds: Option<u64>,
    /// Why it is not running or not serving, or which limits it has reached.
    pub reason: String,
    /// `audit` or `enforce`.
    pub seccomp: String,
    /// The revision of its profile that the settings gave it. Absent for the release's profile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// Number of system calls outside its profile since the agent started.
    #[serde(default)]
    pub refusals: u64,
    /// The service's last `STATUS=` message (sd_notify). May be empty.
    #[serde(default)]
    pub message: String,
    /// Absent if it was not restarted since the agent started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_restart: Option<LastRestart>,
    /// Node ids of the voters of its Raft group, as this node last saw them. Empty if it has none, or they are unknown.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub voters: Vec<String>,
    /// The profile's `[backup]` section.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<crate::backup::Declared>,
}

impl ServiceStatus {
    /// Its process runs but does not serve, for example for lack of quorum. A restart would not help.
    pub fn is_unready(&self) -> bool {
        self.state == ServiceState::Running && !self.healthy
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LastRestart {
    pub cause: String,
    /// An operator or the agent asked for it; it did not crash or hang.
    #[serde(default)]
    pub requested: bool,
    /// RFC 3339, UTC.
    pub at: String,
}

/// `GET /v1/agent/cluster-secret`: what the cluster's nodes have in common. The first node made it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClusterSecret {
    pub cluster_secret: Redacted,
    /// WireGuard key of the cluster's first node, when this one has no peers that their owner did not admit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
}

/// `GET /v1/agent/health`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    pub healthy: bool,
    pub services: BTreeMap<String, bool>,
}

words! {
    /// A command for a node.
    Action, "action":
    Restart = "restart",
    /// Without a service name, starts all stopped services.
    Start = "start",
    /// Without a service name, stops all services. Some gateways send this when a node leaves.
    Stop = "stop",
    /// The signal of the profile's `[reload]`.
    Reload = "reload",
    Status = "status",
    Reboot = "reboot",
    Poweroff = "poweroff",
    /// Leave the cluster permanently. The gateway sends this once the node holds no shares.
    Leave = "leave",
}

impl Action {
    /// Whether it means nothing without the name of a service.
    pub const fn needs_service(self) -> bool {
        matches!(self, Self::Restart | Self::Reload)
    }
}

/// `POST /v1/agent/command`, and `POST /v1/node/command` at the gateway, which forwards it. Unknown fields are rejected,
/// because `stop` with a misspelled `service` would stop every service.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CommandRequest {
    pub action: Action,
    #[serde(default, deserialize_with = "empty_is_absent", skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// For the gateway: override the disruption budget.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// For `leave`: the owner's signature, in clusters where the owner admits each node.
    #[serde(default, deserialize_with = "empty_is_absent", skip_serializing_if = "Option::is_none")]
    pub dismissal: Option<String>,
    /// For `poweroff`: the owner's signature over the `order` statement, if the cluster has an owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signature: Option<String>,
}

impl From<Action> for CommandRequest {
    fn from(action: Action) -> Self {
        Self { action, service: None, force: false, dismissal: None, signature: None }
    }
}

/// The result of a command, such as `{"status":"restarted"}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CommandResponse {
    pub status: String,
}

/// What the agent reports to its local gateway every 30 s: `POST http://127.0.0.1:6001/v1/node/health`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthReport {
    pub node_id: String,
    pub version: String,
    pub uptime_seconds: u64,
    pub services: BTreeMap<String, bool>,
    pub healthy: bool,
    /// RFC 3339, UTC.
    pub timestamp: String,
}

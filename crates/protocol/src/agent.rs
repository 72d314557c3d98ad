//! The agent's API: plain HTTP on the node's WireGuard address, TCP 9998, bearer token on every request.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

use crate::peers::CustodyStatus;
use crate::update::UpdateStatus;
use crate::words::words;
use crate::{Redacted, empty_is_absent};

/// In the words with which an agent rejects an order that only its owner may give.
pub const NEEDS_OWNER: &str = "needs the signature of the node's owner";
/// Most log lines one request may ask for.
pub const LOG_LINES_MAX: usize = 1000;
/// Lines answered when the request names no number.
pub const LOG_LINES_DEFAULT: usize = 100;

/// How many log lines are asked for: 1 to [`LOG_LINES_MAX`], which more is cut to.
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
    pub phase: String,
    /// Why the node is in this phase and what it waits for, for a person; empty when nothing is.
    pub reason: String,
    /// True when the phase is `running` and every service is healthy.
    pub healthy: bool,
    pub uptime_seconds: u64,
    /// Another one after each boot. An order that the owner signs names it.
    #[serde(default)]
    pub boot_id: String,
    /// Active rootfs slot, `a` or `b`.
    pub slot: String,
    /// Whether the firmware checked the signatures of what it started.
    #[serde(default)]
    pub secure_boot: bool,
    /// Whether the machine has a TPM and the early state is sealed to it, for a person.
    #[serde(default)]
    pub tpm: String,
    /// How full the data volume is; null while it is closed.
    #[serde(default)]
    pub disk_percent: Option<u8>,
    /// How the clock compared with the time servers when they were last asked, for a person.
    #[serde(default)]
    pub clock: String,
    /// What passes outside the mesh. Empty: an older node, without a packet filter.
    #[serde(default)]
    pub firewall: Vec<FirewallRule>,
    pub wireguard: Option<WireguardStatus>,
    pub unlock: Option<UnlockStatus>,
    /// Revision of the last list of peers that the node took; 0 before the first.
    #[serde(default)]
    pub peers_revision: u64,
    /// Who keeps the volume key; null until the volume is open and its record found genuine.
    #[serde(default)]
    pub custody: Option<CustodyStatus>,
    /// What the node's own guardian keeps for others; null where no guardian runs.
    #[serde(default)]
    pub held: Option<HeldStatus>,
    /// Alarms that need a person, newest last: early state edited, policy refused, ...
    pub alarms: Vec<String>,
    pub services: BTreeMap<String, ServiceStatus>,
    pub agent: AgentStatus,
    /// `os_update` in one line.
    pub update: String,
    #[serde(default)]
    pub os_update: Option<UpdateStatus>,
}

impl Status {
    /// Whether the node waits for its key. It has nothing to lose by going down then.
    pub fn is_locked(&self) -> bool {
        matches!(self.phase.as_str(), "joining" | "unlocking" | "waiting-for-peers" | "waiting-for-owner")
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FirewallRule {
    /// A service, or what the agent needs it for.
    pub of: String,
    /// `in` or `out`.
    pub direction: String,
    /// `tcp` or `udp`.
    pub protocol: String,
    /// Null: any.
    pub port: Option<u16>,
}

/// What the node's own guardian keeps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HeldStatus {
    pub secrets: u64,
    /// Whose they are: how many identities.
    pub owners: u64,
    /// False while the volume is not open: shares are given out then, and none is taken or deleted.
    pub writable: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct AgentStatus {
    pub version: String,
    /// Resident set of the agent, bytes, from /proc/self/statm.
    pub rss_bytes: u64,
    /// How many processes on the node run with uid 0, kernel threads not counted. 1 is the only good answer.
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

/// How the last (or current) gathering of key shares goes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnlockStatus {
    pub generation: u64,
    pub needed: u8,
    pub holders: u8,
    pub good: u8,
    /// One line per guardian: what it answered.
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
    /// Detail for a person, empty when `answer` says it all.
    pub detail: String,
}

words! {
    /// What a service is doing.
    ServiceState, "state of a service":
    /// For its turn, or for the volume.
    Waiting = "waiting",
    /// A prepare step runs.
    Preparing = "preparing",
    /// Executed, not ready yet.
    Starting = "starting",
    Running = "running",
    /// It ended, and is started again after a pause.
    Backoff = "backoff",
    Stopping = "stopping",
    Stopped = "stopped",
    /// Given up: it ended too often.
    Failed = "failed",
    /// Its policy did not load.
    Refused = "refused",
    /// What a newer agent says and this program does not know; no agent sends it.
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
    pub healthy: bool,
    pub pid: Option<u32>,
    pub restarts: u32,
    pub uptime_seconds: Option<u64>,
    /// Why it is not running, or how it last ended.
    pub reason: String,
    /// `audit` or `enforce`.
    pub seccomp: String,
    /// System calls that its profile did not allow, since the agent started: every call, not every kind.
    #[serde(default)]
    pub refusals: u64,
    /// What the service last said of itself (`STATUS=` of sd_notify); empty when it says nothing.
    #[serde(default)]
    pub message: String,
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
    /// What a node can be told to do.
    Action, "action":
    Restart = "restart",
    /// All that are stopped, when no service is named.
    Start = "start",
    /// All of them, when no service is named: what an existing gateway sends when a node leaves.
    Stop = "stop",
    /// The signal of the profile's `[reload]`.
    Reload = "reload",
    Status = "status",
    Reboot = "reboot",
    Poweroff = "poweroff",
    /// Out of the cluster, for good. Only a gateway says so, when nobody's shares are on the node any more.
    Leave = "leave",
}

impl Action {
    /// Whether it means nothing without the name of a service.
    pub const fn needs_service(self) -> bool {
        matches!(self, Self::Restart | Self::Reload)
    }
}

/// `POST /v1/agent/command`, and `POST /v1/node/command` at the gateway, which passes it on. Unknown fields are accepted:
/// existing gateways may add some.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CommandRequest {
    pub action: Action,
    #[serde(default, deserialize_with = "empty_is_absent", skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// For the gateway: reboot or power off although somebody's key loses too many guardians by that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// To leave: the owner's signature, where the owner admits the cluster's nodes.
    #[serde(default, deserialize_with = "empty_is_absent", skip_serializing_if = "Option::is_none")]
    pub dismissal: Option<String>,
    /// To power off: the owner's signature over the statement `order`, where the image names an owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signature: Option<String>,
}

impl From<Action> for CommandRequest {
    fn from(action: Action) -> Self {
        Self { action, service: None, force: false, dismissal: None, signature: None }
    }
}

/// `{"status":"restarted"}` and its kind.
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

//! Diagnosis without a shell: `GET /v1/agent/diagnosis?topic=TOPIC` and, through the gateway, `GET /v1/node/diagnosis`.
//! No type here has room for service data: no command line, environment or file name.

use bytesize::ByteSize;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::words::words;

pub const AGENT_DIAGNOSIS_PATH: &str = "/v1/agent/diagnosis";
pub const NODE_DIAGNOSIS_PATH: &str = "/v1/node/diagnosis";
/// Most entries in one response; a note says how many were left out.
pub const ENTRIES_MAX: usize = 1000;

words! {
    /// What to examine on a node.
    Topic, "topic":
    /// Checks of DNS, the clock, the update server and each WireGuard peer.
    Doctor = "doctor",
    Kernel = "kernel",
    Processes = "processes",
    Disks = "disks",
    Sockets = "sockets",
}

/// Only the list of the requested topic is filled.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Diagnosis {
    pub checks: Vec<Check>,
    pub kernel: Vec<KernelMessage>,
    pub processes: Vec<Process>,
    pub disks: Vec<DiskUse>,
    pub sockets: Vec<Socket>,
    /// What was left out, and why.
    pub notes: Vec<String>,
}

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum CheckResult {
    Ok,
    Warning,
    Failed,
    Skipped,
    /// Sent by a newer agent.
    #[serde(other)]
    Unknown,
}

impl CheckResult {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Warning => "warning",
            Self::Failed => "failed",
            Self::Skipped => "skipped",
            Self::Unknown => "unknown",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Check {
    /// `dns`, `clock`, `update-server`, `handshake` or `mtu`.
    pub name: String,
    /// The resolver, server or peer that was checked; may be empty.
    pub target: String,
    pub result: CheckResult,
    /// What was observed.
    pub detail: String,
    /// What the operator can do about it; empty when nothing is wrong.
    pub fix: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KernelMessage {
    /// Microseconds since boot.
    pub uptime_micros: u64,
    /// `emerg`, `alert`, `crit`, `err`, `warning`, `notice`, `info` or `debug`.
    pub level: String,
    pub text: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Process {
    pub pid: u32,
    pub parent: u32,
    pub uid: u32,
    /// The kernel's name for the program, at most 15 bytes; never its arguments.
    pub name: String,
    /// The service it belongs to, or `agent`; empty if unknown.
    pub service: String,
    /// As in `ps`: `R` running, `S` sleeping, `D` waiting for I/O, `Z` zombie, `T` stopped.
    pub state: String,
    pub threads: u32,
    pub rss_bytes: u64,
    /// CPU time used since it started.
    pub cpu_millis: u64,
}

/// A file system, or the part of the data volume that one service uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiskUse {
    /// `volume`, `run`, or `volume/` and a folder that the agent created.
    pub name: String,
    pub used_bytes: u64,
    /// Null for a folder.
    pub total_bytes: Option<u64>,
    pub used_inodes: u64,
    pub total_inodes: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Socket {
    /// `tcp` or `udp`.
    pub protocol: String,
    /// `listen`, `established`, `time-wait`, ...
    pub state: String,
    pub local: String,
    /// The other end if it is in the mesh or on this node, `outside` for any other, and empty without one.
    pub remote: String,
    /// The service that owns it, or `agent`; empty if unknown.
    pub service: String,
    /// How many sockets this entry stands for. Ephemeral ports are shown as `*`.
    pub count: u32,
}

impl Diagnosis {
    /// The topic's entries as column titles and rows. The cells are the node's text: escape them for display.
    pub fn table(&self, topic: Topic) -> (&'static [&'static str], Vec<Vec<String>>) {
        fn rows<T, const N: usize>(entries: &[T], row: impl Fn(&T) -> [String; N]) -> Vec<Vec<String>> {
            entries.iter().map(|entry| row(entry).into()).collect()
        }
        match topic {
            Topic::Doctor => {
                (&["RESULT", "CHECK", "TARGET", "DETAIL", "FIX"], rows(&self.checks, Check::row))
            }
            Topic::Kernel => (&["UPTIME", "LEVEL", "MESSAGE"], rows(&self.kernel, KernelMessage::row)),
            Topic::Processes => (
                &["PID", "PPID", "UID", "STATE", "THREADS", "MEMORY", "CPU", "SERVICE", "NAME"],
                rows(&self.processes, Process::row),
            ),
            Topic::Disks => (&["NAME", "USED", "SIZE", "INODES"], rows(&self.disks, DiskUse::row)),
            Topic::Sockets => {
                (&["PROTO", "STATE", "LOCAL", "REMOTE", "COUNT", "SERVICE"], rows(&self.sockets, Socket::row))
            }
        }
    }
}

impl Check {
    fn row(&self) -> [String; 5] {
        [self.result.name(), &self.name, &self.target, &self.detail, &self.fix].map(str::to_owned)
    }
}

impl KernelMessage {
    fn row(&self) -> [String; 3] {
        [format!("{:.3}", self.uptime_micros as f64 / 1e6), self.level.clone(), self.text.clone()]
    }
}

impl Process {
    fn row(&self) -> [String; 9] {
        [
            self.pid.to_string(),
            self.parent.to_string(),
            self.uid.to_string(),
            self.state.clone(),
            self.threads.to_string(),
            ByteSize(self.rss_bytes).to_string(),
            format!("{:.1} s", self.cpu_millis as f64 / 1e3),
            self.service.clone(),
            self.name.clone(),
        ]
    }
}

impl DiskUse {
    fn row(&self) -> [String; 4] {
        let of = self.total_inodes.map(|total| format!(" of {total}")).unwrap_or_default();
        let total = self.total_bytes.map(|bytes| ByteSize(bytes).to_string()).unwrap_or_default();
        [self.name.clone(), ByteSize(self.used_bytes).to_string(), total, format!("{}{of}", self.used_inodes)]
    }
}

impl Socket {
    fn row(&self) -> [String; 6] {
        [&self.protocol, &self.state, &self.local, &self.remote, &self.count.to_string(), &self.service]
            .map(String::clone)
    }
}

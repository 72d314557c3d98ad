//! Checks before formatting for problems that would leave a node unusable: an uplink inside the mesh network,
//! a wrong clock, too little disk or memory, and blocked UDP. `check` validates the configuration itself.
//! Messages must stay below 200 characters, at which the enrollment port truncates them.

use std::net::{Ipv4Addr, UdpSocket};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use orama_mesh::WgConfig;
use orama_policy::Policy;
use orama_protocol::WIREGUARD_PORT;

use crate::describe;
use crate::shared::supervise::Link;
use crate::wg::{GetWireguard, WgActor};

/// The largest accepted clock skew, the same as for the `clock` alarm. If a node's clock is later set back,
/// peers reject its handshakes for as long as it was ahead.
const SKEW_LIMIT: Duration = Duration::from_secs(300);
/// The smallest usable data partition. The agent reserves a quarter of a small volume for its logs and a
/// release's pieces, and each service needs 16 MiB to start.
pub(crate) const DATA_BYTES_MIN: u64 = 128 << 20;
/// The memory assumed per service. The eight shipped services and the kernel use about 450 MiB when idle.
const MEMORY_PER_SERVICE_BYTES: u64 = 64 << 20;
/// How long to wait for the first handshake. WireGuard retries a handshake every 5 s.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// The port of the discard protocol (RFC 863).
const DISCARD_PORT: u16 = 9;

/// Describes the machine as it is at the time of the call.
pub type Survey = Arc<dyn Fn() -> Conditions + Send + Sync>;

#[derive(Clone, Debug, Default)]
pub struct Conditions {
    /// If the uplink overlaps the mesh network, a message that describes the overlap and its fix.
    pub overlap: Option<String>,
    pub clock_is_synchronized: bool,
    /// The machine's memory and disk space, or `None` if another operating system manages them.
    pub capacity: Option<Capacity>,
    /// See [`memory_needed`].
    pub memory_needed_bytes: u64,
}

#[derive(Clone, Debug)]
pub struct Capacity {
    pub memory_bytes: u64,
    /// The size to which the data partition can grow, or why its table cannot be changed.
    pub data_bytes: Result<u64, String>,
}

/// The clock of the gateway or CLI that enrolls the node. It advances with the monotonic clock, so stepping
/// the node's own clock does not affect it.
#[derive(Clone, Copy, Debug)]
pub struct OtherClock {
    said: SystemTime,
    at: Instant,
}

impl OtherClock {
    pub fn says(now: SystemTime) -> Self {
        Self { said: now, at: orama_runtime::now() }
    }

    /// Returns by how much this machine's clock differs, and whether it is ahead or behind.
    fn skew(self) -> Option<(Duration, &'static str)> {
        let other = self.said.checked_add(orama_runtime::elapsed(self.at))?;
        Some(match orama_runtime::system_time().duration_since(other) {
            Ok(ahead) => (ahead, "ahead"),
            Err(behind) => (behind.duration(), "behind"),
        })
    }
}

/// Returns the least memory with which these services start. Their cgroup limits add up to much more.
pub fn memory_needed(policies: &[Arc<Policy>]) -> u64 {
    let limits = policies.iter().map(|policy| policy.cgroup.memory_bytes.unwrap_or(u64::MAX));
    limits.map(|limit| limit.min(MEMORY_PER_SERVICE_BYTES)).sum()
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unfit {
    #[error("{0}")]
    Overlap(String),
    #[error(
        "the node's clock is {minutes} minutes {direction} and not synchronized; allow outbound UDP port 123 or set its \
         hardware clock to UTC, then reboot it"
    )]
    Clock { minutes: u64, direction: &'static str },
    #[error("{0}; flash the image again")]
    Table(String),
    #[error(
        "the node's disk has {0} MiB for data, and {least} MiB are needed; enlarge the disk or remove the partition that \
         follows `orama-data`, then reboot it",
        least = DATA_BYTES_MIN >> 20
    )]
    Disk(u64),
    #[error(
        "the node has {found} MiB of memory, and its services need {needed} MiB to start; use a larger machine"
    )]
    Memory { found: u64, needed: u64 },
}

/// Returns the first problem that makes the machine unfit. Clock skew is ignored if the node is synchronized
/// with its time servers, since the other clock must then be the wrong one.
pub(super) fn judge(conditions: Conditions, other: Option<OtherClock>) -> Result<(), Unfit> {
    if let Some(overlap) = conditions.overlap {
        return Err(Unfit::Overlap(overlap));
    }
    if let Some(Capacity { memory_bytes, data_bytes }) = conditions.capacity {
        let data_bytes = data_bytes.map_err(Unfit::Table)?;
        if data_bytes < DATA_BYTES_MIN {
            return Err(Unfit::Disk(data_bytes >> 20));
        }
        if memory_bytes < conditions.memory_needed_bytes {
            return Err(Unfit::Memory {
                found: memory_bytes >> 20,
                needed: conditions.memory_needed_bytes >> 20,
            });
        }
    }
    match other.and_then(OtherClock::skew) {
        Some((skew, direction)) if skew > SKEW_LIMIT && !conditions.clock_is_synchronized => {
            Err(Unfit::Clock { minutes: (skew.as_secs() + 30) / 60, direction })
        }
        _ => Ok(()),
    }
}

/// A check that waits for a WireGuard handshake, which proves that UDP passes in both directions.
pub(super) struct Handshake {
    own: Ipv4Addr,
    port: u16,
    /// The mesh addresses of the peers that have an endpoint. The other peers must contact this node first.
    called: Vec<Ipv4Addr>,
}

impl Handshake {
    pub fn of(own: Ipv4Addr, config: &WgConfig) -> Self {
        let called = config.peers.iter().filter(|peer| peer.endpoint.is_some());
        let called = called.filter_map(|peer| peer.allowed_ips.first()?.hosts().next()).collect();
        Self { own, port: config.listen_port.unwrap_or(WIREGUARD_PORT), called }
    }

    /// Waits for a handshake with any one peer. Only the enrolling gateway, or the operator's machine, knows
    /// this node yet.
    pub async fn wait(&self, wg: &Link<WgActor>) -> Result<(), String> {
        let (end, mut has_called) = (orama_runtime::now() + HANDSHAKE_LIMIT, false);
        loop {
            let status = wg.ask(GetWireguard).await.map_err(|error| format!("wireguard actor: {error}"))?;
            let peers = status.map_err(|error| describe(&error))?.peers;
            if peers.iter().any(|peer| peer.last_handshake_seconds.is_some()) {
                return Ok(());
            }
            if orama_runtime::now() > end {
                let whom = if self.called.is_empty() { "the operator's machine" } else { "the cluster" };
                return Err(format!(
                    "no WireGuard handshake with {whom} in {} s, so nothing was formatted; allow UDP port {} in the \
                     firewalls on both sides",
                    HANDSHAKE_LIMIT.as_secs(),
                    self.port
                ));
            }
            if !std::mem::replace(&mut has_called, true) {
                self.call().map_err(|error| format!("cannot send into the mesh: {error}"))?;
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Sends an empty datagram to each peer. WireGuard starts a handshake only when it has a packet to send,
    /// and a peer may have no keepalive.
    fn call(&self) -> std::io::Result<()> {
        let socket = UdpSocket::bind((self.own, 0))?;
        socket.set_nonblocking(true)?;
        for peer in &self.called {
            // A send error is treated like a peer that does not answer.
            let _ = socket.send_to(&[], (*peer, DISCARD_PORT));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use orama_keyshare::printable;
    use orama_policy::Sets;

    use super::*;

    const MIB: u64 = 1 << 20;

    fn machine(memory_mib: u64, data_mib: u64) -> Conditions {
        let capacity = Capacity { memory_bytes: memory_mib * MIB, data_bytes: Ok(data_mib * MIB) };
        Conditions { capacity: Some(capacity), memory_needed_bytes: 512 * MIB, ..Conditions::default() }
    }

    #[test]
    fn each_obstacle_is_named_and_its_message_is_not_cut_off() {
        let minutes = |count: u64| Duration::from_secs(60 * count);
        let (now, fit) = (SystemTime::now(), machine(512, 128));
        let broken = Capacity { memory_bytes: 1 << 30, data_bytes: Err("no table".into()) };
        for (conditions, other, expected) in [
            (fit.clone(), None, Ok(())),
            (Conditions::default(), Some(now), Ok(())),
            (fit.clone(), Some(now + minutes(4)), Ok(())),
            (fit.clone(), Some(now + minutes(7)), Err(Unfit::Clock { minutes: 7, direction: "behind" })),
            (fit.clone(), Some(now - minutes(120)), Err(Unfit::Clock { minutes: 120, direction: "ahead" })),
            (Conditions { clock_is_synchronized: true, ..fit.clone() }, Some(now - minutes(120)), Ok(())),
            (machine(511, 128), None, Err(Unfit::Memory { found: 511, needed: 512 })),
            (machine(512, 127), None, Err(Unfit::Disk(127))),
            (
                Conditions { capacity: Some(broken), ..fit.clone() },
                None,
                Err(Unfit::Table("no table".into())),
            ),
            (Conditions { overlap: Some("move".into()), ..fit }, None, Err(Unfit::Overlap("move".into()))),
        ] {
            let verdict = judge(conditions, other.map(OtherClock::says));
            assert_eq!(verdict, expected);
            let text = verdict.err().map(|unfit| unfit.to_string()).unwrap_or_default();
            assert_eq!(printable(&text), text);
        }
    }

    #[test]
    fn the_shipped_services_fit_into_a_gigabyte_and_not_into_half_of_one() {
        let folder = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../policies")).unwrap();
        let files = folder.map(|entry| entry.unwrap().path()).filter(|path| path.is_file());
        let parse = |path: std::path::PathBuf| {
            let (name, text) = (path.file_name().unwrap().to_str().unwrap(), std::fs::read_to_string(&path));
            Arc::new(Policy::parse(name, &text.unwrap(), &Sets::builtin()).unwrap())
        };
        let needed = memory_needed(&files.map(parse).collect::<Vec<_>>());
        assert!((512 * MIB..900 * MIB).contains(&needed), "{needed}");
    }
}

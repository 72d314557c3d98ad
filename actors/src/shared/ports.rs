//! The traits through which actors reach the machine: console, power, WireGuard, processes and slots. The
//! agent supplies the real implementations and tests supply fakes. The data volume's trait is
//! `orama_volume::DataVolume`.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::sync::Arc;

use futures_util::future::LocalBoxFuture;
use orama_config::network::UplinkConfig;
use orama_mesh::{InterfaceStatus, PeerConfig, PublicKey, WgConfig};
use orama_protocol::peers::Reach;
use orama_protocol::update::FailedBoot;
use orama_release::{Manifest, ReadAt};
use orama_sandbox::GoOn;

use crate::shared::logs::mask::Mask;

/// The console on which the operator follows the node. Only `secret_line` may be given a secret.
pub trait Console: Send + Sync {
    fn line(&self, text: &str);

    /// Shows a code that proves access to the console. A console that logs its lines must leave this one out.
    fn secret_line(&self, text: &str) {
        self.line(text);
    }
}

/// Reboots or powers off the machine. The caller has already stopped the services and closed the volume.
pub trait Power: Send + Sync {
    fn reboot(&self, why: &str);
    fn power_off(&self, why: &str);
}

/// Access to one file on the boot partition, which anyone with the disk can edit.
pub trait BootPartition: Send + Sync {
    fn read(&self) -> Result<Option<Vec<u8>>, String>;
    fn write(&self, bytes: &[u8]) -> Result<(), String>;
}

/// The machine's own network, over which the mesh runs.
pub trait Uplink {
    /// Starts switching to `network`, and returns without waiting for the result.
    fn apply(&self, network: UplinkConfig);
    /// Makes the other network cards use DHCP whenever the static network `fixed` is in use.
    fn set_dhcp_beside(&self, fixed: Option<UplinkConfig>);
    /// Whether the network that was applied last has an address, and the previous one is gone.
    fn is_up(&self) -> bool;
    /// Returns the size of the largest ping that each peer echoes through the mesh, or 0 if it echoes none.
    /// This takes a few seconds at most.
    fn ping(&self, own: Ipv4Addr, peers: Vec<Ipv4Addr>) -> LocalBoxFuture<'_, BTreeMap<Ipv4Addr, u32>>;
}

/// The WireGuard interface. Every call may block; actors call it from a blocking thread.
pub trait Mesh: Send + Sync {
    /// Brings the interface up with exactly these addresses and peers. It may already be up.
    fn up(&self, config: &WgConfig) -> Result<(), MeshFailure>;
    /// Adds the peer or replaces it.
    fn set_peer(&self, peer: &PeerConfig) -> Result<(), MeshFailure>;
    /// Removes the peer. It is not an error if there is no such peer.
    fn remove_peer(&self, key: &PublicKey) -> Result<(), MeshFailure>;
    /// Changes the endpoint of a known peer that has had no recent handshake. Returns whether it changed.
    fn redirect(&self, key: &PublicKey, endpoint: SocketAddr) -> Result<bool, MeshFailure>;
    fn read(&self) -> Result<InterfaceStatus, MeshFailure>;
    /// Replaces the limits on which ports individual peers may reach. Without a packet filter it does
    /// nothing.
    fn restrict(&self, _peers: &[(Ipv4Addr, Reach)]) -> Result<(), MeshFailure> {
        Ok(())
    }
}

/// The WireGuard backend's error message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct MeshFailure(pub String);

/// Starts the processes of services. It is called from one thread that lives as long as the agent, because a
/// child with a parent-death signal dies with the *thread* that created it.
pub trait Launcher: Send + Sync {
    fn spawn(&self, service: &str, stdout: OwnedFd, stderr: OwnedFd)
    -> Result<Box<dyn Child>, LaunchFailure>;

    /// Starts the prepare step with this index. Returns `None` if the step's result already exists.
    fn prepare(
        &self,
        service: &str,
        step: usize,
        stdout: OwnedFd,
        stderr: OwnedFd,
    ) -> Result<Option<Box<dyn Child>>, LaunchFailure>;

    /// Starts one attempt of a task. Dropping the child may block until its processes have ended.
    fn task(
        &self,
        _task: &TaskLaunch,
        _stdout: OwnedFd,
        _stderr: OwnedFd,
    ) -> Result<Box<dyn Child>, LaunchFailure> {
        Err(LaunchFailure("this node has no sandbox, so it runs no task".into()))
    }

    /// Applies changed settings to the running services, and checks the volume. The launch thread calls this
    /// every few seconds.
    fn tend(&self) {}

    /// Returns `None` if this launcher cannot run export and import programs.
    fn backup_runner(&self) -> Option<&dyn BackupRunner> {
        None
    }
}

/// A task, with the profile and the version that it runs in. Those may be newer than the service's.
#[derive(Clone)]
pub struct TaskLaunch {
    pub policy: Arc<orama_policy::Policy>,
    pub task: orama_policy::Task,
    pub image: Option<orama_release::Hash>,
    /// Its time in the schedule.
    pub due_at: Option<jiff::Timestamp>,
    pub(crate) credentials: orama_config::settings::credentials::Values,
    /// Whether the service has no version yet, and so cannot start meanwhile.
    pub(crate) is_first: bool,
    /// The process that this run probes. The run gets its network and its temporary folders.
    pub(crate) probed: Option<Arc<dyn Child>>,
}

/// Runs the programs of a profile's `[backup]` table, with their messages going to `log`. Any thread may call it.
/// A call blocks until the program has ended, and kills it once `go_on` fails.
pub trait BackupRunner {
    /// Returns the secrets that the programs are given, or can read in the service's files.
    fn mask(&self, service: &str) -> Option<Arc<Mask>>;

    /// What this has written to `output` is complete only if it succeeds.
    fn export(
        &self,
        service: &str,
        log: OwnedFd,
        output: &mut dyn Write,
        go_on: GoOn<'_>,
    ) -> std::io::Result<()>;

    /// Builds a new data folder from `input`, at its usual path below `scratch`.
    fn import(
        &self,
        service: &str,
        log: OwnedFd,
        scratch: &Path,
        input: &mut dyn Read,
        go_on: GoOn<'_>,
    ) -> std::io::Result<()>;
}

/// A message that says why a service could not be started.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct LaunchFailure(pub String);

/// A started service: its main process and everything in its control group.
pub trait Child: Send + Sync {
    fn pid(&self) -> u32;
    /// Returns a descriptor that becomes readable when the main process has exited.
    fn pidfd(&self) -> BorrowedFd<'_>;
    /// Signals the main process. It is not an error if the process has already exited.
    fn signal(&self, signal: i32) -> std::io::Result<()>;
    /// Kills every process of the service.
    fn kill_all(&self) -> std::io::Result<()>;
    /// Reaps the main process without waiting. Returns `None` while it is running.
    fn try_reap(&self) -> std::io::Result<Option<Exit>>;
    /// Returns the service's current resource usage.
    fn usage(&self) -> Usage;
    /// Returns the secrets that it was started with, which its output must not show.
    fn mask(&self) -> Option<Arc<Mask>> {
        None
    }
    /// Describes any restriction that the service's profile requires and this kernel cannot enforce.
    fn broken_promise(&self) -> Option<&str> {
        None
    }
    /// Returns whether the OOM killer has killed one of its processes although it never reached its own limit.
    fn was_killed_for_the_node(&self) -> bool {
        false
    }
    /// Returns whether the service began with empty volumes in this boot, and had not been ready since.
    fn is_first_start(&self) -> bool {
        false
    }
    /// Called when the service becomes ready for the first time in this run. It may block.
    fn became_ready(&self) {}
    /// Returns the datagram socket on which the service reports readiness, or `None` if its profile does not
    /// use one. Each message on it carries the sender's credentials.
    fn notify_socket(&self) -> Option<BorrowedFd<'_>>;
}

/// A service's resource usage, and how often it hit a limit. `None` means that this machine does not count
/// it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub memory_bytes: Option<u64>,
    /// The CPU time used since the service's cgroup was created.
    pub cpu_microseconds: Option<u64>,
    /// The number of processes and threads.
    pub pids: Option<u64>,
    /// The space that the service's uid uses on the data volume.
    pub disk_bytes: Option<u64>,
    pub disk_limit_bytes: Option<u64>,
    /// The number of processes that the OOM killer has killed since the service's cgroup was created.
    pub oom_kills: u64,
    /// The number of forks that failed because the service had reached its process limit.
    pub forks_refused: u64,
}

impl AsFd for dyn Child {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.pidfd()
    }
}

/// How a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    Code(i32),
    Signal(i32),
    /// The process was reaped elsewhere, so its exit status is lost.
    Unknown,
}

impl std::fmt::Display for Exit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Code(0) => write!(f, "ended"),
            Self::Code(code) => write!(f, "exit code {code}"),
            Self::Signal(number) => match nix::sys::signal::Signal::try_from(*number) {
                Ok(signal) => write!(f, "killed by {signal}"),
                Err(_) => write!(f, "killed by signal {number}"),
            },
            Self::Unknown => write!(f, "ended in an unknown way"),
        }
    }
}

/// The boot disk as an update sees it: the running slot, the standby slot and the boot entries. Every call
/// blocks.
pub trait Slots: Send + Sync {
    /// Returns the space that a slot has for a root file system with its verity tree.
    fn slot_bytes(&self) -> u64;
    /// Returns whether the boot loader is still counting the boot attempts of the running release.
    fn on_trial(&self) -> bool;
    /// Returns the failed boots of the release in the standby slot.
    fn standby_boots(&self) -> Vec<FailedBoot>;
    /// The content of the running release as one stream.
    fn running(&self) -> Result<Box<dyn ReadAt>, SlotFailure>;
    /// Removes every boot entry that leads to the standby slot, and opens the slot for writing this release.
    fn standby(&self, manifest: &Manifest) -> Result<Box<dyn StandbySlot>, SlotFailure>;
    /// Whether an older release has a boot entry.
    fn can_roll_back(&self) -> Result<bool, SlotFailure> {
        Ok(false)
    }
    /// Removes the boot entries of older releases. Fails during a trial, and while a rollback is pending.
    fn disarm_older(&self) -> Result<(), SlotFailure> {
        Ok(())
    }
    /// Verifies every block of the release that a rollback would boot, and returns its version.
    fn rollback_target(&self) -> Result<String, SlotFailure> {
        Err(SlotFailure("this node has no second slot".into()))
    }
    /// Makes the rollback target the release that boots next.
    fn roll_back(&self) -> Result<(), SlotFailure> {
        Err(SlotFailure("this node has no second slot".into()))
    }
    /// The content of this release as one stream, if either slot holds it.
    fn content(&self, _manifest: &Manifest) -> Option<Box<dyn ReadAt>> {
        None
    }
    /// Whether this boot found a corrupt block in the running slot.
    fn is_damaged(&self) -> bool {
        false
    }
}

/// The standby slot while a release is written to it, as one stream.
pub trait StandbySlot: ReadAt + Send {
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> std::io::Result<()>;
    /// Reads the root back from the disk and compares all of it with the root hash.
    fn seal(&mut self) -> Result<(), SlotFailure>;
    /// Returns the services that the sealed root has profiles for. `None` means unknown, as for a root in a
    /// newer format, which must still be installable.
    fn services(&self) -> Option<Vec<String>> {
        None
    }
    /// Gives the sealed slot a boot entry with three tries, so that the next boot runs it.
    fn install(&mut self) -> Result<(), SlotFailure>;
}

/// A message that says which slot operation failed, and why.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SlotFailure(pub String);

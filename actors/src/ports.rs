//! What the actors need from the world, as traits: console, power, WireGuard, processes. The agent gives the real
//! ones, tests give their own. Owns no implementation; the data volume's port is `orama_volume::DataVolume`.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use futures_util::future::LocalBoxFuture;
use orama_config::Config;
use orama_config::network::UplinkConfig;
use orama_mesh::{InterfaceStatus, PeerConfig, PublicKey, WgConfig};
use orama_protocol::peers::Reach;
use orama_protocol::update::FailedBoot;
use orama_release::{Manifest, ReadAt};

/// Where a person reads what the node does. Only `secret_line` may carry a secret.
pub trait Console: Send + Sync {
    fn line(&self, text: &str);

    /// Shows a code that proves access to the console. A console that logs its lines must leave this one out.
    fn secret_line(&self, text: &str) {
        self.line(text);
    }
}

/// The last step of a node: everything is stopped and closed by then.
pub trait Power: Send + Sync {
    fn reboot(&self, why: &str);
    fn power_off(&self, why: &str);
}

/// One file on the boot partition, which anyone with the disk can edit, and the release in the other slot.
pub trait BootPartition: Send + Sync {
    fn read(&self) -> Result<Option<Vec<u8>>, String>;
    fn write(&self, bytes: &[u8]) -> Result<(), String>;
    /// The verified `agent.toml` of the release in the other slot, if there is one.
    fn previous_config(&self) -> Result<Option<Config>, String>;
}

/// The machine's own network, below the mesh.
pub trait Uplink {
    /// Begins the switch, and does not wait for it.
    fn apply(&self, network: UplinkConfig);
    /// Whenever this static network is in use, the other cards ask by DHCP.
    fn set_dhcp_beside(&self, fixed: Option<UplinkConfig>);
    /// Whether the network that was applied last has an address, and the previous one is gone.
    fn is_up(&self) -> bool;
    /// The largest ping through the mesh that each peer echoes; 0 for none. Takes a few seconds at most.
    fn ping(&self, own: Ipv4Addr, peers: Vec<Ipv4Addr>) -> LocalBoxFuture<'_, BTreeMap<Ipv4Addr, u32>>;
}

/// The WireGuard interface. Every call may block; actors call it from a blocking thread.
pub trait Mesh: Send + Sync {
    /// Brings the interface up with exactly these addresses and peers; up already is not an error.
    fn up(&self, config: &WgConfig) -> Result<(), MeshFailure>;
    /// Adds the peer or replaces it.
    fn set_peer(&self, peer: &PeerConfig) -> Result<(), MeshFailure>;
    /// A peer that is not there is success.
    fn remove_peer(&self, key: &PublicKey) -> Result<(), MeshFailure>;
    /// Calls a peer elsewhere, if it is there and silent; true when it was done.
    fn redirect(&self, key: &PublicKey, endpoint: SocketAddr) -> Result<bool, MeshFailure>;
    fn read(&self) -> Result<InterfaceStatus, MeshFailure>;
    /// Replaces the limits on what single peers may reach. A mesh without a packet filter has none.
    fn restrict(&self, _peers: &[(Ipv4Addr, Reach)]) -> Result<(), MeshFailure> {
        Ok(())
    }
}

/// What the WireGuard backend said, for a person.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct MeshFailure(pub String);

/// Starts processes of services. Called from one thread that lives as long as the agent, because a child with a
/// parent-death signal dies with the *thread* that made it.
pub trait Launcher: Send + Sync {
    fn spawn(&self, service: &str, stdout: OwnedFd, stderr: OwnedFd)
    -> Result<Box<dyn Child>, LaunchFailure>;

    /// Starts a prepare step, counted from 0; `None` when what it would make is there.
    fn prepare(
        &self,
        service: &str,
        step: usize,
        stdout: OwnedFd,
        stderr: OwnedFd,
    ) -> Result<Option<Box<dyn Child>>, LaunchFailure>;

    /// Applies changed settings to what runs, and checks the volume. Called every few seconds on the launch thread.
    fn tend(&self) {}
}

/// Why a service was not started, for a person.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct LaunchFailure(pub String);

/// A started service: its main process and everything in its control group.
pub trait Child: Send + Sync {
    fn pid(&self) -> u32;
    /// Readable when the main process has ended.
    fn pidfd(&self) -> BorrowedFd<'_>;
    /// Signals the main process; one that has ended is success.
    fn signal(&self, signal: i32) -> std::io::Result<()>;
    /// Kills every process of the service.
    fn kill_all(&self) -> std::io::Result<()>;
    /// Collects the main process without waiting: `None` while it runs.
    fn try_reap(&self) -> std::io::Result<Option<Exit>>;
    /// What the service uses of its box now.
    fn usage(&self) -> Usage;
    /// What its profile asks for and this kernel cannot do.
    fn broken_promise(&self) -> Option<&str> {
        None
    }
    /// It is ready for the first time in this run. Blocks.
    fn became_ready(&self) {}
    /// The datagram socket on which it says that it is ready; credentials are passed on it. `None` when its policy
    /// knows no such thing.
    fn notify_socket(&self) -> Option<BorrowedFd<'_>>;
}

/// What a service uses, and how often it met a wall. `None`: not counted on this machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub memory_bytes: Option<u64>,
    /// Of processor time, since its box was made.
    pub cpu_microseconds: Option<u64>,
    /// Processes and threads.
    pub pids: Option<u64>,
    /// Of the data volume, by the service's uid.
    pub disk_bytes: Option<u64>,
    pub disk_limit_bytes: Option<u64>,
    /// Processes that the kernel killed because memory was full, since its box was made.
    pub oom_kills: u64,
    /// Processes that could not be made because it has as many as it may.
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
    /// Somebody else collected it first.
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

/// The boot disk as an update sees it: the release that runs, the slot that does not, the boot entries. Every call blocks.
pub trait Slots: Send + Sync {
    /// Room for a root file system with its verity tree.
    fn slot_bytes(&self) -> u64;
    /// Whether the boot loader still counts the tries of what runs.
    fn on_trial(&self) -> bool;
    /// How the boots of what is in the standby slot went.
    fn standby_boots(&self) -> Vec<FailedBoot>;
    /// The content of the running release as one stream.
    fn running(&self) -> Result<Box<dyn ReadAt>, SlotFailure>;
    /// Takes away every boot entry that leads to the standby slot, and opens it for writing this release.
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
    /// Makes that release the one that boots next.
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
    /// The services that the sealed root has profiles for. `None` means unknown, as for a root in a newer format,
    /// which must still be installable.
    fn services(&self) -> Option<Vec<String>> {
        None
    }
    /// Gives it a boot entry with three tries, once it is sealed: from now on the next boot runs it.
    fn install(&mut self) -> Result<(), SlotFailure>;
}

/// What was done to the disk, and why it did not work.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SlotFailure(pub String);

//! A [`Machine`] on the process backend: how it is started, and what can be done to it from outside that a virtual machine
//! does not allow. `orama-dev machine` keeps a link to the running node's root folder beside the disk.

use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, fallocate};
use orama_protocol::services::{DIRECTORY_FILE, Directory};

use super::{Machine, MachineError, Start, Uplink};
use crate::artifacts::Artifacts;
use crate::net::Namespace;
use crate::segment::{BRIDGE, Port};

const VOLUME: &str = "opt/orama/.orama";
/// Takes up the free space of a full disk.
const BALLAST: &str = "ballast";
const BLOCK_BYTES: u64 = 4096;

impl Machine {
    pub(super) fn process_command(&self) -> Result<Command, MachineError> {
        let unusual = matches!(self.start, Start::SecureFirmware | Start::Bios)
            || !self.extra.is_empty()
            || self.tpm.is_some()
            || self.memory.is_some()
            || self.disk_stalls
            || !self.clock.ahead.is_zero();
        let (Uplink::Segment(Port { interface, mac, .. }), false) = (&self.uplink, unusual) else {
            return Err(MachineError::NeedsQemu);
        };
        let artifacts = Artifacts::from_environment()?;
        let mut command = self.network.command(artifacts.program("orama-dev")?);
        command
            .args(["machine", "--bridge", BRIDGE, "--port", interface, "--mac", mac, "--disk"])
            .arg(self.disk());
        command.arg("--agents").arg(artifacts.agents_folder());
        command.args((!self.reboots).then_some("--no-reboot"));
        Ok(command)
    }

    /// Copies the disk of a running process node, as a provider does. [`Machine::reflash`] restores the copy.
    pub fn snapshot(&self) -> Result<tempfile::NamedTempFile, MachineError> {
        let snapshot = tempfile::NamedTempFile::new_in(&self.folder).map_err(MachineError::Inside)?;
        self.inside().fsfreeze("--freeze")?;
        let copied = super::copy(&self.disk(), snapshot.path());
        self.inside().fsfreeze("--unfreeze")?;
        copied.map(|()| snapshot)
    }

    /// Only the process backend has an inside; on QEMU every use of it fails.
    pub fn inside(&self) -> Inside {
        Inside(self.folder.join("root"))
    }
}

/// A node on the process backend, in whichever boot it is.
#[derive(Clone)]
pub struct Inside(PathBuf);

impl Inside {
    /// The network as the node's services have it in this boot.
    pub fn network(&self) -> Result<Namespace, MachineError> {
        self.check()?;
        Namespace::at(&self.0.join("proc/1/ns/net")).map_err(MachineError::Inside)
    }

    /// Whether this file is the program of its PID 1.
    pub fn runs(&self, program: &Path) -> Result<bool, MachineError> {
        self.check()?;
        let running = self.0.join("proc/1/exe").metadata().map_err(MachineError::Inside)?;
        let expected = program.metadata().map_err(MachineError::Inside)?;
        Ok(running.dev() == expected.dev() && running.ino() == expected.ino())
    }

    /// Stops all of its processes, or lets them go on.
    pub fn set_frozen(&self, frozen: bool) -> Result<(), MachineError> {
        self.check()?;
        std::fs::write(self.0.join("sys/fs/cgroup/cgroup.freeze"), if frozen { "1" } else { "0" })
            .map_err(MachineError::Inside)
    }

    fn fsfreeze(&self, flag: &str) -> Result<(), MachineError> {
        self.check()?;
        let status = Command::new("/sbin/fsfreeze").arg(flag).arg(self.0.join(VOLUME)).status();
        match status.map_err(MachineError::Inside)? {
            status if status.success() => Ok(()),
            status => Err(MachineError::Inside(std::io::Error::other(format!("fsfreeze failed ({status})")))),
        }
    }

    /// Leaves services no room on the data volume. What ext4 reserves for root stays free.
    pub fn fill_disk(&self) -> Result<(), MachineError> {
        self.check()?;
        let failed = |errno: Errno| MachineError::Inside(errno.into());
        let ballast =
            File::options().append(true).create(true).open(self.ballast()).map_err(MachineError::Inside)?;
        let free = nix::sys::statvfs::fstatvfs(&ballast).map_err(failed)?.blocks_available() * BLOCK_BYTES;
        let length = ballast.metadata().map_err(MachineError::Inside)?.len() + free.max(BLOCK_BYTES);
        fallocate(&ballast, FallocateFlags::empty(), 0, length.cast_signed()).map_err(failed)
    }

    /// Durably, so that a power cut does not fill the disk again.
    pub fn free_disk(&self) -> Result<(), MachineError> {
        self.check()?;
        std::fs::remove_file(self.ballast())
            .and_then(|()| File::open(self.0.join(VOLUME))?.sync_all())
            .map_err(MachineError::Inside)
    }

    /// Where a service's log files are while the volume is open.
    pub fn logs(&self) -> PathBuf {
        self.0.join(VOLUME).join("logs")
    }

    /// A service's data folder while the volume is open.
    pub fn data(&self, service: &str) -> PathBuf {
        self.0.join(VOLUME).join("data").join(service)
    }

    /// The service directory that the agent has written for the node's gateway.
    pub fn directory(&self) -> Result<Directory, MachineError> {
        self.check()?;
        let text = std::fs::read(self.0.join("run/orama/gateway").join(DIRECTORY_FILE));
        text.and_then(|text| Ok(serde_json::from_slice(&text)?)).map_err(MachineError::Inside)
    }

    /// Starts a new measurement for [`Self::peak_memory_kib`]. `pid` is as the node sees it.
    pub fn reset_peak_memory(&self, pid: u32) -> Result<(), MachineError> {
        self.check()?;
        std::fs::write(self.0.join(format!("proc/{pid}/clear_refs")), "5").map_err(MachineError::Inside)
    }

    pub fn peak_memory_kib(&self, pid: u32) -> Result<u64, MachineError> {
        self.check()?;
        let status = std::fs::read_to_string(self.0.join(format!("proc/{pid}/status")))
            .map_err(MachineError::Inside)?;
        let peak = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1);
        peak.and_then(|peak| peak.parse().ok())
            .ok_or(MachineError::Inside(std::io::ErrorKind::InvalidData.into()))
    }

    fn ballast(&self) -> PathBuf {
        self.0.join(VOLUME).join(BALLAST)
    }

    /// For the first moments of a boot the link leads to the host's root, where nothing may be touched.
    fn check(&self) -> Result<(), MachineError> {
        let device = |path: &Path| path.metadata().map(|found| found.dev()).map_err(|_| MachineError::Off);
        if device(&self.0)? == device("/".as_ref())? { Err(MachineError::Off) } else { Ok(()) }
    }
}

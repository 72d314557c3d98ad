//! A machine made of processes: it boots an OramaOS disk image in namespaces, in place of firmware, kernel and QEMU. This
//! process is the hardware around the node. It boots, boots again after a reboot or a crash, and cuts the power on SIGTERM.
//! While a node runs, the link `root` beside the disk leads to its root folder. Needs root.

pub mod cgroup;
#[allow(unsafe_code)]
mod devices;
mod loader;
mod platform;
mod root;
mod volume;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::signal::{SigSet, Signal};

use self::cgroup::Cgroup;
use self::devices::Devices;
pub use self::devices::{enlarge, extents};
pub use self::platform::boot;
use crate::Failure;
use crate::node::REBOOT;

/// The node's network card.
const CARD: &str = "eth0";
/// How the console line begins that says that PID 1 has died.
pub const PANIC: &str = "Kernel panic (simulated)";

#[derive(clap::Args)]
pub struct Machine {
    /// The disk image; it is written to.
    #[arg(long)]
    disk: PathBuf,
    /// The bridge that the machine is plugged into, and the name of its port there.
    #[arg(long)]
    bridge: String,
    #[arg(long)]
    port: String,
    #[arg(long)]
    mac: String,
    /// End after the first boot.
    #[arg(long)]
    no_reboot: bool,
    /// A folder with the `orama-dev` of other releases, each named after the root hash of an image that it boots.
    #[arg(long)]
    agents: Option<PathBuf>,
}

/// What the machine hands to the node's first process, which may be the previous release's.
#[derive(clap::Args)]
pub struct Boot {
    /// Any folder, over which the new root is mounted.
    #[arg(long)]
    folder: PathBuf,
    #[arg(long)]
    cgroup: PathBuf,
    /// In the order of [`devices::NAMES`].
    #[arg(long)]
    device: Vec<PathBuf>,
    #[arg(long)]
    command_line: String,
    /// The boot entry, if its tries are counted.
    #[arg(long)]
    counted: Option<String>,
}

impl Machine {
    /// `cli` is the path of the program `orama`, which need not be this one.
    pub fn run(&self, cli: &Path) -> Result<(), Failure> {
        let signals = SigSet::from_iter([Signal::SIGTERM, Signal::SIGCHLD]);
        signals.thread_block()?;
        // Not SIGKILL: there are loop devices and a control group to remove.
        nix::sys::prctl::set_pdeathsig(Signal::SIGTERM)?;
        while self.boot(cli, &signals)? && !self.no_reboot {}
        Ok(())
    }

    /// One boot. True when another follows.
    fn boot(&self, cli: &Path, signals: &SigSet) -> Result<bool, Failure> {
        let mut devices = Devices::attach(&self.disk)?;
        let entry = loader::choose(&devices.boot_disk())?;
        devices.attach_root(&self.disk, entry.slot)?;
        let folder = self.disk.with_file_name("");
        let cgroup = Cgroup::create(&folder)?;
        let mut init = self.agent(&orama_slots::cmdline::parse(&entry.command_line)?.root_hash, cli)?;
        init.env_clear().stdin(Stdio::null()).args(["boot", "--command-line", &entry.command_line]);
        init.arg("--folder").arg(folder).arg("--cgroup").arg(cgroup.path());
        init.args(devices.paths().flat_map(|path| [Path::new("--device"), path]));
        init.args(entry.counted.iter().flat_map(|name| ["--counted", name]));
        let mut init = self.start(&mut init)?;
        let link = self.disk.with_file_name("root");
        let _stale = std::fs::remove_file(&link);
        std::os::unix::fs::symlink(format!("/proc/{}/root", init.id()), &link)?;
        let again = loop {
            if signals.wait()? == Signal::SIGTERM {
                cut_power(&mut init, &devices)?;
                break false;
            }
            match init.try_wait()? {
                None => {}
                Some(status) if status.success() => break false,
                Some(status) if status.code() == Some(REBOOT.into()) => break true,
                Some(status) => {
                    println!("{PANIC}: PID 1 ended with {status}");
                    break true;
                }
            }
        };
        std::fs::remove_file(link)?;
        self.unplug();
        devices.detach()?;
        Ok(again)
    }

    /// The program that stands in for the agent of this image: the one in `--agents`, or else this one.
    fn agent(&self, root_hash: &str, cli: &Path) -> Result<Command, Failure> {
        if let Some(folder) = &self.agents
            && folder.join(root_hash).exists()
        {
            return Ok(Command::new(folder.join(root_hash)));
        }
        let program = std::env::current_exe()?;
        let mut command = Command::new(&program);
        command.args((program == cli).then_some("dev"));
        Ok(command)
    }

    /// Starts the command as PID 1, with a network card that leads to the bridge.
    fn start(&self, init: &mut Command) -> Result<Child, Failure> {
        let namespace = |kind: &str| File::open(format!("/proc/self/ns/{kind}"));
        let (outside, pids) = (namespace("net")?, namespace("pid")?);
        unshare(CloneFlags::CLONE_NEWNET)?;
        let inside = namespace("net")?;
        ip(&["link", "set", "lo", "up"])?;
        setns(&outside, CloneFlags::CLONE_NEWNET)?;
        let place = format!("/proc/{}/fd/{}", std::process::id(), std::os::fd::AsRawFd::as_raw_fd(&inside));
        let (port, mac) = (self.port.as_str(), self.mac.as_str());
        ip(&["link", "add", port, "type", "veth", "peer", "name", CARD, "address", mac, "netns", &place])?;
        ip(&["link", "set", port, "master", &self.bridge, "up"])?;
        setns(&inside, CloneFlags::CLONE_NEWNET)?;
        unshare(CloneFlags::CLONE_NEWPID)?;
        let child = init.spawn();
        setns(&pids, CloneFlags::CLONE_NEWPID)?;
        setns(&outside, CloneFlags::CLONE_NEWNET)?;
        Ok(child?)
    }

    /// The kernel removes the port with the node's namespace, but later than the next boot needs its name.
    fn unplug(&self) {
        let _gone_already = ip(&["link", "delete", &self.port]);
    }
}

/// Ends every process of the node, and drops what it did not sync to its data volume.
fn cut_power(init: &mut Child, devices: &Devices) -> Result<(), Failure> {
    // Held open, or the last process would unmount the volume as it ends, and that writes everything.
    let [mounts, root] = ["ns/mnt", "root"].map(|name| File::open(format!("/proc/{}/{name}", init.id())));
    init.kill()?;
    init.wait()?;
    // Either is missing only when the node had ended by itself.
    if let (Ok(_mounts), Ok(root)) = (mounts, root) {
        devices.drop_unsynced(&root)?;
    }
    Ok(())
}

pub fn ip(arguments: &[&str]) -> Result<(), Failure> {
    output(Command::new("ip").args(arguments)).map(drop)
}

pub fn output(command: &mut Command) -> Result<Vec<u8>, Failure> {
    let ran =
        command.stdin(Stdio::null()).output().map_err(|error| format!("cannot run {command:?}: {error}"))?;
    if !ran.status.success() {
        return Err(format!("{command:?} failed: {}", String::from_utf8_lossy(&ran.stderr).trim()).into());
    }
    Ok(ran.stdout)
}

//! One machine: its disk, its firmware variables, its power switch and its serial console. It runs in QEMU, with real
//! firmware, or as processes; see [`Backend`].

mod accelerator;
mod clock;
mod console;
mod processes;

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use clock::Clock;
pub use console::{Console, ConsoleError, PANIC, uptime_seconds};
use nix::sys::signal::Signal;
pub use processes::Inside;
use tempfile::{NamedTempFile, TempDir};

use crate::artifacts::ArtifactsError;
use crate::backend::Backend;
use crate::net::Namespace;
use crate::process::{Process, ProcessError, START_LIMIT};
use crate::segment::{self, Port, Segment, SegmentError};

const QEMU: &str = "qemu-system-x86_64";
/// Debian's package ovmf.
const FIRMWARE_CODE: &str = "/usr/share/OVMF/OVMF_CODE_4M.fd";
const SECURE_FIRMWARE_CODE: &str = "/usr/share/OVMF/OVMF_CODE_4M.secboot.fd";
const FIRMWARE_VARIABLES: &str = "/usr/share/OVMF/OVMF_VARS_4M.fd";
/// The address in the private namespace that stands for the machine's public one: QEMU listens there and
/// passes what comes on to the machine.
pub const PUBLIC_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
/// What a machine has unless it is told otherwise, MiB.
const MEMORY_MIB: u32 = 256;
/// For a machine made of processes to end them and to give back its devices.
const CUT_LIMIT: Duration = Duration::from_secs(90);

/// The public address of a machine that is alone in its network.
pub fn public_address() -> Ipv4Addr {
    match Backend::current() {
        Backend::Qemu => PUBLIC_ADDRESS,
        Backend::Process => segment::port(0).address,
    }
}

/// What stands between power-on and the kernel.
#[derive(Clone, Debug)]
pub enum Start {
    /// OVMF, which finds the boot loader on the disk.
    Firmware,
    /// The same with Secure Boot, in setup mode until somebody gives it keys.
    SecureFirmware,
    /// SeaBIOS, which starts GRUB from the disk.
    Bios,
    /// QEMU loads the kernel: about 5 s sooner, for runs that are not about firmware.
    Kernel { kernel: PathBuf, initrd: PathBuf, command_line: String },
}

/// The kernel then does without CMPXCHG16B, so that the processor can have it.
const HIDE_CX16: &str = " clearcpuid=cx16";

impl Start {
    /// As [`Start::kernel_of`], for programs that need CMPXCHG16B, as HAProxy does.
    pub fn with_cx16(image: &Path) -> Result<Self, MachineError> {
        let mut start = Self::kernel_of(image)?;
        if let Self::Kernel { command_line, .. } = &mut start {
            command_line.push_str(HIDE_CX16);
        }
        Ok(start)
    }

    /// The kernel that the image's boot loader would start. It lies beside the image.
    fn kernel_of(image: &Path) -> Result<Self, MachineError> {
        let failed = |source| MachineError::Kernel { image: image.to_owned(), source };
        let image = image.canonicalize().map_err(failed)?;
        let beside = |name| image.with_file_name(name);
        let mut command_line =
            std::fs::read_to_string(beside("cmdline")).map_err(failed)?.trim_end().to_owned();
        // On a busy host the kernel takes the timer for broken, and panics. With KVM it does not look either. What protects
        // from flaws of real processors costs an emulated one a tenth of each boot.
        command_line.push_str(" no_timer_check mitigations=off");
        let kernel = Some(beside("kernel.unpacked")).filter(|path| path.exists()).unwrap_or(beside("kernel"));
        Ok(Self::Kernel { kernel, initrd: beside("initrd"), command_line })
    }
}

/// What a node has in public: enrollment, WireGuard and its gateway. Its agent has to be closed there, and so has the last.
const PASSED_ON: [(&str, u16); 5] =
    [("tcp", 9999), ("tcp", 9998), ("udp", 51820), ("tcp", 443), ("tcp", 8099)];

/// What the machine's one network card is plugged into.
#[derive(Clone, Debug)]
enum Uplink {
    /// QEMU's own network, with the [`PASSED_ON`] ports of [`PUBLIC_ADDRESS`].
    Own,
    Segment(Port),
}

/// QEMU's names of what a machine is made of.
#[derive(Clone, Copy, Debug)]
pub struct Devices {
    pub processor: &'static str,
    pub controller: Option<&'static str>,
    pub disk: &'static str,
    pub card: &'static str,
}

impl Devices {
    /// The plainest processor is emulated fastest: a boot takes an eighth less than with `max`.
    pub const VIRTIO: Self = Self {
        processor: "qemu64,rdrand=on",
        controller: None,
        disk: "virtio-blk-pci",
        card: "virtio-net-pci",
    };
}

pub struct Machine {
    backend: Backend,
    /// For the probe of KVM.
    kernel: PathBuf,
    devices: Devices,
    network: Arc<Namespace>,
    folder: PathBuf,
    start: Start,
    memory_mib: u32,
    clock: Clock,
    disk_stalls: bool,
    reboots: bool,
    has_serial_port: bool,
    /// Last on QEMU's command line.
    extra: Vec<String>,
    uplink: Uplink,
    /// QEMU, or `orama-dev machine`.
    running: Option<Process>,
    /// In place of QEMU's own network, which processes do not have.
    own_segment: Option<Segment>,
    /// The folder of its TPM's state.
    tpm: Option<PathBuf>,
    /// With the folder of its socket, whose path must be short.
    swtpm: Option<(Process, TempDir)>,
    console: Console,
    /// The machine's memory, when somebody is to look into it.
    memory: Option<NamedTempFile>,
}

#[derive(Debug, thiserror::Error)]
pub enum MachineError {
    #[error("cannot copy {from} to {to}")]
    Copy {
        from: PathBuf,
        to: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("cannot copy {from} to {to}: cp failed ({status})")]
    CopyFailed { from: PathBuf, to: PathBuf, status: ExitStatus },
    #[error("cannot find the kernel beside {image}")]
    Kernel {
        image: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("the machine is on already")]
    On,
    #[error("the machine is off")]
    Off,
    #[error("QEMU")]
    Qemu(#[source] ProcessError),
    #[error("cannot make a folder for the TPM")]
    Tpm(#[source] std::io::Error),
    #[error("cannot make a file for the machine's memory")]
    Memory(#[source] std::io::Error),
    #[error("nobody asked for the machine's memory to be in a file")]
    NoMemory,
    #[error("{0} is missing: run `cargo xtask setup`")]
    NoFaketime(PathBuf),
    #[error("only QEMU has such a machine: run the scenario in the tier vm")]
    NeedsQemu,
    #[error("cannot reach into the node")]
    Inside(#[source] std::io::Error),
    #[error("the power cut failed ({status}); see {log}")]
    Cut { status: ExitStatus, log: PathBuf },
    #[error(transparent)]
    Artifacts(#[from] ArtifactsError),
    #[error(transparent)]
    Segment(Box<SegmentError>),
    #[error(transparent)]
    Console(#[from] ConsoleError),
}

impl Machine {
    /// A machine, switched off, with its own copy of the image. It starts without firmware unless told otherwise.
    pub fn new(network: Arc<Namespace>, folder: &Path, image: &Path) -> Result<Self, MachineError> {
        let start = Start::kernel_of(image)?;
        let kernel = match &start {
            Start::Kernel { kernel, .. } => kernel.clone(),
            Start::Firmware | Start::SecureFirmware | Start::Bios => PathBuf::new(),
        };
        let machine = Self {
            backend: Backend::current(),
            kernel,
            network,
            folder: folder.to_owned(),
            start,
            devices: Devices::VIRTIO,
            memory_mib: MEMORY_MIB,
            clock: Clock::default(),
            disk_stalls: false,
            reboots: true,
            has_serial_port: true,
            extra: Vec::new(),
            uplink: Uplink::Own,
            running: None,
            own_segment: None,
            tpm: None,
            swtpm: None,
            console: Console::new(folder.join("serial.log")),
            memory: None,
        };
        copy(image, &machine.disk())?;
        // A process node has no firmware, and OVMF is not installed for its tier.
        if machine.backend == Backend::Qemu {
            machine.reset_firmware()?;
        }
        Ok(machine)
    }

    /// What the next power-on starts from.
    pub fn start_from(&mut self, start: Start) {
        self.start = start;
    }

    /// From the next power-on.
    pub fn set_devices(&mut self, devices: Devices) {
        self.devices = devices;
    }

    /// From the next power-on it has the TPM of this name, or none.
    pub fn set_tpm(&mut self, name: Option<&str>) {
        self.tpm = name.map(|name| self.folder.join(name));
    }

    /// From the next power-on its clock is wrong by this.
    pub fn set_clock_ahead(&mut self, by: Duration) {
        self.clock.ahead = by;
    }

    /// From the next power-on its clock runs slowly, if the machine is emulated.
    pub fn slow_clock(&mut self, since: SystemTime) {
        let is_emulated = self.backend == Backend::Qemu && accelerator::emulates(&self.kernel);
        self.clock.slow_since = is_emulated.then_some(since);
    }

    /// How long it takes on the host until so much time has passed in the machine.
    pub fn host_time(&self, own: Duration) -> Duration {
        if self.clock.slow_since.is_some() { own * clock::SLOWDOWN } else { own }
    }

    /// What the next power-on has for memory.
    pub fn set_memory_mib(&mut self, mib: u32) {
        self.memory_mib = mib;
    }

    /// From the next power-on the disk answers for the first 32 KiB, and then as good as never.
    pub fn stall_disk(&mut self) {
        self.disk_stalls = true;
    }

    /// From the next power-on a reboot switches it off.
    pub fn never_reboot(&mut self) {
        self.reboots = false;
    }

    /// From the next power-on, for devices that only one scenario needs.
    pub fn add_qemu_arguments(&mut self, arguments: impl IntoIterator<Item = impl Into<String>>) {
        self.extra.extend(arguments.into_iter().map(Into::into));
    }

    /// From the next power-on its console log stays empty.
    pub fn remove_serial_port(&mut self) {
        self.has_serial_port = false;
    }

    /// Puts it on a segment with other machines, from the next power-on.
    pub fn plug_into(&mut self, port: Port) {
        self.uplink = Uplink::Segment(port);
    }

    /// Where the harness reaches what the machine has in public.
    pub fn public_address(&self) -> Ipv4Addr {
        match &self.uplink {
            Uplink::Own => public_address(),
            Uplink::Segment(port) => port.address,
        }
    }

    pub fn is_on(&self) -> bool {
        self.running.is_some()
    }

    /// From the next power-on the machine's memory is a file, which [`Machine::stopped_memory`] shows.
    pub fn keep_memory_in_a_file(&mut self) -> Result<(), MachineError> {
        // In memory itself, where there is such a place: a disk would be written to all the time.
        let made = NamedTempFile::new_in("/dev/shm").or_else(|_| NamedTempFile::new_in(&self.folder));
        self.memory = Some(made.map_err(MachineError::Memory)?);
        Ok(())
    }

    /// Has the host provide the machine's memory now, and not while the machine first touches it.
    pub fn allocate_memory(&mut self) -> Result<(), MachineError> {
        self.keep_memory_in_a_file()?;
        let mut file = self.memory.as_ref().ok_or(MachineError::NoMemory)?.as_file();
        let mut zeros = std::io::Read::take(std::io::repeat(0), u64::from(self.memory_mib) << 20);
        std::io::copy(&mut zeros, &mut file).map(drop).map_err(MachineError::Memory)
    }

    /// All of the machine's memory as it is now; the machine stands still while it is copied.
    pub fn stopped_memory(&self) -> Result<NamedTempFile, MachineError> {
        let memory = self.memory.as_ref().ok_or(MachineError::NoMemory)?;
        let qemu = self.running.as_ref().ok_or(MachineError::Off)?;
        let copy = NamedTempFile::new_in(&self.folder).map_err(MachineError::Memory)?;
        qemu.signal(Signal::SIGSTOP).map_err(MachineError::Qemu)?;
        let copied = std::fs::copy(memory.path(), copy.path());
        qemu.signal(Signal::SIGCONT).map_err(MachineError::Qemu)?;
        copied.map_err(MachineError::Memory)?;
        Ok(copy)
    }

    /// Writes the image over its disk; it must be off.
    pub fn reflash(&self, image: &Path) -> Result<(), MachineError> {
        if self.is_on() { Err(MachineError::On) } else { copy(image, &self.disk()) }
    }

    pub fn disk(&self) -> PathBuf {
        self.folder.join("disk.img")
    }

    /// As from the factory: without keys for Secure Boot.
    pub fn reset_firmware(&self) -> Result<(), MachineError> {
        copy(Path::new(FIRMWARE_VARIABLES), &self.variables())
    }

    pub fn variables(&self) -> PathBuf {
        self.folder.join("firmware-variables.fd")
    }

    pub fn serial_log(&self) -> &Path {
        self.console.path()
    }

    /// What the console says from here on; see [`Console`].
    pub fn console(&mut self) -> &mut Console {
        &mut self.console
    }

    pub fn power_on(&mut self) -> Result<(), MachineError> {
        if self.running.is_some() {
            return Err(MachineError::On);
        }
        self.console.to_end()?;
        if self.backend == Backend::Process {
            if matches!(self.uplink, Uplink::Own) {
                let segment = Segment::start(&self.network, &self.folder, 1)
                    .map_err(|error| MachineError::Segment(error.into()))?;
                let segment = self.own_segment.insert(segment);
                self.uplink = Uplink::Segment(segment.port(0));
            }
            let started = Process::start("machine", self.process_command()?, self.serial_log());
            self.running = Some(started.map_err(MachineError::Qemu)?);
            return Ok(());
        }
        let mut command = self.command()?;
        // The last one holds a lock on the state.
        self.swtpm = None;
        self.swtpm = self.tpm.as_deref().map(|state| attach_tpm(state, &mut command)).transpose()?;
        let log = self.folder.join("qemu.log");
        self.running = Some(Process::start("qemu", command, &log).map_err(MachineError::Qemu)?);
        Ok(())
    }

    /// Pulls the plug: what the machine did not flush to its disk is lost.
    pub fn power_cut(&mut self) -> Result<(), MachineError> {
        self.begin_power_cut()?;
        let mut running = self.running.take().ok_or(MachineError::Off)?;
        match (running.wait(CUT_LIMIT).map_err(MachineError::Qemu)?, self.backend) {
            (status, Backend::Process) if !status.success() => {
                Err(MachineError::Cut { status, log: self.serial_log().to_owned() })
            }
            _ => Ok(()),
        }
    }

    /// The same without waiting, for several machines at once; [`Machine::power_cut`] must follow.
    pub fn begin_power_cut(&mut self) -> Result<(), MachineError> {
        let running = self.running.as_mut().ok_or(MachineError::Off)?;
        if running.ended().map_err(MachineError::Qemu)?.is_some() {
            return Ok(());
        }
        let signal = if self.backend == Backend::Qemu { Signal::SIGKILL } else { Signal::SIGTERM };
        running.signal(signal).map_err(MachineError::Qemu)
    }

    /// Waits until the machine switched itself off.
    pub fn wait_off(&mut self, limit: Duration) -> Result<(), MachineError> {
        let qemu = self.running.as_mut().ok_or(MachineError::Off)?;
        qemu.wait(limit).map_err(MachineError::Qemu)?;
        self.running = None;
        Ok(())
    }

    /// Waits for a console line that contains the text and returns it. A kernel panic, unless that is what
    /// is waited for, and an end of QEMU are errors at once.
    pub fn wait_for(&mut self, text: &str, limit: Duration) -> Result<String, MachineError> {
        let qemu = self.running.as_mut().ok_or(MachineError::Off)?;
        let running = || !matches!(qemu.ended(), Ok(Some(_)));
        Ok(self.console.wait_for(text, limit, running)?)
    }

    fn command(&self) -> Result<Command, MachineError> {
        let mut command = match self.clock.slow_since {
            None => self.network.command(QEMU),
            // libfaketime leaves files there when it is killed.
            Some(_) => self.network.command_with_own(c"/dev/shm", QEMU),
        };
        match &self.memory {
            None => command.args(["-machine", "q35"]),
            Some(file) => {
                let (size, path) = (self.memory_mib, file.path().display());
                command
                    .args(["-machine", "q35,memory-backend=memory", "-object"])
                    .arg(format!("memory-backend-file,id=memory,size={size}M,share=on,mem-path={path}"))
            }
        };
        command.arg("-accel").arg(accelerator::choose(&self.kernel));
        // QEMU 7.2 emulates CMPXCHG16B with wrong flags, and Linux 6.12 dies of it.
        let is_hidden =
            matches!(&self.start, Start::Kernel { command_line, .. } if command_line.contains(HIDE_CX16));
        let cx16 = if is_hidden { "on" } else { "off" };
        // QEMU 7.2 also emulates the vector AES instructions (VAES) wrongly. If a node used them, no other machine could
        // decrypt what it encrypts.
        command.arg("-cpu").arg(format!("{},cx16={cx16},vaes=off", self.devices.processor));
        command.args(["-smp", "1", "-m", &self.memory_mib.to_string()]);
        self.clock.configure(&mut command)?;
        command.args((!self.reboots).then_some("-no-reboot"));
        command.args(["-nodefaults", "-no-user-config", "-display", "none"]);
        command
            .arg("-chardev")
            .arg(format!("file,id=console,append=on,path={}", self.serial_log().display()));
        command.args(["-serial", if self.has_serial_port { "chardev:console" } else { "none" }]);
        match &self.start {
            Start::Firmware | Start::SecureFirmware => {
                let mut code = FIRMWARE_CODE;
                if matches!(self.start, Start::SecureFirmware) {
                    code = SECURE_FIRMWARE_CODE;
                    command.args(["-global", "driver=cfi.pflash01,property=secure,value=on"]);
                }
                command.arg("-drive").arg(format!("if=pflash,format=raw,readonly=on,file={code}"));
                let variables = self.variables();
                command.arg("-drive").arg(format!("if=pflash,format=raw,file={}", variables.display()));
            }
            // QEMU's default.
            Start::Bios => {}
            Start::Kernel { kernel, initrd, command_line } => {
                command.arg("-kernel").arg(kernel).arg("-initrd").arg(initrd).args(["-append", command_line]);
            }
        }
        let disk = self.disk();
        let pace =
            if self.disk_stalls { ",throttling.bps-total=1,throttling.bps-total-max=32768" } else { "" };
        command.arg("-drive").arg(format!("if=none,id=disk,format=raw,file={}{pace}", disk.display()));
        let Devices { controller, disk, card, .. } = self.devices;
        command.args(controller.into_iter().flat_map(|controller| ["-device", controller]));
        command.arg("-device").arg(format!("{disk},drive=disk,bootindex=1"));
        match &self.uplink {
            Uplink::Own => {
                let mut netdev = "user,id=uplink".to_owned();
                for (protocol, number) in PASSED_ON {
                    netdev.push_str(&format!(",hostfwd={protocol}:{PUBLIC_ADDRESS}:{number}-:{number}"));
                }
                command.arg("-netdev").arg(netdev).args(["-device", &format!("{card},netdev=uplink")]);
            }
            Uplink::Segment(Port { interface, mac, .. }) => {
                let netdev = format!("tap,id=uplink,ifname={interface},script=no,downscript=no");
                let device = format!("{card},netdev=uplink,mac={mac}");
                command.arg("-netdev").arg(netdev).arg("-device").arg(device);
            }
        }
        command.args(&self.extra);
        Ok(command)
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // So that processes give back their loop devices and control group; off already is fine.
        let _ = self.power_cut();
    }
}

fn attach_tpm(state: &Path, qemu: &mut Command) -> Result<(Process, TempDir), MachineError> {
    let folder = std::fs::create_dir_all(state).and_then(|()| TempDir::new()).map_err(MachineError::Tpm)?;
    let socket = folder.path().join("socket");
    let mut swtpm = Command::new("swtpm");
    swtpm.args(["socket", "--tpm2", "--tpmstate", &format!("dir={}", state.display())]);
    swtpm.args(["--ctrl", &format!("type=unixio,path={}", socket.display())]);
    let mut swtpm = Process::start("swtpm", swtpm, &state.join("log")).map_err(MachineError::Qemu)?;
    swtpm.wait_until("its socket", START_LIMIT, || socket.exists()).map_err(MachineError::Qemu)?;
    qemu.args(["-chardev", &format!("socket,id=swtpm,path={}", socket.display())]);
    qemu.args(["-tpmdev", "emulator,id=tpm,chardev=swtpm", "-device", "tpm-crb,tpmdev=tpm"]);
    Ok((swtpm, folder))
}

/// A sparse copy: images are mostly holes.
fn copy(from: &Path, to: &Path) -> Result<(), MachineError> {
    let status = Command::new("cp")
        .args(["--sparse=always", "--reflink=auto", "--"])
        .args([from, to])
        .status()
        .map_err(|source| MachineError::Copy { from: from.into(), to: to.into(), source })?;
    if !status.success() {
        return Err(MachineError::CopyFailed { from: from.into(), to: to.into(), status });
    }
    Ok(())
}

//! `orama dev up --image`: blank machines that boot a disk image as processes, for the operator to enroll. This process
//! owns their network, their disks and their power switches, which `orama dev power` reaches through a socket. Its
//! children end with it. Everything on disk is in one folder, which is the working directory of them all.

pub mod folder;
mod host;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read as _;
use std::net::{Shutdown, TcpStream};
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use orama_protocol::ENROLL_PORT;

use self::folder::MARK;
use crate::cluster::LAST_LINE;
use crate::place::{DEFAULT_FOLDER, Place};
use crate::segment::{BRIDGE, Port, Subnet};
use crate::{Failure, background, machine, quote, say};

const BANNER: &str = "DEVELOPMENT CLUSTER: the data volumes are NOT ENCRYPTED, and the image's programs run on \
                      this machine's kernel. Keep nothing of value in it.";
const SOCKET: &str = "power.sock";
const DISK: &str = "disk.img";
/// The least size of a data partition. The image's own has no room for container images.
const DATA_BYTES: u64 = 2 << 30;
const MESSAGE_LIMIT_BYTES: u64 = 1 << 20;
/// For a blank machine to boot, and for the kernel to release what ended processes held.
const WAIT_LIMIT: Duration = Duration::from_secs(60);
const POLL_EVERY: Duration = Duration::from_millis(100);

#[derive(clap::Args)]
pub struct Power {
    /// `off` drops what the machine has not synced to its data volume.
    #[arg(value_parser = ["off", "on"])]
    state: String,
    /// The numbers that `up` printed.
    #[arg(value_name = "MACHINE", required = true)]
    numbers: Vec<u8>,
    /// First cut the power, and replace the disk with a new copy of the image. Its data is lost.
    #[arg(long)]
    blank: bool,
    /// The folder that was given to `up`.
    #[arg(long, value_name = "DIR", default_value = DEFAULT_FOLDER)]
    folder: PathBuf,
}

/// A machine's number, whether it is to be on, and whether with a blank disk.
type Request = (u8, bool, bool);
type Reply = Result<String, String>;

struct Machines {
    cli: PathBuf,
    image: PathBuf,
    /// Children share its lock, so that `down` waits for them too.
    claim: File,
    ports: Vec<Port>,
    started: BTreeMap<u8, Child>,
}

/// Runs until a signal ends it.
pub fn run(image: &Path, count: u8, place: &Place, cli: PathBuf) -> Result<(), Failure> {
    let subnet = Subnet([10, 77, place.network]);
    let image = host::check(image, subnet)?;
    let folder = folder::create(&place.folder)?;
    let claim = background::claim(Path::new("."))?;
    let interface = format!("orama{}", std::process::id());
    fs::write(MARK, &interface)?;
    say(BANNER);
    for missing in orama_sandbox::Missing::on_this_kernel() {
        say(&format!("note: services are less confined than on a node, as this kernel lacks {missing}"));
    }
    let _stale = fs::remove_file(SOCKET);
    let socket = UnixListener::bind(SOCKET)?;
    host::enter_segment(subnet, &interface)?;
    let ports = Vec::from_iter((0..count).map(|index| subnet.port(index)));
    let mut dhcp = Command::new("setpriv");
    dhcp.args(["--pdeathsig", "KILL", "dnsmasq"]).args(subnet.dnsmasq_arguments(&ports));
    let mut machines = Machines { cli, image, claim, ports, started: BTreeMap::new() };
    machines.spawn(&mut dhcp, Path::new("dhcp.log"))?;
    for number in 1..=count {
        say(&machines.switch((number, true, false))?);
    }
    // In a checkout, the CLI is not in the path of sudo.
    let (quoted, orama) = (quote(folder.display()), quote(machines.cli.display()));
    say("\nenroll      with `orama node enroll`, without sudo, and the first with --genesis");
    say(&format!(
        "this host   {}, as the machines see it; they reach nothing else",
        subnet.address(host::OCTET)
    ));
    say(&format!("console     sudo tail -f {quoted}/machine-1/console.log"));
    say(&format!("power cut   sudo {orama} dev power off 1 --folder {quoted}"));
    say(&format!("{LAST_LINE}sudo {orama} dev down --folder {quoted}    # deletes the disks"));
    loop {
        let (client, _) = socket.accept()?;
        let request = serde_json::from_reader::<_, Request>((&client).take(MESSAGE_LIMIT_BYTES));
        let done = request.map_err(Failure::from).and_then(|request| machines.switch(request));
        let reply: Reply = done.map_err(|error| error.to_string());
        let _client_gone = serde_json::to_writer(&client, &reply);
    }
}

impl Machines {
    fn spawn(&self, command: &mut Command, log: &Path) -> Result<Child, Failure> {
        let log = File::options().append(true).create(true).open(log)?;
        // Ctrl-C is for this process, whose end is their signal.
        Ok(command
            .process_group(0)
            .stdin(self.claim.try_clone()?)
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?)
    }

    fn switch(&mut self, (number, is_on, is_blank): Request) -> Result<String, Failure> {
        let port = number.checked_sub(1).and_then(|index| self.ports.get(usize::from(index))).cloned();
        let count = self.ports.len();
        let port =
            port.ok_or_else(|| format!("cannot find machine {number}: the numbers are 1 to {count}"))?;
        let folder = PathBuf::from(format!("machine-{number}"));
        if !is_on || is_blank {
            self.power_off(number)?;
        }
        if is_blank && folder.join(DISK).exists() {
            fs::remove_file(folder.join(DISK))?;
        }
        let state = if is_on { self.power_on(number, &port, &folder)? } else { "is off".to_owned() };
        Ok(format!("machine {number} at {} {state}", port.address))
    }

    fn power_off(&mut self, number: u8) -> Result<(), Failure> {
        if let Some(mut child) = self.started.remove(&number)
            && child.try_wait()?.is_none()
        {
            kill(Pid::from_raw(child.id().cast_signed()), Signal::SIGTERM)?;
            child.wait()?;
        }
        Ok(())
    }

    /// A machine without a disk gets a copy of the image. Returns its state, in words.
    fn power_on(&mut self, number: u8, port: &Port, folder: &Path) -> Result<String, Failure> {
        if let Some(child) = self.started.get_mut(&number)
            && child.try_wait()?.is_none()
        {
            return Ok("is already on".into());
        }
        let (disk, console) = (folder.join(DISK), folder.join("console.log"));
        let is_blank = !disk.exists();
        if is_blank {
            let unfinished = disk.with_extension("new");
            fs::create_dir_all(folder)?;
            let mut copy = Command::new("cp");
            machine::output(
                copy.args(["--sparse=always", "--reflink=auto", "--"]).args([&self.image, &unfinished]),
            )?;
            machine::enlarge(&unfinished, DATA_BYTES).map_err(|error| {
                format!(
                    "cannot enlarge the disk of machine {number}: {error}; check the free space and try again"
                )
            })?;
            fs::rename(unfinished, &disk)?;
            File::create(&console)?;
        }
        let mut command = Command::new(&self.cli);
        command.args(["dev", "machine", "--bridge", BRIDGE, "--port", &port.interface, "--mac", &port.mac]);
        let mut child = self.spawn(command.arg("--disk").arg(disk), &console)?;
        let state = if is_blank {
            await_enrollment(&mut child, port, &console)
        } else {
            Ok("boots from its disk".into())
        };
        self.started.insert(number, child);
        if state.is_err() {
            self.power_off(number)?;
        }
        state
    }
}

fn await_enrollment(child: &mut Child, port: &Port, console: &Path) -> Result<String, Failure> {
    let began = Instant::now();
    loop {
        let text = String::from_utf8_lossy(&fs::read(console)?).into_owned();
        let code = text.split_once("console code ").and_then(|(_, rest)| rest.split_whitespace().next());
        if (code.is_some() || text.contains("registration code"))
            && TcpStream::connect_timeout(&(port.address, ENROLL_PORT).into(), POLL_EVERY).is_ok()
        {
            let code = code.map(|code| format!(", with the console code {code}")).unwrap_or_default();
            return Ok(format!("waits for enrollment{code}"));
        }
        if child.try_wait()?.is_some() || text.contains(machine::PANIC) || began.elapsed() > WAIT_LIMIT {
            let lines = Vec::from_iter(text.lines());
            let (address, last) = (port.address, lines[lines.len().saturating_sub(5)..].join("\n"));
            return Err(format!(
                "cannot start the machine at {address}: it does not wait for enrollment. {} ends with\n{last}\n\
                 The image must be new, of this CLI's release and use DHCP; `sudo orama dev down` removes its copies",
                std::path::absolute(console)?.display()
            )
            .into());
        }
        std::thread::sleep(POLL_EVERY);
    }
}

impl Power {
    pub fn run(&self) -> Result<(), Failure> {
        host::require_root("switch")?;
        let unreachable = |error: std::io::Error| {
            let next = "pass the --folder of a running `sudo orama dev up --image IMAGE`";
            format!("cannot reach the machines in {}: {error}; {next}", self.folder.display())
        };
        folder::enter(&self.folder).map_err(unreachable)?;
        for number in &self.numbers {
            let server = UnixStream::connect(SOCKET).map_err(unreachable)?;
            let request: Request = (*number, self.state == "on", self.blank);
            serde_json::to_writer(&server, &request)?;
            server.shutdown(Shutdown::Write)?;
            let reply: Reply = serde_json::from_reader(server.take(MESSAGE_LIMIT_BYTES))?;
            say(&reply?);
        }
        Ok(())
    }
}

/// Stops the machines, and removes all that they had, also after a crash.
pub fn remove(folder: &Path) -> Result<(), Failure> {
    host::require_root("remove")?;
    let failed = |error: std::io::Error| format!("cannot delete {}: {error}", folder.display());
    let folder = folder::enter(folder).map_err(failed)?;
    background::stop(&folder)?;
    let (began, interface) = (Instant::now(), fs::read_to_string(MARK)?);
    while let Err(error) = release(&interface) {
        if began.elapsed() > WAIT_LIMIT {
            return Err(format!("cannot remove the machines: {error}; run this command again").into());
        }
        std::thread::sleep(POLL_EVERY);
    }
    folder::empty().and_then(|()| fs::remove_dir(&folder)).map_err(failed)?;
    say(&format!("deleted {} with its disks", folder.display()));
    Ok(())
}

/// The kernel removes interfaces and loop devices by itself, but a machine that was killed leaves its control group.
fn release(interface: &str) -> Result<(), Failure> {
    for entry in fs::read_dir(".")? {
        machine::cgroup::remove_stale(&entry?.path())?;
    }
    match nix::net::if_::if_nametoindex(interface) {
        Ok(_) => Err(format!("the interface {interface} still exists").into()),
        Err(_) => Ok(()),
    }
}

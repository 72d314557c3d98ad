//! Finds and reads the seeds: the file on the boot partition, and a NoCloud or OpenStack config drive on any
//! block device.

use std::cell::Cell;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;

use orama_actors::shared::ports::Console;
use orama_actors::shared::seed::Seeds;
use orama_config::network::{Mode, UplinkConfig};
use orama_config::review::Review;
use orama_config::seed::{FILE, LIMIT_BYTES, Seed};
use orama_failure::chain as describe;
use orama_slots::Device;
use orama_slots::drive::Drive;

use super::cloud::{self, Provided};
use super::mime;

/// The timeout of the search for a config drive. A device that hangs must not keep the node from booting.
const SEARCH_LIMIT: Duration = Duration::from_secs(10);
const MESSAGE_LIMIT_CHARS: usize = 300;
/// The prefixes, in lower case, that mark user data as meant for cloud-init.
const FOR_CLOUD_INIT: [&str; 5] = ["#cloud-", "#!", "#include", "#part-handler", "## template"];

/// A path on the drive, and its parser.
type NetworkFile = (&'static str, fn(&str) -> Result<Option<Provided>, String>);

struct Kind {
    label: &'static str,
    user_data: &'static str,
    /// The files that can describe the network. The first one that exists is used.
    networks: &'static [NetworkFile],
}

const KINDS: [Kind; 2] = [
    Kind { label: "cidata", user_data: "user-data", networks: &[("network-config", cloud::network_config)] },
    Kind {
        label: "config-2",
        user_data: "openstack/latest/user_data",
        networks: &[
            ("openstack/latest/network_data.json", cloud::network_data),
            ("openstack/content/0000", cloud::interfaces_file),
        ],
    },
];

type Content = Result<Option<Vec<u8>>, String>;

/// The files of a config drive.
struct Found {
    kind: &'static Kind,
    device: PathBuf,
    user_data: Content,
    network: Option<(NetworkFile, Content)>,
}

/// A device that remembers a failed read. [`Drive::labelled`] cannot report one, as it treats it like an
/// unknown file system.
struct Watched {
    file: File,
    has_failed: Cell<bool>,
}

impl Device for Watched {
    fn bytes(&self) -> io::Result<u64> {
        Device::bytes(&self.file)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let read = self.file.read_at(buffer, offset);
        self.has_failed.set(self.has_failed.get() || read.as_ref().is_err_and(is_failure));
        read
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns whether this is a real I/O failure, rather than a device that is absent, empty or too short.
fn is_failure(error: &io::Error) -> bool {
    error.raw_os_error().is_some_and(|code| ![libc::ENOENT, libc::ENXIO, libc::ENOMEDIUM].contains(&code))
}

/// Lists every disk, partition and CD drive of this machine.
pub fn block_devices() -> Vec<PathBuf> {
    let names = fs::read_dir("/sys/class/block").into_iter().flatten().flatten().map(|it| it.file_name());
    let is_virtual =
        |name: &[u8]| ["dm-", "loop", "ram", "zram"].iter().any(|it| name.starts_with(it.as_bytes()));
    let real = names.filter(|name| !is_virtual(name.as_encoded_bytes()));
    let mut devices: Vec<PathBuf> = real.map(|name| Path::new("/dev").join(name)).collect();
    devices.sort();
    devices
}

/// Reads the seeds on the boot partition and a config drive. Of several drives, the first NoCloud one is
/// used, or else the first OpenStack one.
pub fn read(esp: Option<&Path>, devices: Vec<PathBuf>, console: &dyn Console) -> Seeds {
    let mut seeds = Seeds::default();
    if let Some(esp) = esp {
        let name = format!("{FILE} on the boot partition");
        let content = flashed(esp);
        seeds.is_incomplete = content.is_err();
        seeds.flashed = usable(&name, content, Seed::parse, console).unwrap_or_default();
        report(&Review::of_seed(&seeds.flashed), console);
    }
    if devices.is_empty() {
        return seeds;
    }
    let (sender, receiver) = mpsc::channel();
    let searching = orama_runtime::thread("config-drive", move || drop(sender.send(search(&devices))));
    let found = searching.ok().and_then(|_| receiver.recv_timeout(SEARCH_LIMIT).ok());
    match found.unwrap_or_else(|| Err("a disk does not answer".into())) {
        Ok(Some(Found { kind, device, user_data, network })) => {
            seeds.is_incomplete |= user_data.is_err() || matches!(network, Some((_, Err(_))));
            let name = |file| format!("{file} on {} ({})", device.display(), kind.label);
            seeds.user_data =
                usable(&name(kind.user_data), user_data, parse_user_data, console).unwrap_or_default();
            report(&Review::of_seed(&seeds.user_data), console);
            let has_file = network.is_some();
            let provided =
                network.and_then(|((file, parse), content)| usable(&name(file), content, parse, console));
            seeds.is_dhcp = matches!(provided, Some(None));
            if let Some(provided) = provided.flatten() {
                provide(&mut seeds, provided, console);
            } else if has_file {
                console.line(
                    "seed: the drive has no usable static IPv4 address with a router; \
                     trying DHCP, unless the node has a network of its own",
                );
            }
        }
        Ok(None) => {}
        Err(why) => {
            seeds.is_incomplete = true;
            console.line(&format!("seed: cannot look for a config drive: {why}"));
        }
    }
    seeds
}

/// Prints the problems found in a seed. `orama image customize` would refuse such a seed, but a node still
/// uses it, since a node without its network or owner could not be reached.
fn report(review: &Review, console: &dyn Console) {
    review.findings.iter().for_each(|it| console.line(&format!("seed: {}", printable(&it.to_string()))));
}

fn provide(seeds: &mut Seeds, provided: Provided, console: &dyn Console) {
    let Provided { mut uplink, card, is_beside_dhcp, ignored } = provided;
    ignored.iter().for_each(|what| console.line(&format!("seed: not using {}", printable(what))));
    report(&Review::of_network(&uplink), console);
    match card.map(|name| orama_uplink::interface_for(&name, Path::new("/sys"))) {
        Some(Ok(interface)) => uplink.interface = interface,
        Some(Err(why)) => console.line(&format!(
            "seed: {}; using the first with a link; to choose one, put its MAC address on the drive",
            printable(&why)
        )),
        None => {}
    }
    // If the operator's seed chooses an address or an interface, no other interface gets DHCP. A seed that
    // sets only the MTU or DNS leaves that choice to the provider.
    let is_open = |it: &UplinkConfig| {
        it.interface.is_none() && it.mode == Mode::Dhcp && (it.mtu.is_some() || !it.dns.is_empty())
    };
    let own = seeds.user_data.network.as_ref().or(seeds.flashed.network.as_ref());
    seeds.has_dhcp_beside = is_beside_dhcp && own.is_none_or(is_open);
    seeds.provided = Some(uplink);
}

fn flashed(esp: &Path) -> Content {
    let device = File::open(esp).map_err(|error| describe(&error))?;
    orama_slots::kept::read_file(&device, FILE).map_err(|error| describe(&error))
}

/// Finds the config drive. Returns an error if none was found and some device could not be read.
fn search(devices: &[PathBuf]) -> Result<Option<Found>, String> {
    // Without O_NONBLOCK, opening a CD drive waits for its tray.
    let open = |path: &PathBuf| {
        let file = File::options().read(true).custom_flags(libc::O_NONBLOCK).open(path);
        file.map(|file| Watched { file, has_failed: Cell::new(false) })
    };
    let opened = Vec::from_iter(devices.iter().map(|path| (path, open(path))));
    let found = KINDS.iter().find_map(|kind| {
        opened.iter().find_map(|(path, device)| {
            let drive = Drive::labelled(device.as_ref().ok()?, kind.label)?;
            let read = |name| drive.read(name, LIMIT_BYTES).map_err(|error| describe(&error));
            let mut networks = kind.networks.iter().map(|file| (*file, read(file.0)));
            let network = networks.find(|(_, content)| !matches!(content, Ok(None)));
            let user_data = read(kind.user_data);
            Some(Found { kind, device: path.to_path_buf(), user_data, network })
        })
    });
    if found.is_some() {
        return Ok(found);
    }
    let failed = opened.iter().find(|(path, device)| match device {
        // Reading an empty CD drive fails too. A blocking open detects that case by ENOMEDIUM, but it also
        // closes an open tray, so it is used only after a failed read.
        Ok(device) => device.has_failed.get() && File::open(path).err().is_none_or(|it| is_failure(&it)),
        Err(error) => is_failure(error),
    });
    failed.map_or(Ok(None), |(path, _)| Err(format!("{} cannot be read", path.display())))
}

pub(super) fn parse_user_data(text: &str) -> Result<Seed, String> {
    let is_for_cloud_init = |text: &str| {
        let start = text.trim_start().to_ascii_lowercase();
        FOR_CLOUD_INIT.iter().any(|mark| start.starts_with(mark))
    };
    let Some(parts) = mime::parts(text) else {
        if is_for_cloud_init(text) {
            return Err(
                "it is meant for cloud-init; OramaOS runs no scripts and takes only a TOML seed".into()
            );
        }
        return Seed::parse(text);
    };
    // A part's declared content type is ignored; its content shows whether it is a seed.
    let has_keys = |text: &str| text.lines().map(str::trim).any(|it| !it.is_empty() && !it.starts_with('#'));
    let texts = parts.iter().map(|part| part.as_str()).filter(|it| has_keys(it) && !is_for_cloud_init(it));
    let (seeds, mistakes): (Vec<_>, Vec<_>) = texts.map(Seed::parse).partition(Result::is_ok);
    if seeds.len() > 1 {
        return Err("several of its MIME parts are seeds; merge them".into());
    }
    let first = seeds.into_iter().chain(mistakes).next();
    first.unwrap_or_else(|| Err("none of its MIME parts is a TOML seed".into()))
}

fn printable(text: &str) -> String {
    text.chars().filter(|it| !it.is_control()).take(MESSAGE_LIMIT_CHARS).collect()
}

/// Parses a file, and reports on the console whether it was read or ignored.
fn usable<T>(
    name: &str,
    content: Content,
    parse: fn(&str) -> Result<T, String>,
    console: &dyn Console,
) -> Option<T> {
    let content = content.transpose()?;
    let decode = |bytes: Vec<u8>| {
        orama_files::read_secret_from(bytes.as_slice(), LIMIT_BYTES).map_err(|error| describe(&error))
    };
    match content.and_then(decode).and_then(|text| parse(&text)) {
        Ok(value) => {
            console.line(&format!("seed: read {name}"));
            Some(value)
        }
        Err(why) => {
            console.line(&format!("seed: ignoring {name}: {}", printable(&why)));
            None
        }
    }
}

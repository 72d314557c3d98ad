//! Finds and reads the seeds: the file on the boot partition, and a NoCloud or OpenStack config drive on any block device.

use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;

use orama_actors::describe;
use orama_actors::ports::Console;
use orama_actors::seed::Seeds;
use orama_config::network::UplinkConfig;
use orama_config::seed::{FILE, LIMIT_BYTES, Seed};
use orama_slots::drive::Drive;

use super::cloud;

/// A device that hangs must not keep the node from booting.
const SEARCH_LIMIT: Duration = Duration::from_secs(10);
const MESSAGE_LIMIT_CHARS: usize = 300;
/// How user data for cloud-init begins, in lower case.
const FOR_CLOUD_INIT: [&str; 7] =
    ["#cloud-", "#!", "#include", "#part-handler", "## template", "content-type:", "mime-version:"];

struct Kind {
    label: &'static str,
    user_data: &'static str,
    network: &'static str,
    parse: fn(&str) -> Result<Option<UplinkConfig>, String>,
}

const KINDS: [Kind; 2] = [
    Kind { label: "cidata", user_data: "user-data", network: "network-config", parse: cloud::network_config },
    Kind {
        label: "config-2",
        user_data: "openstack/latest/user_data",
        network: "openstack/latest/network_data.json",
        parse: cloud::network_data,
    },
];

type Content = Result<Option<Vec<u8>>, String>;

/// The files of a config drive.
struct Found {
    kind: &'static Kind,
    device: PathBuf,
    user_data: Content,
    network: Content,
}

/// Every disk, partition and CD drive of this machine.
pub fn block_devices() -> Vec<PathBuf> {
    let names = fs::read_dir("/sys/class/block").into_iter().flatten().flatten().map(|it| it.file_name());
    let is_virtual =
        |name: &[u8]| ["dm-", "loop", "ram", "zram"].iter().any(|it| name.starts_with(it.as_bytes()));
    let real = names.filter(|name| !is_virtual(name.as_encoded_bytes()));
    let mut devices: Vec<PathBuf> = real.map(|name| Path::new("/dev").join(name)).collect();
    devices.sort();
    devices
}

/// Of several config drives, the first NoCloud one counts, else the first of OpenStack.
pub fn read(esp: Option<&Path>, devices: Vec<PathBuf>, console: &dyn Console) -> Seeds {
    let mut seeds = Seeds::default();
    if let Some(esp) = esp {
        let name = format!("{FILE} on the boot partition");
        seeds.flashed = usable(&name, flashed(esp), Seed::parse, console);
    }
    if devices.is_empty() {
        return seeds;
    }
    let (sender, receiver) = mpsc::channel();
    let searching = orama_runtime::thread("config-drive", move || drop(sender.send(search(&devices))));
    match searching.ok().and_then(|_| receiver.recv_timeout(SEARCH_LIMIT).ok()) {
        Some(Some(Found { kind, device, user_data, network })) => {
            let name = |file| format!("{file} on {} ({})", device.display(), kind.label);
            seeds.user_data = usable(&name(kind.user_data), user_data, parse_user_data, console);
            seeds.provided = usable(&name(kind.network), network, kind.parse, console);
        }
        Some(None) => {}
        None => console.line("seed: cannot look for a config drive: a disk does not answer"),
    }
    seeds
}

fn flashed(esp: &Path) -> Content {
    let device = File::open(esp).map_err(|error| describe(&error))?;
    orama_slots::kept::read_file(&device, FILE).map_err(|error| describe(&error))
}

fn search(devices: &[PathBuf]) -> Option<Found> {
    // Without O_NONBLOCK, opening a CD drive waits for its tray.
    let open =
        |path| Some((path, File::options().read(true).custom_flags(libc::O_NONBLOCK).open(path).ok()?));
    let opened: Vec<(&PathBuf, File)> = devices.iter().filter_map(open).collect();
    KINDS.iter().find_map(|kind| {
        opened.iter().find_map(|(path, file)| {
            let drive = Drive::labelled(file, kind.label)?;
            let read = |name| drive.read(name, LIMIT_BYTES).map_err(|error| describe(&error));
            let (user_data, network) = (read(kind.user_data), read(kind.network));
            Some(Found { kind, device: path.to_path_buf(), user_data, network })
        })
    })
}

fn parse_user_data(text: &str) -> Result<Seed, String> {
    let start = text.trim_start().to_ascii_lowercase();
    if FOR_CLOUD_INIT.iter().any(|mark| start.starts_with(mark)) {
        return Err("it is meant for cloud-init; OramaOS runs no scripts and takes only a TOML seed".into());
    }
    Seed::parse(text)
}

/// Says on the console what became of a file.
fn usable<T: Default>(
    name: &str,
    content: Content,
    parse: fn(&str) -> Result<T, String>,
    console: &dyn Console,
) -> T {
    let Some(content) = content.transpose() else { return T::default() };
    let decode = |bytes: Vec<u8>| {
        orama_files::read_secret_from(bytes.as_slice(), LIMIT_BYTES).map_err(|error| describe(&error))
    };
    match content.and_then(decode).and_then(|text| parse(&text)) {
        Ok(value) => {
            console.line(&format!("seed: read {name}"));
            value
        }
        Err(why) => {
            let why: String = why.chars().filter(|it| !it.is_control()).take(MESSAGE_LIMIT_CHARS).collect();
            console.line(&format!("seed: ignoring {name}: {why}"));
            T::default()
        }
    }
}

//! What an image cluster needs of this machine, and the one thing that it adds to its network: an end of a veth pair.
//! The bridge has a namespace of its own, so no firewall or DHCP server of the host meets it, and the kernel removes
//! all of it with the last process, however that ends.

use std::fs::File;
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use ipnet::Ipv4Net;
use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::net::if_::InterfaceFlags;
use nix::sched::{CloneFlags, setns, unshare};

use crate::Failure;
use crate::machine::{self, ip, output};
use crate::segment::{BRIDGE, Subnet};

/// Last octet of this machine in the subnet.
pub const OCTET: u8 = 1;
/// With their Debian packages.
const PROGRAMS: [(&str, &str); 4] =
    [("dnsmasq", "dnsmasq-base"), ("ip", "iproute2"), ("setpriv", "util-linux"), ("sfdisk", "fdisk")];
/// With their kernel modules.
const DEVICES: [(&str, &str); 2] = [("/dev/loop-control", "loop"), ("/dev/net/tun", "tun")];
/// Wider routes stand for the default route, as the 0.0.0.0/1 of a VPN does.
const SHORTEST_PREFIX: u8 = 8;
/// How often the address of the host's interface is checked.
const CHECK_EVERY: Duration = Duration::from_millis(250);

pub fn require_root(verb: &str) -> Result<(), Failure> {
    if nix::unistd::geteuid().is_root() {
        return Ok(());
    }
    Err(format!("cannot {verb} the machines: that needs root; run the same command with sudo").into())
}

/// Changes nothing. Returns the absolute path of the image.
pub fn check(image: &Path, subnet: Subnet) -> Result<PathBuf, Failure> {
    require_root("start")?;
    let missing = missing(&std::env::var_os("PATH").unwrap_or_default());
    if !missing.is_empty() {
        return Err(format!("cannot start the machines: {}", missing.join("; ")).into());
    }
    let routes = output(Command::new("ip").args(["-4", "-json", "route", "show", "table", "all"]))?;
    check_unused(subnet, &routes)?;
    let found = if image.is_file() { machine::extents(image) } else { Err("it is not a file".into()) };
    found.map_err(|error| {
        let next =
            "pass a raw disk image (*.img), from `orama image build` or the archive's share/orama/image";
        format!("cannot boot {}: {error}; {next}", image.display())
    })?;
    Ok(image.canonicalize()?)
}

fn missing(search_path: &std::ffi::OsStr) -> Vec<String> {
    let exists = |name: &str| std::env::split_paths(search_path).any(|folder| folder.join(name).is_file());
    let programs = PROGRAMS.into_iter().filter(|(name, _)| !exists(name)).map(|(name, package)| {
        format!("{name} is missing (on Debian, run `sudo apt-get install {package}`)")
    });
    let devices = DEVICES.into_iter().filter(|(path, _)| !Path::new(path).exists());
    let devices = devices.map(|(path, module)| format!("{path} is missing (run `sudo modprobe {module}`)"));
    programs.chain(devices).chain(machine::cgroup::tree().err().map(|error| error.to_string())).collect()
}

/// `routes` is the JSON of `ip route`.
fn check_unused(subnet: Subnet, routes: &[u8]) -> Result<(), Failure> {
    let own = Ipv4Net::new_assert(subnet.address(0), 24);
    for route in serde_json::from_slice::<Vec<serde_json::Value>>(routes)? {
        let text = route["dst"].as_str().unwrap_or_default();
        let parsed = text.parse::<Ipv4Net>().ok().or(text.parse::<Ipv4Addr>().ok().map(Ipv4Net::from));
        let Some(other) = parsed.filter(|other| other.prefix_len() >= SHORTEST_PREFIX) else { continue };
        if own.contains(&other) || other.contains(&own) {
            let device = route["dev"].as_str().unwrap_or("no interface");
            let next = if other.prefix_len() > 16 {
                "stop what uses it (`sudo orama dev down` for another cluster), or choose another --network and --folder"
            } else {
                "disconnect that network or VPN"
            };
            return Err(format!("cannot use {own}: this machine routes {other} to {device}; {next}").into());
        }
    }
    Ok(())
}

/// Moves this process, which must have no other thread, into a new network namespace with the bridge. The host reaches
/// that through the new `interface`.
pub fn enter_segment(subnet: Subnet, interface: &str) -> Result<(), Failure> {
    let run = |words: &str| ip(&Vec::from_iter(words.split(' ')));
    let outside = File::open("/proc/self/ns/net")?;
    unshare(CloneFlags::CLONE_NEWNET).map_err(|error| {
        format!(
            "cannot create a network namespace: {error}; run this outside a container, or in a privileged one"
        )
    })?;
    let inside = File::open("/proc/self/ns/net")?;
    subnet.bridge_commands().iter().try_for_each(|words| run(words))?;
    setns(&outside, CloneFlags::CLONE_NEWNET)?;
    let place = format!("/proc/{}/fd/{}", std::process::id(), inside.as_raw_fd());
    run(&format!("link add {interface} type veth peer name host netns {place}"))?;
    let (interface, address) = (interface.to_owned(), subnet.address(OCTET));
    configure(&interface, address)?;
    // This thread stays in the host's namespace.
    std::thread::spawn(move || keep_configured(&interface, address));
    setns(&inside, CloneFlags::CLONE_NEWNET)?;
    run(&format!("link set dev host master {BRIDGE} up"))
}

fn configure(interface: &str, address: Ipv4Addr) -> Result<(), Failure> {
    ip(&["address", "replace", &format!("{address}/24"), "dev", interface])?;
    ip(&["link", "set", interface, "up"])
}

/// A network manager that is set up for every Ethernet card takes the interface for one, and removes its address.
fn keep_configured(interface: &str, address: Ipv4Addr) {
    let is_ours = |found: InterfaceAddress| {
        found.flags.contains(InterfaceFlags::IFF_UP)
            && found.address.and_then(|it| Some(it.as_sockaddr_in()?.ip())) == Some(address)
    };
    loop {
        std::thread::sleep(CHECK_EVERY);
        if getifaddrs().is_ok_and(|mut all| !all.any(is_ours))
            && let Err(error) = configure(interface, address)
        {
            crate::say(&format!("cannot restore the address of {interface}: {error}"));
        }
    }
}

#[cfg(test)]
#[path = "host_tests.rs"]
mod tests;

//! Checks what set-up cannot install: the processor, disk space, a recent Go, root, and kernel features.
//! The checks take about a second, and come before anything long is compiled. Each error ends with its remedy.

use std::ffi::OsStr;
use std::fs;
use std::io::IsTerminal as _;
use std::path::Path;
use std::process::Command;
use std::sync::Once;
use std::time::Duration;

use super::Need;
use crate::host;
use crate::tool::{run, tool};
use crate::workspace::Workspace;

const GIGABYTE: u64 = 1_000_000_000;
/// What the target directory and Go's caches take in all; docs/reference/testing.md has the measurements.
const IMAGE_GIGABYTES: u64 = 12;
const TEST_GIGABYTES: u64 = 20;
/// What a run takes for its disks when everything is built.
const RUN_GIGABYTES: u64 = 3;
/// The sandbox kills a service through `cgroup.kill`, which came with this version.
const OLDEST_LINUX: (u32, u32) = (5, 14);
/// Well within the five minutes for which sudo remembers a password by default.
const SUDO_REFRESH: Duration = Duration::from_secs(60);

/// Kernel features: each one's name, its module, and a command that fails without it.
const FEATURES: [(&str, &str, &str); 7] = [
    ("loop devices", "loop", "losetup --find"),
    ("SquashFS", "squashfs", "grep --quiet --word-regexp squashfs /proc/filesystems"),
    ("ext4", "ext4", "grep --quiet --word-regexp ext4 /proc/filesystems"),
    ("TUN devices", "tun", "unshare --net ip tuntap add mode tun"),
    ("veth devices", "veth", "unshare --net ip link add type veth"),
    ("bridges", "bridge", "unshare --net ip link add type bridge"),
    ("nftables", "nf_tables", "unshare --net nft add table inet probe"),
];

/// The checks that need no package.
pub fn check_basics(workspace: &Workspace, needs: &[Need]) -> Result<(), String> {
    if !needs.contains(&Need::Image) {
        return Ok(());
    }
    if !cfg!(target_arch = "x86_64") {
        return Err("its processor is not x86-64; use an x86-64 machine".into());
    }
    let total = if needs.contains(&Need::Scenarios) { TEST_GIGABYTES } else { IMAGE_GIGABYTES };
    check_space(&workspace.target, total)?;
    check_go(&workspace.root)?;
    if needs.contains(&Need::Machines) {
        check_linux(&fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default())?;
    }
    Ok(())
}

fn check_space(target: &Path, total_gigabytes: u64) -> Result<(), String> {
    let found = target.ancestors().find_map(|folder| nix::sys::statvfs::statvfs(folder).ok());
    let found = found.ok_or_else(|| format!("cannot read {}; set CARGO_TARGET_DIR", target.display()))?;
    let free = found.blocks_available() * found.fragment_size() / GIGABYTE;
    if free >= total_gigabytes {
        return Ok(());
    }
    let needed = total_gigabytes.saturating_sub(used_gigabytes(target)).max(RUN_GIGABYTES);
    if free >= needed {
        return Ok(());
    }
    let next = "make room, or point CARGO_TARGET_DIR at a larger disk";
    Err(format!("it needs {needed} GB in {}, and {free} GB are free; {next}", target.display()))
}

/// What earlier builds have taken, here and in Go's caches. `du` fails at root's folders, but still prints the sum of the others.
fn used_gigabytes(folder: &Path) -> u64 {
    let caches = run(tool("go").args(["env", "GOCACHE", "GOMODCACHE"])).unwrap_or_default();
    let output =
        tool("du").args(["--summarize", "--block-size=1GB"]).arg(folder).args(caches.lines()).output();
    let text = String::from_utf8_lossy(&output.map(|output| output.stdout).unwrap_or_default()).into_owned();
    text.lines().filter_map(|line| line.split_whitespace().next()?.parse::<u64>().ok()).sum()
}

/// Go itself decides whether it can build each module, as it may download a newer toolchain.
fn check_go(root: &Path) -> Result<(), String> {
    let folders =
        fs::read_dir(root.join("services")).into_iter().flatten().flatten().map(|entry| entry.path());
    for module in folders.filter(|folder| folder.join("go.mod").exists()) {
        run(tool("go").current_dir(&module).env_remove("GOFLAGS").args(["list", "-m"])).map_err(|error| {
            let next = format!("install Go {} or later from https://go.dev/dl", crate::GO);
            format!("its Go cannot build {}: {error}\n{next}", module.display())
        })?;
    }
    Ok(())
}

fn check_linux(release: &str) -> Result<(), String> {
    let mut numbers =
        release.split(|character: char| !character.is_ascii_digit()).flat_map(str::parse::<u32>);
    match numbers.next().zip(numbers.next()) {
        Some(version) if version < OLDEST_LINUX => {
            let (major, minor) = OLDEST_LINUX;
            Err(format!("its kernel is Linux {}; boot {major}.{minor} or later", release.trim()))
        }
        _ => Ok(()),
    }
}

/// Lets sudo ask for the password now, and keeps it from asking again after a long build.
pub fn obtain_root() -> Result<(), String> {
    static REFRESH: Once = Once::new();
    if host::is_root() {
        return Ok(());
    }
    let next = match host::as_root(OsStr::new("true"), &[]).status() {
        Ok(status) if status.success() => {
            REFRESH.call_once(|| drop(std::thread::spawn(refresh_sudo)));
            return Ok(());
        }
        Ok(_) if std::io::stdin().is_terminal() => "as root, run `adduser YOUR-NAME sudo`, and log in again",
        Ok(_) => "run it in a terminal, where sudo can ask for your password",
        Err(_) => "as root, run `apt-get install sudo` and `adduser YOUR-NAME sudo`, and log in again",
    };
    Err(format!("it needs root, and sudo is missing or has refused; {next}"))
}

fn refresh_sudo() {
    loop {
        std::thread::sleep(SUDO_REFRESH);
        let _sudo_asks_again = Command::new("sudo").args(["--non-interactive", "--validate"]).output();
    }
}

/// Tries each feature as root, in a namespace that ends with the attempt.
pub fn check_kernel() -> Result<(), String> {
    check_kernel_with(|line| {
        let mut words = line.split(' ');
        let mut command = host::as_root(words.next().unwrap_or_default().as_ref(), &[]);
        command.args(words).output().is_ok_and(|output| output.status.success())
    })
}

fn check_kernel_with(succeeds: impl Fn(&str) -> bool) -> Result<(), String> {
    if !succeeds("unshare --net --mount --pid --fork true") {
        return Err(
            "root cannot create namespaces; run it outside a container, or in a privileged one".into()
        );
    }
    let mut problems = Vec::new();
    for (name, module, probe) in FEATURES {
        let works = succeeds(probe) || (succeeds(&format!("modprobe {module}")) && succeeds(probe));
        if !works {
            problems.push(format!(
                "its kernel offers no {name}; boot one with the module {module}, and give a container the host's /dev"
            ));
        }
    }
    if !succeeds("grep --quiet Seccomp_filters /proc/self/status") {
        problems.push("its kernel offers no seccomp filters; boot one with CONFIG_SECCOMP_FILTER".into());
    }
    if !succeeds("findmnt --types cgroup2 --options rw") {
        problems.push("no writable cgroup2 is mounted; run `sudo mount -t cgroup2 none EMPTY-FOLDER`".into());
    }
    if problems.is_empty() { Ok(()) } else { Err(problems.join("\n")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernels_of_the_supported_hosts_are_recent_enough() {
        for release in ["6.1.0-37-amd64\n", "6.12.48+deb13-amd64", "6.8.0-45-generic", "5.14.0"] {
            assert_eq!(check_linux(release), Ok(()));
        }
        assert!(check_linux("5.10.0-32-amd64\n").unwrap_err().ends_with("amd64; boot 5.14 or later"));
    }

    #[test]
    fn too_little_space_is_named_before_the_target_directory_exists() {
        let folder = tempfile::tempdir().unwrap();
        let target = folder.path().join("new/target");
        assert_eq!(check_space(&target, 0), Ok(()));
        let error = check_space(&target, 1_000_000).unwrap_err();
        assert!(error.contains("GB are free") && error.contains("CARGO_TARGET_DIR"), "{error}");
    }

    #[test]
    fn all_missing_kernel_features_are_named_at_once() {
        let error =
            check_kernel_with(|line| !line.contains("veth") && !line.contains("cgroup2")).unwrap_err();
        assert!(error.lines().count() == 2 && error.contains("module veth"), "{error}");
        assert!(check_kernel_with(|_| false).unwrap_err().ends_with("a privileged one"));
    }
}

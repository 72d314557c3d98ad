//! `cargo xtask setup`: names the Debian packages that are missing and installs them. Those that would change the
//! machine (upgrade its systemd, start a service) are unpacked into the target directory instead.
//! The tests' S3 servers are not in Debian, and go there too. Does not install Rust or Go: it says when they are missing.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::debian::{Debian, Part};
use crate::workspace::{Workspace, WorkspaceError};
use crate::{host, images};

/// A command of ours, by what it needs: each needs what those above it do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum For {
    Image,
    Demo,
    Test,
    Bench,
}

/// A group of packages and toolchains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Need {
    Image,
    Network,
    Qemu,
    Scenarios,
    Host,
    Linters,
    Bench,
}

impl For {
    fn needs(self) -> &'static [Need] {
        use Need::{Bench, Host, Image, Network, Qemu, Scenarios};
        match self {
            Self::Image => &[Image],
            Self::Demo => &[Image, Network, Qemu],
            Self::Test => &[Image, Network, Qemu, Scenarios, Host],
            Self::Bench => &[Image, Network, Qemu, Scenarios, Host, Bench],
        }
    }
}

#[derive(clap::Args)]
pub struct Arguments {
    /// The command that is to run afterwards.
    #[arg(value_enum, default_value = "test")]
    command: For,
    #[command(flatten)]
    options: Options,
}

#[derive(clap::Args, Default)]
struct Options {
    /// Install without asking (also when CI=true).
    #[arg(long, short)]
    yes: bool,
    /// Only say what is missing; exit 1 when something is.
    #[arg(long)]
    check: bool,
}

const PACKAGES: [(Need, &[&str]); 7] = [
    (
        Need::Image,
        &[
            "binutils",
            "ca-certificates",
            "cryptsetup-bin",
            "dosfstools",
            "e2fsprogs",
            "efitools",
            "fdisk",
            "gcc", // SQLite and rqlite are C
            "kmod",
            "libc6-dev",
            "mtools",
            "patch",
            "qemu-utils",
            "sbsigntool",
            "squashfs-tools",
            "xz-utils",
        ],
    ),
    (
        Need::Network,
        &[
            "curl",         // what the demo tells to try; requests that the orama command would never send
            "dnsmasq-base", // DHCP for several machines, and for the uplink's host test
            "iproute2",     // the cluster's network namespace and its segments
            "python3",      // the web server of releases; docs/tools
        ],
    ),
    (
        Need::Scenarios,
        &[
            "age",         // opens our backups
            "redis-tools", // a client of Olric
            "make",        // the kernel's Kconfig, and the recipes for Buildroot
            "pebble",      // a certificate authority that speaks ACME
            "swtpm",       // a TPM
            "libfaketime", // slow clocks for six emulated machines
            "nftables",    // network partitions
            "genisoimage", // config drives
            // cloud-localds
            "cloud-image-utils",
        ],
    ),
    (Need::Qemu, &["ovmf", "qemu-system-x86"]),
    (
        Need::Host,
        &[
            "bison",            // the kernel's Kconfig
            "flex",             // the same
            "chromium-driver",  // the fleet page in a browser
            "python3-selenium", // the same
            "python3-aiosmtpd", // a mail server for alarms
            "git",              // the record of passes
            "python3-venv",     // other wallets, which crates/wallet is tested against
        ],
    ),
    (Need::Linters, &["flake8"]),
    // What ours is measured against: sandboxes, updates, and a Debian.
    (Need::Bench, &["bsdiff", "bubblewrap", "crun", "mmdebstrap", "runc", "wrk", "zstd"]),
];

/// Unpacked into [`unpacked_folder`], each with the libraries that a Debian may lack.
const UNPACKED: [(Need, &[&str]); 6] = [
    // A receiver of logs. Installing it enables a system service.
    (Need::Host, &["rsyslog", "rsyslog-openssl", "libestr0", "libfastjson4", "liblognorm5"]),
    // A service that reads /sys and /proc, and one with a public name. Installing them enables them.
    (Need::Scenarios, &["caddy", "prometheus-node-exporter"]),
    // The service of the profile tutorial. Installing it enables it.
    (Need::Scenarios, &["redis-server", "redis-tools", "libatomic1", "libjemalloc2", "liblzf1"]),
    // systemd-analyze, which `policy draft` is compared with.
    (Need::Host, &["systemd", "libsystemd-shared", "libapparmor1", "libip4tc2"]),
    // The application of the tutorial, and what public names are measured against. Installing it enables it.
    (Need::Scenarios, &["haproxy", "liblua5.3-0", "libopentracing-c-wrapper0", "libopentracing1"]),
    // systemd-nspawn, whose installation upgrades systemd too.
    (Need::Bench, &["systemd-container"]),
];

/// Some unit tests run these packages' programs on plain files. The unit tier installs nothing.
const UNIT_PACKAGES: [&str; 8] =
    ["cryptsetup-bin", "dosfstools", "e2fsprogs", "fdisk", "git", "mtools", "python3", "squashfs-tools"];

const INSTALL: [&str; 5] = ["install", "--yes", "--quiet", "--no-install-recommends", "--no-upgrade"];
/// Chromium needs a session bus, and apt's first choice for one depends on systemd.
const SESSION_BUS: &str = "dbus-x11";

/// The tests' S3 servers: conda-forge's package and version, and the Go module. Debian 12's rclone cannot serve S3.
const S3_SERVERS: [(Need, [&str; 3]); 2] = [
    (Need::Scenarios, ["rclone", "1.73.3", "github.com/rclone/rclone@v1.73.3"]),
    (Need::Host, ["minio-server", "2025.01.20.14.49.07", "github.com/minio/minio@827004cd6d3d"]),
];

#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    #[error("cannot find the workspace")]
    Workspace(#[from] WorkspaceError),
    #[error("cannot write {}", path.display())]
    Write { path: PathBuf, source: std::io::Error },
    #[error("cannot download {0}: run `sudo apt-get update`, or use --yes")]
    Download(String),
    #[error("{tool} is missing: install it as the README says ({hint})")]
    Toolchain { tool: &'static str, hint: &'static str },
    #[error("cannot run dpkg-query; this needs Debian or a system like it")]
    Query(#[source] std::io::Error),
    #[error("missing Debian packages: {0}")]
    Missing(String),
    #[error("rclone or MinIO is missing: run `cargo xtask setup`")]
    NoRclone,
    #[error("cannot install packages without confirmation: run `sudo apt-get install {0}`, or use --yes")]
    Declined(String),
    #[error("apt would install or upgrade systemd: if that is acceptable, run `sudo apt-get install {0}`")]
    ChangesSystemd(String),
    #[error("cannot run {command}")]
    Run {
        command: String,
        #[source]
        source: std::io::Error,
    },
    #[error("{command} failed ({status})")]
    Failed { command: String, status: std::process::ExitStatus },
}

/// The root of the packages that are unpacked and not installed.
pub fn unpacked_folder(workspace: &Workspace) -> PathBuf {
    workspace.target.join("packages")
}

pub fn run(arguments: &Arguments) -> Result<(), SetupError> {
    if !supply(arguments.command.needs(), &arguments.options)? {
        println!("set-up: everything is there");
    }
    Ok(())
}

/// The set-up that each command does first: silent when nothing is missing.
pub fn ensure(command: For) -> Result<(), SetupError> {
    ensure_needs(command.needs())
}

/// The same for a part of the tests.
pub fn ensure_needs(needs: &[Need]) -> Result<(), SetupError> {
    supply(needs, &Options::default()).map(drop)
}

/// Prints a hint for failed unit tests. Silent on a system without dpkg.
pub fn name_missing_unit_packages() {
    if let Ok(packages) = missing(UNIT_PACKAGES.into())
        && !packages.is_empty()
    {
        println!("some unit tests need missing packages: run `sudo apt-get install {}`", packages.join(" "));
    }
}

/// True when something was missing.
fn supply(needs: &[Need], options: &Options) -> Result<bool, SetupError> {
    toolchains(needs)?;
    let workspace = Workspace::find()?;
    let folder = unpacked_folder(&workspace);
    let mut was_missing = supply_debian(needs, options, &folder)?;
    for (_, server) in S3_SERVERS.into_iter().filter(|(by, _)| needs.contains(by)) {
        was_missing |= supply_server(server, options, &folder)?;
    }
    // Host tests run as root, who would otherwise come to own the cache.
    if needs.contains(&Need::Host) && !options.check {
        let path = images::cache(&workspace);
        let unpacked = Debian::open(&workspace.root, &path).and_then(|debian| debian.unpacked(Part::Boot));
        unpacked.map_err(|error| SetupError::Write { path, source: std::io::Error::other(error) })?;
    }
    Ok(was_missing)
}

/// conda-forge's build where micromamba is installed, or else compiled from its Go module, which takes minutes.
fn supply_server(server: [&str; 3], options: &Options, folder: &Path) -> Result<bool, SetupError> {
    let [name, version, module] = server;
    let (prefix, mark) = (folder.join(name), mark(folder, &format!("{name}-{version}")));
    if mark.exists() {
        return Ok(false);
    }
    if options.check {
        return Err(SetupError::NoRclone);
    }
    println!("set-up: installing {name} {version} into {}", prefix.display());
    let failed = |source| SetupError::Write { path: prefix.clone(), source };
    if prefix.exists() {
        fs::remove_dir_all(&prefix).map_err(failed)?;
    }
    let mut conda = Command::new("micromamba");
    conda.args(["create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge", "--prefix"]);
    if to_the_end("micromamba create", conda.arg(&prefix).arg(format!("{name}={version}"))).is_err() {
        println!("set-up: micromamba is missing or has failed, so {name} is compiled");
        let mut go = Command::new("go");
        go.env("GOBIN", prefix.join("bin")).env("CGO_ENABLED", "0").env_remove("GOFLAGS");
        to_the_end("go install", go.args(["install", module]))?;
    }
    fs::create_dir_all(mark.with_file_name("")).and_then(|()| fs::write(&mark, "")).map_err(failed)?;
    Ok(true)
}

fn supply_debian(needs: &[Need], options: &Options, folder: &Path) -> Result<bool, SetupError> {
    let to_install = missing(of(&PACKAGES, needs).collect())?;
    let to_unpack: Vec<&str> =
        of(&UNPACKED, needs).filter(|package| !mark(folder, package).exists()).collect();
    let list = [&to_install[..], &to_unpack[..]].concat().join(" ");
    if list.is_empty() {
        return Ok(false);
    }
    println!("set-up: missing Debian packages: {list}");
    if options.check {
        return Err(SetupError::Missing(list));
    }
    let agreed =
        |question: &str| options.yes || host::unattended() || host::is_root() || host::confirm(question);
    if !to_install.is_empty() {
        if !agreed(&format!("Install {} with sudo apt-get?", to_install.join(" "))) {
            return Err(SetupError::Declined(to_install.join(" ")));
        }
        apt(&["update", "--quiet"])?;
        apt(&[&INSTALL[..], &sparing_systemd(&to_install, simulate)?].concat())?;
    }
    if !to_unpack.is_empty() {
        println!("set-up: unpacking {} into {}", to_unpack.join(" "), folder.display());
        // Downloading needs no root, but apt's lists may be absent or name versions that are gone.
        if let Err(error) = unpack(&to_unpack, folder) {
            if !to_install.is_empty() {
                return Err(error);
            }
            if !agreed("Refresh the package lists with sudo apt-get update?") {
                return Err(SetupError::Download(to_unpack.join(" ")));
            }
            apt(&["update", "--quiet"])?;
            unpack(&to_unpack, folder)?;
        }
    }
    Ok(true)
}

/// These packages and what else keeps apt from installing or upgrading systemd for them. `plan` says what apt would do.
fn sparing_systemd<'a>(
    packages: &[&'a str],
    plan: impl Fn(&[&str]) -> Result<String, SetupError>,
) -> Result<Vec<&'a str>, SetupError> {
    for choice in [packages.to_vec(), [packages, &[SESSION_BUS]].concat()] {
        if !plan(&choice)?.lines().any(|line| line.starts_with("Inst systemd ")) {
            return Ok(choice);
        }
    }
    Err(SetupError::ChangesSystemd(packages.join(" ")))
}

fn simulate(packages: &[&str]) -> Result<String, SetupError> {
    let mut apt = Command::new("apt-get");
    apt.env("LC_ALL", "C").arg("--simulate").args(INSTALL).args(packages).stderr(Stdio::inherit());
    let command = || "apt-get --simulate install".to_owned();
    let output = apt.output().map_err(|source| SetupError::Run { command: command(), source })?;
    if !output.status.success() {
        return Err(SetupError::Failed { command: command(), status: output.status });
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The file that says that a package is unpacked completely.
fn mark(folder: &Path, package: &str) -> PathBuf {
    folder.join("unpacked").join(package)
}

/// apt checks the archive's signature. No script of a package runs.
fn unpack(packages: &[&str], folder: &Path) -> Result<(), SetupError> {
    let failed = |source| SetupError::Write { path: folder.to_owned(), source };
    let downloads = folder.join("downloads");
    if downloads.exists() {
        fs::remove_dir_all(&downloads).map_err(failed)?;
    }
    fs::create_dir_all(&downloads).and_then(|()| fs::create_dir_all(mark(folder, ""))).map_err(failed)?;
    let mut download = Command::new("apt-get");
    to_the_end(
        "apt-get download",
        download.current_dir(&downloads).args(["download", "--quiet"]).args(packages),
    )?;
    for file in fs::read_dir(&downloads).map_err(failed)? {
        let file = file.map_err(failed)?.path();
        to_the_end("dpkg-deb --extract", Command::new("dpkg-deb").arg("--extract").arg(file).arg(folder))?;
    }
    for package in packages {
        fs::write(mark(folder, package), "").map_err(failed)?;
    }
    fs::remove_dir_all(&downloads).map_err(failed)
}

fn toolchains(needs: &[Need]) -> Result<(), SetupError> {
    let needed = [
        (Need::Image, "cargo", "--version", "https://rustup.rs"),
        (Need::Image, "go", "version", "https://go.dev/dl, in PATH"),
        (Need::Linters, "cargo-clippy", "--version", "rustup component add clippy"),
        (Need::Linters, "rustfmt", "--version", "rustup component add rustfmt"),
    ];
    for (_, tool, argument, hint) in needed.into_iter().filter(|(by, ..)| needs.contains(by)) {
        let works = Command::new(tool).arg(argument).output().is_ok_and(|output| output.status.success());
        if !works {
            return Err(SetupError::Toolchain { tool, hint });
        }
    }
    Ok(())
}

/// Those that dpkg does not know as installed.
fn missing(needed: Vec<&'static str>) -> Result<Vec<&'static str>, SetupError> {
    if needed.is_empty() {
        return Ok(needed);
    }
    let output = Command::new("dpkg-query")
        .args(["--show", "--showformat", "${Package} ${db:Status-Status}\\n"])
        .args(&needed)
        .output()
        .map_err(SetupError::Query)?;
    let installed = String::from_utf8_lossy(&output.stdout).into_owned();
    Ok(without_installed(needed, &installed))
}

fn of(table: &'static [(Need, &[&str])], needs: &[Need]) -> impl Iterator<Item = &'static str> {
    table.iter().filter(move |(by, _)| needs.contains(by)).flat_map(|(_, packages)| packages.iter().copied())
}

fn without_installed(needed: Vec<&'static str>, dpkg: &str) -> Vec<&'static str> {
    let installed =
        |package: &str| dpkg.lines().any(|line| line.split_once(' ') == Some((package, "installed")));
    needed.into_iter().filter(|package| !installed(package)).collect()
}

fn apt(arguments: &[&str]) -> Result<(), SetupError> {
    let command = format!("apt-get {}", arguments.join(" "));
    println!("set-up: {command}");
    let environment = [("DEBIAN_FRONTEND", OsStr::new("noninteractive"))];
    to_the_end(&command, host::as_root(OsStr::new("apt-get"), &environment).args(arguments))
}

fn to_the_end(name: &str, command: &mut Command) -> Result<(), SetupError> {
    let status = command.status().map_err(|source| SetupError::Run { command: name.to_owned(), source })?;
    if !status.success() {
        return Err(SetupError::Failed { command: name.to_owned(), status });
    }
    Ok(())
}

#[cfg(test)]
mod tests;

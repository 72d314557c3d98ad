//! `cargo xtask setup`: names the Debian packages that are missing and installs them.
//! Does not install Rust or Go: it says when they are missing.

use std::ffi::OsStr;
use std::process::Command;

use crate::host;

/// A command of ours, by what it needs: each needs what those above it do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum For {
    Image,
    Demo,
    Test,
    Bench,
}

#[derive(clap::Args)]
pub struct Arguments {
    /// The command that is to run afterwards.
    #[arg(value_enum, default_value = "test")]
    command: For,
    /// Install without asking (also when CI=true).
    #[arg(long, short)]
    yes: bool,
    /// Only say what is missing; exit 1 when something is.
    #[arg(long)]
    check: bool,
}

const PACKAGES: [(For, &[&str]); 4] = [
    (
        For::Image,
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
            "systemd-boot-efi",
            "xz-utils",
            "zstd",
        ],
    ),
    (
        For::Demo,
        &[
            "curl",            // what the demo tells to try; requests that the orama command would never send
            "dnsmasq-base",    // DHCP for several machines, and for the uplink's host test
            "iproute2",        // the cluster's network namespace and its segments
            "ovmf",            // the firmware of virtual machines
            "python3",         // the web server of releases; docs/tools
            "qemu-system-x86", // virtual machines
        ],
    ),
    (
        For::Test,
        &[
            "bison",            // the kernel's Kconfig
            "flex",             // the same
            "make",             // the same, and the recipes for Buildroot
            "swtpm",            // a TPM
            "chromium-driver",  // the fleet page in a browser
            "python3-selenium", // the same
            "python3-aiosmtpd", // a mail server for alarms
            "rsyslog-openssl",  // a receiver of logs
            "pebble",           // a certificate authority that speaks ACME
            "python3-venv",     // other wallets, which crates/wallet is tested against
        ],
    ),
    // What ours is measured against: sandboxes, of which the last brings the newest systemd with it, updates, and a Debian.
    (
        For::Bench,
        &[
            "bubblewrap",
            "casync",
            "crun",
            "mmdebstrap",
            "ostree",
            "runc",
            "systemd-container",
            "wrk",
            "zchunk",
        ],
    ),
];

#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    #[error("{tool} is missing: install it as the README says ({hint})")]
    Toolchain { tool: &'static str, hint: &'static str },
    #[error("cannot run dpkg-query; this needs Debian or a system like it")]
    Query(#[source] std::io::Error),
    #[error("missing Debian packages: {0}")]
    Missing(String),
    #[error("not installed, as nobody agreed: run `sudo apt-get install {0}`, or use --yes")]
    Declined(String),
    #[error("cannot run {command}")]
    Run {
        command: String,
        #[source]
        source: std::io::Error,
    },
    #[error("{command} failed ({status})")]
    Failed { command: String, status: std::process::ExitStatus },
}

pub fn run(arguments: &Arguments) -> Result<(), SetupError> {
    toolchains(arguments.command)?;
    let missing = missing(arguments.command)?;
    if missing.is_empty() {
        println!("set-up: everything is there");
        return Ok(());
    }
    let list = missing.join(" ");
    println!("set-up: missing Debian packages: {list}");
    if arguments.check {
        return Err(SetupError::Missing(list));
    }
    if !host::is_root() {
        println!("set-up: they are installed with sudo apt-get");
    }
    let agreed = arguments.yes || host::unattended() || host::is_root() || host::confirm("Install them now?");
    if !agreed {
        return Err(SetupError::Declined(list));
    }
    apt(&["update", "--quiet"])?;
    let mut install = vec!["install", "--yes", "--quiet", "--no-install-recommends"];
    install.extend(missing.iter().copied());
    apt(&install)
}

/// The set-up that each command does first: silent when nothing is missing.
pub fn ensure(command: For) -> Result<(), SetupError> {
    toolchains(command)?;
    if missing(command)?.is_empty() {
        return Ok(());
    }
    run(&Arguments { command, yes: false, check: false })
}

fn toolchains(command: For) -> Result<(), SetupError> {
    let needed = [
        (For::Image, "cargo", "--version", "https://rustup.rs"),
        (For::Image, "go", "version", "https://go.dev/dl, in PATH"),
        (For::Test, "cargo-clippy", "--version", "rustup component add clippy"),
        (For::Test, "rustfmt", "--version", "rustup component add rustfmt"),
    ];
    for (_, tool, argument, hint) in needed.into_iter().filter(|(by, ..)| *by <= command) {
        let works = Command::new(tool).arg(argument).output().is_ok_and(|output| output.status.success());
        if !works {
            return Err(SetupError::Toolchain { tool, hint });
        }
    }
    Ok(())
}

/// Packages of a command that dpkg does not know as installed.
fn missing(command: For) -> Result<Vec<&'static str>, SetupError> {
    let needed: Vec<&str> = needed(command).collect();
    let output = Command::new("dpkg-query")
        .args(["--show", "--showformat", "${Package} ${db:Status-Status}\\n"])
        .args(&needed)
        .output()
        .map_err(SetupError::Query)?;
    let installed = String::from_utf8_lossy(&output.stdout).into_owned();
    Ok(without_installed(needed, &installed))
}

fn needed(command: For) -> impl Iterator<Item = &'static str> {
    let needed = PACKAGES.iter().filter(move |(by, _)| *by <= command);
    needed.flat_map(|(_, packages)| packages.iter().copied())
}

fn without_installed(needed: Vec<&'static str>, dpkg: &str) -> Vec<&'static str> {
    let installed =
        |package: &str| dpkg.lines().any(|line| line.split_once(' ') == Some((package, "installed")));
    needed.into_iter().filter(|package| !installed(package)).collect()
}

fn apt(arguments: &[&str]) -> Result<(), SetupError> {
    let command = format!("apt-get {}", arguments.join(" "));
    println!("set-up: {command}");
    let status = host::as_root(OsStr::new("apt-get"), &[("DEBIAN_FRONTEND", OsStr::new("noninteractive"))])
        .args(arguments)
        .status()
        .map_err(|source| SetupError::Run { command: command.clone(), source })?;
    if !status.success() {
        return Err(SetupError::Failed { command, status });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_benchmark_brings_other_sandboxes() {
        for (command, wanted) in
            [(For::Image, false), (For::Demo, false), (For::Test, false), (For::Bench, true)]
        {
            assert_eq!(needed(command).any(|package| package == "runc"), wanted, "{command:?}");
            assert!(needed(command).any(|package| package == "squashfs-tools"), "{command:?}");
        }
        assert!(needed(For::Demo).any(|package| package == "dnsmasq-base"), "for --nodes");
        assert!(needed(For::Demo).all(|package| package != "python3-venv"));
    }

    #[test]
    fn only_installed_counts() {
        let dpkg = "ovmf installed\nfdisk config-files\n";
        assert_eq!(without_installed(vec!["fdisk", "mtools", "ovmf"], dpkg), ["fdisk", "mtools"]);
    }
}

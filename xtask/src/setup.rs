//! `cargo xtask setup`: names the Debian packages that are missing and installs them. Those that would change the
//! machine (upgrade its systemd, start a service) are unpacked into the target directory instead.
//! Programs that Debian lacks go there too. What set-up cannot supply, such as Rust, Go, a kernel feature or disk
//! space, it names with a remedy.

mod machine;
mod packages;

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use self::packages::{CONDA_PROGRAMS, PACKAGES, SHIPPED, UNIT_PACKAGES, UNPACKED};
use crate::debian::{Debian, Part};
use crate::tool::{self, tool};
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
pub enum Need {
    Image,
    Network,
    Qemu,
    Scenarios,
    Host,
    Linters,
    Bench,
    /// Nodes as processes, which need root and several kernel features.
    Machines,
    /// Readers of an SBOM.
    Scanners,
    /// What compiles the archive's kernel.
    Kernel,
    /// The container image of the tutorial's application.
    Example,
}

impl For {
    fn needs(self) -> &'static [Need] {
        use Need::{Bench, Host, Image, Machines, Network, Qemu, Scenarios};
        match self {
            Self::Image => &[Image],
            Self::Demo => &[Image, Network, Qemu],
            Self::Test => &[Image, Machines, Network, Qemu, Scenarios, Host],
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

const INSTALL: [&str; 5] = ["install", "--yes", "--quiet", "--no-install-recommends", "--no-upgrade"];
/// Chromium needs a session bus, and apt's first choice for one depends on systemd.
const SESSION_BUS: &str = "dbus-x11";

#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    #[error("cannot find the workspace")]
    Workspace(#[from] WorkspaceError),
    #[error("cannot write {}", path.display())]
    Write { path: PathBuf, source: std::io::Error },
    #[error("cannot download {0}: run `sudo apt-get update`, or set CI=true to agree")]
    Download(String),
    #[error("{tool} is missing: install it as the README says ({hint})")]
    Toolchain { tool: &'static str, hint: &'static str },
    #[error("cannot run dpkg-query; this needs Debian or a system like it")]
    Query(#[source] std::io::Error),
    #[error("missing Debian packages: {0}")]
    Missing(String),
    #[error("a program from conda-forge is missing: run `cargo xtask setup`")]
    NoRclone,
    #[error(
        "cannot install packages without confirmation: run `sudo apt-get update && sudo apt-get install {0}`, or set CI=true to agree"
    )]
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

/// The root of Debian 12's packages whose programs scenarios add to images.
pub fn debian_12_folder(workspace: &Workspace) -> PathBuf {
    unpacked_folder(workspace).join("debian-12")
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
    machine::check_basics(&workspace, needs).map_err(unfit)?;
    let mut was_missing = supply_debian(needs, options, &folder)?;
    if needs.contains(&Need::Machines) && !options.check {
        machine::obtain_root().and_then(|()| machine::check_kernel()).map_err(unfit)?;
    }
    if needs.contains(&Need::Scenarios) {
        was_missing |= supply_shipped(&workspace, options)?;
    }
    for (_, server) in CONDA_PROGRAMS.into_iter().filter(|(by, _)| needs.contains(by)) {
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

fn unfit(reason: String) -> SetupError {
    SetupError::Run { command: "this command here".into(), source: std::io::Error::other(reason) }
}

/// Unpacks [`SHIPPED`] with all dependencies, as docs/operate/built-in.md does, but without root.
fn supply_shipped(workspace: &Workspace, options: &Options) -> Result<bool, SetupError> {
    let (root, names) = (debian_12_folder(workspace), SHIPPED.join(","));
    let mark = root.join(format!("unpacked-{names}"));
    if mark.exists() {
        return Ok(false);
    }
    if options.check {
        return Err(SetupError::Missing(SHIPPED.join(" ")));
    }
    println!("set-up: unpacking Debian 12's {names} into {}", root.display());
    let failed = |source| SetupError::Write { path: root.clone(), source };
    if root.exists() {
        fs::remove_dir_all(&root).map_err(failed)?;
    }
    fs::create_dir_all(&root).map_err(failed)?;
    let mut extract = tool("mmdebstrap");
    // The check guards root against the packages' scripts, which this variant does not run.
    extract.args(["--variant=extract", "--mode=chrootless", "--skip=check/chrootless"]);
    quietly(extract.args(["--include", &names, "bookworm"]).arg(&root))?;
    fs::write(mark, "").map(|()| true).map_err(failed)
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
        let mut go = tool("go");
        go.env("GOBIN", prefix.join("bin")).env("CGO_ENABLED", "0").env_remove("GOFLAGS");
        to_the_end("go install", go.args(["install", module]))?;
    }
    fs::create_dir_all(mark.with_file_name("")).and_then(|()| fs::write(&mark, "")).map_err(failed)?;
    Ok(true)
}

fn supply_debian(needs: &[Need], options: &Options, folder: &Path) -> Result<bool, SetupError> {
    let is_ubuntu = fs::read_to_string("/etc/os-release").is_ok_and(|text| text.contains("UBUNTU_CODENAME="));
    let local_name = |package| if is_ubuntu { packages::on_ubuntu(package) } else { package };
    let to_install = missing(Vec::from_iter(BTreeSet::from_iter(of(&PACKAGES, needs).map(local_name))))?;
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
        machine::obtain_root().map_err(unfit)?;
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
    let plan =
        quietly(tool("apt-get").args(["--simulate", "install", "--no-install-recommends"]).args(packages))?;
    let mut download = Command::new("apt-get");
    to_the_end(
        "apt-get download",
        download
            .current_dir(&downloads)
            .args(["download", "--quiet"])
            .args(packages)
            .args(libraries_in(&plan)),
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

/// The libraries that apt would install or upgrade. The C library must stay that of the host's loader.
fn libraries_in(plan: &str) -> impl Iterator<Item = &str> {
    let packages = plan.lines().filter_map(|line| line.strip_prefix("Inst ")?.split(' ').next());
    packages.filter(|name| name.starts_with("lib") && !name.starts_with("libc6"))
}

fn toolchains(needs: &[Need]) -> Result<(), SetupError> {
    let needed = [
        (Need::Image, "cargo", "--version", "https://rustup.rs"),
        (Need::Image, "go", "version", "https://go.dev/dl, in PATH"),
        (Need::Linters, "cargo-clippy", "--version", "rustup component add clippy"),
        (Need::Linters, "rustfmt", "--version", "rustup component add rustfmt"),
    ];
    for (_, tool, argument, hint) in needed.into_iter().filter(|(by, ..)| needs.contains(by)) {
        if tool::run(tool::tool(tool).arg(argument)).is_err() {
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

/// Returns the command's output, which is shown only if it fails.
fn quietly(command: &mut Command) -> Result<String, SetupError> {
    let name = command.get_program().display().to_string();
    tool::run(command)
        .map_err(|error| SetupError::Run { command: name, source: std::io::Error::other(error) })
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

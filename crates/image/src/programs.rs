//! Our own programs as static binaries, since an initramfs has no loader. Those of a release are small, link the locked C
//! library, and have a target folder of their own, so that their flags do not make the rest of the workspace build again.
//! Those for tests are plain debug builds, which `cargo xtask` has compiled together with the tests. It also compiles
//! the optimised ones for benchmarks on process nodes.

use std::path::{Path, PathBuf};

use super::debian::{DebianError, Part};
use super::inputs::{ImageOptions, Purpose};
use super::tool::{ToolError, run, run_visibly, tool};
use super::toolchain::{self, ToolchainError};
use crate::workspace::cargo;

/// Named to cargo, it keeps our flags from macros and build scripts.
const TARGET: &str = "x86_64-unknown-linux-gnu";

/// Of the workspace's Cargo.toml.
const RELEASE_PROFILE: &str = "image";
/// The program of the scenario about abuse: only images for tests can have it.
const ABUSER: &str = "orama-abuser";

/// Boots an image as processes; in no image itself.
const PROCESS_BACKEND: &str = "orama-dev";

/// Static programs, by package: those of an image, and the CLI for benchmarks and scenarios.
const PACKAGES: [&str; 5] = ["orama-agent", "orama-gateway", "vault-guardian", "orama-init", "orama"];
/// Without the CLI's feature `dev`: cargo would turn its stand-ins on in the agent too.
const FEATURES: [&str; 3] = ["--no-default-features", "--features", "orama/sandbox"];

#[derive(Debug, thiserror::Error)]
pub enum ProgramsError {
    #[error(transparent)]
    Debian(#[from] DebianError),
    #[error(transparent)]
    Toolchain(#[from] ToolchainError),
    #[error("cannot compile {}", packages.join(", "))]
    Cargo { packages: Vec<&'static str>, source: ToolError },
    #[error("cannot strip {}", path.display())]
    Strip { path: PathBuf, source: ToolError },
    #[error("cannot find the program {}", path.display())]
    NotThere { path: PathBuf },
    #[error("{} is not a static program: {what}", path.display())]
    NotStatic { path: PathBuf, what: &'static str },
    #[error("cannot look into {}", path.display())]
    Elf { path: PathBuf, source: super::elf::ElfError },
}

pub struct Programs {
    pub agent: PathBuf,
    pub init: PathBuf,
    /// Those that run as services.
    pub services: Vec<PathBuf>,
    /// Those that a cluster around nodes needs on its hosts.
    pub for_hosts: Vec<PathBuf>,
}

impl Programs {
    /// Packages whose programs are in an image.
    pub const IN_IMAGE: [&str; 4] = ["orama-agent", "orama-gateway", "vault-guardian", "orama-init"];
}

/// All of them. A release is compiled here; that is quick when nothing changed.
pub fn build(options: &ImageOptions) -> Result<Programs, ProgramsError> {
    if let (Some(root), Some(init)) = (&options.prebuilt.system_root, &options.prebuilt.init) {
        let (agent, init) = (checked(root.join("sbin/orama-agent"))?, checked(init.clone())?);
        return Ok(Programs { agent, init, services: Vec::new(), for_hosts: Vec::new() });
    }
    let built = match options.purpose {
        Purpose::Release => release(options, "programs", &PACKAGES, &FEATURES)?,
        Purpose::Test => options.target.join(TARGET).join("debug"),
        Purpose::ProcessBenchmark => options.target.join(TARGET).join("simulation"),
    };
    let program = |name: &str| {
        let path = checked(built.join(name))?;
        if options.purpose == Purpose::Test { stripped(&path, options) } else { Ok(path) }
    };
    // Compiled only for the runs that need them.
    let for_tests = |name: &str| {
        (options.purpose != Purpose::Release && built.join(name).is_file()).then(|| program(name))
    };
    let mut services = vec![program("orama-gateway")?, program("vault-guardian")?];
    let mut for_hosts = [&services[..], &[program("orama")?]].concat();
    for_hosts.extend(for_tests(PROCESS_BACKEND).transpose()?);
    services.extend(for_tests(ABUSER).transpose()?);
    Ok(Programs { agent: program("orama-agent")?, init: program("orama-init")?, services, for_hosts })
}

/// The benchmark's init. Its own target folder: the same package with other features would replace the
/// real one.
pub fn build_floor_init(options: &ImageOptions) -> Result<PathBuf, ProgramsError> {
    let built = release(options, "floor", &["orama-init"], &["--features", "orama-init/floor"])?;
    checked(built.join("orama-init"))
}

/// The next image compiles the agent anew.
pub fn forget_agent(options: &ImageOptions) -> Result<(), ProgramsError> {
    let mut command = cargo();
    command.current_dir(&options.workspace).args(["clean", "--quiet", "--package", "orama-agent"]);
    command.args(["--profile", RELEASE_PROFILE, "--target", TARGET]);
    command.env("CARGO_TARGET_DIR", options.cache_folder().join("programs"));
    run_visibly(&mut command).map_err(|source| ProgramsError::Cargo { packages: vec!["orama-agent"], source })
}

/// Compiles as a release in a folder of the cache, and gives the folder of the programs.
fn release(
    options: &ImageOptions,
    folder: &str,
    packages: &[&'static str],
    more: &[&str],
) -> Result<PathBuf, ProgramsError> {
    let mut command = cargo();
    command.current_dir(&options.workspace).envs(release_variables(options, folder)?);
    command.args(["build", "--profile", RELEASE_PROFILE, "--locked", "--target", TARGET]).args(more);
    command.args(packages.iter().flat_map(|package| ["--package", *package]));
    run_visibly(&mut command)
        .map_err(|source| ProgramsError::Cargo { packages: packages.to_vec(), source })?;
    Ok(options.cache_folder().join(folder).join(TARGET).join(RELEASE_PROFILE))
}

/// For the cargo that compiles a release in this folder of the cache.
pub fn release_variables(
    options: &ImageOptions,
    folder: &str,
) -> Result<[(&'static str, String); 5], ProgramsError> {
    let (sysroot, target) =
        (options.debian()?.unpacked(Part::Link)?.root, options.cache_folder().join(folder));
    Ok(toolchain::cargo_variables(&options.workspace, &sysroot, &target).map_err(ToolchainError::Run)?)
}

/// Fails unless the image will be made of the locked packages, by the pinned compilers.
pub fn require_locked(options: &ImageOptions) -> Result<(), ProgramsError> {
    if options.prebuilt.system_root.is_none() {
        toolchain::check(&options.workspace, options.with_services)?;
    }
    match &options.debian_parts()[..] {
        [] => Ok(()),
        parts => Ok(options.debian()?.require(parts)?),
    }
}

/// A copy without line numbers, which are most of a debug build.
fn stripped(program: &Path, options: &ImageOptions) -> Result<PathBuf, ProgramsError> {
    let to = options.cache_folder().join("stripped").join(program.file_name().unwrap_or_default());
    let modified = |path: &Path| path.metadata().and_then(|file| file.modified()).ok();
    if modified(&to).is_some_and(|time| Some(time) == modified(program)) {
        return Ok(to);
    }
    run(tool("install").args(["-D", "--strip", "--preserve-timestamps"]).args([program, &to]))
        .map_err(|source| ProgramsError::Strip { path: program.into(), source })?;
    Ok(to)
}

/// A program that needs a loader would find none in the initramfs, and a wrong one in the image.
pub(super) fn checked(path: PathBuf) -> Result<PathBuf, ProgramsError> {
    if !path.is_file() {
        return Err(ProgramsError::NotThere { path });
    }
    match super::elf::read(&path) {
        Err(source) => Err(ProgramsError::Elf { path, source }),
        Ok(elf) if elf.interpreter.is_some() => {
            Err(ProgramsError::NotStatic { path, what: "it names a loader" })
        }
        Ok(elf) if !elf.needed.is_empty() => {
            Err(ProgramsError::NotStatic { path, what: "it needs shared libraries" })
        }
        Ok(_) => Ok(path),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOR_DEVELOPMENT: [&str; 4] = ["stand-in", "cheap-keystores", "loopback", "faults"];

    /// Those of [`FOR_DEVELOPMENT`] that cargo enables in one build of these packages.
    fn enabled(packages: &[&str], more: &[&str]) -> Vec<&'static str> {
        let mut command = cargo();
        command.args(["tree", "--offline", "--target", TARGET, "--edges", "normal", "--format", "{f}"]);
        command.args(["--prefix", "none"]).args(more);
        let tree = run(command.args(packages.iter().flat_map(|name| ["--package", name]))).unwrap();
        let has = |name: &&str| tree.split([',', ' ', '\n']).any(|feature| feature == *name);
        FOR_DEVELOPMENT.into_iter().filter(has).collect()
    }

    #[test]
    fn no_stand_in_is_compiled_into_a_release() {
        assert_eq!(
            enabled(&["orama-dev", "orama-sim"], &[]),
            FOR_DEVELOPMENT,
            "this test looks for the wrong names"
        );
        assert_eq!(enabled(&PACKAGES, &FEATURES), [""; 0]);
        assert_eq!(enabled(&Programs::IN_IMAGE, &[]), [""; 0], "as Buildroot compiles them");
    }
}

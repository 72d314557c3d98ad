//! An earlier release, from git: its programs, profiles, image files and patched rqlite, for today's image builder to
//! assemble. The kernel, the boot loader and the system tools are today's.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use qemu_tests::artifacts::Image as Kind;
use xtask::build;

use crate::image::ImageOptions;
use crate::image::tool::run_visibly;
use crate::workspace::{PREVIOUS_COMMIT, Workspace};

/// The commit of release 0.2, the first that can be updated.
const OLDEST_COMMIT: &str = "9ed1074";
/// Shared with today's images.
const DOWNLOADS: &str = "image/cache/debian";
/// Where the image builder keeps each Go service, beside a stamp of what it was compiled from.
const SERVICES: &str = "image/cache/services";
const LOCK: &str = "image/debian.lock";
const PROGRAMS: [&str; 6] =
    ["orama-agent", "orama-init", "orama-gateway", "vault-guardian", "orama", "orama-dev"];

#[derive(Debug, thiserror::Error)]
pub enum PreviousError {
    #[error("cannot export commit {0}, which a shallow clone lacks until `git fetch --unshallow`")]
    Export(&'static str, #[source] io::Error),
    #[error("cannot compile commit {0}")]
    Compile(&'static str, #[source] io::Error),
    #[error("cannot copy today's services for commit {0}")]
    Services(&'static str, #[source] io::Error),
}

/// Its sources and what was built of them, kept in the target directory by commit.
pub struct Previous {
    commit: &'static str,
    pub source: PathBuf,
    target: PathBuf,
}

impl Previous {
    /// `None` for an image of today's code.
    pub fn export(workspace: &Workspace, kind: Kind) -> Result<Option<Self>, PreviousError> {
        let Some(commit) = commit_of(kind) else { return Ok(None) };
        let folder = workspace.target.join("previous").join(commit);
        let failed = |error| PreviousError::Export(commit, error);
        if !folder.exists() {
            export(workspace, commit, &folder).map_err(failed)?;
        }
        copy_build_facts(&workspace.root, &folder.join("source")).map_err(failed)?;
        Ok(Some(Self { commit, source: folder.join("source"), target: folder.join("target") }))
    }

    /// These options, with its sources and programs in place of today's.
    pub fn options(&self, options: ImageOptions) -> ImageOptions {
        ImageOptions { workspace: self.source.clone(), target: self.target.clone(), ..options }
    }

    /// Compiles its programs as today's test programs are compiled, and with the same compiled dependencies.
    pub fn compile(&self, workspace: &Workspace) -> Result<(), PreviousError> {
        let done = self.target.join("compiled");
        if done.exists() {
            return Ok(());
        }
        self.cargo(workspace)
            .and_then(|mut cargo| run_visibly(&mut cargo).map_err(io::Error::other))
            .and_then(|()| fs::write(done, ""))
            .map_err(|error| PreviousError::Compile(self.commit, error))
    }

    /// Starts its cache with today's builds of these programs. The builder compiles only those whose stamps differ.
    pub fn reuse_services(
        &self,
        workspace: &Workspace,
        programs: &BTreeSet<String>,
    ) -> Result<(), PreviousError> {
        copy_services(&workspace.target.join(SERVICES), &self.target.join(SERVICES), programs)
            .map_err(|error| PreviousError::Services(self.commit, error))
    }

    fn cargo(&self, workspace: &Workspace) -> io::Result<Command> {
        let mut cargo = build::cargo(workspace, "build");
        // The test is there for the features that dev-dependencies turn on in the shared dependencies.
        cargo.current_dir(&self.source).args(["--locked", "--test", "layers"]);
        cargo.args(PROGRAMS.iter().flat_map(|name| ["--bin", name]));
        cargo.env("CARGO_BUILD_BUILD_DIR", &workspace.target).env("CARGO_TARGET_DIR", &self.target);
        // With the commit's own profiles, every dependency would be compiled again.
        let mut manifest: toml::Table =
            fs::read_to_string(workspace.root.join("Cargo.toml"))?.parse().map_err(io::Error::other)?;
        manifest.retain(|key, _| key == "profile");
        let profiles = self.target.join("profiles.toml");
        fs::write(&profiles, manifest.to_string())?;
        cargo.arg("--config").arg(profiles);
        // Our crates have the same names and versions in every commit, so cargo would reuse one commit's for another.
        // It keeps them apart by the path of the compiler's wrapper.
        let wrapper = self.target.join("env");
        if !wrapper.is_symlink() {
            std::os::unix::fs::symlink("/usr/bin/env", &wrapper)?;
        }
        cargo.env("RUSTC_WORKSPACE_WRAPPER", wrapper).env("CARGO_INCREMENTAL", "0");
        Ok(cargo)
    }
}

/// `None` for an image of today's code.
pub fn commit_of(kind: Kind) -> Option<&'static str> {
    match kind {
        Kind::Previous | Kind::PreviousUpdate | Kind::PreviousCluster => Some(PREVIOUS_COMMIT),
        Kind::Oldest => Some(OLDEST_COMMIT),
        _ => None,
    }
}

/// Copies those of the programs that only `from` has. A stamp goes last, as it vouches for its program.
pub(super) fn copy_services(from: &Path, to: &Path, programs: &BTreeSet<String>) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for program in programs {
        let stamp = format!("{program}.stamp");
        if from.join(&stamp).exists() && !to.join(&stamp).exists() {
            fs::copy(from.join(program), to.join(program))?;
            fs::copy(from.join(&stamp), to.join(&stamp))?;
        }
    }
    Ok(())
}

/// Gives an exported tree the files that belong to today's builder: the package lock, since a release's own may
/// lack a package that the builder now needs, and the services' build flags, which 0.2 has in its Rust code.
pub(super) fn copy_build_facts(from: &Path, to: &Path) -> io::Result<()> {
    fs::copy(from.join(LOCK), to.join(LOCK))?;
    for entry in fs::read_dir(from.join("services"))? {
        let name = Path::new("services").join(entry?.file_name());
        if name.extension().is_some_and(|extension| extension == "toml") {
            fs::copy(from.join(&name), to.join(&name))?;
        }
    }
    Ok(())
}

/// The folder appears whole or not at all.
fn export(workspace: &Workspace, commit: &str, folder: &Path) -> io::Result<()> {
    let draft = folder.with_extension("new");
    if draft.exists() {
        fs::remove_dir_all(&draft)?;
    }
    workspace.export(commit, &draft.join("source"))?;
    fs::create_dir_all(draft.join("target/image/cache"))?;
    fs::create_dir_all(workspace.target.join(DOWNLOADS))?;
    std::os::unix::fs::symlink(workspace.target.join(DOWNLOADS), draft.join("target").join(DOWNLOADS))?;
    fs::rename(draft, folder)
}

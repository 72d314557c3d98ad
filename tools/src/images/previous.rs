//! An earlier release, from git: its programs, profiles, image files and patched rqlite, for today's image builder to
//! assemble. The kernel, the boot loader and the system tools are those of today's lock.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use qemu_tests::artifacts::Image as Kind;
use xtask::build;

use crate::image::ImageOptions;
use crate::image::tool::run_visibly;
use crate::workspace::Workspace;

/// The commits of releases 0.5 and 0.2, as in `tests/compatibility`.
const PREVIOUS: &str = "e0ec6ca5";
const OLDEST: &str = "9ed1074";
/// Names the commit of a release between those two, for the scenario `upgrade` to start from.
const OTHER_RELEASE: &str = "ORAMA_TEST_RELEASE";
/// Shared with today's images.
const DOWNLOADS: &str = "image/cache/debian";
const LOCK: &str = "image/debian.lock";
const PROGRAMS: [&str; 5] = ["orama-agent", "orama-init", "orama-gateway", "vault-guardian", "orama"];

#[derive(Debug, thiserror::Error)]
pub enum PreviousError {
    #[error("cannot export commit {0}, which a shallow clone lacks until `git fetch --unshallow`")]
    Export(String, #[source] io::Error),
    #[error("cannot compile commit {0}")]
    Compile(String, #[source] io::Error),
}

/// Its sources and what was built of them, kept in the target directory by commit.
pub struct Previous {
    commit: String,
    pub source: PathBuf,
    target: PathBuf,
}

impl Previous {
    /// `None` for an image of today's code.
    pub fn export(workspace: &Workspace, kind: Kind) -> Result<Option<Self>, PreviousError> {
        let commit = match kind {
            Kind::Previous => std::env::var(OTHER_RELEASE).unwrap_or_else(|_| PREVIOUS.into()),
            Kind::PreviousCluster => PREVIOUS.into(),
            Kind::Oldest => OLDEST.into(),
            _ => return Ok(None),
        };
        let folder = workspace.target.join("previous").join(&commit);
        let failed = |error| PreviousError::Export(commit.clone(), error);
        if !folder.exists() {
            export(workspace, &commit, &folder).map_err(failed)?;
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
            .map_err(|error| PreviousError::Compile(self.commit.clone(), error))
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

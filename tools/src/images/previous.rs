//! The previous release, from git: its programs, profiles, image files and patched rqlite, for today's image builder to
//! assemble. The kernel, the boot loader and the system tools are today's.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use xtask::build;

use crate::image::ImageOptions;
use crate::workspace::Workspace;

/// The same as that of the fixtures in `tests/compatibility`.
const COMMIT: &str = "9ed1074";
const VERSION: &str = "0.1.0";
const PROGRAMS: [&str; 5] = ["orama-agent", "orama-init", "orama-gateway", "vault-guardian", "orama"];

#[derive(Debug, thiserror::Error)]
pub enum PreviousError {
    #[error("cannot export commit {COMMIT}, which a shallow clone lacks until `git fetch --unshallow`")]
    Export(#[source] io::Error),
    #[error("cannot compile commit {COMMIT}")]
    Compile(#[source] io::Error),
}

/// Its sources and what was built of them, kept in the target directory by commit.
pub struct Previous {
    pub source: PathBuf,
    target: PathBuf,
}

impl Previous {
    pub fn export(workspace: &Workspace) -> Result<Self, PreviousError> {
        let folder = workspace.target.join("previous").join(COMMIT);
        if !folder.exists() {
            export(workspace, &folder).map_err(PreviousError::Export)?;
        }
        copy_build_facts(&workspace.root, &folder.join("source")).map_err(PreviousError::Export)?;
        Ok(Self { source: folder.join("source"), target: folder.join("target") })
    }

    /// These options, with its sources and programs in place of today's.
    pub fn options(&self, options: ImageOptions) -> ImageOptions {
        ImageOptions {
            workspace: self.source.clone(),
            target: self.target.clone(),
            version: VERSION.into(),
            ..options
        }
    }

    /// Compiles its programs as today's test programs are compiled, and with the same compiled dependencies.
    pub fn compile(&self, workspace: &Workspace) -> Result<(), PreviousError> {
        let done = self.target.join("compiled");
        if done.exists() {
            return Ok(());
        }
        let mut cargo = build::cargo(workspace, "build");
        // The test is there for the features that dev-dependencies turn on in the shared dependencies.
        cargo.current_dir(&self.source).args(["--locked", "--test", "layers"]);
        cargo.args(PROGRAMS.iter().flat_map(|name| ["--bin", name]));
        cargo.env("CARGO_BUILD_BUILD_DIR", &workspace.target).env("CARGO_TARGET_DIR", &self.target);
        // Cargo would take today's crates for these, as their names and versions are the same. It keeps those
        // apart that were compiled through a wrapper.
        cargo.env("RUSTC_WORKSPACE_WRAPPER", "/usr/bin/env").env("CARGO_INCREMENTAL", "0");
        cargo.env("CARGO_PROFILE_DEV_DEBUG", "false");
        run(&mut cargo).and_then(|()| fs::write(done, "")).map_err(PreviousError::Compile)
    }
}

/// That commit has them in its Rust code, and today's builder reads them from files.
fn copy_build_facts(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from.join("services"))? {
        let name = Path::new("services").join(entry?.file_name());
        if name.extension().is_some_and(|extension| extension == "toml") {
            fs::copy(from.join(&name), to.join(&name))?;
        }
    }
    Ok(())
}

/// The folder appears whole or not at all.
fn export(workspace: &Workspace, folder: &Path) -> io::Result<()> {
    let draft = folder.with_extension("new");
    if draft.exists() {
        fs::remove_dir_all(&draft)?;
    }
    let (source, archive) = (draft.join("source"), draft.join("source.tar"));
    fs::create_dir_all(&source)?;
    run(Command::new("git")
        .current_dir(&workspace.root)
        .args(["archive", COMMIT, "--output"])
        .arg(&archive))?;
    // With the commit's times, cargo would find what it compiled of another commit up to date.
    run(Command::new("tar").current_dir(&source).args(["--extract", "--touch", "--file"]).arg(&archive))?;
    fs::remove_file(archive)?;
    // Downloads are shared with today's images.
    fs::create_dir_all(draft.join("target/image/cache"))?;
    fs::create_dir_all(workspace.target.join("image/cache/kernel"))?;
    for shared in ["image/cache/kernel", "packages"] {
        std::os::unix::fs::symlink(workspace.target.join(shared), draft.join("target").join(shared))?;
    }
    fs::rename(draft, folder)
}

fn run(command: &mut Command) -> io::Result<()> {
    let status = command.status()?;
    let program = command.get_program().display();
    status.success().then_some(()).ok_or_else(|| io::Error::other(format!("{program} failed ({status})")))
}

//! Where the workspace and its target directory are, and which test targets it declares.
//! Asks cargo, never guesses a path.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde::Deserialize;

/// The commit of the previous release, as in `tests/compatibility`.
pub const PREVIOUS_COMMIT: &str = "2cf464ec";

/// What `cargo metadata` says, as far as we need it.
#[derive(Deserialize)]
pub struct Workspace {
    #[serde(rename = "workspace_root")]
    pub root: PathBuf,
    #[serde(rename = "target_directory")]
    pub target: PathBuf,
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    manifest_path: PathBuf,
    targets: Vec<Target>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
    kind: Vec<String>,
    src_path: PathBuf,
    /// `test = false` in the manifest: plain `cargo test` leaves it alone.
    test: bool,
}

/// A test target that needs more than `cargo test`: root, or virtual machines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TestTarget {
    pub package: String,
    pub name: String,
    /// Folder of the package's manifest, where cargo would run the test.
    pub folder: PathBuf,
    /// Its first source file; modules lie in the folder of the same name.
    pub source: PathBuf,
}

/// A test program that plain `cargo test` runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnitProgram {
    pub(crate) package: String,
    pub(crate) name: String,
    /// Cargo's word: `lib`, `bin` or `test`.
    pub(crate) kind: String,
    /// Its first source file.
    pub source: PathBuf,
}

#[derive(Debug, thiserror::Error)]
pub enum WorkspaceError {
    #[error("cannot run cargo metadata")]
    Run(#[source] std::io::Error),
    #[error("cargo metadata failed: {0}")]
    Failed(String),
    #[error("cannot read the output of cargo metadata")]
    Parse(#[source] serde_json::Error),
}

impl Workspace {
    /// The one that we were called in: clones share what they compiled, so what was known then may be another one.
    pub fn find() -> Result<Self, WorkspaceError> {
        let output = cargo()
            .args(["metadata", "--format-version", "1", "--no-deps"])
            .output()
            .map_err(WorkspaceError::Run)?;
        if !output.status.success() {
            return Err(WorkspaceError::Failed(String::from_utf8_lossy(&output.stderr).trim().to_owned()));
        }
        serde_json::from_slice(&output.stdout).map_err(WorkspaceError::Parse)
    }

    /// Writes the files of a commit into `folder`, which it creates.
    pub fn export(&self, commit: &str, folder: &Path) -> std::io::Result<()> {
        std::fs::create_dir_all(folder)?;
        let archive = folder.with_extension("tar");
        let [mut git, mut tar] = ["git", "tar"].map(Command::new);
        git.current_dir(&self.root).args(["archive", commit, "--output"]).arg(&archive);
        tar.current_dir(folder).args(["--extract", "--file"]).arg(&archive);
        for mut command in [git, tar] {
            crate::tool::run(&mut command).map_err(std::io::Error::other)?;
        }
        std::fs::remove_file(archive)
    }

    /// Every test target that plain `cargo test` does not run, in the order of the manifests.
    pub fn separate_tests(&self) -> Vec<TestTarget> {
        self.tests(false)
    }

    pub fn unit_programs(&self) -> Vec<UnitProgram> {
        let mut found = Vec::new();
        for package in &self.packages {
            found.extend(package.targets.iter().filter(|target| target.test).map(|target| UnitProgram {
                package: package.name.clone(),
                name: target.name.clone(),
                kind: target.kind.concat(),
                source: target.src_path.clone(),
            }));
        }
        found
    }

    /// The names of the packages that have a library.
    pub(crate) fn libraries(&self) -> impl Iterator<Item = &str> {
        let has_library = |package: &&Package| package.targets.iter().any(|target| target.kind == ["lib"]);
        self.packages.iter().filter(has_library).map(|package| package.name.as_str())
    }

    /// Test targets that plain `cargo test` runs, or the others.
    pub fn tests(&self, by_plain_cargo: bool) -> Vec<TestTarget> {
        let mut found = Vec::new();
        for package in &self.packages {
            let is_wanted = |target: &&Target| {
                target.test == by_plain_cargo && target.kind.iter().any(|kind| kind == "test")
            };
            let folder = package.manifest_path.parent().unwrap_or(Path::new("."));
            found.extend(package.targets.iter().filter(is_wanted).map(|target| TestTarget {
                package: package.name.clone(),
                name: target.name.clone(),
                folder: folder.to_owned(),
                source: target.src_path.clone(),
            }));
        }
        found
    }
}

/// The cargo that runs us, so that one toolchain builds everything. It does not hear what that one told us of our own package:
/// build scripts that look at it, and all that stands on them, would be built anew each time.
pub fn cargo() -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_workspace_is_found_with_its_separate_tests() {
        let workspace = Workspace::find().unwrap();
        assert!(workspace.root.join("xtask").is_dir(), "{}", workspace.root.display());
        let tests = workspace.separate_tests();
        assert!(tests.iter().any(|test| test.package == "qemu-tests"), "{tests:?}");
        let others = workspace.tests(true);
        for test in &tests {
            // Cargo selects tests by name, and would build both with all that they need.
            assert!(others.iter().all(|other| other.name != test.name), "two tests are called {}", test.name);
        }
        for test in tests {
            assert!(
                test.name == "scenarios" || test.name.starts_with("host_"),
                "{}/{}: a test target with test = false is host_* or the scenarios, or nothing runs it",
                test.package,
                test.name
            );
        }
    }
}

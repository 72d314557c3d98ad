//! Packages of Debian's backports, without a change to the machine's own sources: apt works in a folder of
//! ours, with the mirror that the machine uses anyway. Debian's keyring decides what is genuine.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::tool::{ToolError, run, tool};

const SUITE: &str = "bookworm-backports";
const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";

#[derive(Debug, thiserror::Error)]
pub enum BackportsError {
    #[error("cannot write {}", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("cannot find a Debian mirror: run `apt-get update`")]
    NoMirror,
    #[error(transparent)]
    Apt(#[from] ToolError),
}

/// The suite's current list of packages.
pub struct Backports {
    folder: PathBuf,
}

impl Backports {
    /// Fetches the list into `folder`.
    pub fn update(folder: &Path) -> Result<Backports, BackportsError> {
        let failed = |path: &Path| {
            let path = path.to_owned();
            move |source| BackportsError::Write { path, source }
        };
        for name in ["state/lists/partial", "cache/archives/partial"] {
            let path = folder.join(name);
            fs::create_dir_all(&path).map_err(failed(&path))?;
        }
        let sources = folder.join("sources.list");
        let line = format!("deb [signed-by={KEYRING}] {} {SUITE} main\n", mirror()?);
        fs::write(&sources, line).map_err(failed(&sources))?;
        let backports = Backports { folder: folder.to_owned() };
        run(backports.apt("apt-get").args(["--quiet", "update"]))?;
        Ok(backports)
    }

    /// `apt-get` or `apt-cache`, which sees nothing but this suite.
    pub fn apt(&self, program: &str) -> Command {
        let mut command = tool(program);
        for (option, path) in [
            ("Dir::Etc::sourcelist", self.folder.join("sources.list")),
            ("Dir::Etc::sourceparts", "/dev/null".into()),
            ("Dir::State", self.folder.join("state")),
            ("Dir::State::status", "/dev/null".into()),
            ("Dir::Cache", self.folder.join("cache")),
        ] {
            command.arg("-o").arg(format!("{option}={}", path.display()));
        }
        command.args(["-o", "Acquire::Languages=none"]);
        command
    }
}

/// Where this machine gets Debian itself from.
pub fn mirror() -> Result<String, BackportsError> {
    let text = run(tool("apt-get").args(["indextargets", "--format", "$(RELEASE) $(REPO_URI)"]).args([
        "Created-By: Packages",
        "Origin: Debian",
        "Component: main",
    ]))?;
    // Updates and security fixes have a hyphen in their names, and the latter a mirror of their own.
    let release = text.lines().filter_map(|line| line.split_once(' ')).find(|(name, _)| !name.contains('-'));
    release.map(|(_, mirror)| mirror.to_owned()).ok_or(BackportsError::NoMirror)
}

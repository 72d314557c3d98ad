//! The cargo that compiles an image's programs, and the folders that it works in.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde::Deserialize;

use crate::tool::{ToolError, run};

/// Where an image's sources are, and where what is built goes.
#[derive(Deserialize)]
pub struct Folders {
    #[serde(rename = "workspace_root")]
    pub root: PathBuf,
    #[serde(rename = "target_directory")]
    pub target: PathBuf,
}

#[derive(Debug, thiserror::Error)]
pub enum FoldersError {
    #[error("cannot find the workspace")]
    Run(#[from] ToolError),
    #[error("cannot read the output of cargo metadata")]
    Parse(#[from] serde_json::Error),
}

impl Folders {
    /// Those of the workspace around the current folder.
    pub fn find() -> Result<Self, FoldersError> {
        Self::around(Path::new("."))
    }

    pub(crate) fn around(folder: &Path) -> Result<Self, FoldersError> {
        let arguments = ["metadata", "--format-version", "1", "--no-deps"];
        Ok(serde_json::from_str(&run(cargo().current_dir(folder).args(arguments))?)?)
    }
}

/// The cargo that started us, without the variables that describe our own package: build scripts that read them would run
/// again, and all that depends on those would be compiled again.
pub(crate) fn cargo() -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}

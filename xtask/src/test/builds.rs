//! What must be built for a row once the tests are compiled, and how long that takes on two cores. A run with a time
//! limit sets this time aside before it chooses its rows.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use xtask::workspace::{PREVIOUS_COMMIT, Workspace};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Build {
    /// Today's programs, optimised.
    Release,
    /// The archive's kernel.
    Kernel,
    /// The programs and services of the previous release.
    Previous,
    /// Each run assembles the images of its rows again.
    Image(String),
}

impl Build {
    pub fn duration(&self) -> Duration {
        Duration::from_secs(match self {
            Self::Release => 20 * 60,
            Self::Kernel => 11 * 60,
            Self::Previous => 6 * 60,
            Self::Image(_) => 15,
        })
    }

    /// Whether it exports an earlier commit.
    pub fn needs_history(&self) -> bool {
        *self == Self::Previous
    }
}

/// The builds that this machine has, and that hold for any working tree.
pub fn cached(workspace: &Workspace) -> BTreeSet<Build> {
    let has = |path: &str| workspace.target.join(path).exists();
    let builds = [
        (Build::Previous, has(&format!("previous/{PREVIOUS_COMMIT}/target/compiled"))),
        (Build::Kernel, xtask::kernel::was_built(workspace)),
    ];
    builds.into_iter().filter_map(|(build, is_cached)| is_cached.then_some(build)).collect()
}

/// False in a shallow clone, and outside git.
pub fn has_history(workspace: &Workspace) -> bool {
    let mut git = Command::new("git");
    git.current_dir(&workspace.root).args(["cat-file", "-e", PREVIOUS_COMMIT]);
    git.output().is_ok_and(|output| output.status.success())
}

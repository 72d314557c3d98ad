//! `cargo xtask chaos`: the scenario `chaos` on the process backend, with a seed and a duration of the caller's choice and its
//! output shown live. The faults and the checks are the scenario's.

use std::ffi::OsStr;

use xtask::build::{self, BuildError};
use xtask::images::{self, ImagesError, Priority, Wanted};
use xtask::setup::{self, Need, SetupError};
use xtask::workspace::{Workspace, WorkspaceError};

use crate::test::Tier;
use crate::test::scenarios::{self, ScenarioError};

const SCENARIO: &str = "chaos";

#[derive(clap::Args)]
pub struct Arguments {
    /// Decides the schedule of faults.
    #[arg(long, value_name = "N")]
    seed: u64,
    /// How long faults are injected.
    #[arg(long, value_name = "M", value_parser = clap::value_parser!(u32).range(1..))]
    minutes: u32,
    /// Size of the cluster.
    #[arg(long, value_name = "N", default_value_t = 6, value_parser = clap::value_parser!(u8).range(6..=50))]
    nodes: u8,
}

#[derive(Debug, thiserror::Error)]
pub enum ChaosError {
    #[error("cannot set up this machine")]
    Setup(#[from] SetupError),
    #[error("cannot find the workspace")]
    Workspace(#[from] WorkspaceError),
    #[error(transparent)]
    Build(#[from] BuildError),
    #[error(transparent)]
    Images(#[from] ImagesError),
    #[error(transparent)]
    Scenario(#[from] ScenarioError),
    #[error("cannot start the scenario")]
    Start(#[source] std::io::Error),
}

pub fn run(arguments: &Arguments) -> Result<bool, ChaosError> {
    setup::ensure_needs(&[Need::Image, Need::Machines, Need::Network, Need::Scenarios])?;
    let workspace = Workspace::find()?;
    let target = scenarios::target(&workspace)?;
    let images = scenarios::images(&target, Tier::Process, SCENARIO)?;
    let wanted = Wanted { images, processes: true, ..Wanted::default() };
    let compile = || build::separate_tests(&workspace, std::slice::from_ref(&target));
    let (built, executables) = images::build_beside(&workspace, &wanted, Priority::Normal, compile)?;
    let executable = executables?.pop().ok_or(ScenarioError::NoTarget)?;
    built?;
    let [seed, minutes, nodes] =
        [arguments.seed, arguments.minutes.into(), arguments.nodes.into()].map(|number| number.to_string());
    let variables =
        [("ORAMA_CHAOS_SEED", &seed), ("ORAMA_CHAOS_MINUTES", &minutes), ("ORAMA_CHAOS_NODES", &nodes)]
            .map(|(name, value)| (name, OsStr::new(value)));
    let mut command = scenarios::command(&workspace, &executable, Tier::Process, SCENARIO, &variables)?;
    Ok(command.arg("--nocapture").status().map_err(ChaosError::Start)?.success())
}

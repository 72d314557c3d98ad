//! `cargo xtask bench scale`: what a growing cluster costs. The measurement is a test, with real agents and guardians as processes.

use super::BenchError;
use crate::setup::{self, For};
use crate::workspace::{Workspace, cargo};

pub fn run(workspace: &Workspace, nodes: u8) -> Result<(), BenchError> {
    setup::ensure(For::Test)?;
    for step in [
        // Both with the test, so that both want the same features.
        "build --release -porama-dev -porama -pvault-guardian --test host_fleet --bins",
        "test --release -porama-dev -porama -pvault-guardian --test host_fleet -- --nocapture scale::",
    ] {
        let mut command = cargo();
        command.current_dir(&workspace.root).env("ORAMA_NODES", format!("25 {nodes}")).args(step.split(' '));
        if !command.status().is_ok_and(|status| status.success()) {
            return Err(BenchError::Fleet);
        }
    }
    Ok(())
}

//! `cargo xtask bench scale`: what a growing cluster costs. The measurements are two tests: one simulates the production
//! state machines at 250 nodes, the other runs real agents and guardians as processes.

use super::BenchError;
use crate::setup::{self, For};
use crate::workspace::{Workspace, cargo};

pub fn run(workspace: &Workspace, nodes: u8) -> Result<(), BenchError> {
    setup::ensure(For::Test)?;
    for step in [
        "test --release -porama-keyshare --test keyshare -- --nocapture scale::a_join",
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

//! `cargo xtask bench fleet`: builds what `orama dev up` needs, and runs dev/benches/fleet.rs.

use super::BenchError;
use crate::setup::{self, For};
use crate::workspace::{Workspace, cargo};

pub fn run(workspace: &Workspace) -> Result<(), BenchError> {
    setup::ensure(For::Bench)?;
    // Both with the benchmark, so that both want the same features.
    for step in [&["build", "--release", "--bins"][..], &["bench"]] {
        let mut command = cargo();
        command.current_dir(&workspace.root).args(step).args([
            "--bench=fleet",
            "-porama-dev",
            "-porama",
            "-pvault-guardian",
        ]);
        if !command.status().is_ok_and(|status| status.success()) {
            return Err(BenchError::Fleet);
        }
    }
    Ok(())
}

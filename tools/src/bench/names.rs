//! `cargo xtask bench names`: a connection for a public name through the gateway, against HAProxy in TCP mode in the same
//! run. The measurement is a test of the gateway, on loopback.

use super::cluster::{ClusterError, Measured};
use super::samples::{aim, busy, line, median};
use crate::setup::{self, For};
use crate::workspace::{Workspace, cargo};

const TEST: &str = "services::speed::against_haproxy";
const RUNS: usize = 5;
const SPEED_AIM: f64 = 0.8;
const GROWTH_AIM_KIB: f64 = 4096.0;

/// Whether every aim was met.
pub fn run(workspace: &Workspace) -> Result<bool, ClusterError> {
    setup::ensure(For::Bench)?;
    busy();
    let runs = (0..RUNS).map(|_| measure(workspace)).collect::<Result<Vec<_>, _>>()?;
    let numbers = |name| runs.iter().map(|run| run.number(name)).collect::<Result<Vec<_>, _>>();
    let (ours, theirs, growth) = (numbers("gateway")?, numbers("haproxy")?, numbers("growth")?);
    let ratios = Vec::from_iter(ours.iter().zip(&theirs).map(|(ours, theirs)| ours / theirs));
    println!("{:<58} {:>8} {:>8} {:>8}", "", "least", "median", "most");
    println!("{}", line("one download through the gateway, MiB/s", &ours));
    println!("{}", line("  through HAProxy, MiB/s", &theirs));
    println!("{}", line("  growth of the gateway's peak memory, KiB", &growth));
    let mut missed = Vec::new();
    aim(&mut missed, format!("at least {SPEED_AIM} of HAProxy's speed"), median(&ratios) >= SPEED_AIM);
    aim(&mut missed, "constant memory".into(), growth.iter().all(|kib| *kib <= GROWTH_AIM_KIB));
    Ok(missed.is_empty())
}

fn measure(workspace: &Workspace) -> Result<Measured, ClusterError> {
    let mut test = cargo();
    test.current_dir(&workspace.root).env("ORAMA_TEST_PACKAGES", setup::unpacked_folder(workspace));
    test.args(["test", "--quiet", "--release", "--test", "gateway", "--"]);
    test.args(["--exact", "--nocapture", "--ignored", TEST]);
    Measured::of(&mut test, TEST)
}

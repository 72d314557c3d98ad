//! `cargo xtask bench names`: a connection for a public name through the gateway, against HAProxy in TCP mode in the same
//! run. The measurement is a test of the gateway, and needs root.

use super::cluster::{ClusterError, Measurement, with_release_programs};
use super::samples::{aim, busy, line, median};
use crate::setup::{self, For};
use crate::workspace::Workspace;

const TEST: Measurement = Measurement { program: "gateway", test: "services::speed::against_haproxy" };
const RUNS: usize = 5;
const SPEED_AIM: f64 = 0.9;
/// Each measure, with the labels of the test's two figures for it.
const SPEEDS: [(&str, &str, &str); 4] = [
    ("a download on loopback, MiB/s", "near-gateway", "near-haproxy"),
    ("a download at 50 ms, MiB/s", "down-gateway", "down-haproxy"),
    ("an upload at 50 ms, MiB/s", "up-gateway", "up-haproxy"),
    ("new connections a second, one after another", "new-gateway", "new-haproxy"),
];

/// Whether every aim was met.
pub fn run(workspace: &Workspace) -> Result<bool, ClusterError> {
    setup::ensure(For::Bench)?;
    let folders = with_release_programs(workspace)?;
    let settings = folders.each_ref().map(|(name, folder)| (*name, folder.as_str()));
    busy();
    let runs = (0..RUNS).map(|_| TEST.run(workspace, &settings)).collect::<Result<Vec<_>, _>>()?;
    let numbers = |name| runs.iter().map(|run| run.number(name)).collect::<Result<Vec<_>, _>>();
    let mut missed = Vec::new();
    println!("{:<58} {:>8} {:>8} {:>8}", "beside 5,000 idle connections", "least", "median", "most");
    for (what, ours, theirs) in SPEEDS {
        let (ours, theirs) = (numbers(ours)?, numbers(theirs)?);
        let ratios = Vec::from_iter(ours.iter().zip(&theirs).map(|(ours, theirs)| ours / theirs));
        println!("{}\n{}", line(what, &ours), line("  against HAProxy", &ratios));
        aim(&mut missed, format!("at least {SPEED_AIM} of HAProxy's"), median(&ratios) >= SPEED_AIM);
    }
    println!("{}", line("an idle connection outside the kernel, KiB", &numbers("idle-gateway")?));
    println!("{}", line("  in HAProxy", &numbers("idle-haproxy")?));
    Ok(missed.is_empty())
}

//! `cargo xtask bench postgres`: a backup of the example `postgres` under pgbench against `pg_dumpall | age | rclone rcat`,
//! the memory that it takes, and the stop during a move. The measurement is a scenario whose nodes are processes.

use qemu_tests::artifacts::Image;
use xtask::images;

use super::cluster::Measurement;
use super::examples::Error;
use super::samples::{aim, busy, line, median};
use crate::setup::{self, For};
use crate::workspace::Workspace;

const TEST: Measurement = Measurement {
    program: "scenarios",
    test: "online_backup::postgresql_is_backed_up_without_a_stop_and_a_failed_restore_changes_nothing",
};
const TIME_AIM: f64 = 1.25;
const STOP_AIM_SECONDS: f64 = 10.0;
/// How much more memory still counts as the same. The gateway's upload holds three pieces of 8 MiB at any size.
const MEMORY_TOLERANCE_MIB: f64 = 8.0;

#[derive(clap::Args)]
pub struct Arguments {
    /// Sizes of the database. Times are judged at the last one, and its memory against that of the first.
    #[arg(long, value_name = "N", num_args = 1.., default_values_t = [100, 1000])]
    megabytes: Vec<u32>,
    /// How often each is measured.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=50))]
    runs: u32,
}

/// Builds the published image with optimised programs, and returns the variables with which a scenario boots it.
pub(super) fn process_nodes(workspace: &Workspace) -> Result<Vec<(&'static str, String)>, Error> {
    setup::ensure(For::Test)?;
    images::optimised_programs(workspace)?;
    crate::images::for_process_bench(workspace, Image::Published)?;
    let folders = [
        (images::VARIABLE, images::folder(workspace)),
        ("ORAMA_TEST_PACKAGES", setup::unpacked_folder(workspace)),
        ("ORAMA_TEST_DEBIAN_12", setup::debian_12_folder(workspace)),
    ];
    let folders = folders.map(|(name, folder)| (name, folder.display().to_string()));
    Ok(folders.into_iter().chain([("ORAMA_TEST_BACKEND", "process".into())]).collect())
}

/// Returns whether every aim was met.
pub fn run(workspace: &Workspace, arguments: &Arguments) -> Result<bool, Error> {
    let variables = process_nodes(workspace)?;
    busy();
    println!("{:<58} {:>8} {:>8} {:>8}", "", "least", "median", "most");
    let (mut ratios, mut stops, mut peaks) = (Vec::new(), Vec::new(), Vec::new());
    for megabytes in arguments.megabytes.iter().map(u32::to_string) {
        let mut settings = vec![("ORAMA_MEGABYTES", megabytes.as_str())];
        settings.extend(variables.iter().map(|(name, value)| (*name, value.as_str())));
        let runs =
            (0..arguments.runs).map(|_| TEST.run(workspace, &settings)).collect::<Result<Vec<_>, _>>()?;
        let numbers = |name| runs.iter().map(|run| run.number(name)).collect::<Result<Vec<_>, _>>();
        let (ours, theirs) = (numbers("backup-seconds")?, numbers("pipeline-seconds")?);
        let (agent, gateway) = (numbers("agent-peak")?, numbers("gateway-peak")?);
        ratios = ours.iter().zip(&theirs).map(|(ours, theirs)| ours / theirs).collect();
        stops = numbers("move-stop-seconds")?;
        peaks.push(median(&agent) + median(&gateway));
        println!("{}", line(&format!("{megabytes} MB: orama backup create under pgbench, seconds"), &ours));
        println!("{}", line("  pg_dumpall | age | rclone rcat, seconds", &theirs));
        println!("{}", line("  our time against theirs", &ratios));
        println!("{}", line("  agent at its peak, MiB", &agent));
        println!("{}", line("  gateway at its peak, MiB", &gateway));
        println!("{}", line("  stop during orama service move, seconds", &stops));
    }
    let mut missed = Vec::new();
    aim(&mut missed, format!("at most {TIME_AIM} times the pipeline's time"), median(&ratios) <= TIME_AIM);
    aim(&mut missed, format!("a stop of at most {STOP_AIM_SECONDS} s"), median(&stops) <= STOP_AIM_SECONDS);
    let is_flat = peaks.iter().all(|peak| *peak <= peaks[0] + MEMORY_TOLERANCE_MIB);
    aim(&mut missed, format!("the same memory at each size, within {MEMORY_TOLERANCE_MIB} MiB"), is_flat);
    Ok(missed.is_empty())
}

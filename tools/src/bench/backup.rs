//! `cargo xtask bench backup`: a backup of rqlite into an S3 server on loopback, against `curl | age | rclone rcat` in
//! the same run, and the peak memory of the whole gateway. The measurement is a test beside the real programs.

use super::cluster::{ClusterError, Measurement, with_release_programs};
use super::samples::{aim, busy, line, median};
use crate::setup::{self, For};
use crate::workspace::Workspace;

const TEST: Measurement = Measurement { program: "host_backup", test: "speed::a_backup_is_streamed" };
const SPEED_AIM: f64 = 0.8;
const MEMORY_AIM_MIB: f64 = 64.0;

#[derive(clap::Args)]
pub struct Arguments {
    /// Sizes of the database. The speed is judged at the last one.
    #[arg(long, value_name = "N", num_args = 1.., default_values_t = [100, 1000])]
    megabytes: Vec<u32>,
    /// How often each is measured.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=50))]
    runs: u32,
}

/// Whether every aim was met.
pub fn run(workspace: &Workspace, arguments: &Arguments) -> Result<bool, ClusterError> {
    setup::ensure(For::Test)?;
    let folders = with_release_programs(workspace)?;
    let [programs, packages] = folders.each_ref().map(|(name, folder)| (*name, folder.as_str()));
    busy();
    println!("{:<58} {:>8} {:>8} {:>8}", "", "least", "median", "most");
    let (mut missed, mut ratios) = (Vec::new(), Vec::new());
    for megabytes in &arguments.megabytes {
        let settings = [programs, packages, ("ORAMA_MEGABYTES", &megabytes.to_string())];
        let runs =
            (0..arguments.runs).map(|_| TEST.run(workspace, &settings)).collect::<Result<Vec<_>, _>>()?;
        let numbers = |name| runs.iter().map(|run| run.number(name)).collect::<Result<Vec<_>, _>>();
        let (ours, theirs, peaks) = (numbers("gateway")?, numbers("pipeline")?, numbers("peak")?);
        ratios = ours.iter().zip(&theirs).map(|(ours, theirs)| theirs / ours).collect();
        println!("{}", line(&format!("{megabytes} MB: orama backup create, seconds"), &ours));
        println!("{}", line("  curl | age | rclone rcat, seconds", &theirs));
        println!("{}", line("  our speed against theirs", &ratios));
        println!("{}", line("  gateway before the backup, MiB", &numbers("idle")?));
        println!("{}", line("  gateway at its peak, MiB", &peaks));
        let within = peaks.iter().all(|peak| *peak <= MEMORY_AIM_MIB);
        aim(&mut missed, format!("at most {MEMORY_AIM_MIB} MiB at {megabytes} MB"), within);
    }
    aim(&mut missed, format!("at least {SPEED_AIM} of the pipeline's speed"), median(&ratios) >= SPEED_AIM);
    Ok(missed.is_empty())
}

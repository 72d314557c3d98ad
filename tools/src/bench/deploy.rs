//! `cargo xtask bench deploy`: a first version and a change of one line against `podman load` and a restart. The
//! measurement is a scenario whose nodes are processes.

use super::cluster::Measurement;
use super::examples::Error;
use super::postgres::process_nodes;
use super::samples::{aim, busy};
use crate::workspace::Workspace;

const TEST: Measurement = Measurement {
    program: "scenarios",
    test: "deploy::deployed_images_keep_their_versions_and_data_through_every_operation",
};
const TIME_AIM: f64 = 2.0;
const CHANGE_AIM_BYTES: f64 = 2e6;
const THREE_NODES_AIM_SECONDS: f64 = 30.0;
/// How much longer each megabyte of the last size may take than one of the first.
const GROWTH_AIM: f64 = 1.2;
const RISE_AIM_MIB: f64 = 64.0;

#[derive(clap::Args)]
pub struct Arguments {
    /// Sizes of the image. Times are judged at the first one, and growth and memory at the last.
    #[arg(long, value_name = "N", num_args = 1.., default_values_t = [200, 2000])]
    megabytes: Vec<u32>,
}

/// Returns whether every aim was met.
pub fn run(workspace: &Workspace, arguments: &Arguments) -> Result<bool, Error> {
    let (variables, mut missed, mut smallest) = (process_nodes(workspace)?, Vec::new(), None);
    busy();
    for megabytes in &arguments.megabytes {
        let size = megabytes.to_string();
        let settings = variables.iter().map(|(name, value)| (*name, value.as_str()));
        let run = TEST.run(workspace, &Vec::from_iter(settings.chain([("ORAMA_MEGABYTES", &*size)])))?;
        let (first, theirs) = (run.number("first-seconds")?, run.number("podman-first-seconds")?);
        let (change, their_change) = (run.number("change-seconds")?, run.number("podman-change-seconds")?);
        let (bytes, three, rise) =
            (run.number("change-bytes")?, run.number("three-nodes-seconds")?, run.number("rise-mib")?);
        println!(
            "{megabytes} MB: the first version answers after {first:.1} s, {:.2} of Podman's time",
            first / theirs
        );
        println!(
            "  a change after {change:.1} s, {:.2} of Podman's time; it sends {bytes} bytes",
            change / their_change
        );
        println!(
            "  a change is complete on three nodes after {three:.1} s; memory rises by at most {rise} MiB"
        );
        let pace = first / f64::from(*megabytes);
        if let Some(smallest) = smallest {
            aim(
                &mut missed,
                format!("at most {GROWTH_AIM} times as long for each megabyte"),
                pace <= GROWTH_AIM * smallest,
            );
            aim(&mut missed, format!("at most {RISE_AIM_MIB} MiB more memory"), rise <= RISE_AIM_MIB);
            continue;
        }
        smallest = Some(pace);
        aim(
            &mut missed,
            format!("a first version in {TIME_AIM} times Podman's time"),
            first <= TIME_AIM * theirs,
        );
        aim(
            &mut missed,
            format!("a change in {TIME_AIM} times Podman's time"),
            change <= TIME_AIM * their_change,
        );
        aim(&mut missed, format!("a change of under {CHANGE_AIM_BYTES} bytes"), bytes < CHANGE_AIM_BYTES);
        aim(
            &mut missed,
            format!("three nodes within {THREE_NODES_AIM_SECONDS} s"),
            three <= THREE_NODES_AIM_SECONDS,
        );
    }
    Ok(missed.is_empty())
}

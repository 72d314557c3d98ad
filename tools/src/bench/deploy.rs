//! `cargo xtask bench deploy`: a first version and a change of one line against `podman load` and a restart. The
//! measurement is a scenario whose nodes are processes.

use std::collections::BTreeMap;

use super::cluster::{Measured, Measurement};
use super::examples::Error;
use super::postgres::process_nodes;
use super::samples::{aim, busy};
use crate::workspace::Workspace;

const TEST: Measurement = Measurement {
    program: "scenarios",
    test: "deploy::deployed_images_keep_their_versions_and_data_through_every_operation",
};
/// Both are multiples of Podman's time.
const FIRST_AIM: f64 = 2.0;
const CHANGE_AIM: f64 = 0.5;
const CHANGE_AIM_BYTES: f64 = 2e6;
const THREE_NODES_AIM_SECONDS: f64 = 30.0;
/// How much longer each megabyte of a later size may take than one of the first, with as many files.
const GROWTH_AIM: f64 = 1.2;
const RISE_AIM_MIB: f64 = 64.0;

#[derive(clap::Args)]
pub struct Arguments {
    /// Sizes of the image. Growth and memory are judged at those after the first.
    #[arg(long, value_name = "N", num_args = 1.., default_values_t = [200, 2000])]
    megabytes: Vec<u32>,
    /// Numbers of files. Each is measured at each size.
    #[arg(long, value_name = "N", num_args = 1.., default_values_t = [5_000, 50_000])]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    files: Vec<u32>,
    /// Also measure a change on three nodes, in the first case.
    #[arg(long)]
    three_nodes: bool,
}

/// Returns whether every aim was met.
pub fn run(workspace: &Workspace, arguments: &Arguments) -> Result<bool, Error> {
    let (variables, mut missed) = (process_nodes(workspace)?, Vec::new());
    // The seconds for each megabyte at the first size, by the number of files.
    let mut paces = BTreeMap::new();
    busy();
    for megabytes in &arguments.megabytes {
        for files in &arguments.files {
            let is_first_case = paces.is_empty();
            let has_three_nodes = is_first_case && arguments.three_nodes;
            let (size, count) = (megabytes.to_string(), files.to_string());
            let mut settings = Vec::from_iter(variables.iter().map(|(name, value)| (*name, value.as_str())));
            settings.extend([("ORAMA_MEGABYTES", &*size), ("ORAMA_FILES", &*count)]);
            settings.extend(has_three_nodes.then_some(("ORAMA_THREE_NODES", "1")));
            let run = TEST.run(workspace, &settings)?;
            println!("{megabytes} MB in {files} files:");
            compare(&run, is_first_case, &mut missed)?;
            if has_three_nodes {
                let three = run.number("three-nodes-seconds")?;
                println!("  a change is complete on three nodes after {three:.1} s");
                let words = format!("three nodes within {THREE_NODES_AIM_SECONDS} s");
                aim(&mut missed, words, three <= THREE_NODES_AIM_SECONDS);
            }
            let pace = run.number("first-seconds")? / f64::from(*megabytes);
            if let Some(smallest) = paces.get(files) {
                let words = format!("at most {GROWTH_AIM} times as long for each megabyte");
                aim(&mut missed, words, pace <= GROWTH_AIM * smallest);
                let words = format!("at most {RISE_AIM_MIB} MiB more memory");
                aim(&mut missed, words, run.number("rise-mib")? <= RISE_AIM_MIB);
            } else {
                paces.insert(files, pace);
            }
        }
    }
    Ok(missed.is_empty())
}

/// Prints the figures of one case. A change's time is judged in each case, and the other figures only in the first.
fn compare(run: &Measured, is_first_case: bool, missed: &mut Vec<String>) -> Result<(), Error> {
    let (first, their_first) = (run.number("first-seconds")?, run.number("podman-first-seconds")?);
    let (change, their_change) = (run.number("change-seconds")?, run.number("podman-change-seconds")?);
    let bytes = run.number("change-bytes")?;
    println!(
        "  the first version answers after {first:.1} s, {:.2} of Podman's {their_first:.1} s",
        first / their_first
    );
    println!(
        "  a change after {change:.2} s, {:.2} of Podman's {their_change:.2} s (medians of five)",
        change / their_change
    );
    println!("  a change sends {bytes} bytes; memory rises by at most {} MiB", run.number("rise-mib")?);
    aim(missed, format!("a change in {CHANGE_AIM} times Podman's time"), change <= CHANGE_AIM * their_change);
    if is_first_case {
        let words = format!("a first version in {FIRST_AIM} times Podman's time");
        aim(missed, words, first <= FIRST_AIM * their_first);
        aim(missed, format!("a change of under {CHANGE_AIM_BYTES} bytes"), bytes < CHANGE_AIM_BYTES);
    }
    Ok(())
}

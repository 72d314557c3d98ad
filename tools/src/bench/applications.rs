//! `cargo xtask bench applications`: a deployment and `orama ps` beside many applications, against the same beside none. The
//! measurement is a scenario whose node is a process.

use super::cluster::Measurement;
use super::examples::Error;
use super::postgres::process_nodes;
use super::samples::{aim, busy};
use crate::workspace::Workspace;

const TEST: Measurement = Measurement {
    program: "scenarios",
    test: "many_apps::applications_deploy_at_once_without_disturbing_each_other",
};
const RATIO_AIM: f64 = 1.5;

#[derive(clap::Args)]
pub struct Arguments {
    /// How many applications the cluster has, each with 50 variables.
    #[arg(long, value_name = "N", default_value_t = 250)]
    applications: u32,
}

/// Returns whether every aim was met.
pub fn run(workspace: &Workspace, arguments: &Arguments) -> Result<bool, Error> {
    let variables = process_nodes(workspace)?;
    busy();
    let count = arguments.applications.to_string();
    let settings = variables.iter().map(|(name, value)| (*name, value.as_str()));
    let run = TEST.run(workspace, &Vec::from_iter(settings.chain([("ORAMA_APPLICATIONS", &*count)])))?;
    println!("{count} applications are deployed and healthy after {} s", run.number("fill-seconds")?);
    let mut missed = Vec::new();
    for command in ["deploy", "ps"] {
        let one = run.number(&format!("{command}-one-seconds"))?;
        let many = run.number(&format!("{command}-many-seconds"))?;
        println!("{command}: {one:.2} s with one, {many:.2} s with {count}; {:.2} times as long", many / one);
        aim(
            &mut missed,
            format!("{command} takes at most {RATIO_AIM} times as long"),
            many <= RATIO_AIM * one,
        );
    }
    Ok(missed.is_empty())
}

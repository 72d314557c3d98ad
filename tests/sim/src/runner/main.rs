//! `orama-sim`: runs one seed and shrinks its failure, or a campaign of many seeds.

#![forbid(unsafe_code)]

mod campaign;
mod child;
mod shrink;

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use orama_sim::cluster::Programs;
use orama_sim::coverage::Kind;
use orama_sim::run::{self, Summary};
use orama_sim::schedule::{Action, NODES_MAX, Schedule, Step};

/// Runs a whole cluster on virtual time, under faults and operations that a seed decides.
#[derive(Clone, Parser)]
#[command(bin_name = "cargo xtask sim", group = clap::ArgGroup::new("what").required(true))]
struct Arguments {
    /// Run this seed.
    #[arg(long, value_name = "N", group = "what")]
    seed: Option<u64>,
    /// Run a campaign of the seeds from A up to, but without, B.
    #[arg(long, value_name = "A..B", group = "what", value_parser = range)]
    seeds: Option<Range<u64>>,
    /// Grow a cluster to N nodes, update it and cut its power; fail if the cost of a join grows faster than N.
    #[arg(long, value_name = "N", group = "what", value_parser = clap::value_parser!(u8).range(7..=250))]
    scale: Option<u8>,
    /// Size of the cluster at the start [default: 1 + the seed modulo 8; with --play, 6].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=250))]
    nodes: Option<u8>,
    /// Schedule only these faults and operations, such as `reboot,update`. If it names no fault, all faults occur.
    #[arg(long, value_name = "A,B,C", conflicts_with = "scale", value_delimiter = ',')]
    only: Vec<Action>,
    /// Play these steps instead of a random schedule, such as `30:leave:1,31:power-cut-of-all-nodes:1`.
    #[arg(long, value_name = "SECOND:ACTION:SEED,...", conflicts_with_all = ["scale", "only"], value_delimiter = ',')]
    play: Vec<Step>,
    /// Run only these steps of the schedule; without a number, none.
    #[arg(long, value_name = "A,B,C", requires = "seed", value_delimiter = ',', num_args = 0..)]
    steps: Option<Vec<usize>>,
    /// Print the schedule, and each step and log line when it happens.
    #[arg(long, conflicts_with = "seeds")]
    verbose: bool,
    /// Do not look for a shorter schedule that fails in the same way.
    #[arg(long, requires = "seed")]
    no_shrink: bool,
    /// Print the result as a last line of JSON, and do not shrink.
    #[arg(long, requires = "seed")]
    json: bool,
    /// Runs at once [default: the number of processors].
    #[arg(long, value_name = "N", requires = "seeds")]
    jobs: Option<usize>,
    /// Start no further seed after this time.
    #[arg(long, value_name = "M", requires = "seeds")]
    minutes: Option<u64>,
    /// Keep the verbose output of each seed that fails in this folder.
    #[arg(long, value_name = "DIR", requires = "seeds")]
    logs: Option<PathBuf>,
    /// The folder with orama, orama-gateway, vault-guardian and orama-sim-guest [default: that of this program].
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
}

fn range(text: &str) -> Result<Range<u64>, &'static str> {
    let parsed = text.split_once("..").and_then(|(from, to)| Some(from.parse().ok()?..to.parse().ok()?));
    parsed.filter(|range| !range.is_empty()).ok_or("give a range such as 0..200")
}

impl Arguments {
    fn nodes(&self, seed: u64) -> usize {
        let default = if self.play.is_empty() { 1 + seed as usize % NODES_MAX } else { 6 };
        self.nodes.map_or(default, usize::from)
    }

    fn programs(&self) -> io::Result<PathBuf> {
        self.programs.clone().map_or_else(|| Ok(std::env::current_exe()?.with_file_name("")), Ok)
    }
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let outcome = match (arguments.seed, arguments.scale) {
        (Some(seed), _) => one(&arguments, seed),
        (None, Some(nodes)) => scale(&arguments, nodes),
        (None, None) => Ok(campaign::run(&arguments)),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: cannot run the simulation: {error}");
            ExitCode::from(2)
        }
    }
}

fn scale(arguments: &Arguments, nodes: u8) -> io::Result<bool> {
    const SEED: u64 = 1;
    let summary = run::scale(Programs::open(&arguments.programs()?)?, SEED, nodes.into(), arguments.verbose)?;
    if summary.failure.is_some() {
        print(SEED, &summary);
    }
    Ok(summary.failure.is_none())
}

fn one(arguments: &Arguments, seed: u64) -> io::Result<bool> {
    let mut schedule = match &arguments.play[..] {
        [] => Schedule::new(seed, &arguments.only),
        steps => Schedule::of(steps),
    };
    schedule.steps.retain(|step| arguments.steps.as_ref().is_none_or(|kept| kept.contains(&step.number)));
    let steps = Vec::from_iter(schedule.steps.iter().map(|step| step.number));
    if arguments.verbose {
        print!("{schedule}");
    }
    let programs = Programs::open(&arguments.programs()?)?;
    let summary = run::run(programs, seed, arguments.nodes(seed), schedule, arguments.verbose)?;
    if arguments.json {
        println!("{}", serde_json::to_string(&summary)?);
        return Ok(summary.failure.is_none());
    }
    print(seed, &summary);
    let Some(failure) = summary.failure else { return Ok(true) };
    if !arguments.no_shrink && !steps.is_empty() {
        let mut shortest = None;
        let steps = shrink::shrink(steps, |steps| {
            println!("trying {} steps", steps.len());
            let summary = child::run(arguments, seed, Some(steps)).ok();
            let same = summary.filter(|it| it.failure.as_ref().is_some_and(|it| it.check == failure.check));
            same.map(|summary| shortest = Some(summary)).is_some()
        });
        shortest.iter().for_each(|summary| print(seed, summary));
        println!("replay: {} {seed} --steps {}", child::replay(arguments), child::list(&steps));
    }
    Ok(false)
}

fn print(seed: u64, summary: &Summary) {
    let Summary { failure, story, counts, digest, virtual_seconds } = summary;
    let (faults, operations) = (counts.total(Kind::Fault), counts.total(Kind::Operation));
    println!("{story}\n");
    failure.iter().for_each(|failure| println!("{}\n", failure.logs));
    println!(
        "seed {seed}: {faults} faults and {operations} operations in {virtual_seconds} virtual seconds, digest {digest:016x}"
    );
    failure.iter().for_each(|failure| println!("seed {seed} FAILED: {}: {}", failure.check, failure.text));
}

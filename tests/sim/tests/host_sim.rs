//! Fixed seeds of the simulation. `cargo xtask test` builds the programs that it runs.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use orama_sim::cluster::Programs;
use orama_sim::faults::Fault;
use orama_sim::run::Summary;
use orama_sim::schedule::{Action, Schedule, Step};

/// The arguments of each run, and what it is there for. A seed keeps its schedule only while the tables of faults and
/// operations stay the same, and its timing only until a program changes; so each defect also has a test of its own.
const SEEDS: &[(&str, &str)] = &[("--seed 1", "A whole schedule passes.")];

fn run(arguments: &str) -> Summary {
    let mut command = Command::new(env!("CARGO_BIN_EXE_orama-sim"));
    let output = command.arg("--json").args(arguments.split(' ')).output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    serde_json::from_slice(&output.stdout)
        .unwrap_or_else(|_| panic!("{arguments}: {}\n{stderr}", output.status))
}

#[test]
fn fixed_seeds_pass() {
    for (arguments, purpose) in SEEDS {
        let Summary { failure, story, .. } = run(arguments);
        assert_eq!(failure, None, "{purpose}\n{story}\nreplay: cargo xtask sim {arguments}");
    }
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let short = |seed| run(&format!("--seed {seed} --nodes 3 --steps 0,1,2,3,4,5"));
    let (first, again, other) = (short(2), short(2), short(3));
    assert_eq!(first.failure, None, "{}", first.story);
    assert_eq!(first, again);
    assert_ne!(first.digest, other.digest);
}

#[test]
fn six_nodes_unlock_each_other_after_a_total_power_cut() {
    let programs = Programs::open(&Path::new(env!("CARGO_BIN_EXE_orama-sim")).with_file_name("")).unwrap();
    let cut =
        Step { number: 0, at: Duration::from_secs(30), action: Action::Fault(Fault::PowerCutOfAll), seed: 0 };
    let schedule = Schedule { workers: 0, steps: vec![cut] };
    let Summary { failure, story, .. } = orama_sim::run::run(programs, 1, 6, schedule, false).unwrap();
    assert_eq!(failure, None, "{story}");
    assert!(story.contains("power cut of all nodes: m0 m1 m2 m3 m4 m5"), "{story}");
    assert!(!story.contains("orama node unlock"), "{story}");
}

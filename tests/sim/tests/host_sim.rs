//! Fixed runs of the simulation, under three minutes in all. `cargo xtask test` builds the programs that they need.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use orama_sim::cluster::Programs;
use orama_sim::faults::Fault;
use orama_sim::operations::Operation;
use orama_sim::run::Summary;
use orama_sim::schedule::{Action, Schedule, Step};

fn run(arguments: &str) -> Summary {
    let mut command = Command::new(env!("CARGO_BIN_EXE_orama-sim"));
    let output = command.arg("--json").args(arguments.split(' ')).output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    serde_json::from_slice(&output.stdout)
        .unwrap_or_else(|_| panic!("{arguments}: {}\n{stderr}", output.status))
}

/// Six control-plane nodes must pass these steps, each with its second and its seed.
fn play(steps: &[(u64, Action, u64)]) -> Summary {
    let programs = Programs::open(&Path::new(env!("CARGO_BIN_EXE_orama-sim")).with_file_name("")).unwrap();
    let step = |(number, &(at, action, seed))| Step { number, at: Duration::from_secs(at), action, seed };
    let schedule = Schedule {
        workers: 0,
        steps: steps.iter().enumerate().map(step).collect(),
        epilogue: None,
        is_busy: false,
    };
    let summary = orama_sim::run::run(programs, 1, 6, schedule, false).unwrap();
    assert_eq!(summary.failure, None, "{}", summary.story);
    summary
}

fn assert_reached(Summary { counts, story, .. }: &Summary, names: &[&str]) {
    for name in names {
        assert!(
            counts.to_string().contains(name) && !counts.never_reached().contains(name),
            "{name}\n{story}"
        );
    }
}

#[test]
fn a_rollout_that_loses_all_power_is_finished_and_finalized() {
    let steps =
        [(0, Action::Operation(Operation::Finalize), 0), (120, Action::Fault(Fault::PowerCutOfAll), 0)];
    assert_reached(&play(&steps), &["update", "finalize"]);
}

#[test]
fn a_rollback_ends_a_rollout() {
    assert_reached(&play(&[(0, Action::Operation(Operation::Rollback), 0)]), &["rollback"]);
}

#[test]
fn commands_that_overlap_and_are_killed_finish_when_they_are_run_again() {
    let all =
        [Operation::Enroll, Operation::Rotate, Operation::Succession, Operation::Leave, Operation::Demote];
    let mut steps = Vec::from_iter((0..).zip(all).map(|(seed, it)| (30, Action::Operation(it), seed)));
    steps.extend([31, 45, 90].map(|at| (at, Action::Fault(Fault::PowerCutAtWrite), at)));
    assert_reached(&play(&steps), &[&all.map(Operation::name)[..], &["killed CLI"]].concat());
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let short = |seed| run(&format!("--seed {seed} --nodes 3 --steps 1,2,3,4"));
    let (first, again, other) = (short(3), short(3), short(2));
    assert_eq!(first.failure, None, "{}", first.story);
    assert_eq!(first, again);
    assert_ne!(first.digest, other.digest);
}

#[test]
fn six_nodes_unlock_each_other_after_a_total_power_cut() {
    let Summary { story, .. } = play(&[(30, Action::Fault(Fault::PowerCutOfAll), 0)]);
    assert!(story.contains("power cut of all nodes: m0 m1 m2 m3 m4 m5"), "{story}");
    assert!(!story.contains("orama node unlock"), "{story}");
}

/// The check of the budget finds these in the programs' logs, and would pass in silence if a line were reworded.
#[test]
fn each_kind_of_disruption_is_judged() {
    let [reboot, trial] = [Operation::Reboot, Operation::ProfileTrial].map(Action::Operation);
    // These seeds choose a restart of the registry, a reboot, and audit mode for the registry.
    let summary = play(&[(30, reboot, 22), (45, reboot, 1), (60, trial, 7)]);
    assert_reached(
        &summary,
        &["budget granted for a service", "budget granted for a node", "turn for a profile trial"],
    );
}

#[test]
fn every_mutant_still_applies() {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let patches = Vec::from_iter(
        std::fs::read_dir(package.join("mutants")).unwrap().map(|entry| entry.unwrap().path()),
    );
    assert!(patches.len() >= 8, "{patches:?}");
    for patch in patches {
        let mut git = Command::new("git");
        git.current_dir(package.join("../.."))
            .args(["-c", "safe.directory=*", "apply", "--check"])
            .arg(&patch);
        assert!(git.status().unwrap().success(), "{} no longer applies", patch.display());
    }
}

//! Many seeds side by side. A campaign fails if a seed does, or if something that it should reach was never reached.

use std::sync::{Mutex, mpsc};
use std::time::{Duration, Instant};

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;
use orama_sim::coverage::{Counts, Kind};
use orama_sim::operations::{FORK_PATHS, Operation};
use orama_sim::schedule::{Action, Step};

use crate::{Arguments, child};

/// The most runs that a campaign adds to reach a fork. The operator of each keeps one side at random.
const FORK_RUNS_MAX: u64 = 32;

pub fn run(arguments: &Arguments) -> bool {
    let (began, seeds) = (Instant::now(), Mutex::new(arguments.seeds.clone().unwrap_or_default()));
    let has_time =
        || arguments.minutes.is_none_or(|minutes| began.elapsed() < Duration::from_secs(minutes * 60));
    let next = || seeds.lock().ok()?.next().filter(|_| has_time());
    let jobs = arguments.jobs.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, usize::from));
    let (mut counts, mut runs, mut failed) = (Counts::default(), 0, Vec::new());
    std::thread::scope(|scope| {
        let (sender, results) = mpsc::channel();
        for sender in vec![sender; jobs.max(1)] {
            scope.spawn(move || {
                std::iter::from_fn(next)
                    .try_for_each(|seed| sender.send((seed, child::run(arguments, seed, None))).ok())
            });
        }
        for (seed, result) in results {
            runs += 1;
            result.iter().for_each(|summary| counts.merge(&summary.counts));
            let progress = format!(
                "[{:4} s, {runs} seeds, {} faults]",
                began.elapsed().as_secs(),
                counts.total(Kind::Fault)
            );
            match result.and_then(|it| {
                it.failure.map_or(Ok(it.virtual_seconds), |it| Err(format!("{}: {}", it.check, it.text)))
            }) {
                Ok(seconds) => println!("{progress} seed {seed} passed, {seconds} virtual seconds"),
                Err(why) => {
                    println!("{progress} seed {seed} FAILED: {:.400}", why.replace('\n', " "));
                    failed.push(seed);
                }
            }
        }
    });
    let is_focused = !arguments.only.is_empty() || !arguments.play.is_empty();
    let forks_passed = is_focused || play_forks(arguments, &mut counts);
    let faults = counts.total(Kind::Fault);
    println!(
        "\n{counts}\n{runs} seeds, {faults} faults, {:.0} faults per processor minute",
        faults as f64 / processor_minutes()
    );
    let missing = if is_focused { Vec::new() } else { counts.never_reached() };
    if !missing.is_empty() {
        println!("never reached: {}", missing.join(", "));
    }
    if !failed.is_empty() {
        failed.sort_unstable();
        println!("failed seeds: {failed:?}; `{} N` shows and shrinks one", child::replay(arguments));
    }
    failed.is_empty() && forks_passed && missing.is_empty()
}

/// Plays the step that forks the registry until the operator has ended a fork on either side, since random
/// schedules seldom get there. Returns false if a run fails.
fn play_forks(arguments: &Arguments, counts: &mut Counts) -> bool {
    const SEED: u64 = 1;
    for seed in 1..=FORK_RUNS_MAX {
        if FORK_PATHS.iter().all(|path| counts.has_reached(path)) {
            break;
        }
        let action = Action::Operation(Operation::SnapshotInOutage);
        let play = vec![Step { number: 0, at: Duration::from_secs(30), action, seed }];
        // Its log could replace that of the campaign's own seed.
        let fork = Arguments { nodes: Some(3), play, logs: None, ..arguments.clone() };
        let command = format!("{} {SEED}", child::replay(&fork));
        let result = child::run(&fork, SEED, None).and_then(|summary| {
            counts.merge(&summary.counts);
            summary.failure.map_or(Ok(()), |it| Err(format!("{}: {}", it.check, it.text)))
        });
        if let Err(why) = result {
            println!("`{command}` FAILED: {:.400}", why.replace('\n', " "));
            return false;
        }
        println!("`{command}` passed");
    }
    true
}

/// Of all runs that have ended.
fn processor_minutes() -> f64 {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN);
    usage.map_or(f64::NAN, |usage| {
        (usage.user_time() + usage.system_time()).num_milliseconds() as f64 / 60_000.0
    })
}

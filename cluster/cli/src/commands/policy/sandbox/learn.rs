//! `orama policy learn`: what a service really calls, from runs in the sandbox, from recordings and from nodes, and
//! an addition to its profile that would allow it.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use clap::Args;
use orama_policy::{Call, Observed, Policy, Sets, Verdict, always, patch, patch_with_sets};
use orama_protocol::refusals::Refusals;
use orama_sandbox::{Seen, Watcher};
use serde_json::json;

use super::SetsFrom;
use super::bounded_patch;
use super::course::Ending;
use super::outside::Outside;
use super::place::Place;
use super::recording::{self, Recording, Shared};
use super::run;
use super::session::{End, Session, Setup, block_signals, need_root};
use super::user;
use crate::clients::gateway;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::text;

const EXAMPLES: &str = "\
Prints the missing sets and rules to stdout. A harmless call brings its whole set, which also covers related work that
was not seen. Append the output to the profile and fill in each `why`. Exits 1 if --baseline excluded a system call.

A recording covers only what happened. A long-running service is therefore run twice more: once to kill it, as a power
outage would, and once to recover from that. Exercise the service while it runs, record a failed start too, and merge
the recordings.

Examples:
  orama policy learn my.toml --runs 3 -- /usr/bin/my-daemon --port 8080
  orama policy learn my.toml --for 60 --save load.json
  orama policy learn my.toml --recording cold.json --recording load.json >> my.toml
  orama policy learn my.toml --from-node node-10.0.0.4 --baseline reviewed.toml";

#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct LearnArgs {
    /// The profile.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Run this program and its arguments instead of the profile's.
    #[arg(last = true, value_name = "CMD")]
    command: Vec<String>,
    /// Number of runs [default: 1, or 0 with --recording or --from-node and no CMD].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    runs: Option<u32>,
    /// Stop each run after this many seconds [default: when it exits, or on Ctrl-C].
    #[arg(long = "for", value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=86_400))]
    seconds: Option<u64>,
    /// Skip the two extra runs that kill and restart the service.
    #[arg(long)]
    no_crash: bool,
    /// Merge a recording from an earlier --save. Repeatable.
    #[arg(long, value_name = "FILE")]
    recording: Vec<PathBuf>,
    /// Save the recording, for use with --recording.
    #[arg(long, value_name = "FILE")]
    save: Option<PathBuf>,
    /// Propose only the calls that were seen, and no sets. --baseline implies this.
    #[arg(long)]
    exact: bool,
    /// Upper bound: system calls that this profile does not allow are listed but not added.
    #[arg(long, value_name = "FILE")]
    baseline: Option<PathBuf>,
    /// Merge the system calls that this node refused the service. Needs access to the cluster.
    #[arg(long, value_name = "ID", value_parser = crate::shared::selection::node_id)]
    from_node: Option<String>,
    #[command(flatten)]
    place: Place,
    #[command(flatten)]
    sets: SetsFrom,
}

pub fn execute(args: &LearnArgs, connection: &Connection, output: &Output) -> Result<ExitCode, Failure> {
    let policy = super::read(&args.file, &args.sets)?;
    let baseline = args.baseline.as_ref().map(|file| super::read(file, &args.sets)).transpose()?;
    let mut recording = Recording::default();
    for file in &args.recording {
        recording.load(&policy.name, file)?;
    }
    if let Some(node) = &args.from_node {
        from_node(&mut recording, node, &policy, connection)?;
    }
    let elsewhere = !args.recording.is_empty() || args.from_node.is_some();
    let runs = args.runs.unwrap_or(u32::from(!elsewhere || !args.command.is_empty()));
    let (recording, seen) = match runs {
        0 => (recording, None),
        runs => {
            record(recording, runs, args, &policy, output).map(|(recording, seen)| (recording, Some(seen)))?
        }
    };
    if let Some(file) = &args.save {
        recording.save(&policy.name, file)?;
    }
    if recording.dropped > 0 {
        output.progress(&format!(
            "orama: {} system calls were not recorded: too many distinct kinds",
            recording.dropped
        ));
    }
    let sets = (!args.exact).then(|| args.sets.for_file(&args.file)).transpose()?;
    Ok(report(&policy, baseline.as_ref(), sets.as_ref(), &recording, seen.as_ref(), output))
}

/// What the runs were like.
#[derive(Default)]
struct Lives {
    outside: Outside,
    stopped: bool,
    /// Killed hard, and ready again with what that left behind.
    recovered: bool,
    reloaded: bool,
    /// Ended by itself with an error.
    failed: bool,
}

/// Runs the service in its sandbox; every call is seen, and what is outside the profile runs.
fn record(
    recording: Recording,
    runs: u32,
    args: &LearnArgs,
    policy: &Policy,
    output: &Output,
) -> Result<(Recording, Lives), Failure> {
    need_root("learn")?;
    user::check(policy.uid, output)?;
    let site = args.place.open(policy, &args.file, &args.command, output)?;
    let setup = Setup {
        policy,
        site: &site,
        audit: true,
        trace: true,
        // The patch goes there.
        stdout_to_stderr: true,
    };
    let shared = Shared::new(recording.into());
    let outside = Arc::new(Mutex::new(setup.outside()));
    block_signals()?;
    let watcher = Watcher::start_tracing(sink(Arc::clone(&shared), Arc::clone(&outside)))
        .map_err(|error| Failure::new(Exit::Failed, format!("cannot start the watcher: {error}")))?;
    let mut lives = all_lives(&setup, &watcher, runs, args, output)?;
    drop(watcher);
    lives.outside = std::mem::take(&mut *outside.lock().unwrap_or_else(PoisonError::into_inner));
    let recording = std::mem::take(&mut *recording::locked(&shared));
    Ok((recording, lives))
}

fn sink(shared: Shared, outside: Arc<Mutex<Outside>>) -> impl Fn(Seen) + Send + 'static {
    move |seen| {
        let (pid, call) = match seen {
            Seen::Refused(refusal) => (refusal.pid, refusal.call),
            Seen::Allowed { pid, call, .. } => (pid, call),
            // The profile says that it may not have it, and it lives on.
            Seen::Denied { .. } => return,
        };
        let _told_at_the_end = outside.lock().unwrap_or_else(PoisonError::into_inner).look(pid, &call);
        recording::locked(&shared).add(&call, 1);
    }
}

/// The runs that were asked for, and of a service that stays its death by force and what comes after.
fn all_lives(
    setup: &Setup<'_>,
    watcher: &Watcher,
    runs: u32,
    args: &LearnArgs,
    output: &Output,
) -> Result<Lives, Failure> {
    let is_first_run = std::cell::Cell::new(true);
    let live = |ending, name: &str| -> Result<End, Failure> {
        // Anew each time: some kernels kill what is started in a cgroup that has been killed once.
        let session = Session::prepare(setup)?;
        if is_first_run.replace(false) {
            run::warn(setup, session.prepared().fence(), output);
        }
        let end = session.run(watcher, ending, &|step| output.progress(&format!("orama: {step}")))?;
        let (how, seconds) = (end.in_words(), end.lasted.as_secs_f64());
        output.progress(&format!("orama: {name}: {} {how} after {seconds:.1} s", setup.policy.name));
        Ok(end)
    };
    let mut lives = Lives::default();
    let ending = args.seconds.map_or(Ending::Open, |seconds| Ending::After(Duration::from_secs(seconds)));
    for run in 1..=runs {
        let end = live(ending, &format!("run {run} of {runs}"))?;
        lives.stopped |= end.stopped;
        lives.failed |= !end.stopped && !end.status.success();
        if end.interrupted {
            break;
        }
    }
    // Who ends by itself has no second life to see.
    if lives.stopped && !args.no_crash && !live(Ending::Crash, "killed hard")?.interrupted {
        let end = live(Ending::Stop, "started after that")?;
        lives.recovered = end.stopped && end.ready != Some(false);
        lives.reloaded = lives.recovered && !end.interrupted && setup.policy.reload.is_some();
    }
    Ok(lives)
}

impl Lives {
    /// What of a service's life the recording has, and what it lacks.
    fn in_words(&self) -> String {
        let parts = [
            (self.stopped, "a stop"),
            (self.recovered, "a start after a hard kill"),
            (self.reloaded, "a reload"),
            (self.failed, "a start that fails (an error in its configuration, a full disk)"),
        ];
        let of = |seen: bool| -> Vec<&str> {
            parts.iter().filter(|(was, _)| *was == seen).map(|(_, what)| *what).collect()
        };
        let mut words = format!("# Seen: {}.\n", [vec!["a start"], of(true)].concat().join(", "));
        if !of(false).is_empty() {
            words.push_str(&format!(
                "# Not seen, and perhaps refused when it happens: {}.\n",
                of(false).join(", ")
            ));
        }
        words
    }
}

/// What the node's agent has refused this service.
fn from_node(
    recording: &mut Recording,
    node: &str,
    policy: &Policy,
    connection: &Connection,
) -> Result<(), Failure> {
    let gateway = connection.with_key()?;
    let path = format!("/v1/node/refusals?node_id={node}&service={}", policy.name);
    let answer = gateway.get(&path).and_then(|body| gateway::decode::<Refusals>(&path, &body));
    let answer = answer.map_err(|error| error.into_failure(&format!("cannot get the refusals of {node}")))?;
    for refusal in answer.refusals.iter().filter(|refusal| refusal.service == policy.name) {
        recording.add(&Call::new(refusal.number, refusal.args), refusal.count);
    }
    Ok(())
}

/// What was seen outside the profile, and which of it the baseline has.
fn sort(policy: &Policy, baseline: Option<&Policy>, recording: &Recording) -> (Vec<Observed>, Vec<Observed>) {
    let outside = |policy: &Policy, call: &Call| {
        !matches!(
            policy.seccomp.judge(call),
            Verdict::Always(_) | Verdict::Allowed(_) | Verdict::Denied(_) | Verdict::Absent
        )
    };
    let missing = recording.observed().filter(|seen| outside(policy, &seen.call)).cloned();
    missing.partition(|seen| !baseline.is_some_and(|baseline| outside(baseline, &seen.call)))
}

fn report(
    policy: &Policy,
    baseline: Option<&Policy>,
    sets: Option<&Sets>,
    recording: &Recording,
    lives: Option<&Lives>,
    output: &Output,
) -> ExitCode {
    let (wanted, left_out) = sort(policy, baseline, recording);
    let patch = match (baseline, sets) {
        (Some(baseline), _) => bounded_patch::within(policy, baseline, &wanted),
        (None, Some(sets)) => patch_with_sets(policy, &Vec::from_iter(recording.observed().cloned()), sets),
        (None, None) => patch(policy, &wanted),
    };
    let kinds = recording.observed().count();
    let in_anyway: Vec<&str> =
        always().iter().flat_map(|rule| &rule.syscalls).map(|call| call.name()).collect();
    let left_out: Vec<String> =
        left_out.iter().map(|seen| text::printable(&seen.call.describe(), 600)).collect();
    let mut words = format!(
        "# {}: {kinds} kinds of calls were seen, {} outside the profile.\n\
         # The sandbox allows these in every profile, seen or not, for error paths: {}\n",
        policy.name,
        wanted.len() + left_out.len(),
        in_anyway.join(", "),
    );
    for call in &left_out {
        words.push_str(&format!("# left out, as the baseline does not allow it: {call}\n"));
    }
    if let Some(lives) = lives {
        words.push_str(&lives.in_words());
        words.push_str(&lives.outside.as_comments());
    }
    match patch.trim() {
        "" => words.push_str("# Nothing to add.\n"),
        patch => words.push_str(&format!("\n{patch}\n")),
    }
    output.answer(
        &json!({
            "service": policy.name,
            "kinds": kinds,
            "outside": wanted.len() + left_out.len(),
            "always": in_anyway,
            "left_out": left_out,
            "reached_for": lives.map(|lives| lives.outside.as_json()),
            "patch": patch,
        }),
        &words,
    );
    ExitCode::from(u8::from(!left_out.is_empty()))
}

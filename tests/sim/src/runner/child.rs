//! A run in a process of its own, so that one that crashes or hangs ends only itself.

use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use nix::time::{ClockId, clock_getcpuclockid};
use nix::unistd::Pid;
use orama_sim::run::Summary;
use orama_sim::schedule::NODES_MAX;

use crate::Arguments;

/// Processor time for each node that the cluster may come to have.
const LIMIT_PER_NODE: Duration = Duration::from_secs(150);

/// The command that repeats a run, up to its seed. Other programs take other system calls, and so another course.
pub fn replay(arguments: &Arguments) -> String {
    let optimised = if cfg!(debug_assertions) { "" } else { " --optimised" };
    let choices = String::from_iter(choices(arguments).iter().map(|choice| format!(" {choice}")));
    format!("cargo xtask sim{optimised}{choices} --seed")
}

/// What decides a run beside its seed.
fn choices(arguments: &Arguments) -> Vec<String> {
    let steps = arguments.play.iter().map(|it| format!("{}:{}:{}", it.at.as_secs(), it.action, it.seed));
    let lists = [("--only", list(&arguments.only)), ("--play", list(&Vec::from_iter(steps)))];
    let given = lists.into_iter().filter(|(_, list)| !list.is_empty());
    given
        .map(|(flag, list)| format!("{flag}={list}"))
        .chain(arguments.nodes.map(|nodes| format!("--nodes={nodes}")))
        .collect()
}

pub fn list(items: &[impl ToString]) -> String {
    Vec::from_iter(items.iter().map(ToString::to_string)).join(",")
}

pub fn run(arguments: &Arguments, seed: u64, steps: Option<&[usize]>) -> Result<Summary, String> {
    let start = || {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["--json", "--seed", &seed.to_string()]).args(choices(arguments));
        command.arg("--programs").arg(arguments.programs()?);
        command.args(arguments.logs.is_some().then_some("--verbose"));
        if let Some(steps) = steps {
            command.arg("--steps").args(steps.iter().map(usize::to_string));
        }
        command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()
    };
    let mut child = start().map_err(|error| format!("cannot start the run: {error}"))?;
    let (stdout, (running, ended)) = (child.stdout.take().expect("piped above"), mpsc::channel::<()>());
    let reader = std::thread::spawn(move || {
        let _running = running;
        std::io::read_to_string(stdout)
    });
    let (limit, clock) = (
        LIMIT_PER_NODE * arguments.nodes(seed).max(NODES_MAX) as u32,
        clock_getcpuclockid(Pid::from_raw(child.id() as i32)),
    );
    let used = || clock.and_then(ClockId::now).map_or(Duration::ZERO, Duration::from);
    let is_late = loop {
        match ended.recv_timeout(Duration::from_secs(1)) {
            Err(RecvTimeoutError::Timeout) if used() < limit => {}
            outcome => break outcome == Err(RecvTimeoutError::Timeout),
        }
    };
    if is_late {
        child.kill().map_err(|error| format!("cannot end the run: {error}"))?;
    }
    let status = child.wait().map_err(|error| format!("cannot wait for the run: {error}"))?;
    let text = reader.join().ok().and_then(Result::ok).unwrap_or_default();
    let summary: Option<Summary> = text.lines().last().and_then(|line| serde_json::from_str(line).ok());
    let has_passed = summary.as_ref().is_some_and(|summary| summary.failure.is_none());
    if let Some(folder) = arguments.logs.as_ref().filter(|_| !has_passed) {
        std::fs::create_dir_all(folder)
            .and_then(|()| std::fs::write(folder.join(format!("seed-{seed}.log")), text))
            .map_err(|error| format!("cannot keep its log in {}: {error}", folder.display()))?;
    }
    summary.ok_or_else(|| match is_late {
        true => format!("the run has not ended after {} processor seconds", limit.as_secs()),
        false => format!("the run has crashed ({status})"),
    })
}

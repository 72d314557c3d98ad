//! A run in a process of its own, so that one that crashes or hangs ends only itself.

use std::io::Read as _;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use nix::time::{ClockId, clock_getcpuclockid};
use nix::unistd::Pid;
use orama_sim::run::Summary;

use crate::Arguments;

/// Processor time for each node of the cluster.
const LIMIT_PER_NODE: Duration = Duration::from_secs(150);

/// The command that repeats a run, up to its seed. Other programs take other system calls, and so another course.
pub fn replay(arguments: &Arguments) -> String {
    let optimised = if cfg!(debug_assertions) { "" } else { " --optimised" };
    format!("cargo xtask sim{optimised} --nodes {} --seed", arguments.nodes)
}

pub fn list(steps: &[usize]) -> String {
    Vec::from_iter(steps.iter().map(usize::to_string)).join(",")
}

pub fn run(arguments: &Arguments, seed: u64, steps: Option<&[usize]>) -> Result<Summary, String> {
    let start = || {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["--json", "--seed", &seed.to_string(), "--nodes", &arguments.nodes.to_string()]);
        command.arg("--programs").arg(arguments.programs()?);
        if let Some(steps) = steps {
            command.arg("--steps").args(steps.iter().map(usize::to_string));
        }
        command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()
    };
    let mut child = start().map_err(|error| format!("cannot start the run: {error}"))?;
    let (mut stdout, (sender, receiver)) = (child.stdout.take().expect("piped above"), mpsc::channel());
    std::thread::spawn(move || {
        let mut text = String::new();
        sender.send(stdout.read_to_string(&mut text).map(|_| text))
    });
    let (limit, clock) =
        (LIMIT_PER_NODE * u32::from(arguments.nodes), clock_getcpuclockid(Pid::from_raw(child.id() as i32)));
    let used = || clock.and_then(ClockId::now).map_or(Duration::ZERO, Duration::from);
    let text = loop {
        match receiver.recv_timeout(Duration::from_secs(1)) {
            Err(mpsc::RecvTimeoutError::Timeout) if used() < limit => {}
            text => break text,
        }
    };
    if text.is_err() {
        child.kill().map_err(|error| format!("cannot end the run: {error}"))?;
    }
    let status = child.wait().map_err(|error| format!("cannot wait for the run: {error}"))?;
    let text =
        text.map_err(|_| format!("the run has not ended after {} processor seconds", limit.as_secs()))?;
    let summary = text.ok().and_then(|text| serde_json::from_str(text.lines().last()?).ok());
    summary.ok_or_else(|| format!("the run has crashed ({status})"))
}

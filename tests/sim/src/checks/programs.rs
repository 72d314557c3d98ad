//! No program panics, crashes or exits by itself, unless a fault made it.

use std::time::Duration;

use orama_sim_kernel::Exit;

use super::world::{GATEWAY, SERVICES, World};
use super::{Verdict, Violation};
use crate::ledger::{Entry, Harm, Injected, Request};
use crate::machine::{Event, REBOOT};
use crate::store::STORE;

/// What `orama_runtime` panics with when a loop is told to.
const INJECTED: &str = "injected fault";
/// How long after its end a fault still explains an exit.
const AFTERMATH: Duration = Duration::from_secs(60);
const AGENT: &str = "agent";
const SIGKILL: i32 = 9;
const SIGTERM: i32 = 15;

/// Whether [`check_line`] must see it.
pub fn is_suspect(line: &str) -> bool {
    is_panic(line) || has_quit(line)
}

/// Only the agent knows whether it had asked a service that exits with 0 to stop.
fn has_quit(line: &str) -> bool {
    line.contains(" restarting: ended")
}

/// With the programs' hook, and with Rust's.
fn is_panic(line: &str) -> bool {
    line.contains("panic at ") || line.contains(" panicked at ")
}

fn is_recent(world: &World, fault: &Injected) -> bool {
    fault.ended.is_none_or(|end| world.now <= end + AFTERMATH)
}

fn is_harmed(world: &World, machine: usize, harm: Harm) -> bool {
    let mut faults = world.faults.iter().filter(|fault| is_recent(world, fault));
    faults.any(|fault| fault.harm == harm && fault.machines.contains(&machine))
}

pub fn check_line(world: &World, machine: Option<usize>, host: &str, program: &str, line: &str) -> Verdict {
    // Rust's own hook prints the message in the next line.
    let is_injected = line.contains(INJECTED)
        || line.contains("runtime/src/task.rs")
            && machine.is_some_and(|it| is_harmed(world, it, Harm::Crash));
    let violation = |check| {
        Err(Violation { check, text: format!("{program} on {host}: {line}"), hosts: vec![host.into()] })
    };
    match (is_panic(line) && !is_injected, has_quit(line)) {
        (true, _) => violation("panic"),
        (false, true) => violation("crash"),
        (false, false) => Ok(()),
    }
}

/// The machine runs release `version`.
pub fn check_event(world: &World, machine: usize, host: &str, version: &str, event: &Event) -> Verdict {
    let is_broken = |entry: &Entry| matches!(&entry.request, Request::Update { version: it, is_good: false } if it == version);
    let violation = |text| Err(Violation { check: "crash", text, hosts: vec![host.into()] });
    let (program, exit) = match event {
        Event::Hung => return violation(format!("the agent on {host} hangs, and the watchdog resets it")),
        Event::Ended { program, exit }
            if [AGENT, STORE].contains(&program.as_str()) || SERVICES.contains(&program.as_str()) =>
        {
            (program, exit)
        }
        _ => return Ok(()),
    };
    let how = match exit {
        Exit::PowerCut | Exit::Code(0) | Exit::Signal(SIGTERM) => return Ok(()),
        Exit::Code(code) if program == AGENT && *code == i32::from(REBOOT) => return Ok(()),
        _ if program == GATEWAY && world.entries.iter().any(is_broken) => return Ok(()),
        Exit::Code(_) if program != AGENT && is_harmed(world, machine, Harm::FullDisk) => return Ok(()),
        Exit::Signal(SIGKILL) if is_harmed(world, machine, Harm::Crash) => return Ok(()),
        // The agent kills a service that is slow to stop, as when it waits for a peer that a fault has cut off.
        Exit::Signal(SIGKILL)
            if world.faults.iter().any(|it| it.harm == Harm::Other && is_recent(world, it)) =>
        {
            return Ok(());
        }
        Exit::Code(code) => format!("exited with {code}"),
        Exit::Signal(signal) => format!("was killed by signal {signal}"),
    };
    violation(format!("{program} on {host} {how}"))
}

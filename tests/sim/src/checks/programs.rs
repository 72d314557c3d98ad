//! No program panics, crashes or exits by itself, unless a fault made it.

use std::time::Duration;

use orama_sim_kernel::Exit;

use super::world::{GATEWAY, SERVICES, World};
use super::{Verdict, Violation};
use crate::ledger::{Entry, Harm, Request};
use crate::machine::{Event, REBOOT};

/// What `orama_runtime` panics with when a loop is told to.
const INJECTED: &str = "injected fault";
/// How long after its end a fault still explains an exit.
const AFTERMATH: Duration = Duration::from_secs(60);
const AGENT: &str = "agent";
const SIGTERM: i32 = 15;

/// With the programs' hook, and with Rust's.
pub fn is_panic(line: &str) -> bool {
    line.contains("panic at ") || line.contains(" panicked at ")
}

fn is_harmed(world: &World, machine: usize, harms: &[Harm]) -> bool {
    let mut faults =
        world.faults.iter().filter(|fault| fault.ended.is_none_or(|end| world.now <= end + AFTERMATH));
    faults.any(|fault| harms.contains(&fault.harm) && fault.machines.contains(&machine))
}

pub fn check_line(world: &World, machine: Option<usize>, host: &str, program: &str, line: &str) -> Verdict {
    // Rust's own hook prints the message in the next line.
    let is_injected = line.contains(INJECTED)
        || line.contains("runtime/src/task.rs")
            && machine.is_some_and(|it| is_harmed(world, it, &[Harm::Crash]));
    match is_panic(line) && !is_injected {
        true => Err(Violation {
            check: "panic",
            text: format!("{program} on {host}: {line}"),
            hosts: vec![host.into()],
        }),
        false => Ok(()),
    }
}

/// The machine runs release `version`.
pub fn check_event(world: &World, machine: usize, host: &str, version: &str, event: &Event) -> Verdict {
    let is_broken = |entry: &Entry| matches!(&entry.request, Request::Update { version: it, is_good: false } if it == version);
    let violation = |text| Err(Violation { check: "crash", text, hosts: vec![host.into()] });
    let (program, exit) = match event {
        Event::Hung => return violation(format!("the agent on {host} hangs, and the watchdog resets it")),
        Event::Ended { program, exit } if program == AGENT || SERVICES.contains(&program.as_str()) => {
            (program, exit)
        }
        _ => return Ok(()),
    };
    let how = match exit {
        Exit::PowerCut | Exit::Code(0) | Exit::Signal(SIGTERM) => return Ok(()),
        Exit::Code(code) if program == AGENT && *code == i32::from(REBOOT) => return Ok(()),
        _ if program == GATEWAY && world.entries.iter().any(is_broken) => return Ok(()),
        _ if program != AGENT && is_harmed(world, machine, &[Harm::Crash, Harm::FullDisk, Harm::Lying]) => {
            return Ok(());
        }
        Exit::Code(code) => format!("exited with {code}"),
        Exit::Signal(signal) => format!("was killed by signal {signal}"),
    };
    violation(format!("{program} on {host} {how}"))
}

//! Keeps commands that change state out of polling loops, where a retry would hide a failure that an operator would see.

use std::cell::Cell;

/// Commands that change nothing, whatever follows. Any other command counts as a change.
const READS: &[&str] = &[
    "alarms list",
    "audit log",
    "backup list",
    "backup status",
    "cluster compare",
    "config get",
    "config history",
    "config status",
    "logs",
    "monitor report",
    "node doctor",
    "node inspect",
    "node invite list",
    "node logs",
    "node status",
    "operator key list",
    "owner show",
    "ps",
    "secret",
    "service status",
    "status",
    "task list",
];

thread_local! {
    static POLLING: Cell<bool> = const { Cell::new(false) };
}

/// Runs one poll of a wait. The harness panics if `poll` sends a command that changes state.
pub fn only<T>(poll: impl FnOnce() -> T) -> T {
    let outer = POLLING.replace(true);
    let found = poll();
    POLLING.set(outer);
    found
}

pub(crate) fn check_command(arguments: &[&str]) {
    let words = arguments.strip_prefix(&["--json"]).unwrap_or(arguments);
    let is_read = match words {
        ["node", "update", rest @ ..] => !rest.iter().any(|word| word.starts_with('-')),
        _ if words.contains(&"--dry-run") => true,
        _ => READS.iter().any(|read| words.starts_with(&Vec::from_iter(read.split(' ')))),
    };
    check(is_read, &format!("orama {}", words.join(" ")));
}

pub(crate) fn check(is_read: bool, command: &str) {
    assert!(
        is_read || !POLLING.get(),
        "cannot run `{command}` inside a wait: it may change state; wait on a read, then run it once"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_allows_only_reads() {
        for (command, is_allowed) in [
            ("--json node status a", true),
            ("node invite list", true),
            ("node update a", true),
            ("cluster rotate --dry-run", true),
            ("node invite", false),
            ("node update a --check", false),
            ("cluster rotate --yes", false),
            ("node name status", false),
        ] {
            let run = move || check_command(&Vec::from_iter(command.split(' ')));
            let after_a_wait = move || {
                only(|| ());
                run();
            };
            after_a_wait();
            assert_eq!(
                std::thread::spawn(move || only(after_a_wait)).join().is_ok(),
                is_allowed,
                "{command}"
            );
        }
    }
}

//! Runs a client once for each script line `ARGUMENTS => EXPECTED`. The output, with white space collapsed,
//! must contain EXPECTED. A prefix on EXPECTED changes that:
//!
//! * `!` requires the command to fail.
//! * `~` repeats the command until the output matches.
//! * `=NAME` saves the output as `$NAME`.
//! * `>FILE` saves the output in a file.

use std::cell::Cell;
use std::net::Ipv4Addr;
use std::process::Command;
use std::time::{Duration, Instant};

const POLL_LIMIT: Duration = Duration::from_secs(90);

pub fn run(script: &str, client: impl Fn(&[&str]) -> Command) {
    let (mut saved, mut wrong) = (Vec::<(String, String)>::new(), Vec::new());
    for line in script.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let line = saved.iter().fold(line.to_owned(), |line, (name, value)| line.replace(name, value));
        let (arguments, expected) = line.split_once(" => ").unwrap_or((&line, ""));
        let (mut command, began) = (client(&Vec::from_iter(arguments.split(' '))), Instant::now());
        let (mark, expected) = expected.split_at(usize::from(expected.starts_with(['!', '~', '=', '>'])));
        loop {
            let output = command.output().expect("the client: run `cargo xtask setup`");
            let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
            let text = Vec::from_iter(text.split_whitespace()).join(" ");
            match (mark, output.status.success()) {
                ("=", true) => saved.push((format!("${expected}"), text.trim_matches('"').into())),
                (">", true) => {
                    std::fs::write(command.get_current_dir().unwrap().join(expected), output.stdout).unwrap()
                }
                ("" | "~", true) | ("!", false) if text.contains(expected) => {}
                ("~", _) if began.elapsed() < POLL_LIMIT => {
                    std::thread::sleep(Duration::from_millis(100));
                    continue;
                }
                _ => wrong.push(format!("{line}: {}: {text:.300}", output.status)),
            }
            break;
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

pub fn redis_cli(node: Ipv4Addr) -> Command {
    let mut command = Command::new("redis-cli");
    command.args(["-h", &node.to_string(), "-p", "3320"]);
    command
}

/// Runs the Olric script once per node, starting at that node and sending each command to the next in turn.
pub fn olric(nodes: &[Ipv4Addr]) {
    for first in 0..nodes.len() {
        let next = Cell::new(first);
        run(&include_str!("olric.txt").replace("$LONG", &"k".repeat(255)), |words| {
            let mut command = redis_cli(nodes[next.replace(next.get() + 1) % nodes.len()]);
            command.arg("--no-raw").args(words);
            command
        });
    }
}

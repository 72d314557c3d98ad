//! Extracts the next step from the text of an error or an alarm. This module does no I/O.

use super::ENVIRONMENT;

/// Read-only commands, which do not count as a next step. `node update` without a flag is read-only too.
const READS: [&str; 11] = [
    "status",
    "monitor",
    "node list",
    "node status",
    "node logs",
    "node doctor",
    "cluster check",
    "config status",
    "config history",
    "service status",
    "owner show",
];
/// The operator gives up a node or overrides a check only where a runbook says so.
const DRASTIC: [&str; 3] = ["--force", "revoke", "leave"];
/// Without a terminal these need `--yes`, as docs/operate/scripts.md says.
const CONFIRMED: [&str; 10] = [
    "release finalize",
    "cluster rotate",
    "cluster checkpoint",
    "config revert",
    "config unset",
    "node unlock --all",
    "service move",
    "service accept",
    "service enable",
    "service set-aside",
];

/// The commands in backticks that change something and have no placeholder, without the word `orama`.
pub fn commands(text: &str) -> impl Iterator<Item = String> {
    let is_step = |words: &&str| {
        let is_read = READS.iter().any(|read| words.starts_with(read))
            || words.ends_with("--help")
            || (words.starts_with("node update") && !words.contains("--"));
        let is_placeholder = |word: &str| word.chars().all(|letter| letter.is_ascii_uppercase());
        !is_read && !words.split(' ').any(|word| is_placeholder(word) || DRASTIC.contains(&word))
    };
    let quoted = text.split('`').skip(1).step_by(2).filter_map(|quoted| quoted.strip_prefix("orama "));
    // The operator has only one environment.
    let quoted = quoted.map(|words| words.trim_start_matches(&format!("--env {ENVIRONMENT} ")));
    quoted.filter(is_step).map(|words| {
        let asks = CONFIRMED.iter().any(|it| words.starts_with(it)) && !words.contains("--yes");
        if asks { format!("{words} --yes") } else { words.to_owned() }
    })
}

/// Whether the text asks for another run of the same command.
pub fn asks_to_repeat(text: &str) -> bool {
    text.split(|it: char| !it.is_alphabetic()).any(|word| ["again", "repeat", "retry"].contains(&word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_command_that_changes_something_without_force_is_a_step() {
        for (text, expected) in [
            ("see `orama status`, then run `orama login`", Some("login")),
            ("run `orama release finalize`", Some("release finalize --yes")),
            ("`orama node update n1` shows why; `orama node update n1 --now`", Some("node update n1 --now")),
            ("`orama --env sim status`; `orama --env sim release finalize`", Some("release finalize --yes")),
            ("run `orama node promote NODE`", None),
            ("`orama node list` lists the nodes and their ids", None),
            ("run `orama node reboot n1 --force`", None),
            ("bring the missing nodes back", None),
        ] {
            assert_eq!(commands(text).next().as_deref(), expected, "{text}");
        }
        assert!(asks_to_repeat("run it again.") && !asks_to_repeat("it counts against the budget"));
    }
}

//! Makes the commands suggested in a message act on the same cluster as this run. Working on the finished text
//! also covers hints from the gateway, which cannot know how this machine selects the cluster.

use crate::suggest;

#[cfg(test)]
mod tests;

/// The subcommands that act on a cluster.
const CLUSTER_COMMANDS: [&str; 19] = [
    "alarms",
    "audit",
    "backup",
    "bundle",
    "certificate",
    "cluster",
    "config",
    "connect",
    "login",
    "logs",
    "monitor",
    "node",
    "operator",
    "owner",
    "ps",
    "release finalize",
    "secret",
    "service",
    "status",
];
/// A command with one of these selects its own cluster, creates one, or needs none.
const SELECTORS: [&str; 8] = [
    " service sign ",
    " owner sign",
    " owner key",
    " --env ",
    " --gateway ",
    " --ca ",
    " --api-key-file ",
    " enroll --genesis",
];

/// Adds the flags that select this run's cluster to each `orama …` in the text that lacks them.
pub fn on_this_cluster(text: &str) -> String {
    with_prefix(text, &suggest::command(&[]))
}

fn with_prefix(text: &str, prefix: &str) -> String {
    const PROGRAM: &str = "orama ";
    let (mut result, mut copied) = (String::new(), 0);
    for (at, _) in text.match_indices(PROGRAM) {
        let arguments = &text[at + PROGRAM.len()..];
        let command = text[at..].split(['`', '\n']).next().unwrap_or_default();
        let is_run = |name: &&str| {
            arguments
                .strip_prefix(*name)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with([' ', '`', '\n']))
        };
        if text[..at].chars().next_back().is_none_or(|before| before == '`' || before.is_whitespace())
            && CLUSTER_COMMANDS.iter().any(is_run)
            && !SELECTORS.iter().any(|selector| command.contains(selector))
        {
            result.extend([&text[copied..at], prefix.trim_end(), " "]);
            copied = at + PROGRAM.len();
        }
    }
    result + &text[copied..]
}

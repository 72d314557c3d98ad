//! Groups the commands in `orama --help` and `orama node --help` by job, which clap cannot do by itself. The
//! descriptions still come from the commands' definitions.

use std::fmt::Write as _;

use clap::Command;

/// The commands for one job.
struct Group {
    /// Completes the heading "Commands ...".
    job: &'static str,
    /// The command line to use for this job unless there is a reason for another.
    recommended: Option<&'static str>,
    commands: &'static [&'static str],
}

const ORAMA: &[Group] = &[
    Group {
        job: "to try OramaOS and set up a cluster",
        recommended: Some("orama dev up --detach"),
        commands: &["dev", "wallet", "image"],
    },
    Group {
        job: "to select a cluster and control access",
        recommended: Some("orama login"),
        commands: &["login", "logout", "env", "operator", "owner"],
    },
    Group {
        job: "to check health",
        recommended: Some("orama status"),
        commands: &["status", "alarms", "audit", "bundle", "monitor"],
    },
    Group {
        job: "to manage nodes and updates",
        recommended: Some("orama node list"),
        commands: &["node", "config", "release"],
    },
    Group {
        job: "to run services",
        recommended: Some("orama ps"),
        commands: &["deploy", "ps", "logs", "service", "task", "policy", "connect", "secret", "certificate"],
    },
    Group {
        job: "to back up and recover",
        recommended: Some("orama backup create"),
        commands: &["backup", "cluster", "unpack"],
    },
    Group { job: "for this machine", recommended: None, commands: &["mesh", "completion", "man"] },
];

const NODE: &[Group] = &[
    Group {
        job: "to look at nodes",
        recommended: Some("orama node list"),
        commands: &["list", "status", "logs", "doctor", "inspect", "refusals"],
    },
    Group {
        job: "to add nodes",
        recommended: Some("orama node enroll --node-ip IP"),
        commands: &["enroll", "invite", "replace", "adopt"],
    },
    Group {
        job: "to restart and update",
        recommended: Some("orama node reboot NODE"),
        commands: &["reboot", "restart", "update", "rollback", "command"],
    },
    Group {
        job: "to change names and roles",
        recommended: None,
        commands: &["name", "label", "promote", "demote"],
    },
    Group {
        job: "to unlock nodes",
        recommended: Some("orama node unlock --all"),
        commands: &["unlock", "approve", "export-recovery", "unseal"],
    },
    Group {
        job: "to remove nodes",
        recommended: Some("orama node leave NODE"),
        commands: &["leave", "revoke", "trust-disk"],
    },
];

/// Use the result only for parsing: its commands are marked as hidden, so completions and manual pages would
/// omit them.
pub fn grouped(orama: Command) -> Command {
    let orama = orama
        .mut_subcommands(|sub| if sub.get_name() == "node" { group(sub, "orama node", NODE) } else { sub });
    group(orama, "orama", ORAMA)
}

fn group(parent: Command, path: &str, groups: &[Group]) -> Command {
    let (heading, literal) = (*parent.get_styles().get_header(), *parent.get_styles().get_literal());
    let width = parent.get_subcommands().map(|sub| sub.get_name().len()).max().unwrap_or(0);
    let mut list = String::new();
    // Writing to a `String` cannot fail.
    for Group { job, recommended, commands } in groups {
        let start = recommended.map(|command| format!(" start with `{command}`")).unwrap_or_default();
        let _ = writeln!(list, "{heading}Commands {job}:{heading:#}{start}");
        for sub in commands.iter().filter_map(|name| parent.find_subcommand(name)) {
            let about = sub.get_about().map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(list, "  {literal}{:width$}{literal:#}  {about}", sub.get_name());
        }
        list.push('\n');
    }
    let template = ["{about-with-newline}\n{usage-heading} {usage}\n\n", &list, "{all-args}{after-help}"];
    parent
        .mut_subcommands(|sub| sub.hide(true))
        .override_usage(format!("{path} [OPTIONS] <COMMAND>"))
        .help_template(template.concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_in_one_group_and_every_recommendation_parses() {
        let orama = crate::commands::dev::documented(crate::command());
        for (parent, groups) in [(&orama, ORAMA), (orama.find_subcommand("node").unwrap(), NODE)] {
            let mut defined = Vec::from_iter(parent.get_subcommands().map(Command::get_name));
            let mut listed = Vec::from_iter(groups.iter().flat_map(|group| group.commands).copied());
            defined.sort_unstable();
            listed.sort_unstable();
            assert_eq!(listed, defined);
            for line in groups.iter().filter_map(|group| group.recommended) {
                let words = line.split(' ').map(|word| if word == "IP" { "192.0.2.1" } else { word });
                orama.clone().try_get_matches_from(words).unwrap_or_else(|error| panic!("{line}: {error}"));
            }
        }
    }
}

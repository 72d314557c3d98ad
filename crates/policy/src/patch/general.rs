//! A patch that also covers what a recording has not seen: each harmless call brings its named set.

use syscalls::x86_64::Sysno;

use super::{Observed, allows, patch};
use crate::verdict::Verdict;
use crate::{Call, Policy, Rule, Sets};

/// The sets that are proposed. A call that is in several brings the first.
const FAMILIES: [&str; 10] =
    ["base", "files", "fsync", "network", "transfer", "gossip", "interfaces", "daemon", "workers", "runtime"];
/// Any program on a C library comes to use these, as when it spills a large request to a file.
const OF_LIBC: [&str; 3] = ["files", "fsync", "daemon"];
/// `daemon` has all that these have.
const WITHIN_DAEMON: [&str; 3] = ["transfer", "gossip", "interfaces"];

/// Like [`patch`], but proposes sets where they apply. `calls` is the whole recording, allowed calls included.
pub fn patch_with_sets(policy: &Policy, calls: &[Observed], sets: &Sets) -> String {
    let rules_of = |name: &str| -> &[Rule] { sets.get(name).and_then(Result::ok).unwrap_or_default() };
    let is_missing = |seen: &&Observed| matches!(policy.seccomp.judge(&seen.call), Verdict::Refused { .. });
    let offered =
        Vec::from_iter(FAMILIES.into_iter().filter(|name| is_warranted(name, rules_of(name), policy, calls)));
    let family = |seen: &Observed| offered.iter().copied().find(|name| allows(rules_of(name), &seen.call));
    let mut wanted = Vec::from_iter(calls.iter().filter(is_missing).filter_map(family));
    // glibc and musl make this call when a program starts, and Go's runtime does not.
    if !wanted.is_empty() && calls.iter().any(|seen| seen.call.sysno() == Some(Sysno::set_tid_address)) {
        wanted.extend(OF_LIBC.into_iter().filter(|name| offered.contains(name)));
    }
    // Go's servers make their first such call at a download. A listed program may start only under load.
    let implied = [("transfer", wanted.contains(&"network")), ("workers", lists_programs(policy))];
    wanted.extend(implied.iter().filter(|(name, is)| *is && offered.contains(name)).map(|(name, _)| name));
    let is_in_use =
        |name: &str| policy.seccomp.allow.iter().any(|rule| rule.origin.set.as_deref() == Some(name));
    let is_covered = |name: &str| WITHIN_DAEMON.contains(&name) && wanted.contains(&"daemon");
    let added =
        FAMILIES.into_iter().filter(|name| wanted.contains(name) && !is_in_use(name) && !is_covered(name));
    let (mut text, mut left) = (String::new(), calls.to_vec());
    for name in added {
        let covered = Vec::from_iter(left.extract_if(.., |seen| allows(rules_of(name), &seen.call)));
        let mut seen = Vec::from_iter(covered.iter().filter(is_missing).map(|seen| seen.call.name()));
        seen.sort();
        seen.dedup();
        text += &match seen.is_empty() {
            true if name == "workers" => "# Not seen, but [root] lists programs to start.\n".to_owned(),
            true if name == "transfer" => "# Not seen, but servers come to need it.\n".to_owned(),
            true => "# Not seen, but programs on a C library come to need it.\n".to_owned(),
            false => format!("# Seen: {}\n", seen.join(", ")),
        };
        text += &format!("[[seccomp.include]]\nset = {name:?}\n\n");
    }
    let execve = Observed { call: Call::new(Sysno::execve.id() as u32, [0; 6]), count: 0 };
    if lists_programs(policy)
        && is_missing(&&execve)
        && calls.iter().all(|it| it.call.sysno() != Some(Sysno::execve))
    {
        text += "[[seccomp.allow]]\nsyscalls = [\"execve\"]\nwhy = \"It starts the programs that [root] lists.\"\n\n";
    }
    text + &patch(policy, &left)
}

fn lists_programs(policy: &Policy) -> bool {
    policy.own_root().is_some_and(|root| !root.programs.is_empty())
}

/// The network and child processes are proposed only to a program that uses them. No set may lift the
/// conditions of a rule that the author wrote.
fn is_warranted(name: &str, rules: &[Rule], policy: &Policy, calls: &[Observed]) -> bool {
    let uses = |keys: &[Sysno]| {
        calls
            .iter()
            .any(|seen| seen.call.sysno().is_some_and(|it| keys.contains(&it)) && allows(rules, &seen.call))
    };
    let is_used = match name {
        "network" => uses(&[Sysno::socket]),
        "workers" => lists_programs(policy) || uses(&[Sysno::clone, Sysno::fork, Sysno::vfork]),
        _ => !rules.is_empty(),
    };
    let own =
        policy.seccomp.allow.iter().filter(|rule| rule.origin.set.is_none() && !rule.conditions.is_empty());
    let lifts =
        |call: &Sysno| rules.iter().any(|rule| rule.conditions.is_empty() && rule.syscalls.contains(call));
    is_used && !own.flat_map(|rule| &rule.syscalls).any(lifts)
}

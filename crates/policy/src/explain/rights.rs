//! What a service can reach: files, network, capabilities, system calls.

use std::collections::BTreeMap;

use crate::Policy;
use crate::call::INT;
use crate::explain::{Line, Section, consequence, listed, size};
use crate::names::errno_name;
use crate::phrase;
use crate::rules::{Comparison, Condition, Rule, Sysno};
use crate::space::Space;
use crate::spec::{LandlockMode, Spec};
use crate::verdict::may;

pub(super) fn files(spec: &Policy) -> Vec<String> {
    let shown = |paths: &[std::path::PathBuf]| {
        let paths: Vec<String> = paths.iter().map(|path| path.display().to_string()).collect();
        listed(&paths)
    };
    let filesystem = &spec.filesystem;
    let (mut lines, root) = (Vec::new(), spec.own_root());
    let is_working_there = !spec.is_deployed() && root.is_none_or(|root| root.working_directory.is_none());
    lines.push(match spec.data_dir() {
        None if root.is_some_and(|root| !root.temporary.is_empty()) => "keeps no data".to_owned(),
        None => "may write only to its private /tmp".to_owned(),
        Some(data) => {
            let others = &filesystem.writable[1..];
            let more = if others.is_empty() { String::new() } else { format!(", and {}", shown(others)) };
            let role = if is_working_there { "data and working directory" } else { "data" };
            format!("may write to {} (its {role}){more}", data.display())
        }
    });
    lines.extend(root.iter().flat_map(|root| root.grants()));
    if !filesystem.readable.is_empty() {
        lines.push(format!("may read {}", shown(&filesystem.readable)));
    }
    if !filesystem.libraries.is_empty() {
        lines.push(format!("may load libraries from {}", shown(&filesystem.libraries)));
    }
    lines.extend(filesystem.host_grants().iter().map(|grant| format!("may read {grant}")));
    let devices: Vec<&str> = filesystem.devices.iter().map(|device| device.name()).collect();
    lines.push(format!("has a private /tmp of {}, cleared when it exits", size(filesystem.tmp_bytes)));
    lines.push(format!(
        "sees {}, the devices {}, and only its own processes in /proc",
        if root.is_some() {
            "its root"
        } else {
            "its binary, the machine's libraries, the public part of /etc"
        },
        listed(&devices)
    ));
    let sys = if filesystem.host_sys { "" } else { " no /sys," };
    lines.push(format!("sees nothing else: no other service's files,{sys} no /home, no disk"));
    lines
}

pub(super) fn network(spec: &Policy) -> Vec<String> {
    const FAMILIES: [(u64, &str); 6] =
        [(2, "IPv4"), (10, "IPv6"), (1, "unix"), (16, "netlink"), (17, "packet (raw frames)"), (40, "vsock")];
    const TYPES: [(u64, &str); 3] = [(1, "TCP"), (2, "UDP"), (3, "raw")];
    let socket = |family: u64, kind: Option<u64>| {
        let equal = |index, mask, value| Condition {
            index,
            wide: false,
            comparison: Comparison::MaskedEq(mask),
            value,
        };
        let mut wanted = vec![equal(0, INT, family)];
        wanted.extend(kind.map(|kind| equal(1, 0xf, kind)));
        Space::of(&wanted).is_none_or(|space| may(&spec.seccomp, Sysno::socket, &space))
    };
    let mut by_kinds: BTreeMap<Vec<&str>, Vec<&str>> = BTreeMap::new();
    let mut sockets = Vec::new();
    for (family, name) in FAMILIES {
        match family {
            2 | 10 => {
                let kinds: Vec<&str> = TYPES
                    .iter()
                    .filter(|(kind, _)| socket(family, Some(*kind)))
                    .map(|(_, name)| *name)
                    .collect();
                if !kinds.is_empty() {
                    by_kinds.entry(kinds).or_default().push(name);
                }
            }
            _ if socket(family, None) => sockets.push(format!("may open {name} sockets")),
            _ => {}
        }
    }
    let internet =
        by_kinds.iter().map(|(kinds, names)| format!("may use {} over {}", listed(kinds), listed(names)));
    let mut lines: Vec<String> = internet.chain(sockets).collect();
    if lines.is_empty() {
        return vec!["may open no sockets".to_owned()];
    }
    let any = |call| may(&spec.seccomp, call, &Space::everything());
    lines.push(match (any(Sysno::bind) && any(Sysno::listen), any(Sysno::connect)) {
        (true, true) => "may listen and connect".to_owned(),
        (true, false) => "may listen, but not connect".to_owned(),
        (false, true) => "may connect, but not listen".to_owned(),
        (false, false) => "may neither listen nor connect".to_owned(),
    });
    if spec.namespaces.net {
        lines.push("in its own network namespace with only loopback: no traffic in or out".to_owned());
    }
    if spec.network().is_some() {
        lines.push("in a network of its own, with only the ways in and out that follow".to_owned());
    }
    lines.extend(spec.openings());
    let landlock = &spec.landlock;
    let certain = match landlock.mode {
        LandlockMode::Require => "",
        LandlockMode::BestEffort => " (enforced on Linux 6.7 or later)",
        LandlockMode::Off => return lines,
    };
    for (ports, verb) in [(&landlock.tcp_bind, "listen on"), (&landlock.tcp_connect, "connect to")] {
        let Some(ports) = ports else { continue };
        let ports: Vec<String> = ports.iter().map(ToString::to_string).collect();
        let ports = if ports.is_empty() { "no port".to_owned() } else { format!("only {}", listed(&ports)) };
        lines.push(format!("over TCP may {verb} {ports}{certain}"));
    }
    lines
}

pub(super) fn rights(spec: &Spec) -> Vec<String> {
    let held =
        spec.capabilities.iter().map(|capability| format!("{} ({})", capability.name(), capability.means()));
    let held: Vec<String> = held.collect();
    let own: Vec<&str> = [
        (true, "mount"),
        (spec.namespaces.uts, "UTS"),
        (spec.namespaces.ipc, "IPC"),
        (spec.namespaces.pid, "PID"),
        (spec.namespaces.net, "network"),
    ]
    .iter()
    .filter_map(|(own, name)| own.then_some(*name))
    .collect();
    vec![
        match held.is_empty() {
            true => "no capabilities".to_owned(),
            false => format!("capabilities: {}", listed(&held)),
        },
        "cannot gain privileges through execve (no_new_privs)".to_owned(),
        format!("private namespaces: {}", listed(&own)),
        match spec.landlock.mode {
            LandlockMode::Require => "Landlock is required: it does not start without it".to_owned(),
            LandlockMode::BestEffort => "Landlock applies as far as the kernel supports it".to_owned(),
            LandlockMode::Off => "no Landlock".to_owned(),
        },
    ]
}

/// One section on what happens outside the rules, one per set, one for the policy's own rules.
pub(super) fn calls(spec: &Spec) -> Vec<Section> {
    let outside = [
        format!("a call that nothing below allows {}", consequence(spec)),
        "in every profile: calls of another architecture (32-bit, x32) kill the process; clone3 fails with ENOSYS; \
         exiting and returning from a signal handler are allowed"
            .to_owned(),
    ];
    let lines = outside.into_iter().map(Line::plain).collect();
    let mut sections = vec![Section { title: "System calls", lines }];
    let mut lines = Vec::new();
    let mut head = None;
    for rules in spec.seccomp.allow.chunk_by(Rule::is_alternative_to) {
        let rule = &rules[0];
        if head != Some(&rule.origin.set) {
            head = Some(&rule.origin.set);
            let text = match &rule.origin.set {
                Some(name) => format!("set `{name}`"),
                None => "the profile itself".to_owned(),
            };
            lines.push(Line::plain(text));
        }
        lines.push(allowed(rules));
    }
    sections.push(Section { title: "Allowed", lines });
    if !spec.seccomp.deny.is_empty() {
        let line = |denial: &crate::Denial| {
            let calls: Vec<&str> = denial.syscalls.iter().map(|call| call.name()).collect();
            let errno = errno_name(denial.errno);
            Line {
                text: format!("  {}: fails with {errno}, in every mode, unrecorded", calls.join(" ")),
                why: Some(denial.why.clone()),
                origin: Some(denial.origin.to_string()),
            }
        };
        sections.push(Section { title: "Denied", lines: spec.seccomp.deny.iter().map(line).collect() });
    }
    sections
}

fn allowed(rules: &[Rule]) -> Line {
    let (rule, rules): (&Rule, Vec<&Rule>) = (&rules[0], rules.iter().collect());
    let calls: Vec<&str> = rule.syscalls.iter().map(|call| call.name()).collect();
    let when = rule.syscalls.first().and_then(|call| phrase::alternatives(*call, &rules));
    let when = when.map(|when| format!(" when {when}")).unwrap_or_default();
    Line {
        text: format!("  {}{when}", calls.join(" ")),
        why: Some(rule.why.clone()),
        origin: Some(rule.origin.to_string()),
    }
}

//! Fields that contradict each other or do less than they look.

use std::path::Path;

use crate::fields::MAX_ENTRIES;
use crate::lint::{Findings, Profile, Severity};
use crate::names::is_interpreter;
use crate::rules::{Action, Mode};
use crate::spec::{Probe, Readiness};

/// Programs that need a whole installation beside them. Unlike interpreters, an image may have them without a `[root]`.
const RUNTIMES: [&str; 4] = ["beam.smp", "dotnet", "java", "mono"];

/// Where secrets lie that are nobody's but their owner's, and what they are.
const SECRETS: [(&str, &str); 8] = [
    ("/etc/shadow", "password hashes"),
    ("/etc/gshadow", "password hashes"),
    ("/etc/ssh", "SSH host keys"),
    ("/etc/ssl/private", "private keys"),
    ("/etc/wireguard", "private keys"),
    ("/root", "the administrator's files"),
    ("/home", "users' files"),
    ("/opt/orama/.orama/agent", "the agent's keys"),
];
/// Group numbers below are the system's own (Debian: disk, shadow, adm …).
const FIRST_FREE_GROUP: u32 = 1000;

pub(super) fn lint(list: &mut Findings<'_>, profile: &Profile<'_>) {
    program(list, profile);
    unlimited(list, profile);
    secrets(list, profile);
    paths(list, profile);
    probes(list, profile);
    reserved_ports(list, profile);
    mode(list, profile);
    backup(list, profile);
}

fn backup(list: &mut Findings<'_>, profile: &Profile<'_>) {
    if let Some(folder) = profile.raw.filesystem.writable.first().filter(|_| profile.policy.lacks_backup()) {
        let failover = match profile.policy.state() != crate::State::Stateless {
            true => "",
            false => ", and connections fail over between the nodes' separate copies of it",
        };
        list.warn(
            "no-backup",
            folder.span(),
            format!("no [backup] table: backups leave this data out{failover}"),
            "set `state = \"one-copy\"` and add [backup], or set `state = \"stateless\"` if the data can be lost",
        );
    }
}

fn reserved_ports(list: &mut Findings<'_>, profile: &Profile<'_>) {
    let lists = [&profile.raw.landlock.tcp_bind, &profile.raw.firewall.public_tcp];
    for text in lists.into_iter().flatten().flatten() {
        let port = *text.get_ref() as u16;
        if let Some(owner) = crate::ports::reserved_for(port).filter(|owner| *owner != profile.policy.name) {
            let what = format!("port {port} belongs to the {owner} on every node");
            list.warn("port-taken", text.span(), what, "choose another; services share port 443 by [tls]");
        }
    }
}

fn program(list: &mut Findings<'_>, profile: &Profile<'_>) {
    let (policy, raw) = (&profile.policy, &profile.raw);
    let name = policy.binary.file_name().unwrap_or_default().to_string_lossy();
    if let Some(binary) = raw.binary.as_ref().filter(|_| is_interpreter(&name) && policy.own_root().is_none())
    {
        let what = format!("`{name}` is an interpreter: an attacker can use it to run arbitrary code");
        list.warn(
            "interpreter",
            binary.span(),
            what,
            "set `binary` to the service's own executable, or give it a [root]; nodes have no shell",
        );
    }
    let is_bare_runtime = RUNTIMES.contains(&&*name) && policy.own_root().is_none();
    if let Some(binary) = raw.binary.as_ref().filter(|_| is_bare_runtime) {
        list.add(
            (Severity::Note, "runtime"),
            binary.span(),
            format!("`{name}` loads its installation at run time, of which the sandbox shows only what [filesystem] lists"),
            "give it a [root], as the example tomcat has; see docs/operate/own-root.md",
        );
    }
    // Not an error, as nodes have always run such a profile.
    if let Some(name) = raw.environment.keys().nth(MAX_ENTRIES) {
        let what =
            format!("only the first {MAX_ENTRIES} variables by name are set, and this is not one of them");
        list.warn("too-many-variables", name.span(), what, "move settings into a [[file]]");
    }
    if let Some(gid) = &raw.user.get_ref().gid
        && policy.gid != policy.uid
        && policy.gid < FIRST_FREE_GROUP
    {
        let what = format!("group {} is a system group: the service can read that group's files", policy.gid);
        list.warn("system-group", gid.span(), what, "remove `gid` to give the service its own group");
    }
}

fn unlimited(list: &mut Findings<'_>, profile: &Profile<'_>) {
    let limits = &profile.policy.cgroup;
    let (what, fields) = match (limits.memory_bytes, limits.pids) {
        (Some(_), Some(_)) => return,
        (None, Some(_)) => ("memory", "memory_bytes"),
        (Some(_), None) => ("processes", "pids"),
        (None, None) => ("memory and processes", "memory_bytes and pids"),
    };
    let message = format!("no limit on {what}: the service can exhaust the node");
    list.warn("unlimited", profile.raw.name.span(), message, format!("[cgroup] {fields}"));
}

fn secrets(list: &mut Findings<'_>, profile: &Profile<'_>) {
    let (filesystem, raw) = (&profile.policy.filesystem, &profile.raw.filesystem);
    let writable = filesystem.writable.iter().zip(&raw.writable);
    let libraries = filesystem.libraries.iter().zip(&raw.libraries);
    for (path, text) in filesystem.readable.iter().zip(&raw.readable).chain(libraries).chain(writable) {
        let inside = |secret: &str| path.starts_with(secret) || Path::new(secret).starts_with(path);
        if let Some((place, what)) = SECRETS.iter().find(|(secret, _)| inside(secret)) {
            let message = format!("`{}` exposes {what} ({place}) to the service", path.display());
            let hint = "list only the service's own files, and keep its keys in a separate directory";
            list.warn("secrets", text.span(), message, hint);
        }
    }
}

fn paths(list: &mut Findings<'_>, profile: &Profile<'_>) {
    let (filesystem, raw) = (&profile.policy.filesystem, &profile.raw.filesystem);
    for (path, text) in filesystem.writable.iter().zip(&raw.writable) {
        if let Some(outer) = filesystem.readable.iter().find(|outer| path.starts_with(outer)) {
            let what = format!("writable `{}` is inside read-only `{}`", path.display(), outer.display());
            list.warn("writable-in-readable", text.span(), what, "list the read-only paths individually");
        }
    }
    for (index, (path, text)) in filesystem.readable.iter().zip(&raw.readable).enumerate() {
        let outer = filesystem.readable.iter().enumerate().find(|(other, outer)| {
            *other != index && path.starts_with(outer) && (path != *outer || *other < index)
        });
        if let Some((_, outer)) = outer {
            let what = format!("`{}` is already covered by `{}`", path.display(), outer.display());
            list.warn("shown-twice", text.span(), what, "remove it");
        }
    }
}

fn probes(list: &mut Findings<'_>, profile: &Profile<'_>) {
    let (policy, raw) = (&profile.policy, &profile.raw);
    if let (Some(liveness), Readiness::None) = (&raw.liveness, &policy.readiness) {
        list.warn(
            "liveness-without-readiness",
            liveness.span(),
            "liveness is probed from the first moment: a slow start counts as failures",
            "add [readiness], so that probing begins when the service is up",
        );
    }
    let ready = match &policy.readiness {
        Readiness::Probe { probe, .. } => {
            raw.readiness.as_ref().map(|table| (probe, table.span(), "readiness"))
        }
        Readiness::None | Readiness::Notify { .. } => None,
    };
    let alive = policy.liveness.as_ref().zip(raw.liveness.as_ref());
    let alive = alive.map(|(liveness, table)| (&liveness.probe, table.span(), "liveness"));
    for (probe, span, what) in ready.into_iter().chain(alive) {
        if policy.namespaces.net {
            let message = format!("the {what} probe cannot reach a service in its own network namespace");
            list.warn(
                "unreachable-probe",
                span.clone(),
                message,
                "remove `net = true`, or use `notify = true`",
            );
        }
        let (Probe::Tcp(address) | Probe::Http(address)) = probe;
        if policy.network().is_some() && !address.to_string().contains("${wg_ip}") {
            let message =
                format!("the {what} probe reaches a service with [network] only at its own address");
            list.warn("unreachable-probe", span.clone(), message, "use `${wg_ip}`");
        }
        if let (Some(ports), Some(port)) = (&policy.landlock.tcp_bind, probe.port())
            && !ports.contains(&port)
        {
            let message = format!("the {what} probe uses port {port}, which [landlock] does not let it bind");
            list.warn("unreachable-probe", span, message, format!("add {port} to `tcp_bind`"));
        }
    }
}

fn mode(list: &mut Findings<'_>, profile: &Profile<'_>) {
    let (seccomp, raw) = (&profile.policy.seccomp, &profile.raw.seccomp);
    if seccomp.mode == Mode::Audit {
        list.warn(
            "audit",
            raw.mode.span(),
            "audit mode blocks nothing: system calls outside the rules are recorded and allowed",
            "mode = \"enforce\" once no more refusals are recorded",
        );
    }
    if let (Action::Errno(_), Some(action)) = (seccomp.default_action, &raw.default_action) {
        list.add(
            (Severity::Note, "errno"),
            action.span(),
            "a refused system call returns an error and the service keeps running",
            "default_action = \"kill\" stops a compromised service at its first refused call",
        );
    }
}

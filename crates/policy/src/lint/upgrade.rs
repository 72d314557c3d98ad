//! Finds what a profile may rely on from before the defaults were tightened: open network access, `execve` in `base`,
//! 16,384 open files and an rqlite without a password. The schema version is the same, so only the content can tell.
//! A warning needs a sign that the service is affected; without one there is a note. Each ends when the profile says
//! what it wants, and a `[firewall]` table, even an empty one, also ends all notes.

use std::ops::Range;

use super::sockets::{allows, uses_ip};
use super::{Findings, Profile, Severity};
use crate::Sysno;
use crate::spanned::Spanned;

const RQLITE_PORT: u16 = 4001;
const FIRST_UNPRIVILEGED_PORT: u16 = 1024;
/// From linux/sched.h.
const CLONE_THREAD: u64 = 0x1_0000;

pub(super) fn lint(list: &mut Findings<'_>, profile: &Profile<'_>) {
    let policy = &profile.policy;
    let reviewed = profile.text.parse::<toml::Table>().is_ok_and(|table| table.contains_key("firewall"));
    // None of these fields existed under the earlier defaults.
    let recent = !policy.files.is_empty() || !policy.filesystem.libraries.is_empty() || policy.is_deployed();
    let severity = |affected: bool| match (affected, reviewed) {
        (true, _) => Some(Severity::Warning),
        (false, false) => Some(Severity::Note),
        (false, true) => None,
    };
    let public = uses_ip(profile) && !reviewed && !looks_mesh_only(profile);
    if let Some(severity) = severity(public).filter(|_| uses_ip(profile)) {
        firewall(list, profile, severity);
    }
    if let Some(severity) = severity(may_start_programs(profile)).filter(|_| !recent) {
        execve(list, profile, severity);
    }
    if let Some(severity) = severity(public && allows_any(profile, Sysno::listen)).filter(|_| !recent) {
        nofile(list, profile, severity);
    }
    rqlite_password(list, profile);
}

fn firewall(list: &mut Findings<'_>, profile: &Profile<'_>, severity: Severity) {
    list.add(
        (severity, "firewall-closed"),
        profile.raw.name.span(),
        "no [firewall] table: all traffic outside the mesh is blocked (earlier releases allowed it)",
        "add [firewall] with `public_tcp`, `public_udp`, `outbound_tcp` or `outbound_udp`; leave the table empty if the \
         service only uses the mesh",
    );
}

fn execve(list: &mut Findings<'_>, profile: &Profile<'_>, severity: Severity) {
    let denied = profile.policy.seccomp.deny.iter().any(|denial| denial.syscalls.contains(&Sysno::execve));
    if denied || allows_any(profile, Sysno::execve) {
        return;
    }
    let base = profile.raw.seccomp.sets.iter().find(|name| name.get_ref() == "base");
    list.add(
        (severity, "execve-removed"),
        base.map_or_else(|| profile.raw.seccomp.mode.span(), Spanned::span),
        "`execve` is refused: the service cannot re-execute itself (earlier releases allowed it in `base`)",
        "add [[seccomp.allow]] with syscalls = [\"execve\"] if it needs that, or [[seccomp.deny]] if it does not",
    );
}

fn nofile(list: &mut Findings<'_>, profile: &Profile<'_>, severity: Severity) {
    if profile.raw.rlimits.nofile.is_none() {
        list.add(
            (severity, "nofile-lowered"),
            profile.raw.name.span(),
            "`nofile` is not set: the limit is 8192 open files (16384 in earlier releases)",
            "set `nofile` in [rlimits]: 8192 accepts the default; 16384 restores the earlier limit, at the risk of exhausting the node's ports",
        );
    }
}

fn rqlite_password(list: &mut Findings<'_>, profile: &Profile<'_>) {
    let policy = &profile.policy;
    let has_password = policy.files.iter().any(|file| file.secret_of.as_deref() == Some("rqlite"));
    if let Some(span) = rqlite_use(profile).filter(|_| policy.name != "rqlite" && !has_password) {
        list.warn(
            "rqlite-password",
            span,
            "rqlite requires a password, which this service is not given (earlier releases required none)",
            "add a [[file]] with secret_of = \"rqlite\" and text = \"${secret}\", and connect as the user `client`",
        );
    }
}

/// Where the profile shows that the service is a client of rqlite.
fn rqlite_use(profile: &Profile<'_>) -> Option<Range<usize>> {
    let (policy, raw) = (&profile.policy, &profile.raw);
    if !uses_ip(profile) {
        return None;
    }
    let lists_port =
        |ports: &Option<Vec<u16>>| ports.as_ref().is_some_and(|ports| ports.contains(&RQLITE_PORT));
    let addresses = ["${wg_ip}", "rqlite.orama.internal"].map(|host| format!("{host}:{RQLITE_PORT}"));
    let names_it = |text: &&Spanned<String>| {
        let mut found = addresses.iter().flat_map(|address| text.get_ref().split(address.as_str()).skip(1));
        found.any(|rest| !rest.starts_with(|c: char| c.is_ascii_digit()))
    };
    let after = raw.after.iter().find(|name| name.get_ref() == "rqlite");
    let written = settings(profile).find(names_it).or(after).map(Spanned::span);
    written.or_else(|| lists_port(&policy.landlock.tcp_connect).then(|| raw.name.span()))
}

/// Landlock confines it to listed, unprivileged ports, and no argument or variable names a wildcard address.
fn looks_mesh_only(profile: &Profile<'_>) -> bool {
    let landlock = &profile.policy.landlock;
    let private = |ports: &Option<Vec<u16>>| {
        ports.as_ref().is_some_and(|ports| ports.iter().all(|port| *port >= FIRST_UNPRIVILEGED_PORT))
    };
    private(&landlock.tcp_bind)
        && private(&landlock.tcp_connect)
        && !settings(profile).any(|text| is_wildcard(text.get_ref()))
}

/// `0.0.0.0`, `[::]:80`, `:80` and `--listen=:80` all mean every interface.
fn is_wildcard(text: &str) -> bool {
    text.split(['=', ',', ' ', '/']).any(|word| {
        let host =
            word.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map(|(host, _)| host);
        matches!(word, "0.0.0.0" | "::") || matches!(host, Some("" | "*" | "0.0.0.0" | "[::]"))
    })
}

fn settings<'p>(profile: &'p Profile<'_>) -> impl Iterator<Item = &'p Spanned<String>> {
    profile.raw.arguments.iter().chain(profile.raw.environment.values())
}

/// `vfork` has no other use. Many services fork without executing anything, and one that sets `nofile` has already been
/// adapted to the current limits, where each process counts.
fn may_start_programs(profile: &Profile<'_>) -> bool {
    let forks = allows_any(profile, Sysno::fork) || allows(profile, Sysno::clone, 0, CLONE_THREAD, 0);
    allows_any(profile, Sysno::vfork) || (forks && profile.raw.rlimits.nofile.is_none())
}

fn allows_any(profile: &Profile<'_>, call: Sysno) -> bool {
    allows(profile, call, 0, 0, 0)
}

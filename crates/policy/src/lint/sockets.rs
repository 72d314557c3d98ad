//! Warns if a service may use any port, or if one that leaks sockets could use up the machine's local ports, after which not even the agent
//! can connect. No limit of open files stops a service that does so on purpose: a thread that waits in `poll`
//! keeps its sockets after they are closed.

use syscalls::x86_64::Sysno;

use crate::lint::{Findings, Profile};
use crate::rules::{Comparison, Condition};
use crate::space::Space;
use crate::spec::Rlimit;
use crate::verdict::may;
use crate::{CLOSED_SOCKETS, LOCAL_PORTS, Mode, ORPHANED_SOCKETS, Policy};

pub(super) fn lint(list: &mut Findings<'_>, profile: &Profile<'_>) {
    let (policy, raw) = (&profile.policy, &profile.raw);
    if !uses_ip(policy) {
        return;
    }
    // The gateway passes connections to every service.
    let lists = [("tcp_bind", &policy.landlock.tcp_bind), ("tcp_connect", &policy.landlock.tcp_connect)];
    let missing = Vec::from_iter(lists.iter().filter(|(_, list)| list.is_none()).map(|(key, _)| *key));
    if !missing.is_empty() && policy.name != "gateway" {
        let keys = missing.join(" and ");
        let message =
            format!("no {keys}: it can reach other services' ports, or take one while its service restarts");
        list.warn(
            "any-port",
            raw.name.span(),
            message,
            format!("list its ports as {keys} in [landlock]; a list may be empty"),
        );
    }
    let files = policy.limits.iter().find_map(|limit| match limit {
        Rlimit::Nofile(files) => Some(*files),
        _ => None,
    });
    let tables = if has_many_tables(policy) { policy.cgroup.pids.unwrap_or(u64::MAX) } else { 1 };
    let open = files.unwrap_or(u64::MAX).saturating_mul(tables);
    let open_max = LOCAL_PORTS - CLOSED_SOCKETS - ORPHANED_SOCKETS;
    if open <= open_max {
        return;
    }
    let limits = [&raw.rlimits.nofile, &raw.cgroup.pids];
    let span = limits.into_iter().flatten().next().map_or_else(|| raw.name.span(), |limit| limit.span());
    let (who, limit) = match tables {
        1 => ("it", "`nofile` of [rlimits]"),
        _ => ("its processes together", "`nofile` of [rlimits] times `pids` of [cgroup]"),
    };
    let message = format!("{who} can exhaust the node's {LOCAL_PORTS} local ports by leaking sockets");
    let hint = format!(
        "keep {limit} at most {open_max}, as closed sockets can hold the other ports, or set `net = true` in \
         [namespaces] if it needs no network"
    );
    list.warn("all-ports", span, message, hint);
}

impl Policy {
    /// Returns whether its filter lets it open IP sockets. In audit mode it refuses none.
    pub fn may_open_ip_sockets(&self) -> bool {
        self.seccomp.mode == Mode::Audit || allows_ip(self)
    }
}

/// Whether the service can open IP sockets in the node's network namespace.
fn uses_ip(policy: &Policy) -> bool {
    !policy.namespaces.net && policy.network().is_none() && allows_ip(policy)
}

fn allows_ip(policy: &Policy) -> bool {
    // AF_INET and AF_INET6 of linux/socket.h.
    [2, 10].into_iter().any(|family| allows(policy, Sysno::socket, 0, u64::from(u32::MAX), family))
}

/// The limit of open files is one of a table, and each process has its own; threads can get one.
fn has_many_tables(policy: &Policy) -> bool {
    const CLONE_FILES: u64 = 0x400;
    const CLOSE_RANGE_UNSHARE: u64 = 2;
    allows(policy, Sysno::fork, 0, 0, 0)
        || allows(policy, Sysno::vfork, 0, 0, 0)
        || allows(policy, Sysno::clone, 0, CLONE_FILES, 0)
        || allows(policy, Sysno::unshare, 0, CLONE_FILES, CLONE_FILES)
        || allows(policy, Sysno::close_range, 2, CLOSE_RANGE_UNSHARE, CLOSE_RANGE_UNSHARE)
}

/// With these bits of one argument, whatever the others are.
fn allows(policy: &Policy, call: Sysno, index: u8, mask: u64, value: u64) -> bool {
    let condition = Condition { index, wide: false, comparison: Comparison::MaskedEq(mask), value };
    Space::of(&[condition]).is_none_or(|space| may(&policy.seccomp, call, &space))
}

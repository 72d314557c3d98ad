//! The profiles and sets that earlier releases shipped still load, and still mean the same.

use std::collections::BTreeSet;

use orama_policy::{Comparison, Policy, Probe, Readiness, Seccomp, Template, load_dir};
use orama_testing::releases;

fn list<'a>(templates: impl IntoIterator<Item = &'a Template>) -> Vec<String> {
    templates.into_iter().map(Template::to_string).collect()
}

fn probe(probe: &Probe) -> String {
    match probe {
        Probe::Tcp(address) => format!("tcp {address}"),
        Probe::Http(url) => format!("http {url}"),
    }
}

/// How it is started, watched and stopped, defaults included.
fn life(policy: &Policy) -> Vec<String> {
    let (cluster, restart, stop) = (&policy.cluster, &policy.restart, &policy.stop);
    let mut lines = vec![
        format!("runs {:?} {:?} on {}", policy.binary, list(&policy.args), policy.hostname),
        format!("order {} after {:?}", policy.order, policy.after),
        format!("joins {:?} or {:?}", list(&cluster.join), list(&cluster.replica)),
        format!(
            "restarts after {:?} to {:?}, {} in {:?}",
            restart.initial, restart.maximum, restart.intensity, restart.window
        ),
        format!("stops by {:?} in {:?}, reloads by {:?}", stop.signal, stop.grace, policy.reload),
        match &policy.readiness {
            Readiness::None => "ready at once".into(),
            Readiness::Notify { timeout } => format!("ready by notification in {timeout:?}"),
            Readiness::Probe { probe: asked, timeout } => format!("ready by {} in {timeout:?}", probe(asked)),
        },
    ];
    lines.extend(policy.env.iter().map(|(name, value)| format!("variable {name}={value}")));
    lines.extend(policy.liveness.iter().map(|it| {
        format!(
            "alive by {} every {:?} in {:?}, {} failures",
            probe(&it.probe),
            it.interval,
            it.timeout,
            it.failures
        )
    }));
    lines.extend(cluster.membership.iter().map(|it| {
        let raft = it.raft.as_ref().map(|raft| (raft.file.to_string(), raft.port));
        format!("members {} voters {:?} remove {} raft {raft:?}", it.members, list(&it.voters), it.remove)
    }));
    lines.extend(policy.files.iter().map(|it| {
        format!(
            "file {} {:?} each {:?} secret of {:?}",
            it.path,
            list([&it.text, &it.end]),
            list(&it.each),
            it.secret_of
        )
    }));
    lines.extend(policy.prepare.iter().map(|it| {
        format!("prepares {:?} unless {:?} in {:?}", list(&it.args), list(&it.unless_exists), it.timeout)
    }));
    lines
}

fn sandbox(policy: &Policy) -> Vec<String> {
    let (files, spaces, cgroup) = (&policy.filesystem, &policy.namespaces, &policy.cgroup);
    let (landlock, firewall) = (&policy.landlock, &policy.firewall);
    vec![
        format!(
            "user {}:{} capabilities {:?} limits {:?}",
            policy.uid, policy.gid, policy.capabilities, policy.limits
        ),
        format!("writes {:?} reads {:?} libraries {:?}", files.writable, files.readable, files.libraries),
        format!("tmp {} disk {:?} devices {:?}", files.tmp_bytes, files.disk_bytes, files.devices),
        format!("namespaces uts={} ipc={} pid={} net={}", spaces.uts, spaces.ipc, spaces.pid, spaces.net),
        format!("memory {:?} pids {:?}", cgroup.memory_bytes, cgroup.pids),
        format!("cpu {:?} quota {:?} io {:?}", cgroup.cpu_weight, cgroup.cpu_quota_percent, cgroup.io_weight),
        format!(
            "landlock {:?} bind {:?} connect {:?}",
            landlock.mode, landlock.tcp_bind, landlock.tcp_connect
        ),
        format!("public tcp {:?} udp {:?}", firewall.public_tcp, firewall.public_udp),
        format!("outbound tcp {} udp {:?}", firewall.outbound_tcp, firewall.outbound_udp),
    ]
}

/// Every system call with the conditions that the filter applies to it, whichever set or rule names it.
fn filter(seccomp: &Seccomp) -> Vec<String> {
    let (mut allowed, mut denied) = (BTreeSet::new(), BTreeSet::new());
    for rule in &seccomp.allow {
        for call in &rule.syscalls {
            let mut text = call.name().to_owned();
            for condition in rule.conditions_of(*call).iter() {
                let comparison = match condition.comparison {
                    Comparison::MaskedEq(mask) => format!("&{mask:#x} Eq"),
                    other => format!(" {other:?}"),
                };
                let bits = if condition.wide { 64 } else { 32 };
                text += &format!("({}:{bits}{comparison} {:#x})", condition.index, condition.value);
            }
            allowed.insert(text);
        }
    }
    for denial in &seccomp.deny {
        denied.extend(denial.syscalls.iter().map(|call| format!("{}={}", call.name(), denial.errno)));
    }
    let mut lines = vec![format!("seccomp {:?} {:?}", seccomp.mode, seccomp.default_action)];
    for (verb, calls) in [("allows", allowed), ("denies", denied)] {
        lines.extend(Vec::from_iter(calls).chunks(8).map(|calls| format!("{verb} {}", calls.join(" "))));
    }
    lines
}

#[test]
fn the_shipped_profiles_keep_their_meaning() {
    let meaning = |policy: &Policy| {
        [vec![format!("[{}]", policy.name)], life(policy), sandbox(policy), filter(&policy.seccomp)].concat()
    };
    for release in releases::ALL {
        let loaded = load_dir(&release.path("policies")).unwrap();
        assert_eq!(loaded.refused, []);
        release.assert_content("policies", &loaded.policies.iter().flat_map(meaning).collect::<Vec<_>>());
    }
}

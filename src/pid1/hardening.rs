//! Kernel settings that disable or limit what a node never needs. They are applied after the initramfs has
//! loaded every module. A setting that cannot be applied is reported, but is not fatal.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

/// Each setting's path below `/proc/sys`, its value, and the reason for it.
const SETTINGS: [(&str, &str, &str); 29] = [
    ("kernel/modules_disabled", "1", "every module was loaded by the initramfs; nothing may add code later"),
    ("kernel/kexec_load_disabled", "1", "a new kernel comes through a verified boot only"),
    ("kernel/sysrq", "0", "the console must not be a way around the agent"),
    ("kernel/kptr_restrict", "2", "kernel addresses help only an exploit"),
    ("kernel/dmesg_restrict", "1", "services must not read the kernel log"),
    ("kernel/yama/ptrace_scope", "3", "nobody debugs a process on a node"),
    ("kernel/unprivileged_bpf_disabled", "1", "no service loads BPF"),
    ("net/core/bpf_jit_harden", "2", "a socket filter's constants must not become kernel code"),
    ("dev/tty/ldisc_autoload", "0", "no service needs another line discipline"),
    ("fs/protected_symlinks", "1", "a link in a shared folder must not mislead another user"),
    ("fs/protected_hardlinks", "1", "a service must not link to a file that it cannot write"),
    ("fs/protected_fifos", "2", "a FIFO in a shared folder must not capture another user's output"),
    ("fs/protected_regular", "2", "a file in a shared folder must not capture another user's output"),
    ("kernel/perf_event_paranoid", "3", "no service profiles the kernel"),
    ("kernel/core_pattern", "/dev/null", "a core dump could hold a key"),
    ("fs/suid_dumpable", "0", "a process that has changed its user could dump a key too"),
    ("kernel/panic_on_oops", "1", "a damaged kernel must reboot, not limp"),
    (
        "kernel/watchdog_thresh",
        "30",
        "a soft lockup is twice this many seconds; a busy hypervisor takes fewer",
    ),
    ("kernel/softlockup_panic", "1", "a processor that is stuck in the kernel must reboot the node"),
    ("kernel/hardlockup_panic", "1", "a processor that takes no interrupts must reboot the node"),
    ("user/max_user_namespaces", "0", "no service gains capabilities in a namespace of its own"),
    ("net/ipv4/conf/all/rp_filter", "1", "a mesh address must arrive through the mesh"),
    (
        "net/ipv4/ip_local_port_range",
        "32768 65535",
        "more than one service can leak; those below are for services that listen",
    ),
    ("net/ipv4/ip_local_reserved_ports", "51820", "WireGuard's port lies among them"),
    ("net/mptcp/enabled", "0", "port lists of profiles do not hold for MPTCP"),
    ("net/ipv4/tcp_fastopen", "0", "port lists do not hold for a connection that begins with its first data"),
    ("net/ipv4/tcp_max_tw_buckets", "4096", "a closed socket keeps its port for a minute"),
    (
        "net/ipv4/tcp_max_orphans",
        "2048",
        "a closed socket keeps its port until its peer acknowledges the close",
    ),
    ("net/ipv4/tcp_syncookies", "1", "port 9999 is open to the world while the node enrolls"),
];

/// Settings for features that a kernel may be built without. Their absence is not reported.
const MAY_LACK: [&str; 7] = [
    "net/core/bpf_jit_harden",
    "kernel/modules_disabled",
    "kernel/kexec_load_disabled",
    "kernel/sysrq",
    "kernel/unprivileged_bpf_disabled",
    "kernel/core_pattern",
    "net/mptcp/enabled",
];

/// Applies every setting below `root` (normally `/proc/sys`) and returns what could not be set.
pub fn apply(root: &Path) -> Vec<String> {
    let mut missed = Vec::new();
    // Redirects are disabled on each interface, because `all` does not override an interface's own setting.
    let interfaces = fs::read_dir(root.join("net/ipv4/conf")).into_iter().flatten().flatten();
    let redirects: Vec<_> = interfaces
        .map(|entry| format!("net/ipv4/conf/{}/accept_redirects", entry.file_name().display()))
        .collect();
    let redirects = redirects.iter().map(|name| (name.as_str(), "0", "routes come from the agent"));
    for (name, value, why) in redirects.chain(SETTINGS) {
        if let Err(error) = fs::write(root.join(name), value)
            && !(error.kind() == ErrorKind::NotFound && MAY_LACK.contains(&name))
        {
            missed.push(format!("kernel setting {name}={value} not applied ({why}): {error}"));
        }
    }
    missed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_what_profiles_are_checked_against_and_wireguards_is_kept() {
        let value = |name| SETTINGS.iter().find(|setting| setting.0 == name).unwrap().1;
        let range = value("net/ipv4/ip_local_port_range");
        let ports: Vec<u64> = range.split(' ').map(|port| port.parse().unwrap()).collect();
        assert_eq!(ports[0], u64::from(orama_firewall::FIRST_LOCAL_PORT));
        assert_eq!(ports[1] - ports[0] + 1, orama_policy::LOCAL_PORTS);
        assert_eq!(value("net/ipv4/tcp_max_tw_buckets").parse(), Ok(orama_policy::CLOSED_SOCKETS));
        assert_eq!(value("net/ipv4/tcp_max_orphans").parse(), Ok(orama_policy::ORPHANED_SOCKETS));
        let reserved = value("net/ipv4/ip_local_reserved_ports");
        assert_eq!(reserved.parse(), Ok(orama_protocol::WIREGUARD_PORT));
    }

    #[test]
    fn each_reason_can_be_read_alone_in_a_report() {
        for (name, _, why) in SETTINGS {
            assert!(why != "same" && !why.starts_with("so "), "{name}: {why}");
        }
    }

    #[test]
    fn a_setting_the_kernel_lacks_is_named() {
        let root = std::env::temp_dir().join(format!("orama-hardening-{}", std::process::id()));
        fs::create_dir_all(root.join("kernel")).unwrap();
        fs::write(root.join("kernel/sysrq"), "176").unwrap();
        fs::create_dir_all(root.join("net/ipv4/conf/eth0")).unwrap();
        fs::create_dir_all(root.join("net/core")).unwrap();
        let missed = apply(&root);
        assert_eq!(fs::read_to_string(root.join("net/core/bpf_jit_harden")).unwrap(), "2");
        assert_eq!(fs::read_to_string(root.join("net/ipv4/conf/eth0/accept_redirects")).unwrap(), "0");
        assert!(!missed.iter().any(|line| line.contains("mptcp")), "{missed:?}");
        assert_eq!(fs::read_to_string(root.join("kernel/sysrq")).unwrap(), "0");
        assert_eq!(fs::read_to_string(root.join("kernel/softlockup_panic")).unwrap(), "1");
        assert!(missed.iter().any(|line| line.contains("user/max_user_namespaces")), "{missed:?}");
        fs::remove_dir_all(&root).unwrap();
    }
}

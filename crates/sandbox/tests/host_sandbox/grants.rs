//! `host_sys` and `host_proc`: what each shows, what stays hidden, and the program that they are for.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::rig::Rig;

#[test]
fn each_grant_shows_its_own_tree_and_no_other_process() {
    let ours = format!("/proc/{}/status", std::process::id());
    // With a PID namespace /proc is mounted by the child, and otherwise with the template.
    for (grant, sys, pid) in
        [("host_sys", true, false), ("host_proc", false, false), ("host_proc", false, true)]
    {
        let mut rig = Rig::new();
        rig.filesystem = format!("{grant} = true");
        rig.sections = format!("[namespaces]\npid = {pid}");
        let outcome = rig.run(&["look", "/sys/class/net", "/sys/fs/cgroup", "/proc/meminfo", &ours]);
        assert_eq!(outcome.of("/sys/class/net").0 == "ok", sys, "{grant}: {outcome:?}");
        assert_eq!(outcome.of("/proc/meminfo").0 == "ok", !sys, "{grant}: {outcome:?}");
        let cgroups = if sys { ("ok", 0) } else { ("errno", libc::ENOENT) };
        assert_eq!(outcome.of("/sys/fs/cgroup"), cgroups, "{grant}: {outcome:?}");
        assert_eq!(outcome.of(&ours), ("errno", libc::ENOENT), "{grant}: {outcome:?}");
    }
}

#[test]
fn grants_are_read_only_even_with_a_capability_and_without_landlock() {
    // The setting belongs to the probe's own network namespace, and the file does not exist.
    let paths = ["/proc/sys/net/ipv4/ip_default_ttl", "/sys/orama-test"];
    for pid in [false, true] {
        let mut rig = Rig::new();
        rig.filesystem = "host_sys = true\nhost_proc = true".to_owned();
        rig.sections = format!(
            "namespaces = {{ net = true, pid = {pid} }}\nlandlock = {{ mode = \"off\" }}\n\
             capabilities = {{ ambient = [\"CAP_NET_ADMIN\"] }}"
        );
        let outcome = rig.run(&["write", paths[0], paths[1]]);
        for path in paths {
            assert_eq!(outcome.of(path), ("errno", libc::EROFS), "{outcome:?}");
        }
    }
}

#[test]
fn debians_node_exporter_reports_the_machine() {
    let packages = PathBuf::from(std::env::var_os("ORAMA_TEST_PACKAGES").unwrap_or_else(|| "/".into()));
    let mut rig = Rig::new();
    fs::copy(packages.join("usr/bin/prometheus-node-exporter"), rig.folder.join("probe"))
        .expect("prometheus-node-exporter is missing: run `cargo xtask setup`");
    rig.filesystem = "host_sys = true\nhost_proc = true".to_owned();
    let address = std::net::SocketAddr::from(([127, 0, 0, 1], orama_testing::net::reserved_port()));
    let mut arguments = vec![format!("--web.listen-address={address}")];
    let collectors = ["disable-defaults", "cpu", "meminfo", "netclass"];
    arguments.extend(collectors.map(|name| format!("--collector.{name}")));
    let started = rig.start(&arguments.iter().map(String::as_str).collect::<Vec<_>>());

    let patience = Duration::from_secs(20);
    let deadline = Instant::now() + patience;
    let mut stream = loop {
        match TcpStream::connect(address) {
            Ok(stream) => break stream,
            Err(_) if Instant::now() < deadline => std::thread::sleep(Duration::from_millis(20)),
            Err(error) => panic!("{error}: {:?}", started.finish()),
        }
    };
    stream.set_read_timeout(Some(patience)).expect("set the timeout");
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").expect("ask");
    let mut metrics = String::new();
    stream.read_to_string(&mut metrics).expect("read the metrics");
    for metric in
        ["node_cpu_seconds_total{", "node_memory_MemTotal_bytes ", "node_network_mtu_bytes{device=\"lo\"}"]
    {
        assert!(metrics.lines().any(|line| line.starts_with(metric)), "{metric}\n{metrics}");
    }
}

//! A probe task shares the temporary folders of the running service, and any other task has its own.

use std::io::Read as _;
use std::time::Duration;

use orama_policy::{Policy, Sets};
use orama_sandbox::{Preparation, Running, SpawnError, Variables, Watcher};

use crate::rig::{HAS_OWN_ROOT, Rig, cgroup_base};

/// Runs the probe program as a task, beside `service` if one is given, and returns its output.
fn run_task(rig: &Rig, arguments: &[&str], service: Option<&Running>) -> Result<String, SpawnError> {
    let program = rig.folder.join("probe").display().to_string();
    let command = [&[program.as_str()], arguments].concat();
    let text = format!(
        "version = 1\nname = 'a'\nbinary = '{program}'\nuser.uid = 9\nseccomp.mode = 'audit'\ntask.a.command = {command:?}"
    );
    let task = Policy::parse("a.toml", &text, &Sets::none()).expect("a profile").tasks()[0].clone();
    let variables = Variables { node_id: "node-7".into(), wg_ip: [10, 0, 0, 7].into(), joins: None };
    let (policy, base, root) = (rig.policy(&["sleep"]), cgroup_base(), rig.folder.join("root"));
    let preparation = Preparation::new(&policy, &variables).base(&base).root_folder(&root);
    let prepared = preparation.prepare_task(&task, None, false).expect("a prepared task");
    let (mut reader, writer) = std::io::pipe().expect("a pipe");
    let spawned = match service {
        Some(service) => prepared.spawn_probe(service.pidfd(), writer.into(), crate::null()),
        None => prepared.spawn_task(writer.into(), crate::null()),
    };
    let output = spawned.map(|mut running| {
        let watcher = Watcher::start(drop).expect("a watcher");
        watcher.add(running.take_listener().expect("a listener"));
        let mut output = String::new();
        reader.read_to_string(&mut output).expect("its output");
        running.wait_blocking().expect("its end");
        output
    });
    let cgroup = prepared.cgroup();
    cgroup.empty(Duration::from_secs(5)).and_then(|()| cgroup.remove()).expect("the removal of its cgroup");
    output
}

#[test]
fn a_probe_shares_the_temporary_folders_of_its_service() {
    HAS_OWN_ROOT.set(true);
    let mut rig = Rig::new();
    rig.root = "temporary = ['/run']".into();
    let service = rig.start(&["sleep"]);
    let run = |arguments: &[&str], service| run_task(&rig, arguments, service);
    let written = run(&["write", "/tmp/a", "/run/b", "/etc/c"], Some(&service.running)).expect("a probe");
    assert_eq!(written, format!("/tmp/a ok 1\n/run/b ok 1\n/etc/c errno {}\n", libc::EROFS));
    for path in ["tmp/a", "run/b"] {
        assert!(std::fs::exists(format!("/proc/{}/root/{path}", service.running.pid())).expect("its root"));
    }
    assert_eq!(run(&["look", "/run/b"], Some(&service.running)).expect("a probe"), "/run/b ok 1\n");
    assert_eq!(run(&["look", "/run/b"], None).expect("a task"), format!("/run/b errno {}\n", libc::ENOENT));

    service.running.kill_all().expect("kill");
    service.running.wait_blocking().expect("its end");
    assert!(run(&["look", "/run/b"], Some(&service.running)).is_err());
    HAS_OWN_ROOT.set(false);
}

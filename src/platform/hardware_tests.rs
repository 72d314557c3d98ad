//! Tests the loops of a real machine, with a file as the watchdog, a pipe as the power button, and a network
//! that never comes up. Never write a key press to that pipe: it would power off the host.

use std::fs::{self, File};

use orama_runtime::State;
use orama_testing::wait::until;

use super::*;

struct Quiet;

impl Console for Quiet {
    fn line(&self, _: &str) {}
}

#[actix::test]
async fn every_loop_of_the_hardware_recovers_from_a_panic() {
    let (registry, folder) = (ActorRegistry::default(), tempfile::tempdir().unwrap());
    let [watchdog, buttons, button] =
        ["watchdog", "", "event0"].map(|name| &*folder.path().join(name).leak());
    fs::write(watchdog, "").unwrap();
    nix::unistd::mkfifo(button, nix::sys::stat::Mode::S_IRWXU).unwrap();
    let _writer = File::options().read(true).write(true).open(button).unwrap();
    attend(&registry, watchdog, buttons);
    let (firewall, (_uplink, status)) = (Firewall::default(), watch::channel(UplinkStatus::Starting));
    let clock = Clock {
        servers: Vec::new(),
        nts: false,
        floor: std::time::UNIX_EPOCH,
        mesh: Arc::new(Wireguard::behind(firewall.clone())),
        state: watch::Sender::default(),
    };
    follow_network(firewall, clock, status, &registry.facts, &(Arc::new(Quiet) as _));

    let is_fed = || fs::read(watchdog).unwrap() == [0];
    until("the first feeding", is_fed).await;
    fs::write(watchdog, "").unwrap();
    let tasks = registry.facts.tasks.all();
    assert_eq!(tasks.len(), 6);
    for task in &tasks {
        task.inject_panic();
        until(task.name(), || (task.status().restarts, task.status().state) == (1, State::Running)).await;
    }
    assert!(is_fed(), "the watchdog is armed and fed again at once");
    assert!(tasks.iter().all(|task| task.status().state == State::Running));
}

//! A node is updated while it serves, and what it had is still there; then a release whose agent cannot start falls back
//! by itself, and the node says why. Real releases, signed by the owner's wallet, from a plain web server.

use std::cell::Cell;
use std::time::Duration;

use orama_protocol::agent::Status;
use orama_protocol::update::UpdateState;
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::cluster::Guardian;
use qemu_tests::outcome::OrFail;
use qemu_tests::publisher::Publisher;
use qemu_tests::scenario::{BOOT_LIMIT, Enrolled, PROVISION_LIMIT, Scenario};
use qemu_tests::vm::{PANIC, Start};

/// Under emulation: fetching, writing and reading back 100 MB, or starting the services and passing the trial.
const UPDATE_LIMIT: Duration = Duration::from_secs(600);

/// What fetching and writing may cost the agent.
const MEMORY_LIMIT_BYTES: u64 = 16 << 20;

#[test]
fn a_node_is_updated_and_a_broken_release_falls_back() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut scenario = Scenario::prepare("update", Image::Small).or_fail();
    let publisher = Publisher::start(scenario.network(), &artifacts, scenario.cluster.folder()).or_fail();
    // The firmware's boot loader counts the tries.
    scenario.machine.start_from(Start::Firmware);
    scenario.machine.power_on().or_fail();
    scenario.wait_enrollment_mode().or_fail();
    let enrolled = scenario.enroll().or_fail();
    scenario.wait_healthy(&enrolled.node_id).or_fail();
    let written = scenario
        .operator
        .database()
        .or_fail()
        .execute(enrolled.address, "CREATE TABLE kept (id INTEGER)")
        .or_fail();
    assert_eq!(written.status, 200, "{}", written.text());
    scenario.operator.wait_release(&enrolled.node_id, "0.1.0", PROVISION_LIMIT).or_fail();

    // What runs is in the folder, too: there are differences from it.
    publisher.publish(Image::Small).or_fail();
    publisher.publish(Image::Next).or_fail();
    becomes_newer(&mut scenario, &enrolled);
    publisher.publish(Image::Broken).or_fail();
    falls_back(&mut scenario, &enrolled);
}

/// Nobody orders the reboot: the gateway does, when the node is ready.
fn becomes_newer(scenario: &mut Scenario, enrolled: &Enrolled) {
    let before = scenario.wait_healthy(&enrolled.node_id).or_fail().agent.rss_bytes;
    scenario.operator.look_for_releases(&enrolled.node_id).or_fail();
    let most = Cell::new(before);
    let fetched = |status: &Status| {
        most.set(most.get().max(status.agent.rss_bytes));
        status.version == "0.2.0"
            || status.os_update.as_ref().is_some_and(|update| update.state == UpdateState::Ready)
    };
    scenario.wait_status(&enrolled.node_id, "done with fetching", UPDATE_LIMIT, fetched).or_fail();
    println!("the agent took {} KiB, while updating up to {} KiB", before >> 10, most.get() >> 10);
    assert!(most.get() <= before + MEMORY_LIMIT_BYTES);
    scenario.machine.wait_for("orama: release 0.2.0 is ready", UPDATE_LIMIT).or_fail();
    scenario.machine.wait_for("orama: rebooting: into release 0.2.0", UPDATE_LIMIT).or_fail();
    // Too few are there to give it its key: that says nothing of the release.
    let guardians = scenario.cluster.guardians();
    guardians[..3].iter_mut().for_each(Guardian::stop);
    scenario.machine.wait_for("orama: phase waiting-for-peers: 2 of 3", BOOT_LIMIT).or_fail();
    let log = || scenario.operator.logs(&enrolled.node_id, "agent", 500).map(|log| log.to_string());
    let refunded = |_: &Status| log().is_ok_and(|log| log.contains("this boot does not count as a try"));
    scenario.wait_status(&enrolled.node_id, "given its try back", PROVISION_LIMIT, refunded).or_fail();
    for guardian in scenario.cluster.guardians() {
        guardian.resume().or_fail();
    }
    scenario.machine.wait_for("release 0.2.0 runs for the first time", BOOT_LIMIT).or_fail();
    let status = scenario.operator.wait_release(&enrolled.node_id, "0.2.0", UPDATE_LIMIT).or_fail();
    assert_eq!((status.slot.as_str(), &status.alarms), ("b", &vec![]));
    let kept =
        scenario.operator.database().or_fail().query(enrolled.address, "SELECT COUNT(*) FROM kept").or_fail();
    assert!(!kept.text().contains("error"), "{}", kept.text());
}

fn falls_back(scenario: &mut Scenario, enrolled: &Enrolled) {
    scenario.operator.look_for_releases(&enrolled.node_id).or_fail();
    scenario.machine.wait_for("orama: rebooting: into release 0.3.0", UPDATE_LIMIT).or_fail();
    for _ in 0..3 {
        scenario.machine.wait_for("unknown field `broken`", BOOT_LIMIT).or_fail();
        scenario.machine.wait_for(PANIC, BOOT_LIMIT).or_fail();
    }
    let told = scenario.machine.wait_for("release 0.3.0 failed in 3 boots", 2 * PROVISION_LIMIT).or_fail();
    assert!(told.contains("the release before it runs again"), "{told}");
    let status = scenario.wait_healthy(&enrolled.node_id).or_fail();
    assert_eq!(status.version, "0.2.0");
    let gave_up = status.os_update.and_then(|update| update.rolled_back).expect("what it gave up");
    assert_eq!((gave_up.release.version.as_str(), gave_up.boots.len()), ("0.3.0", 3));
    let last = gave_up.boots[2].last_lines.join("\n");
    assert!(last.contains("unknown field `broken`"), "{last}");
    let log = scenario.operator.logs(&enrolled.node_id, "agent", 500).or_fail();
    let log = log["agent"].as_str().unwrap_or_default();
    assert!(log.contains("release 0.3.0 failed") && log.contains("into release 0.2.0"), "{log}");
    // It is not tried again by itself.
    scenario.operator.look_for_releases(&enrolled.node_id).or_fail();
    let content = |status: &Status| {
        let why = status.os_update.as_ref().and_then(|update| update.why.as_deref());
        why.is_some_and(|why| why.contains("failed on this node before"))
    };
    scenario.wait_status(&enrolled.node_id, "content with what it runs", PROVISION_LIMIT, content).or_fail();
}

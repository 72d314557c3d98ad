//! A release whose database never gets well, with three power cuts on the way: while it is fetched, when it is
//! ready, and in its first boot. The node ends where it began, and says why.

use std::time::Duration;

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::publisher::Publisher;
use qemu_tests::scenario::{BOOT_LIMIT, PROVISION_LIMIT, Scenario};
use qemu_tests::vm::Start;
use serde_json::Value;

/// Looking, fetching, writing and reading back under emulation; nodes look a minute after they run.
const UPDATE_LIMIT: Duration = Duration::from_secs(600);
const IS_READY: &str = "orama: release 0.4.0 is ready";

#[test]
fn a_release_that_never_gets_well_falls_back_whatever_happens_to_the_power() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut scenario = Scenario::prepare("update-unwell", Image::Small).or_fail();
    let publisher = Publisher::start(scenario.network(), &artifacts, scenario.cluster.folder()).or_fail();
    publisher.publish(Image::BadPolicy).or_fail();
    // Otherwise the gateway's command to reboot would race with the first two cuts.
    scenario.operator.read::<Value>(&["node", "update", "--all", "--pause"]).or_fail();
    let machine = &mut scenario.machine;
    machine.start_from(Start::Firmware);
    machine.power_on().or_fail();
    scenario.wait_enrollment_mode().or_fail();
    let enrolled = scenario.enroll().or_fail();

    let machine = &mut scenario.machine;
    for moment in ["orama: fetching release 0.4.0", IS_READY] {
        machine.wait_for(moment, UPDATE_LIMIT).or_fail();
        machine.power_cut().or_fail();
        machine.power_on().or_fail();
    }
    machine.wait_for(IS_READY, UPDATE_LIMIT).or_fail();
    scenario.operator.read::<Value>(&["node", "update", "--all", "--resume"]).or_fail();
    machine.wait_for("orama: rebooting: into release 0.4.0", UPDATE_LIMIT).or_fail();
    machine.wait_for("is PID 1, slot b", BOOT_LIMIT).or_fail();
    machine.power_cut().or_fail();
    machine.power_on().or_fail();
    for _ in 0..2 {
        machine.wait_for("is PID 1, slot b", BOOT_LIMIT).or_fail();
        let told = machine.wait_for("is on trial and unhealthy", UPDATE_LIMIT).or_fail();
        assert!(told.contains("rqlite not healthy"), "{told}");
    }
    machine.wait_for("is PID 1, slot a", BOOT_LIMIT).or_fail();
    let told = machine.wait_for("release 0.4.0 failed in 3 boots", PROVISION_LIMIT).or_fail();
    assert!(told.contains("the last time in phase running"), "{told}");
    let status = scenario.wait_healthy(&enrolled.node_id).or_fail();
    assert_eq!((status.version.as_str(), status.slot.as_str()), ("0.1.0", "a"));
    let shown = scenario.operator.show(&["node", "update", &enrolled.node_id]).or_fail();
    println!("{shown}");
    assert!(shown.contains("runs 0.1.0") && shown.contains("0.4.0"), "{shown}");
}

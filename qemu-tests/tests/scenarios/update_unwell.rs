//! A release whose database never gets well, with the power cut twice on the way: while it is fetched, and in its first boot.
//! The node ends where it began, and says why.

use std::time::Duration;

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::publisher::Publisher;
use qemu_tests::scenario::{BOOT_LIMIT, PROVISION_LIMIT, Scenario};
use qemu_tests::vm::Start;

/// Looking, fetching, writing and reading back under emulation; nodes look a minute after they run.
const UPDATE_LIMIT: Duration = Duration::from_secs(600);

#[test]
fn a_release_that_never_gets_well_falls_back_whatever_happens_to_the_power() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut scenario = Scenario::prepare("update-unwell", Image::Small).or_fail();
    let publisher = Publisher::start(scenario.network(), &artifacts, scenario.cluster.folder()).or_fail();
    publisher.publish(Image::BadPolicy).or_fail();
    let machine = &mut scenario.machine;
    machine.start_from(Start::Firmware);
    machine.power_on().or_fail();
    scenario.wait_enrollment_mode().or_fail();
    let enrolled = scenario.enroll().or_fail();

    let machine = &mut scenario.machine;
    machine.wait_for("orama: fetching release 0.4.0", UPDATE_LIMIT).or_fail();
    machine.power_cut().or_fail();
    machine.power_on().or_fail();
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

//! A node of the previous release is enrolled and gets data. Today's release fails its trial there, after it has opened the
//! volume and the registry: the previous one runs again with all the data. Then a good one of today's takes the data over.
//! Only the previous release's image has the node's static address.

use std::time::Duration;

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::publisher::Publisher;
use qemu_tests::scenario::{Enrolled, PROVISION_LIMIT, Scenario};
use qemu_tests::vm::Start;

/// Fetching, writing and reading back a release under emulation, or one boot on trial.
const UPDATE_LIMIT: Duration = Duration::from_secs(600);

#[test]
fn the_previous_release_rolls_back_from_a_failed_trial_and_is_upgraded_with_its_data() {
    upgrade("upgrade", Image::Previous);
}

/// Returns the console of the failed trials.
pub fn upgrade(name: &str, release: Image) -> Vec<String> {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut scenario = Scenario::prepare(name, release).or_fail();
    let publisher = Publisher::start(scenario.network(), &artifacts, scenario.cluster.folder()).or_fail();
    // The firmware's boot loader counts the tries.
    scenario.machine.start_from(Start::Firmware);
    scenario.machine.power_on().or_fail();
    scenario.wait_enrollment_mode().or_fail();
    let node = scenario.enroll().or_fail();
    runs(&scenario, &node, "0.1.0", "a");
    execute(&scenario, &node, "CREATE TABLE kept (note TEXT)");
    execute(&scenario, &node, "INSERT INTO kept VALUES ('first'), ('second')");

    publisher.publish(Image::BadPolicy).or_fail();
    let before = scenario.machine.console().position();
    rolls_back(&mut scenario, &node);
    let trials = scenario.machine.console().lines_from(before).or_fail();
    assert_eq!(notes(&scenario, &node), ["first", "second"]);
    execute(&scenario, &node, "INSERT INTO kept VALUES ('rolled back')");

    // The failed release is withdrawn, as the good one has a lower version. That one comes as a difference.
    std::fs::remove_dir_all(scenario.cluster.folder().join("releases")).or_fail();
    publisher.publish(release).or_fail();
    publisher.publish(Image::Next).or_fail();
    scenario.operator.look_for_releases(&node.node_id).or_fail();
    scenario.machine.wait_for("orama: rebooting: into release 0.2.0", UPDATE_LIMIT).or_fail();
    let rebooted = scenario.machine.console().position();
    scenario.machine.wait_for("release 0.2.0 runs for the first time", UPDATE_LIMIT).or_fail();
    runs(&scenario, &node, "0.2.0", "b");
    let lines = scenario.machine.console().lines_from(rebooted).or_fail();
    let has =
        |address: &str| lines.iter().any(|line| line.contains("orama: network:") && line.contains(address));
    assert!(has("10.0.2.15/25") && !has("10.0.2.15/24"), "{lines:#?}");
    execute(&scenario, &node, "INSERT INTO kept VALUES ('upgraded')");
    assert_eq!(notes(&scenario, &node), ["first", "second", "rolled back", "upgraded"]);
    trials
}

/// The previous agent installs the release, today's agent fails three trials, and the previous one reads why.
fn rolls_back(scenario: &mut Scenario, node: &Enrolled) {
    scenario.operator.look_for_releases(&node.node_id).or_fail();
    scenario.machine.wait_for("orama: rebooting: into release 0.4.0", UPDATE_LIMIT).or_fail();
    for _ in 0..3 {
        let told = scenario.machine.wait_for("orama: rebooting: image", UPDATE_LIMIT).or_fail();
        assert!(told.contains("is on trial and unhealthy") && told.contains("rqlite not healthy"), "{told}");
    }
    let told = scenario.machine.wait_for("release 0.4.0 failed in 3 boots", UPDATE_LIMIT).or_fail();
    assert!(told.contains("the last time in phase running"), "{told}");
    let status = scenario.wait_healthy(&node.node_id).or_fail();
    assert_eq!((status.version.as_str(), status.slot.as_str()), ("0.1.0", "a"));
    let failed = status.os_update.and_then(|update| update.rolled_back).expect("the release that failed");
    assert_eq!((failed.release.version.as_str(), failed.boots.len()), ("0.4.0", 3));
}

fn runs(scenario: &Scenario, node: &Enrolled, version: &str, slot: &str) {
    let status = scenario.operator.wait_release(&node.node_id, version, PROVISION_LIMIT).or_fail();
    assert_eq!(status.slot, slot);
}

fn execute(scenario: &Scenario, node: &Enrolled, statement: &str) {
    let answer = scenario.operator.database().or_fail().execute(node.address, statement).or_fail();
    assert!(answer.status == 200 && !answer.text().contains("error"), "{statement}: {}", answer.text());
}

fn notes(scenario: &Scenario, node: &Enrolled) -> Vec<String> {
    let database = scenario.operator.database().or_fail();
    let answer = database.query(node.address, "SELECT note FROM kept ORDER BY rowid").or_fail();
    let body: serde_json::Value = serde_json::from_str(&answer.text()).or_fail();
    let rows = body["results"][0]["values"].as_array().unwrap_or_else(|| panic!("no rows: {body}"));
    rows.iter().map(|row| row[0].as_str().unwrap_or_default().to_owned()).collect()
}

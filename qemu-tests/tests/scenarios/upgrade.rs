//! A node of the previous release is enrolled and gets data. Today's release fails its trial there, after it has opened the
//! volume and the registry: the previous one runs again with all the data. Then a good one of today's takes the data over.
//! Only the previous release's image has the node's static address.

use std::time::Duration;

use orama_protocol::update::FailedBoot;
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::publisher::Publisher;
use qemu_tests::scenario::{Enrolled, PROVISION_LIMIT, Scenario};
use qemu_tests::vm::Start;

/// Fetching, writing and reading back a release under emulation, or one boot on trial.
const UPDATE_LIMIT: Duration = Duration::from_secs(600);

#[test]
fn the_previous_release_rolls_back_from_a_failed_trial_and_is_upgraded_with_its_data() {
    let artifacts = Artifacts::from_environment().or_fail();
    let scenario = &mut Scenario::prepare("upgrade", Image::Previous).or_fail();
    let publisher = Publisher::start(scenario.network(), &artifacts, scenario.cluster.folder()).or_fail();
    let node = &enroll(scenario);
    add_note(scenario, node, "first");

    publisher.publish(Image::BadPolicy).or_fail();
    reboots_into(scenario, node, "0.4.0");
    for _ in 0..3 {
        let told = scenario.machine.wait_for("orama: rebooting: image", UPDATE_LIMIT).or_fail();
        assert!(told.contains("is on trial and unhealthy") && told.contains("rqlite not healthy"), "{told}");
    }
    let boots = rolls_back_from(scenario, node, "0.4.0");
    assert_eq!(boots[2].phase.as_str(), "running");
    assert_eq!(notes(scenario, node), ["first"]);
    add_note(scenario, node, "rolled back");

    withdraw_releases(scenario);
    // The good release comes as a difference from the running one.
    publisher.publish(Image::Previous).or_fail();
    publisher.publish(Image::Next).or_fail();
    updates_to(scenario, node, "0.2.0", "b");
    add_note(scenario, node, "upgraded");
    assert_eq!(notes(scenario, node), ["first", "rolled back", "upgraded"]);
}

/// Boots and enrolls the node, and creates the table of its notes.
pub fn enroll(scenario: &mut Scenario) -> Enrolled {
    // The firmware's boot loader counts the tries.
    scenario.machine.start_from(Start::Firmware);
    scenario.machine.power_on().or_fail();
    scenario.wait_enrollment_mode().or_fail();
    let node = scenario.enroll().or_fail();
    runs(scenario, &node, "0.1.0", "a");
    execute(scenario, &node, "CREATE TABLE kept (note TEXT)");
    node
}

/// The node fetches the newest release, and the gateway reboots it.
pub fn reboots_into(scenario: &mut Scenario, node: &Enrolled, version: &str) {
    scenario.operator.look_for_releases(&node.node_id).or_fail();
    scenario.machine.wait_for(&format!("orama: rebooting: into release {version}"), UPDATE_LIMIT).or_fail();
}

/// The node's first release runs again. Returns what it has read about the three failed boots.
pub fn rolls_back_from(scenario: &mut Scenario, node: &Enrolled, version: &str) -> Vec<FailedBoot> {
    scenario.machine.wait_for(&format!("release {version} failed in 3 boots"), UPDATE_LIMIT).or_fail();
    let status = scenario.wait_healthy(&node.node_id).or_fail();
    assert_eq!((status.version.as_str(), status.slot.as_str()), ("0.1.0", "a"));
    let failed = status.os_update.and_then(|update| update.rolled_back).expect("the release that failed");
    assert_eq!((failed.release.version.as_str(), failed.boots.len()), (version, 3));
    failed.boots
}

/// Empties the release folder, so that a release with a lower version can follow.
pub fn withdraw_releases(scenario: &Scenario) {
    std::fs::remove_dir_all(scenario.cluster.folder().join("releases")).or_fail();
}

/// The newest release passes its trial, at the node's static address. Returns the console of that boot.
pub fn updates_to(scenario: &mut Scenario, node: &Enrolled, version: &str, slot: &str) -> Vec<String> {
    reboots_into(scenario, node, version);
    let rebooted = scenario.machine.console().position();
    scenario.machine.wait_for(&format!("release {version} runs for the first time"), UPDATE_LIMIT).or_fail();
    runs(scenario, node, version, slot);
    let lines = scenario.machine.console().lines_from(rebooted).or_fail();
    let has =
        |address: &str| lines.iter().any(|line| line.contains("orama: network:") && line.contains(address));
    assert!(has("10.0.2.15/25") && !has("10.0.2.15/24"), "{lines:#?}");
    lines
}

fn runs(scenario: &Scenario, node: &Enrolled, version: &str, slot: &str) {
    let status = scenario.operator.wait_release(&node.node_id, version, PROVISION_LIMIT).or_fail();
    assert_eq!(status.slot, slot);
}

pub fn add_note(scenario: &Scenario, node: &Enrolled, note: &str) {
    execute(scenario, node, &format!("INSERT INTO kept VALUES ('{note}')"));
}

fn execute(scenario: &Scenario, node: &Enrolled, statement: &str) {
    let answer = scenario.operator.database().or_fail().execute(node.address, statement).or_fail();
    assert!(answer.status == 200 && !answer.text().contains("error"), "{statement}: {}", answer.text());
}

pub fn notes(scenario: &Scenario, node: &Enrolled) -> Vec<String> {
    let database = scenario.operator.database().or_fail();
    let answer = database.query(node.address, "SELECT note FROM kept ORDER BY rowid").or_fail();
    let body: serde_json::Value = serde_json::from_str(&answer.text()).or_fail();
    let rows = body["results"][0]["values"].as_array().unwrap_or_else(|| panic!("no rows: {body}"));
    rows.iter().map(|row| row[0].as_str().unwrap_or_default().to_owned()).collect()
}

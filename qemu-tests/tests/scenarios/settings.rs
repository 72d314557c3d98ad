//! The owner's settings survive a power cut and an update, a network that cuts the node off reverts, and the new release
//! is final only after the owner has said so.

use std::time::{Duration, Instant};

use orama_protocol::statement::{ClusterStatements, NodeStatements, STATEMENTS_PATH};
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::publisher::Publisher;
use qemu_tests::scenario::{BOOT_LIMIT, PROVISION_LIMIT, Scenario};
use qemu_tests::vm::Start;

/// Fetching, writing and reading back a release.
const UPDATE_LIMIT: Duration = Duration::from_secs(600);
/// Closed for one minute a day.
const WINDOW: &str = "00:01-00:00";

#[test]
fn settings_survive_power_cuts_and_an_update_which_the_owner_then_finalizes() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut scenario = Scenario::prepare("settings", Image::Small).or_fail();
    let publisher = Publisher::start(scenario.network(), &artifacts, scenario.cluster.folder()).or_fail();
    scenario.machine.start_from(Start::Firmware);
    scenario.machine.power_on().or_fail();
    scenario.wait_enrollment_mode().or_fail();
    let id = scenario.enroll().or_fail().node_id;
    scenario.operator.wait_release(&id, "0.1.0", PROVISION_LIMIT).or_fail();
    until(|| report(&scenario, &id).release.is_some_and(|release| release.finalized));

    let updates = format!("[update]\nwindow = '{WINDOW}'\n");
    let file =
        write(&scenario, &format!("{updates}[node.'{id}'.network.mode.static]\naddress = '198.18.0.9/30'\n"));
    as_owner(&scenario, &["config", "apply", &file, "--no-wait"]);
    // In the middle of the trial, which is then repeated.
    scenario.machine.wait_for("orama: settings: switching to network 198.18.0.9/30", BOOT_LIMIT).or_fail();
    scenario.machine.power_cut().or_fail();
    scenario.machine.power_on().or_fail();
    scenario
        .machine
        .wait_for("orama: settings: switching to network dhcp", BOOT_LIMIT + PROVISION_LIMIT)
        .or_fail();
    let reverted = |alarms: &[String]| alarms.iter().any(|alarm| alarm.contains("went back to dhcp"));
    scenario.wait_status(&id, "alarmed", PROVISION_LIMIT, |status| reverted(&status.alarms)).or_fail();
    assert_eq!(report(&scenario, &id).settings.update_window.as_deref(), Some(WINDOW));
    as_owner(&scenario, &["config", "unset", "network", "--node", &id]);

    publisher.publish(Image::Next).or_fail();
    scenario.operator.look_for_releases(&id).or_fail();
    scenario.machine.wait_for("orama: rebooting: into release 0.2.0", UPDATE_LIMIT).or_fail();
    scenario.operator.wait_release(&id, "0.2.0", UPDATE_LIMIT).or_fail();
    let updated = report(&scenario, &id);
    assert_eq!(updated.settings.update_window.as_deref(), Some(WINDOW));
    assert!(updated.release.is_some_and(|release| release.can_roll_back && !release.is_due()));

    as_owner(&scenario, &["release", "finalize", "0.2.0"]);
    scenario.machine.power_cut().or_fail();
    scenario.machine.power_on().or_fail();
    scenario.machine.wait_for("orama: phase running", BOOT_LIMIT).or_fail();
    scenario.wait_healthy(&id).or_fail();
    assert!(report(&scenario, &id).release.is_some_and(|release| release.finalized));
    until(|| scenario.operator.show(&["status"]).or_fail().contains("release 0.2.0 is finalized"));
}

fn report(scenario: &Scenario, id: &str) -> NodeStatements {
    let (_, body) = scenario.operator.get(STATEMENTS_PATH).or_fail();
    let mut state: ClusterStatements = serde_json::from_str(&body).or_fail();
    state.nodes.remove(id).unwrap_or_else(|| panic!("{id} does not answer: {body}"))
}

pub fn apply(scenario: &Scenario, text: &str) {
    as_owner(scenario, &["config", "apply", &write(scenario, text)]);
}

fn write(scenario: &Scenario, text: &str) -> String {
    let file = scenario.cluster.folder().join("settings.toml");
    std::fs::write(&file, text).or_fail();
    file.display().to_string()
}

/// With the publisher's wallet, which is the owner's.
fn as_owner(scenario: &Scenario, arguments: &[&str]) {
    let [keystore, password] = ["release-keystore", "release-password"]
        .map(|name| scenario.cluster.folder().join(name).display().to_string());
    let flags = ["--yes", "--keystore", &keystore, "--password-file", &password];
    let output = scenario.operator.run(&[arguments, &flags].concat()).or_fail();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
}

#[track_caller]
pub fn until(holds: impl Fn() -> bool) {
    let end = Instant::now() + BOOT_LIMIT;
    while !qemu_tests::reads::only(&holds) {
        assert!(Instant::now() < end, "timed out");
        std::thread::sleep(Duration::from_millis(250));
    }
}

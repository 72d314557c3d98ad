//! A node of release 0.2 with data is offered today's release, which refuses to run and says why. The node rolls back, and
//! then updates through the previous release. Its static address is only in its first image.
//! The gateway, guardians and CLI around it are the previous release's, as today's do not run beside older nodes.

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::publisher::Publisher;
use qemu_tests::scenario::{BOOT_LIMIT, Enrolled, Scenario};

use crate::upgrade::{add_note, enroll, notes, reboots_into, rolls_back_from, updates_to, withdraw_releases};

const REFUSAL: &str = "update to release 0.6 first";
const IMPORTED: &str = "orama: settings: imported from slot a, verified";
/// The phases in which the volume is open.
const OPEN: [&str; 3] = ["mounting", "starting-services", "running"];

#[test]
fn the_oldest_release_is_upgraded_only_through_the_previous_one() {
    let artifacts = Artifacts::from_environment().or_fail();
    let previous = artifacts.with_programs_of(Image::PreviousUpdate);
    let scenario = &mut Scenario::prepare_in(&previous, "upgrade_oldest", Image::Oldest).or_fail();
    let publisher = Publisher::start(scenario.network(), &artifacts, scenario.cluster.folder()).or_fail();
    let node = &enroll(scenario);
    add_note(scenario, node, "first");

    publisher.publish(Image::Next).or_fail();
    is_refused(scenario, node, "0.2.0");
    assert_eq!(notes(scenario, node), ["first"]);
    add_note(scenario, node, "refused");

    withdraw_releases(scenario);
    publisher.publish(Image::PreviousUpdate).or_fail();
    let lines = updates_to(scenario, node, "0.1.1", "b");
    // There would be no import if the refused release had stored the settings.
    assert!(lines.iter().any(|line| line.contains(IMPORTED)), "{lines:#?}");
    add_note(scenario, node, "previous");

    // The node does not try the refused version again by itself.
    publisher.publish(Image::Fixed).or_fail();
    updates_to(scenario, node, "0.3.0", "a");
    add_note(scenario, node, "today");
    assert_eq!(notes(scenario, node), ["first", "refused", "previous", "today"]);
}

/// Each of the release's three boots ends before it opens the volume, and the operator can read why.
fn is_refused(scenario: &mut Scenario, node: &Enrolled, version: &str) {
    reboots_into(scenario, node, version);
    scenario.machine.wait_for(REFUSAL, BOOT_LIMIT).or_fail();
    for boot in rolls_back_from(scenario, node, version) {
        assert!(boot.last_lines.iter().any(|line| line.contains(REFUSAL)), "{boot:#?}");
        assert!(!OPEN.contains(&boot.phase.as_str()), "{boot:#?}");
    }
}

//! A release goes from node to node: the first gets it from the update server, which then goes away, and the second from
//! the first, whose database serves on. The second loses its power twice on the way.

use std::time::Duration;

use orama_protocol::agent::Status;
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::cluster::Plan;
use qemu_tests::fleet::Fleet;
use qemu_tests::outcome::OrFail;
use qemu_tests::publisher::Publisher;
use qemu_tests::scenario::PROVISION_LIMIT;
use qemu_tests::vm::Start;

/// Fetching, writing and reading back 100 MB on a busy machine.
const UPDATE_LIMIT: Duration = Duration::from_secs(600);

#[test]
fn a_node_gives_its_release_to_another() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut fleet = Fleet::prepare(&artifacts, "update-from-peers", Plan::SEGMENT, Image::Small, 2).or_fail();
    (0..2).for_each(|index| fleet.machine(index).start_from(Start::Firmware));
    fleet.start_enrolling(0..2).or_fail();
    let nodes = [0, 1].map(|index| {
        let token = fleet.operator.invite("1h").or_fail();
        fleet.operator.enroll_at(fleet.public_address(index), &token).or_fail()
    });
    for node in &nodes {
        fleet.operator.wait_release(&node.node_id, "0.1.0", PROVISION_LIMIT).or_fail();
    }

    let publisher = Publisher::start(fleet.network(), &artifacts, fleet.folder()).or_fail();
    publisher.publish(Image::Small).or_fail();
    // After a check that succeeds, a node does not check by itself for an hour.
    for node in &nodes {
        fleet.operator.look_for_releases(&node.node_id).or_fail();
        let checked = |status: &Status| {
            status.os_update.as_ref().is_some_and(|update| update.checked_seconds_ago.is_some())
        };
        fleet.operator.wait_status(&node.node_id, "done with a check", PROVISION_LIMIT, checked).or_fail();
    }
    publisher.publish(Image::Next).or_fail();
    fleet.operator.look_for_releases(&nodes[0].node_id).or_fail();
    fleet.machine(0).wait_for("orama: rebooting: into release 0.2.0", UPDATE_LIMIT).or_fail();
    drop(publisher);
    fleet.operator.wait_release(&nodes[0].node_id, "0.2.0", UPDATE_LIMIT).or_fail();

    fleet.operator.look_for_releases(&nodes[1].node_id).or_fail();
    fleet.machine(1).wait_for("orama: fetching release 0.2.0", UPDATE_LIMIT).or_fail();
    let first = nodes[0].wg_ip.parse().expect("an address");
    let answer = fleet.operator.database().or_fail().query(first, "SELECT 1").or_fail();
    assert_eq!(answer.status, 200, "{}", answer.text());
    // Its power is cut when all is written, and again when it runs and nobody has called it good.
    for moment in ["orama: release 0.2.0 is ready", "orama: release 0.2.0 runs for the first time"] {
        let machine = fleet.machine(1);
        machine.wait_for(moment, UPDATE_LIMIT).or_fail();
        machine.power_cut().or_fail();
        machine.power_on().or_fail();
    }
    fleet.operator.wait_release(&nodes[1].node_id, "0.2.0", UPDATE_LIMIT).or_fail();
}

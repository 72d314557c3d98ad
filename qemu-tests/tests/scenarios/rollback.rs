//! A node that only its owner can unlock. A release that gets no network rolls back by itself; on a working network the
//! wait for the owner costs no boot attempt; and after its trial the owner rolls the release back permanently.

use std::time::Duration;

use orama_protocol::agent::Status;
use orama_protocol::update::{UpdateState, UpdateStatus};
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::publisher::Publisher;
use qemu_tests::segment::Port;
use serde_json::Value;

const NODE: &str = "node-10.0.0.1";
/// One boot on trial.
const TRIAL_LIMIT: Duration = Duration::from_secs(180);
const LOCKED: &str = "orama: phase waiting-for-owner";

#[test]
fn a_wallet_node_rolls_back_without_a_network_and_on_its_owners_word() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "rollback", Image::Cluster, 1).or_fail();
    let publisher = Publisher::start(owned.fleet.network(), &artifacts, owned.fleet.folder()).or_fail();
    publisher.publish(Image::Cluster).or_fail();
    owned.fleet.start_enrolling(0..1).or_fail();
    owned.begins().or_fail();
    wait_update(&owned, "0.1.0", |update| update.newest.is_some());
    let refused = owned.with_wallet(&["node", "rollback", NODE, "--yes"]).unwrap_err();
    assert!(refused.message().contains("publish a fixed release"), "{refused}");

    publisher.publish(Image::ClusterNext).or_fail();
    owned.orama::<Value>(&["node", "update", NODE, "--check"]).or_fail();
    apply(&mut owned);
    rolls_back_without_a_network(&mut owned);

    owned.with_wallet(&["node", "update", NODE, "--to", "0.2.0"]).or_fail();
    apply(&mut owned);
    // More power cuts than it has tries, each after the wait has given the try back.
    for _ in 0..4 {
        let machine = owned.fleet.machine(0);
        machine.wait_for("this boot does not count as a try", TRIAL_LIMIT).or_fail();
        machine.power_cut().or_fail();
        machine.power_on().or_fail();
    }
    unlock(&mut owned);
    wait_update(&owned, "0.2.0", |update| update.state == UpdateState::Idle);
    rolls_back_on_its_owners_word(&mut owned);
}

fn rolls_back_without_a_network(owned: &mut OwnedCluster) {
    let address = owned.fleet.public_address(0);
    let replug = |owned: &mut OwnedCluster, last: u8| {
        let machine = owned.fleet.machine(0);
        machine.power_cut().or_fail();
        machine.plug_into(Port {
            interface: "tap0".into(),
            mac: format!("52:54:00:00:02:{last:02x}"),
            address,
        });
        machine.power_on().or_fail();
    };
    owned.fleet.machine(0).wait_for("is PID 1, slot b", TRIAL_LIMIT).or_fail();
    // The DHCP server does not know this card.
    replug(owned, 0xfe);
    for _ in 0..2 {
        let told = owned.fleet.machine(0).wait_for("is on trial and unhealthy", TRIAL_LIMIT).or_fail();
        assert!(told.contains("no network address"), "{told}");
    }
    owned.fleet.machine(0).wait_for("is PID 1, slot a", TRIAL_LIMIT).or_fail();
    replug(owned, address.octets()[3]);
    unlock(owned);
    wait_update(owned, "0.1.0", |update| {
        update.rolled_back.as_ref().is_some_and(|back| back.boots.len() == 3)
    });
}

fn rolls_back_on_its_owners_word(owned: &mut OwnedCluster) {
    let command = ["node", "rollback", NODE, "--yes", "--wait", "1s"];
    let refused = owned.with_wallet_of("other", &command).unwrap_err();
    assert!(refused.message().contains("owner"), "{refused}");
    // It cannot finish before the node is unlocked.
    let unfinished = owned.with_wallet(&command).unwrap_err();
    assert!(unfinished.message().contains("timed out"), "{unfinished}");
    owned.fleet.machine(0).wait_for("rollback from release 0.2.0 to 0.1.0", TRIAL_LIMIT).or_fail();
    unlock(owned);
    let is_kept = |update: &UpdateStatus| update.why.as_deref() == Some("0.2.0 was rolled back by the owner");
    assert_eq!(wait_update(owned, "0.1.0", is_kept).slot, "a");
    let refused = owned.with_wallet(&["node", "rollback", NODE, "--yes", "--from", "0.1.0"]).unwrap_err();
    assert!(refused.message().contains("publish a fixed release"), "{refused}");
}

/// The gateway reboots no such node by itself.
fn apply(owned: &mut OwnedCluster) {
    wait_update(owned, "0.1.0", |update| update.state == UpdateState::Ready);
    let unfinished = owned.orama::<Value>(&["node", "update", NODE, "--now", "--force", "--wait", "8s"]);
    assert!(unfinished.is_err(), "the node is locked after its reboot");
    owned.fleet.machine(0).wait_for("orama: rebooting: into release 0.2.0", TRIAL_LIMIT).or_fail();
}

fn unlock(owned: &mut OwnedCluster) {
    owned.fleet.machine(0).wait_for(LOCKED, TRIAL_LIMIT).or_fail();
    let public = owned.fleet.public_address(0).to_string();
    owned.with_wallet(&["node", "unlock", "--genesis", "--node-ip", &public, "--tunnel", "always"]).or_fail();
}

fn wait_update(owned: &OwnedCluster, version: &str, wanted: impl Fn(&UpdateStatus) -> bool) -> Status {
    owned.wait(&format!("the wanted state of release {version}"), || match owned.status(NODE) {
        Ok(status) if status.version == version && status.os_update.as_ref().is_some_and(&wanted) => {
            Ok(status)
        }
        other => Err(format!("{other:?}")),
    })
}

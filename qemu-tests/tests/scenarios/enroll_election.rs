//! One `orama node enroll` outlasts the loss of the registry's quorum, and another the loss of the leading gateway. Each
//! fault strikes while the new node is being provisioned.

use std::time::Duration;

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::scenario::PROVISION_LIMIT;
use serde_json::Value;

/// Several times as long as one attempt of the gateway's store client.
const OUTAGE: Duration = Duration::from_secs(30);
const ENROLL_LIMIT: Duration = Duration::from_secs(300);

#[test]
fn an_enrollment_that_is_run_once_survives_an_election() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "enroll-election", Image::Small, 5).or_fail();
    owned.fleet.start_enrolling(0..5).or_fail();
    owned.begins().or_fail();
    (1..3).for_each(|machine| drop(owned.joins(machine).or_fail()));
    owned.lead_through(0..3);
    enroll_through(&mut owned, 3, |owned| {
        let voters = [1, 2].map(|index| owned.fleet.machine(index).inside());
        voters.iter().for_each(|voter| voter.set_frozen(true).or_fail());
        std::thread::sleep(OUTAGE);
        voters.iter().for_each(|voter| voter.set_frozen(false).or_fail());
    });
    enroll_through(&mut owned, 4, |owned| owned.fleet.machine(0).power_cut().or_fail());

    owned.fleet.power_cut().or_fail();
    for index in [3, 4] {
        let machine = owned.fleet.machine(index);
        machine.power_on().or_fail();
        machine.wait_for("orama: phase waiting-for-owner", PROVISION_LIMIT).or_fail();
        let (ip, file) = address_and_file(&owned, index);
        owned.with_wallet(&["node", "unlock", "--recovery", &file, "--node-ip", &ip, "--no-wait"]).or_fail();
        owned.fleet.machine(index).wait_for("orama: volume open", PROVISION_LIMIT).or_fail();
    }
}

fn address_and_file(owned: &OwnedCluster, index: usize) -> (String, String) {
    let file = owned.fleet.folder().join(format!("{index}.recovery"));
    (owned.fleet.public_address(index).to_string(), file.display().to_string())
}

fn enroll_through(owned: &mut OwnedCluster, index: usize, fault: impl FnOnce(&mut OwnedCluster)) {
    owned.wait_healthy(index);
    let invite: Value = owned.orama(&["node", "invite"]).or_fail();
    let (token, (ip, file)) = (invite["token"].as_str().expect("a token"), address_and_file(owned, index));
    let log = owned.fleet.folder().join(format!("enroll-{index}.log"));
    let mut cli = owned.start_with_wallet(
        &["node", "enroll", "--node-ip", &ip, "--token", token, "--recovery", &file],
        &log,
    );
    owned.fleet.machine(index).wait_for("orama: phase provisioning", PROVISION_LIMIT).or_fail();
    fault(owned);
    let ended = cli.wait(ENROLL_LIMIT);
    assert!(ended.is_ok_and(|status| status.success()), "{}", std::fs::read_to_string(&log).or_fail());
    owned.told(&format!("the node at {ip} has joined"));
}

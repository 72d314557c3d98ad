//! An application and a deployer's key of the previous release go on working after the update, without a new signature. Once the
//! release is finalized, the owner's next deployment gives the application its own record.

use orama_protocol::statement::{ClusterStatements, STATEMENTS_PATH, record_kind};
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::publisher::Publisher;
use qemu_tests::vm::Start;
use serde_json::Value;

use crate::deploy::{PAGE, add_deployer, deploy, save_page, version_of};
use crate::examples::kit;
use crate::upgrade_cluster::update;

const NODE: &str = "node-10.0.0.1";

#[test]
fn an_application_of_the_previous_release_gets_its_record_only_after_finalizing() {
    let today = Artifacts::from_environment().or_fail();
    let previous = today.with_programs_of(Image::PreviousCluster);
    let owned = &mut OwnedCluster::prepare(&previous, "upgrade-records", Image::PreviousCluster, 1).or_fail();
    let publisher = Publisher::start(owned.fleet.network(), &today, owned.fleet.folder()).or_fail();
    owned.fleet.machine(0).start_from(Start::Firmware);
    owned.fleet.start_enrolling(0..1).or_fail();
    owned.begins().or_fail();
    owned.wait_healthy(1);
    owned.finalize();
    kit::link_packages("bookworm", "busybox", &owned.fleet.folder().join("base"));
    deploys(owned, "one", None);
    let key = add_deployer(owned, PAGE);

    owned.program = today.program("orama").or_fail();
    deploys(owned, "two", None);
    assert!(!has_record(owned), "the previous release is finalized, and reads no record");
    publisher.publish(Image::DatabaseNext).or_fail();
    owned.orama::<Value>(&["node", "update", NODE, "--check"]).or_fail();
    let limit = owned.fleet.host_time(std::time::Duration::from_secs(900));
    owned.fleet.machine(0).wait_for("orama: release 0.2.0 is ready", limit).or_fail();
    update(owned, NODE);
    // The later reboot must not find this line of the update's.
    owned.fleet.machine(0).wait_for("orama: phase waiting-for-owner", limit).or_fail();
    deploys(owned, "three", None);
    assert!(!has_record(owned), "the node can still roll back");

    owned.finalize();
    deploys(owned, "four", Some(&key));
    assert!(!has_record(owned), "only the owner signs a record");
    deploys(owned, "five", None);
    assert!(has_record(owned));
    deploys(owned, "six", Some(&key));

    // The previous CLI does not see the record, and must not seem to succeed.
    owned.program = previous.program("orama").or_fail();
    for key in [Some(key.as_str()), None] {
        deploy(owned, &save_page(owned, "/srv", "lost"), key).unwrap_err();
    }
    owned.program = today.program("orama").or_fail();
    kit::reboot(owned, 0);
    owned.wait_healthy(1);
    assert_eq!(version_of(owned, PAGE), "six");
    owned
        .orama::<Value>(&["service", "rollback", PAGE, "--to", "4", "--yes", "--api-key-file", &key])
        .or_fail();
    assert_eq!(version_of(owned, PAGE), "four");
}

fn deploys(owned: &OwnedCluster, version: &str, key: Option<&str>) {
    deploy(owned, &save_page(owned, "/srv", version), key).unwrap();
    assert_eq!(version_of(owned, PAGE), version);
}

fn has_record(owned: &OwnedCluster) -> bool {
    statements(owned, 0).latest(&record_kind(PAGE)).is_some()
}

pub fn statements(owned: &OwnedCluster, machine: usize) -> ClusterStatements {
    serde_json::from_str(&owned.wait("the statements", || owned.get(machine, STATEMENTS_PATH))).or_fail()
}

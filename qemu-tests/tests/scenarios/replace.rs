//! Follows docs/operate/replace.md. One of two nodes is reflashed and replaced at its address, by a command that is
//! killed halfway. Then a dead worker is replaced at another address, and keeps its name, labels and database.

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use serde_json::Value;

use crate::connect::rows;

const PAGE: &str = include_str!("../../../docs/operate/replace.md");
const FIRST: &str = "node-10.0.0.1";

#[test]
fn a_reflashed_node_and_a_dead_worker_are_replaced() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "replace", Image::Whole, 4).or_fail();
    owned.fleet.start_enrolling(0..4).or_fail();
    owned.begins().or_fail();
    let writer = rows::writer(&owned);
    half_of_the_cluster_is_reflashed(&mut owned, &artifacts);
    writer.continues_after(&owned, "the first replacement");
    a_worker_dies(&mut owned);
    writer.finish(&owned);
}

fn wait_voters(owned: &OwnedCluster, service: &str, wanted: &[&str]) {
    owned.wait(&format!("the voters of {service}"), || {
        let mut services = owned.status(FIRST).map_err(|error| vec![error.to_string()])?.services;
        let mut voters = services.remove(service).map(|it| it.voters).unwrap_or_default();
        voters.sort();
        if voters == wanted { Ok(()) } else { Err(voters) }
    });
}

fn half_of_the_cluster_is_reflashed(owned: &mut OwnedCluster, artifacts: &Artifacts) {
    let (old, address) = (owned.joins(1).or_fail(), owned.fleet.public_address(1).to_string());
    for service in ["registry", "rqlite"] {
        wait_voters(owned, service, &[FIRST, &old]);
    }
    owned.fleet.machine(1).power_cut().or_fail();
    owned.fleet.machine(1).reflash(&artifacts.image(Image::Whole).or_fail()).or_fail();
    owned.fleet.start_enrolling(1..2).or_fail();
    owned.wait_report("a degraded report", |report| report.degraded.is_some());

    let file = owned.file_of(FIRST).expect("the survivor's file").display().to_string();
    let replace = ["node", "replace", &old, "--node-ip", &address, "--at", &file, "--yes"];
    owned.interrupt_with_wallet(&replace, |said| said.contains("the gateway accepted it"));
    let replaced = owned.with_wallet(&replace).or_fail();
    let new = &owned.wait_healthy(2).nodes[1];
    assert_eq!(replaced["node_id"], new.node_id.as_str());
    assert!(new.node_id != old && new.public_ip == address && !new.worker, "{new:?}");
    owned.told("one of two nodes was replaced at its address");
}

fn a_worker_dies(owned: &mut OwnedCluster) {
    let address = owned.fleet.public_address(2).to_string();
    let enrolled = owned.with_wallet(&["node", "enroll", "--worker", "--node-ip", &address]).or_fail();
    let old = enrolled["node_id"].as_str().expect("an id");
    owned.orama::<Value>(&["node", "name", old, "berlin"]).or_fail();
    owned.orama::<Value>(&["node", "label", old, "--add", "eu"]).or_fail();
    owned.with_wallet(&["service", "enable", "rqlite", "--node", old, "--yes"]).or_fail();
    wait_voters(owned, "rqlite", &[FIRST, "node-10.0.0.3", old]);

    owned.fleet.machine(2).power_cut().or_fail();
    owned.follow_page(PAGE, "orama node replace node-10.0.0.4 --node-ip 10.0.2.104", &["--yes"]);
    let report = owned.wait_healthy(3);
    let new = &report.nodes[2];
    assert!(new.name.as_deref() == Some("berlin") && new.labels == ["eu"] && new.worker, "{new:?}");
    assert!(!format!("{report:?}").contains("export-recovery"), "{report:?}");
    wait_voters(owned, "rqlite", &[FIRST, "node-10.0.0.3", &new.node_id]);
    let settings = owned.orama::<Value>(&["config", "get"]).or_fail().to_string();
    assert!(settings.contains(&new.node_id) && !settings.contains(old), "{settings}");
    owned.told("a dead worker was replaced at another address");
}

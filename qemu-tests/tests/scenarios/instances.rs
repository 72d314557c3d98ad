//! docs/operate/instances.md: a site with the default of one instance, on three nodes. Its last version has failed and was not
//! withdrawn. The instance moves before its node's reboot without a lost request, returns elsewhere after a death, and always
//! runs the version before the failed one.

use std::time::{Duration, Instant};

use qemu_tests::artifacts::Artifacts;
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use serde_json::Value;

use crate::added_service;
use crate::examples::kit;
use crate::https::load::Load;
use crate::https::{NAME, deploy, install_certificate, page};

const SHOP: &str = "shop";
const NODES: [&str; 3] = ["node-10.0.0.1", "node-10.0.0.2", "node-10.0.0.3"];
const RETURN_LIMIT: Duration = Duration::from_secs(30);

#[test]
fn one_instance_moves_before_a_reboot_and_returns_after_a_death() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = added_service::boot(&artifacts, "instances", 3);
    kit::link_packages("bookworm", "nginx,busybox", &owned.fleet.folder().join("base"));
    kit::grow(&mut owned, 3, &[]);
    owned.finalize();
    deploy(&owned, SHOP, "one", &["--domain", NAME]).unwrap();
    let [first] = instances(&owned);
    let mut visitor = install_certificate(&owned);
    visitor.addresses = Vec::from_iter((0..3).map(|machine| owned.fleet.public_address(machine)));
    for machine in 0..3 {
        owned.wait("the certificate", || page(&owned, &visitor, machine));
    }

    let load = Load::start(&owned, &visitor);
    deploy(&owned, SHOP, "two", &[]).unwrap();
    deploy(&owned, SHOP, "' bad", &["--no-wait"]).unwrap();
    wait_for_failed_trial(&owned);
    load.lost_nothing(&owned, "a good and a bad version");
    assert_eq!(instances(&owned), [first]);

    kit::reboot(&mut owned, first);
    kit::healthy(&owned, NODES[first], &[]);
    load.lost_nothing(&owned, "the reboot of the instance's node");
    load.stop();
    let [second] = instances(&owned);
    assert_ne!(second, first);
    assert!(page(&owned, &visitor, first).unwrap().starts_with("two "));

    owned.fleet.machine(second).power_cut().or_fail();
    let died = Instant::now();
    let answer = owned.wait("the instance's return", || page(&owned, &visitor, first));
    owned.told(&format!("the site answered {:.1?} after the death", died.elapsed()));
    assert!(died.elapsed() < RETURN_LIMIT && answer.starts_with("two "), "{answer}, {:?}", died.elapsed());
    owned.lead_through((0..3).filter(|machine| *machine != second));
    let [third] = instances(&owned);

    // Neither the node's return nor a second instance disturbs the one that runs.
    let pid = |owned: &OwnedCluster| kit::healthy(owned, NODES[third], &[SHOP]).services[SHOP].pid;
    let before = pid(&owned);
    owned.fleet.machine(second).power_on().or_fail();
    crate::providers::unlock(&mut owned, second, NODES[second]);
    kit::healthy(&owned, NODES[second], &[]);
    assert_eq!(instances(&owned), [third]);
    deploy(&owned, SHOP, "two", &["--instances", "2"]).unwrap();
    assert!(instances::<2>(&owned).contains(&third));
    assert_eq!(pid(&owned), before);
    owned.wait_healthy(3);
}

/// Waits until `orama ps` shows so many instances, all healthy, and returns their machines.
fn instances<const COUNT: usize>(owned: &OwnedCluster) -> [usize; COUNT] {
    owned.wait("the instances", || {
        let listed: Value = owned.orama(&["ps"]).map_err(|error| error.to_string())?;
        let shop = &listed["applications"][0];
        let machine = |instance: &Value| NODES.iter().position(|node| instance["node"] == *node);
        let machines = Vec::from_iter(shop["instances"].as_array().into_iter().flatten().filter_map(machine));
        machines.try_into().ok().filter(|_| shop["health"] == "healthy").ok_or_else(|| shop.to_string())
    })
}

/// The instance reverts the version, and the standbys never take it.
fn wait_for_failed_trial(owned: &OwnedCluster) {
    owned.wait("the failed trial", || {
        let status: Value = owned.orama(&["service", "status", SHOP]).map_err(|error| error.to_string())?;
        let mut changes = NODES.map(|node| status["services"][SHOP][node]["change"].as_str());
        changes.sort_unstable();
        if changes == ["reverted", "stopped", "stopped"].map(Some) { Ok(()) } else { Err(status.to_string()) }
    });
}

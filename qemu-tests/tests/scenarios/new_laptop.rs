//! Follows docs/operate/new-laptop.md: with nothing but the wallet, the owner unlocks three nodes after a sign-in,
//! and from each kind of backup. A colleague's environment survives its only gateway, and a removed node delays no unlock.

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::scenario::PROVISION_LIMIT;
use serde_json::Value;

use crate::connect::rows;

const PAGE: &str = include_str!("../../../docs/operate/new-laptop.md");

fn lose_laptop(owned: &mut OwnedCluster) {
    std::fs::remove_dir_all(owned.fleet.folder().join("orama")).or_fail();
    owned.access.clear();
}

fn outage(owned: &mut OwnedCluster, nodes: usize) {
    owned.fleet.power_cut().or_fail();
    for machine in 0..nodes {
        owned.fleet.machine(machine).power_on().or_fail();
        owned.fleet.machine(machine).wait_for("orama: phase waiting-for-owner", PROVISION_LIMIT).or_fail();
    }
}

#[test]
fn the_wallet_is_enough() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "new-laptop", Image::Whole, 3).or_fail();
    let [backup, registry, ca, key] = ["all.tar", "registry.backup", "ca", "key"]
        .map(|name| owned.fleet.folder().join(name).display().to_string());
    let [first, last] = [0, 2].map(|machine| owned.fleet.public_address(machine).to_string());
    owned.fleet.start_enrolling(0..3).or_fail();
    owned.begins().or_fail();
    for (copy, (_, path)) in [&ca, &key].into_iter().zip(&owned.access[1..]) {
        std::fs::copy(path, copy).or_fail();
    }
    owned.joins(1).or_fail();
    // The file of an invited node is in the backups although the owner has not exported it.
    owned.wait_healthy(2);
    owned.finalize();
    let invite = owned.with_wallet(&["node", "invite", "--signed", "--control-plane"]).or_fail();
    let token = invite["token"].as_str().expect("a token");
    owned.orama::<Value>(&["node", "enroll", "--node-ip", &last, "--token", token]).or_fail();
    owned.wait_healthy(3);
    let writer = rows::writer(&owned);
    owned.with_wallet(&["backup", "init"]).or_fail();
    owned.orama::<Value>(&["backup", "create", "--output", &backup]).or_fail();

    lose_laptop(&mut owned);
    owned.follow_page(PAGE, &format!("orama login --gateway {first}"), &[]);
    assert!(!format!("{:?}", owned.wait_healthy(3)).contains("export-recovery"));
    owned.with_wallet(&["cluster", "check", "--file", &backup]).or_fail();
    owned.orama::<Value>(&["cluster", "backup", "--registry-only", "--output", &registry]).or_fail();
    outage(&mut owned, 3);
    owned.follow_page(PAGE, "orama node unlock --all", &["--yes"]);
    owned.told("unlocked after a sign-in");

    for file in [&backup, &registry] {
        lose_laptop(&mut owned);
        outage(&mut owned, 3);
        let export = ["backup", "export-recovery", "--file", file];
        owned.with_wallet_of("other", &export).expect_err("a stranger's wallet");
        if *file == backup {
            owned.follow_page(PAGE, "orama backup export-recovery --file all.tar", &[]);
        }
        owned.with_wallet(&export).or_fail();
        owned.follow_page(PAGE, "orama node unlock --all", &["--yes"]);
        owned.with_wallet(&["login"]).or_fail();
        owned.wait_healthy(3);
        owned.told(&format!("unlocked from {file}"));
    }

    owned
        .orama::<Value>(&["env", "add", "colleague", &last, "--ca-file", &ca, "--api-key-file", &key])
        .or_fail();
    let status = ["status", "--env", "colleague"];
    owned.orama::<Value>(&status).or_fail();
    owned.fleet.machine(2).power_cut().or_fail();
    owned.wait("another gateway", || owned.orama::<Value>(&status));

    owned.orama::<Value>(&["env", "use", "default"]).or_fail();
    owned.with_wallet(&["node", "leave", "node-10.0.0.3", "--force", "--yes"]).or_fail();
    outage(&mut owned, 2);
    let unlocked = owned.with_wallet(&["node", "unlock", "--all", "--yes"]).or_fail();
    assert!(!unlocked.to_string().contains("node-10.0.0.3"), "{unlocked}");
    owned.wait_healthy(2);
    writer.finish(&owned);
}

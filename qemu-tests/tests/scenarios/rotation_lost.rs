//! The registry goes back to before a rotation, while the nodes have the new secret: first by a recovery from a replica that
//! was stopped, then by the restore of an older backup.

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::scenario::PROVISION_LIMIT;
use serde_json::Value;

const SURVIVOR: (usize, &str) = (2, "node-10.0.0.3");
const ROTATE: [&str; 3] = ["cluster", "rotate", "--yes"];

fn secret(owned: &OwnedCluster, more: &[&str]) -> Value {
    owned.orama::<Value>(&[&["secret", "rqlite"], more].concat()).or_fail()["secret"].clone()
}

fn wait_alarm(owned: &OwnedCluster, is_raised: bool) {
    owned.wait_report("whether the rotation must be repeated", |report| {
        report.cluster_alarms.iter().any(|alarm| alarm.text.contains("rotate` again")) == is_raised
    });
}

#[test]
fn a_registry_from_before_a_rotation_is_resealed() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "rotation-lost", Image::Whole, 3).or_fail();
    let (machine, survivor) = SURVIVOR;
    owned.fleet.start_enrolling(0..3).or_fail();
    owned.begins().or_fail();
    (1..3).for_each(|machine| drop(owned.joins(machine).or_fail()));
    owned.wait_healthy(3);
    owned.with_wallet(&["backup", "init"]).or_fail();
    owned.orama::<Value>(&["operator", "key", "create", "minted", "--role", "own"]).or_fail();
    owned.finalize();
    owned.wait("a plan", || owned.orama::<Value>(&["cluster", "rotate", "--dry-run"]));
    let first = secret(&owned, &[]);

    let stop = ["node", "command", "stop", survivor, "--service", "registry", "--force", "--yes"];
    owned.with_wallet(&stop).or_fail();
    owned.wait("a plan without that replica", || owned.orama::<Value>(&["cluster", "rotate", "--dry-run"]));
    assert_eq!(owned.with_wallet(&ROTATE).or_fail()["behind"], serde_json::json!([]));
    let second = secret(&owned, &[]);
    assert_ne!(first, second);
    owned.told("every node has the new secret, and one replica knows nothing of it");

    owned.fleet.power_cut_of(&[0, 1, 2]).or_fail();
    owned.fleet.machine(machine).power_on().or_fail();
    owned.fleet.machine(machine).wait_for("orama: phase waiting-for-", PROVISION_LIMIT).or_fail();
    let file = owned.file_of(survivor).expect("a recovery file").display().to_string();
    let public = owned.fleet.public_address(machine).to_string();
    owned.with_wallet(&["node", "unlock", "--node-ip", &public, "--recovery", &file, "--no-wait"]).or_fail();
    owned.lead_through([machine]);
    owned.wait("a plan", || owned.orama::<Value>(&["cluster", "recover", "--dry-run", "--at", &file]));
    owned.with_wallet(&["cluster", "recover", "--yes", "--at", &file, "--wait", "3m"]).or_fail();
    owned.wait_healthy(1);
    wait_alarm(&owned, true);
    let keys: Value = owned.orama(&["operator", "key", "list"]).or_fail();
    assert!(!keys.to_string().contains("minted"), "a withdrawn key is back: {keys}");
    assert_eq!(secret(&owned, &[]), second);
    owned.told("the recovered registry is resealed");

    let backup = owned.fleet.folder().join("registry.backup").display().to_string();
    owned.with_wallet(&["cluster", "backup", "--output", &backup]).or_fail();
    assert_eq!(owned.with_wallet(&ROTATE).or_fail()["epoch"], 2);
    wait_alarm(&owned, false);
    assert_eq!([secret(&owned, &["--epoch", "0"]), secret(&owned, &["--epoch", "1"])], [first, second]);
    let unknown = owned.orama::<Value>(&["secret", "rqlite", "--epoch", "3"]).expect_err("a future epoch");
    assert!(unknown.message().contains("epochs 2, 1, 0"), "{unknown}");

    owned.with_wallet(&["cluster", "restore", &backup, "--replace", "--yes"]).or_fail();
    owned.wait_healthy(1);
    owned.wait("the end of the hold", || owned.orama::<Value>(&["cluster", "rotate", "--dry-run"]));
    let whole = owned.fleet.folder().join("backup.tar").display().to_string();
    owned.orama::<Value>(&["backup", "create", "--output", &whole]).or_fail();
    owned.with_wallet(&["backup", "verify", "--file", &whole]).or_fail();
}

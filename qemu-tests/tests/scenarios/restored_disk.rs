//! docs/runbooks/restored-disk.md, on three nodes. One returns from a snapshot together with one that was
//! off, and the only node that has the last rows boots last.

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::scenario::BOOT_LIMIT;
use serde_json::Value;

const PAGE: &str = include_str!("../../../docs/runbooks/restored-disk.md");
const IDS: [&str; 3] = ["node-10.0.0.1", "node-10.0.0.2", "node-10.0.0.3"];
const ROWS: u64 = 20;

#[test]
fn the_rows_that_a_restored_disk_lacks_are_kept_and_recovered() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "restored-disk", Image::Whole, 3).or_fail();
    owned.fleet.start_enrolling(0..3).or_fail();
    owned.begins().or_fail();
    (1..3).for_each(|machine| assert_eq!(owned.joins(machine).or_fail(), IDS[machine]));
    owned.wait_healthy(3);
    write(&owned, ["CREATE TABLE kept (id INTEGER PRIMARY KEY)".to_owned()]);
    has_rows(&owned, 2, 0);

    let snapshot = owned.fleet.machine(1).snapshot().or_fail();
    owned.fleet.machine(2).power_cut().or_fail();
    owned.orama::<Value>(&["operator", "key", "create", "late", "--role", "read"]).or_fail();
    write(&owned, (0..ROWS).map(|row| format!("INSERT INTO kept VALUES ({row})")));
    owned.fleet.power_cut().or_fail();
    owned.fleet.machine(1).reflash(snapshot.path()).or_fail();

    [1, 2].into_iter().for_each(|machine| boot(&mut owned, machine));
    owned.lead_through([1, 2]);
    owned.wait_report("two healthy nodes", |it| it.nodes.iter().filter(|node| node.healthy).count() == 2);
    has_rows(&owned, 1, 0);
    boot(&mut owned, 0);
    owned.wait("an alarm for each database", || {
        let alarms = owned.status(IDS[0]).map_err(|error| vec![error.to_string()])?.alarms;
        let forks = alarms.iter().filter(|alarm| alarm.contains("has committed writes that conflict"));
        (forks.count() == 2).then_some(()).ok_or(alarms)
    });
    owned.orama::<Value>(&["status", "--check"]).expect_err("a fork is no healthy state");

    owned.follow_page(PAGE, "orama cluster recover --from node-10.0.0.1 --service rqlite", &["--yes"]);
    owned.follow_page(PAGE, "orama cluster rebuild node-10.0.0.1 --service registry", &["--yes"]);
    owned.wait_healthy(3);
    (0..3).for_each(|machine| has_rows(&owned, machine, ROWS));
}

fn boot(owned: &mut OwnedCluster, machine: usize) {
    owned.fleet.machine(machine).power_on().or_fail();
    owned.fleet.machine(machine).wait_for("phase waiting-for-owner", BOOT_LIMIT).or_fail();
    let file = owned.file_of(IDS[machine]).expect("its file").display().to_string();
    let key: &[&str] = if machine == 0 { &["--genesis"] } else { &["--recovery", &file] };
    let public = owned.fleet.public_address(machine).to_string();
    owned.with_wallet(&[&["node", "unlock", "--no-wait", "--node-ip", &public], key].concat()).or_fail();
}

fn write(owned: &OwnedCluster, statements: impl IntoIterator<Item = String>) {
    let (database, mesh) = (owned.database().or_fail(), owned.overlay(IDS[0]).or_fail());
    for statement in statements {
        let answer = database.execute(mesh.file.wg_ip, &statement).or_fail();
        assert!(answer.status == 200 && !answer.text().contains("error"), "{}", answer.text());
    }
}

fn has_rows(owned: &OwnedCluster, machine: usize, rows: u64) {
    let (database, mesh) = (owned.database().or_fail(), owned.overlay(IDS[machine]).or_fail());
    owned.wait(&format!("{rows} rows on {}", IDS[machine]), || {
        let answer = database.query_replica(mesh.file.wg_ip, "SELECT count(*) FROM kept");
        let answer = answer.map_err(|error| error.to_string())?.json();
        (answer["results"][0]["values"][0][0] == rows).then_some(()).ok_or(answer.to_string())
    });
}

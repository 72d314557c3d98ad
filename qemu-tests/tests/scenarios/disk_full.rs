//! docs/runbooks/disk-full.md, as written: rqlite fills its quota and still starts, and the operator raises the
//! quota and deletes rows.

use std::time::Instant;

use orama_protocol::agent::Status;
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::publisher::Publisher;
use qemu_tests::scenario::{PROVISION_LIMIT, Scenario};

use crate::settings::{apply, until};

const ROW: &str = "INSERT INTO kept VALUES (zeroblob(1000000))";

fn is_full(status: &Status) -> bool {
    status.alarms.iter().any(|alarm| alarm.contains("of its disk quota") || alarm.contains("has no room"))
}

#[test]
fn a_full_database_takes_writes_again_with_a_higher_quota_and_has_lost_none() {
    let artifacts = Artifacts::from_environment().or_fail();
    let (scenario, node) = Scenario::enrolled("disk-full", Image::Small).or_fail();
    let _owner = Publisher::start(scenario.network(), &artifacts, scenario.cluster.folder()).or_fail();
    let (operator, id) = (&scenario.operator, &node.node_id);
    scenario.wait_healthy(id).or_fail();
    let database = operator.database().or_fail();
    let runs = |statement: &str| {
        let answer = database.execute(node.address, statement);
        answer.is_ok_and(|answer| answer.status == 200 && !answer.text().contains("\"error\""))
    };
    assert!(runs("CREATE TABLE kept (content BLOB)"));
    apply(&scenario, "[quotas.rqlite]\ndisk = \"32MiB\"\n");
    let limit = format!("orama_service_disk_limit_bytes{{service=\"rqlite\"}} {}", 32 << 20);
    until(|| operator.get(&format!("/v1/node/metrics?node_id={id}")).or_fail().1.contains(&limit));

    let (began, mut acknowledged) = (Instant::now(), 0);
    loop {
        assert!(began.elapsed() < PROVISION_LIMIT, "no refusal with an alarm after {acknowledged} rows");
        if runs(ROW) {
            acknowledged += 1;
        } else if is_full(&operator.status(id).or_fail()) {
            break;
        }
    }
    assert!(acknowledged < 34, "the quota does not hold");
    assert!(operator.show(&["node", "inspect", "disks", id]).or_fail().contains("rqlite"));

    // A start rebuilds the database, within the quota that the previous process has used up.
    assert_eq!(operator.command(id, "restart", Some("rqlite")).or_fail()["status"], "restarted");
    let count = || {
        let answer = database.query(node.address, "SELECT count(*) FROM kept").ok()?;
        (answer.status == 200).then(|| answer.json()["results"][0]["values"][0][0].as_u64())?
    };
    until(|| count() >= Some(acknowledged));

    apply(&scenario, &operator.show(&["config", "get"]).or_fail().replace("32MiB", "70%"));
    until(|| runs(ROW));
    assert!(count() > Some(acknowledged), "{acknowledged} rows were acknowledged before the last");

    assert!(runs("DELETE FROM kept") && runs("VACUUM"));
    let has_room = |status: &Status| status.healthy && !is_full(status);
    scenario.wait_status(id, "healthy, with room", PROVISION_LIMIT, has_room).or_fail();
}

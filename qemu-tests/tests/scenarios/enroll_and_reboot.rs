//! The path of the product from the first boot to the second: enroll, use through the gateway, write, reboot,
//! unlock from guardians, find what was written. Everything is real; nothing is looked at from inside.

use std::time::Duration;

use orama_protocol::agent::{ServiceState, Status};
use qemu_tests::artifacts::Image;
use qemu_tests::node;
use qemu_tests::outcome::OrFail;
use qemu_tests::scenario::{BOOT_LIMIT, Enrolled, PROVISION_LIMIT, Scenario};
use qemu_tests::vm::Start;
use serde_json::{Value, json};

use crate::led_by_host::has;

#[test]
fn a_node_enrolls_serves_reboots_unlocks_and_still_has_its_data() {
    run("enroll-and-reboot", Image::Small, &|_| {});
}

/// `inspect` sees the status of the healthy node in each boot.
pub fn run(name: &str, image: Image, inspect: &dyn Fn(&Status)) {
    let mut scenario = Scenario::prepare(name, image).or_fail();
    scenario.machine.start_from(Start::Firmware);
    first_boot(&mut scenario);
    let enrolled = enrollment(&mut scenario);
    inspect(&running(&scenario, &enrolled));
    through_the_gateway(&mut scenario, &enrolled);
    the_kernel_is_diagnosed(&scenario, &enrolled);
    sql_has_the_results_of_sqlite(&scenario, &enrolled);
    write_a_row(&scenario, &enrolled);
    reboot(&mut scenario, &enrolled);
    inspect(&row_is_still_there(&scenario, &enrolled));
    inspect(&a_power_cut_and_a_wrong_clock_change_nothing(&mut scenario, &enrolled));
}

fn first_boot(scenario: &mut Scenario) {
    scenario.machine.power_on().or_fail();
    let line = scenario.machine.wait_for("is PID 1", BOOT_LIMIT).or_fail();
    assert!(line.contains("slot a") && line.contains("root verified"), "{line}");
    let line = scenario.wait_enrollment_mode().or_fail();
    let shown = node::registration_code(scenario.network()).or_fail().expect("a code on port 9999");
    assert!(line.contains(&shown.code), "the console shows another code than port 9999: {line}");
    assert_eq!(shown.code.len(), 8);
    let crockford = |character: char| "0123456789ABCDEFGHJKMNPQRSTVWXYZ".contains(character);
    assert!(shown.code.chars().all(crockford), "{}", shown.code);
}

fn enrollment(scenario: &mut Scenario) -> Enrolled {
    let enrolled = scenario.enroll().or_fail();
    let machine = &mut scenario.machine;
    machine.wait_for("orama: wireguard orama0 up", PROVISION_LIMIT).or_fail();
    machine.wait_for("orama: volume formatted", PROVISION_LIMIT).or_fail();
    let line = machine.wait_for("orama: key split", PROVISION_LIMIT).or_fail();
    assert!(line.contains("3 of 5") && line.contains("generation 1"), "{line}");
    machine.wait_for("orama: all services spawned", PROVISION_LIMIT).or_fail();
    enrolled
}

/// Checks every status on the way, so that a root process is also noticed if it ends before the node is healthy.
fn wait_healthy_with_one_root_process(scenario: &Scenario, enrolled: &Enrolled) -> Status {
    let is_healthy = |status: &Status| {
        assert_eq!(status.agent.root_processes, 1, "the agent is not the only root process: {status:?}");
        status.healthy
    };
    scenario.wait_status(&enrolled.node_id, "healthy", PROVISION_LIMIT, is_healthy).or_fail()
}

fn running(scenario: &Scenario, enrolled: &Enrolled) -> Status {
    let status = wait_healthy_with_one_root_process(scenario, enrolled);
    assert_eq!(status.phase, "running");
    assert_eq!(status.node_id.as_deref(), Some(enrolled.node_id.as_str()));
    assert_eq!(status.slot, "a");
    assert!(status.alarms.is_empty(), "{:?}", status.alarms);
    for service in ["rqlite", "gateway"] {
        assert_eq!(status.services[service].state, ServiceState::Running, "{:?}", status.services);
    }
    assert!(scenario.enrollment_is_closed(), "port 9999 answers after enrollment");
    assert!(
        node::is_closed(scenario.network(), node::public_agent()),
        "the agent answers on its public address"
    );
    status
}

fn through_the_gateway(scenario: &mut Scenario, enrolled: &Enrolled) {
    let before = scenario.operator.status(&enrolled.node_id).or_fail().services["rqlite"].pid;
    let answer = scenario.operator.command(&enrolled.node_id, "restart", Some("rqlite")).or_fail();
    assert_eq!(answer["status"], "restarted");
    let after = scenario
        .wait_status(&enrolled.node_id, "healthy with another rqlite", PROVISION_LIMIT, |status| {
            status.healthy && status.services["rqlite"].pid != before
        })
        .or_fail();
    assert!(after.services["rqlite"].pid.is_some());

    let logs = scenario.operator.logs(&enrolled.node_id, "rqlite", 5).or_fail();
    let text = logs["rqlite"].as_str().expect("the log of rqlite");
    assert!((1..=5).contains(&text.lines().count()), "{text}");
    let logs = scenario.operator.logs(&enrolled.node_id, "agent", 50).or_fail();
    assert!(logs["agent"].as_str().is_some_and(|text| !text.is_empty()), "{logs}");
    assert!(scenario.operator.logs(&enrolled.node_id, "../agent", 5).is_err());

    let report = scenario.operator.report().or_fail();
    let row =
        report.nodes.iter().find(|node| node.node_id == enrolled.node_id).expect("the node in the report");
    assert!(row.reachable && row.healthy, "{row:?}");
}

/// Checks the parts of a diagnosis that come from the node's own kernel: its WireGuard and its log.
fn the_kernel_is_diagnosed(scenario: &Scenario, enrolled: &Enrolled) {
    let doctor: Value = scenario.operator.read(&["node", "doctor", &enrolled.node_id]).or_fail();
    for name in ["handshake", "mtu"] {
        has(&doctor["checks"], &[("name", name), ("result", "ok")]);
    }
    let log: Value = scenario.operator.read(&["node", "inspect", "kernel", &enrolled.node_id]).or_fail();
    has(&log["kernel"], &[("level", "info")]);
}

/// A date function, a transfer that fails, and a script that fails inside its transaction.
fn sql_has_the_results_of_sqlite(scenario: &Scenario, enrolled: &Enrolled) {
    let database = scenario.operator.database().or_fail();
    let execute = |options: &str, statements: &[&str], error: Option<&str>| {
        let answer = database.post(enrolled.address, &format!("/db/execute{options}"), statements).or_fail();
        let text = answer.text();
        assert_eq!(answer.status, 200, "{text}");
        assert!(
            error.map_or(!text.contains("\"error\""), |error| text.contains(error)),
            "{statements:?}: {text}"
        );
    };
    let select =
        |query: &str| database.query(enrolled.address, query).or_fail().json()["results"][0]["values"].take();
    let statements = [
        "CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance INTEGER CHECK (balance >= 0))",
        "INSERT INTO accounts VALUES (1, 10), (2, 10)",
        "CREATE TABLE sessions (id INTEGER PRIMARY KEY, expires TEXT)",
        "INSERT INTO sessions VALUES (1, '2001-01-01'), (2, '2998-01-01'), (3, '2999-01-01')",
        "DELETE FROM sessions WHERE datetime(expires) < CURRENT_TIMESTAMP",
    ];
    execute("", &statements, None);
    assert_eq!(select("SELECT id FROM sessions"), json!([[2], [3]]));

    let transfer = [
        "UPDATE accounts SET balance = balance - 50 WHERE id = 1 RETURNING balance",
        "UPDATE accounts SET balance = balance + 50 WHERE id = 2",
    ];
    execute("?transaction", &transfer, Some("CHECK constraint failed"));
    assert_eq!(select("SELECT balance FROM accounts"), json!([[10], [10]]));

    execute(
        "",
        &["BEGIN; DELETE FROM accounts; CREATE TABLE sessions (id); COMMIT;"],
        Some("already exists"),
    );
    execute("", &["INSERT INTO accounts VALUES (3, 30)"], None);
    assert_eq!(select("SELECT balance FROM accounts"), json!([[10], [10], [30]]));
}

fn write_a_row(scenario: &Scenario, enrolled: &Enrolled) {
    let run = |statement: &str| {
        let answer = scenario.operator.database().or_fail().execute(enrolled.address, statement).or_fail();
        assert_eq!(answer.status, 200, "{}", answer.text());
        assert!(!answer.text().contains("\"error\""), "{}", answer.text());
    };
    run("CREATE TABLE survivors (id INTEGER PRIMARY KEY, name TEXT)");
    run("INSERT INTO survivors (name) VALUES ('written before the reboot')");
}

fn reboot(scenario: &mut Scenario, enrolled: &Enrolled) {
    scenario.operator.show(&["node", "label", &enrolled.node_id, "--add", "eu"]).or_fail();
    scenario.operator.show(&["node", "reboot", "--rolling", "--label", "eu"]).or_fail();
    let (_, metrics) = scenario.operator.get("/v1/fleet/metrics").or_fail();
    for (name, value) in [("healthy", "1"), ("disk_used_ratio", "0."), ("spare_guardians", "2")] {
        assert!(metrics.contains(&format!("_{name}{{node=\"{}\"}} {value}", enrolled.node_id)), "{metrics}");
    }
    scenario.machine.wait_for("orama: rebooting", PROVISION_LIMIT).or_fail();
    second_boot(scenario);
}

/// From the kernel to running, without a step of enrollment.
fn second_boot(scenario: &mut Scenario) {
    let from = scenario.machine.console().position();
    let machine = &mut scenario.machine;
    machine.wait_for("is PID 1", BOOT_LIMIT).or_fail();
    machine.wait_for("orama: wireguard orama0 up", BOOT_LIMIT).or_fail();
    machine.wait_for("orama: shares gathered 3 of 5", PROVISION_LIMIT).or_fail();
    machine.wait_for("orama: volume open", PROVISION_LIMIT).or_fail();
    machine.wait_for("orama: all services spawned", PROVISION_LIMIT).or_fail();
    let lines = machine.console().lines_from(from).or_fail();
    for never in ["registration code", "volume formatted", "phase enrolling"] {
        assert!(!lines.iter().any(|line| line.contains(never)), "{never:?} on an enrolled node's console");
    }
    assert!(scenario.enrollment_is_closed(), "port 9999 answers on an enrolled node");
}

fn row_is_still_there(scenario: &Scenario, enrolled: &Enrolled) -> Status {
    let status = wait_healthy_with_one_root_process(scenario, enrolled);
    let unlock = status.unlock.as_ref().expect("how the unlock went");
    assert!(unlock.good >= 3 && unlock.needed == 3 && unlock.holders == 5, "{unlock:?}");
    let answer = scenario
        .operator
        .database()
        .or_fail()
        .query(enrolled.address, "SELECT name FROM survivors")
        .or_fail();
    assert!(answer.text().contains("written before the reboot"), "{}", answer.text());
    status
}

fn a_power_cut_and_a_wrong_clock_change_nothing(scenario: &mut Scenario, enrolled: &Enrolled) -> Status {
    scenario.machine.power_cut().or_fail();
    scenario.machine.set_clock_ahead(Duration::from_secs(3600));
    scenario.machine.power_on().or_fail();
    second_boot(scenario);
    let status = row_is_still_there(scenario, enrolled);
    assert!(status.alarms.is_empty(), "{:?}", status.alarms);
    status
}

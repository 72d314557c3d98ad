//! The example `nginx` gains data on a node whose leave has begun. The node is not erased until that data has moved.

use std::fs;

use orama_protocol::agent::Status;
use orama_protocol::gateway::DismissalText;
use orama_protocol::service_data::KEEP_DATA;
use orama_wallet::SecretKey;
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::{OWNER, OwnedCluster};
use qemu_tests::scenario::PROVISION_LIMIT;
use serde_json::json;

use crate::examples::kit;

const SERVICES: [&str; 1] = ["nginx"];
const FIRST: &str = "node-10.0.0.1";
const LEAVING: &str = "node-10.0.0.3";
const WORKER: &str = "node-10.0.0.4";

#[test]
fn a_node_that_gains_data_during_its_leave_stays_until_the_data_has_moved() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "leaving-home", Image::Published, 4).or_fail();
    kit::unpack(owned.fleet.folder(), &SERVICES);
    kit::boot(&mut owned, &artifacts.image(Image::Published).or_fail(), &SERVICES, 4);
    run(&owned, &["service", "enable", "nginx", "--node", FIRST]);
    run(&owned, &["service", "disable", "nginx"]);
    kit::grow(&mut owned, 3, &[]);
    let address = owned.fleet.public_address(3).to_string();
    owned.with_wallet(&["node", "enroll", "--worker", "--node-ip", &address]).or_fail();
    owned.wait_healthy(4);
    owned.lead_through(0..2);

    // The leave waits for the worker, so the service starts after the leave's first check.
    owned.fleet.machine(3).power_cut().or_fail();
    run(&owned, &["node", "leave", LEAVING, "--no-wait"]);
    let enabled = owned.with_wallet(&["service", "enable", "nginx", "--node", LEAVING, "--no-wait", "--yes"]);
    assert!(enabled.expect_err("the worker is off").message().contains("the settings are stored"));
    owned.wait("the service on the leaving node", || {
        let nginx = owned.status(LEAVING).map_err(|error| error.to_string())?.services.remove("nginx");
        if nginx.as_ref().is_some_and(|it| it.healthy) { Ok(()) } else { Err(format!("{nginx:?}")) }
    });
    fs::write(owned.fleet.machine(2).inside().data("nginx").join("kept"), "only here").or_fail();
    the_agent_refuses_the_gateways_command(&owned);
    run(&owned, &["node", "leave", WORKER, "--force"]);
    owned.wait("a leave that waits for the data", || {
        let progress = owned.get(0, &format!("/v1/node/leave?node_id={LEAVING}"))?;
        if progress.contains("has data of nginx") { Ok(()) } else { Err(progress) }
    });

    run(&owned, &["service", "accept", "nginx", "--node", LEAVING]);
    let step = format!("service move nginx --to {FIRST}");
    let status = owned.wait("the alarm that names the move", || {
        let status: Status =
            owned.run(&["node", "status", FIRST], &[0, 1]).map_err(|error| error.to_string())?;
        let is_it = |text: &str| text.contains(&format!("{LEAVING}, is leaving")) && text.contains(&step);
        let alarms = &status.named_alarms;
        if alarms.iter().any(|alarm| is_it(&alarm.text)) { Ok(status) } else { Err(format!("{alarms:?}")) }
    });
    let is_replica = |service: &str| status.replicas.iter().any(|it| it == service);
    assert!(is_replica("registry") && !is_replica("nginx"), "{:?}", status.replicas);
    let data = &status.own_data.expect("the volume is open")["nginx"];
    assert_eq!((data.home.as_deref(), data.is_home_gone), (Some(LEAVING), false));
    run(&owned, &Vec::from_iter(step.split(' ')));
    let kept = owned.fleet.machine(0).inside().data("nginx").join("kept");
    assert_eq!(fs::read_to_string(kept).or_fail(), "only here");
    owned.fleet.machine(2).wait_for("orama: this node leaves its cluster", PROVISION_LIMIT).or_fail();
    owned.wait_healthy(2);
}

fn run(owned: &OwnedCluster, command: &[&str]) {
    owned.with_wallet(&[command, &["--yes"]].concat()).or_fail();
    owned.told(&command.join(" "));
}

/// Sends the command as a gateway does whose last check came just before the service started.
fn the_agent_refuses_the_gateways_command(owned: &OwnedCluster) {
    let text = owned.get(0, &format!("/v1/node/dismissal?node_id={LEAVING}")).unwrap();
    let text =
        serde_json::from_str::<DismissalText>(&text).or_fail().statement.expect("the cluster has an owner");
    let dismissal = SecretKey::from_bytes(&OWNER).or_fail().sign(&text).to_string();
    let command = json!({ "action": "leave", "dismissal": dismissal }).to_string();
    let path = format!("/v1/agent/command?{KEEP_DATA}");
    let answer = owned.overlay(LEAVING).or_fail().ask("POST", &path, None, &command).or_fail();
    assert_eq!(answer.json()["code"], "last_copy", "{}", answer.text());
}

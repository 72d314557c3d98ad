//! Networks change on running nodes. One that cuts the first node off reverts and reaches no other; one that works is
//! taken by all, and survives a power cut.

use std::io::Write as _;
use std::time::Instant;

use qemu_tests::operator::OperatorError;
use qemu_tests::outcome::OrFail;
use qemu_tests::scenario::BOOT_LIMIT;
use serde_json::Value;

use crate::moves::form;
use crate::six_nodes::cluster::Six;

/// A free address on the machines' segment.
const MOVED: &str = "10.0.2.150/24";

#[test]
fn a_network_that_cuts_a_node_off_reverts_and_reaches_no_other() {
    let mut cluster = form("network-change", 3);
    cluster.owned.wait_healthy(3);

    let refused = apply(&cluster, "[network]\ninterface = 'nosuch0'\n").expect_err("no such interface");
    assert!(
        refused.message().contains("the network of node-10.0.0.1: with network dhcp on nosuch0"),
        "{refused}"
    );
    cluster.owned.wait("the others to stop", || {
        let nodes = in_use(&cluster).map_err(|error| error.to_string())?;
        let states = Vec::from_iter(nodes.into_iter().map(|node| node["progress"]["network"].clone()));
        if states == ["reverted", "stopped", "stopped"] { Ok(()) } else { Err(format!("{states:?}")) }
    });
    cluster.owned.told("the first node went back, and the others did not try");
    cluster.owned.wait_healthy(3);
    cluster.owned.with_wallet(&["config", "revert", "--yes"]).or_fail();

    let last = cluster.ids[2].clone();
    cluster.owned.orama::<Value>(&["node", "label", &last, "--add", "eu"]).or_fail();
    let text = format!(
        "network.mtu = 1400\nlabel.eu.network.dns = ['10.0.2.2']\nnode.'{last}'.network.mode.static.address = '{MOVED}'\n"
    );
    apply(&cluster, &text).or_fail();
    let moved = format!("{MOVED}, MTU 1400, DNS 10.0.2.2");
    let networks = Vec::from_iter(in_use(&cluster).or_fail().into_iter().map(|node| node["network"].clone()));
    assert_eq!(networks, ["dhcp, MTU 1400", "dhcp, MTU 1400", moved.as_str()]);
    cluster.owned.told("all have a new network");

    let machine = cluster.owned.fleet.machine(2);
    machine.power_cut().or_fail();
    machine.power_on().or_fail();
    machine.wait_for(&format!("orama: settings: keeping this node's network, {moved}"), BOOT_LIMIT).or_fail();
}

/// Reports how long the command takes until every node uses a new setting.
pub fn time_a_setting(cluster: &Six) {
    let start = Instant::now();
    apply(cluster, "update.window = 'sun 01:00-02:00'\n").or_fail();
    let (seconds, nodes) = (start.elapsed().as_secs_f64(), in_use(cluster).or_fail());
    assert!(nodes.iter().all(|node| node["update_window"] == "sun 01:00-02:00"), "{nodes:?}");
    // Not `eprintln!`, which the harness hides when the test passes.
    writeln!(std::io::stderr(), "a setting was live on {} nodes after {seconds:.1} s", nodes.len()).or_fail();
}

fn apply(cluster: &Six, text: &str) -> Result<Value, OperatorError> {
    let file = cluster.owned.fleet.folder().join("settings.toml");
    std::fs::write(&file, text).or_fail();
    cluster.owned.with_wallet(&["config", "apply", file.to_str().expect("text"), "--yes"])
}

/// What each node reports, by machine.
fn in_use(cluster: &Six) -> Result<Vec<Value>, OperatorError> {
    let status: Value = cluster.owned.orama(&["config", "status"])?;
    Ok(cluster.ids.iter().map(|id| status["nodes"][id]["in_use"].clone()).collect())
}

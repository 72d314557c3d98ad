//! A gateway on a host takes over the node that the owner's wallet enrolled. The second node has no guardians either: it does not join
//! without a recovery file, and that file opens it after a power cut.

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::node;
use qemu_tests::operator::Operator;
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::scenario::{BOOT_LIMIT, PROVISION_LIMIT};
use serde_json::Value;

#[test]
fn a_host_adopts_the_first_node_and_enrolls_the_second() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned =
        OwnedCluster::prepare_with_external_gateway(&artifacts, "led-by-host", Image::Keeper, 2).or_fail();
    owned.access = vec![
        ("ORAMA_GATEWAY", Operator::gateway_url()),
        ("ORAMA_CA", owned.fleet.cluster.pki().authority.display().to_string()),
        ("ORAMA_API_KEY_FILE", owned.fleet.cluster.api_key().display().to_string()),
    ];
    owned.fleet.start_enrolling(0..2).or_fail();
    let [first, second] = [0, 1].map(|machine| owned.fleet.public_address(machine).to_string());
    let order =
        ["node", "enroll", "--genesis", "--led-by-host", "--node-ip", &first, "--address", "10.0.0.2/24"];
    owned.with_wallet(&order).or_fail();
    let file = owned.file_of("node-10.0.0.2").expect("its file").display().to_string();
    println!("{}", owned.printed(&["node", "adopt", &file]));
    // The command can be repeated.
    owned.orama::<Value>(&["node", "adopt", &file]).or_fail();
    nobody_joins_without_a_recovery_file(&owned);

    let file = owned.file_of(&owned.joins(1).or_fail()).expect("its file").display().to_string();
    let machine = owned.fleet.machine(1);
    machine.wait_for("orama: key sealed to the owner's wallet", PROVISION_LIMIT).or_fail();
    machine.power_cut().or_fail();
    machine.power_on().or_fail();
    machine.wait_for("orama: phase waiting-for-owner", BOOT_LIMIT).or_fail();
    owned.with_wallet(&["node", "unlock", "--recovery", &file, "--node-ip", &second]).or_fail();
    owned.wait_healthy(2);
    the_node_is_diagnosed(&owned);
}

/// Through the real gateway. The test network has no time or name servers, so only the peer checks must pass.
fn the_node_is_diagnosed(owned: &OwnedCluster) {
    const NODE: &str = "node-10.0.0.2";
    let doctor: Value = owned.run(&["node", "doctor", NODE], &[0, 1]).or_fail();
    for name in ["handshake", "mtu"] {
        has(&doctor["checks"], &[("name", name), ("result", "ok")]);
    }
    for target in ["agent/api", "agent/seccomp-watcher", "vault-guardian/presence"] {
        has(&doctor["checks"], &[("target", target), ("result", "ok")]);
    }
    for target in ["agent started", "network up", "volume open", "vault-guardian ready"] {
        has(&doctor["checks"], &[("name", "boot"), ("target", target)]);
    }
    let inspect = |what| owned.orama::<Value>(&["node", "inspect", what, NODE]).or_fail()[what].clone();
    has(&inspect("processes"), &[("service", "agent")]);
    has(&inspect("processes"), &[("service", "vault-guardian")]);
    has(&inspect("sockets"), &[("state", "listen"), ("local", "10.0.0.2:9998"), ("service", "agent")]);
    has(&inspect("disks"), &[("name", "volume")]);
    let refused = owned.orama::<Value>(&["node", "inspect", "kernel", NODE]).expect_err("the host's log");
    assert!(refused.message().contains("would expose the host"), "{refused}");
    let search = ["node", "logs", NODE, "--service", "agent", "--lines", "1", "--grep", "agent API listens"];
    let found = owned.orama::<Value>(&search).or_fail();
    assert!(found["agent"].as_str().expect("text").contains("10.0.0.2:9998"), "{found}");
}

/// Asserts that an entry of the list has all these fields.
#[track_caller]
pub fn has(list: &Value, fields: &[(&str, &str)]) {
    let matches = |entry: &Value| fields.iter().all(|(key, value)| entry[key] == *value);
    assert!(list.as_array().expect("a list").iter().any(matches), "no {fields:?} in {list:#}");
}

fn nobody_joins_without_a_recovery_file(owned: &OwnedCluster) {
    let (operator, public) = (&owned.fleet.operator, owned.fleet.public_address(1));
    let shown =
        || node::registration_code_at(owned.fleet.network(), public).or_fail().expect("it waits").code;
    let (code, invite) = (shown(), operator.invite("1h").or_fail());
    let refused = operator.enroll_at(public, &invite).expect_err("without a file");
    for words in ["only the owner's wallet opens the new node", "with --recovery FILE and the wallet"] {
        assert!(refused.message().contains(words), "{refused}");
    }
    assert_eq!(shown(), code, "it has a new code");
    assert_eq!(operator.report().or_fail().nodes.len(), 1);
}

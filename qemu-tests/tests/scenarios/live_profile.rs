//! A profile goes from audit to enforce on running nodes. One that lacks a system call reverts on the first node and
//! reaches no other. No other service restarts.

use orama_protocol::agent::ServiceStatus;
use qemu_tests::operator::OperatorError;
use qemu_tests::outcome::OrFail;
use serde_json::{Value, json};

use crate::moves::form;
use crate::six_nodes::cluster::Six;

const SERVICE: &str = "coredns";
const NETWORK_SET: &str = include_str!("../../../policies/sets/network.toml");

#[test]
fn a_profile_goes_from_audit_to_enforce_and_a_bad_one_reverts() {
    let cluster = form("live-profile", 2);
    cluster.owned.wait_healthy(2);
    let others = other_processes(&cluster);
    let file = cluster.owned.fleet.folder().join("coredns.toml").display().to_string();
    let apply = |text: &str, flags: &[&str]| -> Result<Value, OperatorError> {
        std::fs::write(&file, text).or_fail();
        cluster.owned.with_wallet(&[&["service", "apply", &file, "--yes"], flags].concat())
    };

    let shipped: Value = cluster.owned.orama(&["service", "profile", SERVICE]).or_fail();
    let incomplete = without_listen(shipped["text"].as_str().expect("a profile"));
    let unsigned = apply(&incomplete, &["--mode", "audit"]).expect_err("audit is looser");
    assert!(unsigned.message().contains("0 of the 1 signatures"), "{unsigned}");
    apply(&incomplete, &["--mode", "audit", "--approve"]).or_fail();
    for node in cluster.owned.report().or_fail().nodes {
        assert_eq!(node.profiles[SERVICE].mode, "audit");
    }
    cluster.owned.told("both nodes audit");

    let merged: Value = cluster.owned.orama(&["service", "refusals", &file]).or_fail();
    assert_eq!(merged["nodes"], json!({ &cluster.ids[0]: 1, &cluster.ids[1]: 1 }), "{merged}");
    apply(&format!("{incomplete}\n{}", merged["patch"].as_str().expect("a patch")), &[]).or_fail();
    let enforced = [0, 1].map(|machine| service(&cluster, machine));
    assert!(enforced.iter().all(|it| it.seccomp == "enforce" && it.revision.is_some()), "{enforced:?}");
    cluster.owned.told("both enforce the patched profile");

    let reverted = apply(&incomplete, &[]).expect_err("it cannot listen");
    let last_line = reverted.message().lines().last().unwrap_or_default();
    assert!(last_line.contains("node-10.0.0.1 reverted") && last_line.contains("listen"), "{reverted}");
    cluster.owned.wait("the second node to stop", || {
        let status = cluster.owned.orama::<Value>(&["service", "status", SERVICE]).or_fail();
        if status["services"][SERVICE][&cluster.ids[1]]["change"] == "stopped" { Ok(()) } else { Err(status) }
    });
    assert_eq!(service(&cluster, 0).revision, enforced[0].revision);
    assert_eq!(service(&cluster, 1).pid, enforced[1].pid, "the second node never tried it");
    assert_eq!(other_processes(&cluster), others);
}

/// The profile, with the rules of the set `network` written out and one call missing.
fn without_listen(profile: &str) -> String {
    let rules = &NETWORK_SET[NETWORK_SET.find("[[allow]]").expect("a rule")..];
    let rules = rules.replace("[[allow]]", "[[seccomp.allow]]").replace("\"listen\", ", "");
    format!("{}\n{rules}", profile.replace("\"network\", ", ""))
}

fn service(cluster: &Six, machine: usize) -> ServiceStatus {
    cluster.status(machine).services.remove(SERVICE).expect("the service")
}

fn other_processes(cluster: &Six) -> Vec<(String, Option<u32>)> {
    let services = [0, 1].into_iter().flat_map(|machine| cluster.status(machine).services);
    services.filter(|(name, _)| name != SERVICE).map(|(name, service)| (name, service.pid)).collect()
}

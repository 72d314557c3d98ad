//! The CLI is killed at several points of genesis and enrollment. The same command finishes the job, and the recovery
//! files unlock their nodes.

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::scenario::PROVISION_LIMIT;
use serde_json::Value;

#[test]
fn a_second_run_finishes_the_job() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "enroll-interrupted", Image::Small, 3).or_fail();
    owned.fleet.start_enrolling(0..3).or_fail();
    let results = [genesis(&owned), with_a_new_invite(&owned), with_the_same_invite(&owned)];
    for (index, result) in results.iter().enumerate() {
        let machine = owned.fleet.machine(index);
        machine.power_cut().or_fail();
        machine.power_on().or_fail();
        machine.wait_for("orama: phase waiting-for-owner", PROVISION_LIMIT).or_fail();
        let (file, ip) =
            (result["recovery"].as_str().expect("a file"), owned.fleet.public_address(index).to_string());
        let unlock =
            ["node", "unlock", "--recovery", file, "--node-ip", &ip, "--tunnel", "always", "--no-wait"];
        owned.with_wallet(&unlock).or_fail();
        owned.fleet.machine(index).wait_for("orama: volume open", PROVISION_LIMIT).or_fail();
    }
    owned.told("each recovery file unlocked its node");
}

/// Later commands have only the environment that this leaves.
fn genesis(owned: &OwnedCluster) -> Value {
    let ip = owned.fleet.public_address(0).to_string();
    let command = ["node", "enroll", "--genesis", "--node-ip", &ip, "--tunnel", "always"];
    owned.interrupt_with_wallet(&command, |_| {
        owned.fleet.folder().join("orama/nodes/node-10.0.0.1.toml").exists()
    });
    for point in ["bringing up wireguard", "the recovery key is in", "registering the node"] {
        owned.interrupt_with_wallet(&command, |output| output.contains(point));
    }
    let result = twice(owned, &command);
    assert_eq!(result["environment"], "default");
    owned.told("genesis was killed four times");
    result
}

/// The first invite is signed, and the second run exports what it left for the owner.
fn with_a_new_invite(owned: &OwnedCluster) -> Value {
    let ip = owned.fleet.public_address(1).to_string();
    let [first, second] = [(); 2].map(|()| invite(owned, "--signed"));
    let command = |token| ["node", "enroll", "--worker", "--node-ip", &ip, "--token", token];
    owned.interrupt_with_wallet(&command(&first), |output| output.contains("the gateway accepted it"));
    let result = twice(owned, &command(&second));
    assert_eq!(owned.with_wallet(&command(&first)).or_fail(), result);
    assert!(!warns(owned));
    owned.told("another invite finished an enrollment");
    result
}

fn with_the_same_invite(owned: &OwnedCluster) -> Value {
    let (ip, token) = (owned.fleet.public_address(2).to_string(), invite(owned, "--plain"));
    let file = owned.fleet.folder().join("third.recovery").display().to_string();
    let command = ["node", "enroll", "--node-ip", &ip, "--token", &token, "--recovery", &file];
    for point in ["signing: the node", "the gateway accepted it"] {
        owned.interrupt_with_wallet(&command, |output| output.contains(point));
    }
    owned.wait_healthy(3);
    assert!(warns(owned) && !std::fs::exists(&file).or_fail());
    let result = twice(owned, &command);
    assert!(!warns(owned) && result["recovery"] == file, "{result}");
    owned.told("status warned until a second run wrote the recovery file");
    result
}

fn invite(owned: &OwnedCluster, kind: &str) -> String {
    owned.with_wallet(&["node", "invite", kind]).or_fail()["token"].as_str().expect("a token").to_owned()
}

fn twice(owned: &OwnedCluster, command: &[&str]) -> Value {
    let result = owned.with_wallet(command).or_fail();
    assert_eq!(owned.with_wallet(command).or_fail(), result);
    result
}

fn warns(owned: &OwnedCluster) -> bool {
    owned.orama::<Value>(&["status"]).or_fail().to_string().contains("orama node export-recovery")
}

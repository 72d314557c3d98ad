//! An operator with nothing but a signed invite adds a node to a self-hosted cluster. Its recovery file reaches only the
//! owner, even when that node is locked and the registry has no quorum without it.

use std::process::{Output, Stdio};

use orama_wallet::SecretKey;
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::{OWNER, OwnedCluster};
use qemu_tests::scenario::PROVISION_LIMIT;
use serde_json::Value;

#[test]
fn an_invite_is_enough() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "invite", Image::Small, 3).or_fail();
    owned.fleet.start_enrolling(0..3).or_fail();
    owned.begins().or_fail();
    let invite = |owned: &OwnedCluster, role: &[&str]| {
        let invite =
            owned.with_wallet(&[&["node", "invite", "--expiry", "24h", "--signed"], role].concat()).or_fail();
        invite["token"].as_str().expect("a token").to_owned()
    };
    let elsewhere = owned.fleet.folder().join("elsewhere");
    let enroll = |owned: &OwnedCluster, machine: usize, token: &str| -> Output {
        let [node, gateway] = [machine, 0].map(|machine| owned.fleet.public_address(machine).to_string());
        let mut orama = owned.fleet.network().command(artifacts.program("orama").or_fail());
        orama.args(["node", "enroll", "--node-ip", &node, "--token", token, "--gateway", &gateway]);
        orama.env_clear().env("HOME", &elsewhere).stdin(Stdio::null()).output().or_fail()
    };
    let is_used_up = |ran: &Output| {
        ran.status.code() == Some(4) && String::from_utf8_lossy(&ran.stderr).contains("already used")
    };

    let token = invite(&owned, &["--control-plane"]);
    let ran = enroll(&owned, 1, &token);
    assert!(ran.status.success() && !elsewhere.exists(), "{ran:?}");
    let report = owned.wait_healthy(2);
    assert!(format!("{report:?}").contains("export-recovery"), "{report:?}");
    let ran = enroll(&owned, 2, &token);
    assert!(is_used_up(&ran), "{ran:?}");
    owned.told("an invite alone enrolled one node, once");

    the_owner_unlocks_it_without_quorum(&mut owned);

    // Now each of two nodes has to verify the other's invite. The second is a worker.
    let (token, public) = (invite(&owned, &[]), owned.fleet.public_address(2).to_string());
    let enrolled =
        owned.with_wallet(&["node", "enroll", "--worker", "--node-ip", &public, "--token", &token]).or_fail();
    let node_id = enrolled["node_id"].as_str().expect("an id");
    assert_eq!(owned.file_of(node_id).expect("a file").to_str(), enrolled["recovery"].as_str());
    for machine in [1, 2] {
        owned.lead_through([machine]);
        owned.wait_healthy(3);
    }
    for node in ["node-10.0.0.2", node_id] {
        owned.wait("a handshake between the invited nodes", || {
            let peers = owned.status(node).ok().and_then(|status| status.wireguard).map(|mesh| mesh.peers);
            let heard = peers.iter().flatten().filter(|peer| orama_protocol::peers::is_heard(peer)).count();
            if heard == 2 { Ok(()) } else { Err(peers) }
        });
    }
    let owner = SecretKey::from_bytes(&OWNER).or_fail().public_key().address().to_string();
    let verified: Value = owned.orama(&["audit", "verify", "--owner", &owner]).or_fail();
    assert_eq!(verified["witnesses"], 3);
    owned.told("the owner's own enrollment wrote the recovery file at once");

    owned.lead_through([0]);
    crate::worker::commands_no_other_node(&mut owned, 2, 0);
    owned.with_wallet(&["node", "leave", node_id, "--force", "--yes"]).or_fail();
    owned.wait_healthy(2);
    let ran = enroll(&owned, 2, &token);
    assert!(is_used_up(&ran), "{ran:?}");
    for added in [1, 0] {
        let checkpoint = owned.with_wallet(&["cluster", "checkpoint", "--yes"]).or_fail();
        assert_eq!(checkpoint["added"], added, "{checkpoint}");
    }
    owned.wait_healthy(2);
}

fn the_owner_unlocks_it_without_quorum(owned: &mut OwnedCluster) {
    let machine = owned.fleet.machine(1);
    machine.power_cut().or_fail();
    machine.power_on().or_fail();
    machine.wait_for("orama: phase waiting-for-owner", PROVISION_LIMIT).or_fail();
    owned.wait_report("a degraded report", |report| report.degraded.is_some());
    assert!(owned.with_wallet_of("other", &["node", "export-recovery"]).is_err());
    let exported = owned.with_wallet(&["node", "export-recovery"]).or_fail();
    let (file, public) =
        (exported["files"][0]["file"].as_str().expect("a file"), owned.fleet.public_address(1));
    let unlock =
        ["node", "unlock", "--recovery", file, "--node-ip", &public.to_string(), "--tunnel", "always"];
    owned.with_wallet(&unlock).or_fail();
    owned.wait_healthy(2);
    // The gateway could not delete its copy then.
    assert_eq!(owned.with_wallet(&["node", "export-recovery"]).or_fail(), exported);
    assert!(!format!("{:?}", owned.wait_healthy(2)).contains("export-recovery"));
    owned.told("the owner exported its recovery file without quorum, and unlocked it");
}

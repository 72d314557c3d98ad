//! Follows docs/operate/shrink.md: eight nodes become one and then eight again, with a reboot at every size.
//! Finally a dead node is forced out of five, and the others' keys return to the wallet without it.

use orama_protocol::gateway::{CustodyReport, FleetReport, KeyList};
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::scenario::PROVISION_LIMIT;
use serde_json::Value;

use crate::connect::rows;

const PAGE: &str = include_str!("../../../docs/operate/shrink.md");
const ROTATION_PAGE: &str = include_str!("../../../docs/runbooks/rotate-secret.md");
const FIRST: &str = "node-10.0.0.1";

/// Waits for `size` healthy nodes, and returns their ids. Each key must be split over all other nodes if
/// `is_split`, and otherwise be with the wallet.
fn settle(owned: &OwnedCluster, size: usize, is_split: bool) -> Vec<String> {
    let guardians = if is_split { size - 1 } else { 0 };
    let is_settled = |key: &CustodyReport| {
        [key.n, key.reachable].map(usize::from) == [guardians; 2]
            && matches!(key.state.as_str(), "settled" | "sweeping")
    };
    let report = owned.wait_report(&format!("{size} nodes with {guardians} guardians each"), |report| {
        report.degraded.is_none()
            && report.nodes.len() == size
            && report.nodes.iter().all(|node| node.healthy && node.custody.as_ref().is_some_and(is_settled))
    });
    report.nodes.into_iter().map(|node| node.node_id).collect()
}

/// Reboots the first node without `--force`, so the disruption budget must allow it.
fn reboot(owned: &mut OwnedCluster, size: usize, is_split: bool) {
    let members = settle(owned, size, is_split);
    // The budget counts a former voter as down until an agent has seen it go.
    owned.wait("no former voter", || {
        let services = owned.status(FIRST).map_err(|error| vec![error.to_string()])?.services;
        let voters = Vec::from_iter(services.into_values().flat_map(|service| service.voters));
        if voters.iter().all(|voter| members.contains(voter)) { Ok(()) } else { Err(voters) }
    });
    owned.orama::<Value>(&["node", "command", "reboot", FIRST]).or_fail();
    let machine = owned.fleet.machine(0);
    machine.wait_for("orama: phase rebooting", PROVISION_LIMIT).or_fail();
    if is_split {
        machine.wait_for("orama: volume open", PROVISION_LIMIT).or_fail();
    } else {
        machine.wait_for("orama: phase waiting-for-owner", PROVISION_LIMIT).or_fail();
        owned.follow_page(PAGE, "orama node unlock --all", &["--yes"]);
    }
    settle(owned, size, is_split);
    owned.told(&format!("rebooted one of {size}"));
}

fn leave(owned: &OwnedCluster, node_id: &str) {
    owned.with_wallet(&["node", "leave", node_id, "--yes"]).or_fail();
}

/// The first departure makes a rotation due, until the owner trusts that disk.
fn trust_disk(owned: &OwnedCluster) {
    let is_due = |report: &FleetReport| report.cluster_alarms.iter().any(|alarm| alarm.name == "rotation");
    owned.wait_report("the alarm `rotation`", is_due);
    let forged = owned.with_wallet_of("other", &["node", "trust-disk", "node-10.0.0.8", "--yes"]);
    assert!(forged.expect_err("a stranger's wallet").message().contains("owner"));
    owned.follow_page(ROTATION_PAGE, "orama node trust-disk node-10.0.0.8", &["--yes"]);
    owned.wait_report("the end of the alarm", |report| report.degraded.is_none() && !is_due(report));
}

#[test]
fn eight_nodes_shrink_to_one_and_grow_back() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "shrink", Image::Whole, 8).or_fail();
    owned.fleet.start_enrolling(0..8).or_fail();
    owned.begins().or_fail();
    let mut ids = vec![FIRST.to_owned()];
    ids.extend((1..8).map(|machine| owned.joins(machine).or_fail()));
    owned.orama::<Value>(&["operator", "key", "create", "kept", "--role", "read"]).or_fail();
    settle(&owned, 8, true);
    let writer = rows::writer(&owned);

    for size in (1..8).rev() {
        match size {
            4 => owned.follow_page(PAGE, "orama node leave node-10.0.0.5", &["--yes"]),
            _ => leave(&owned, &ids[size]),
        }
        if size == 7 {
            trust_disk(&owned);
        }
        reboot(&mut owned, size, size >= 5);
    }
    ids.truncate(1);
    for machine in 1..8 {
        owned.fleet.machine(machine).wait_for("orama: registration code", PROVISION_LIMIT).or_fail();
        ids.push(owned.joins(machine).or_fail());
        reboot(&mut owned, ids.len(), ids.len() >= 6);
    }

    for size in (5..8).rev() {
        leave(&owned, &ids[size]);
        settle(&owned, size, true);
    }
    owned.fleet.machine(4).power_cut().or_fail();
    owned.wait_report("a leader that misses one node", |report| {
        report.degraded.is_none() && report.nodes.iter().filter(|node| node.healthy).count() == 4
    });
    let refused = owned.with_wallet(&["node", "leave", &ids[3], "--yes"]).expect_err("one is down");
    assert!(refused.message().contains(&format!("leave {} --force", ids[4])), "{refused}");
    // The removal must fetch the files, which the next unlock needs.
    std::fs::remove_dir_all(owned.fleet.folder().join("orama/recovery")).or_fail();
    owned.with_wallet(&["node", "leave", &ids[4], "--force", "--yes"]).or_fail();
    reboot(&mut owned, 4, false);
    owned.wait("three peers and the owner's", || {
        let peers = owned.status(FIRST).ok().and_then(|status| status.wireguard).map(|mesh| mesh.peers);
        if peers.as_ref().is_some_and(|peers| peers.len() == 4) { Ok(()) } else { Err(peers) }
    });
    let list: KeyList = owned.orama(&["operator", "key", "list"]).or_fail();
    assert!(list.keys.iter().any(|key| key.name == "kept"), "the registry has lost a row");
    writer.finish(&owned);
}

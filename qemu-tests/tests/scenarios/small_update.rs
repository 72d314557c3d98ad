//! docs/operate/small-update.md: one command updates and unlocks three nodes. Before that they hold back a
//! first release that lacks some of their services, and repair the key slots that their reboots will need.

use std::os::unix::fs::FileExt;

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::disk;
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::publisher::Publisher;

use crate::connect::rows;

const PAGE: &str = include_str!("../../../docs/operate/small-update.md");
const NODES: usize = 3;
/// The timeout covers three downloads, reboots and trials.
const UPDATE_LIMIT: &str = "15m";
const UPDATE: [&str; 7] = ["node", "update", "--all", "--now", "--unlock", "--wait", UPDATE_LIMIT];
const FIRST_KEY_SLOT: u64 = 2 << 20;

#[test]
fn one_command_updates_and_unlocks_a_small_cluster() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "small-update", Image::Whole, NODES as u8).or_fail();
    let publisher = Publisher::start(owned.fleet.network(), &artifacts, owned.fleet.folder()).or_fail();
    publisher.publish(Image::DatabaseNext).or_fail();
    owned.fleet.start_enrolling(0..NODES).or_fail();
    owned.begins().or_fail();
    for machine in 1..NODES {
        owned.joins(machine).or_fail();
    }
    owned.lead_through(0..NODES);
    owned.wait_healthy(NODES).nodes.iter().for_each(|node| owned.wait_past_trial(&node.node_id));
    let writer = rows::writer(&owned);
    damage_key_slot(&mut owned, 1);

    let stranger = owned.with_wallet_of("other", &UPDATE).unwrap_err();
    assert!(stranger.message().contains("seal"), "the wallet is checked first: {stranger}");
    let held = owned.with_wallet(&UPDATE).unwrap_err();
    assert!(held.message().contains("0.2.0 lacks coredns"), "{held}");
    owned.told("a release without coredns is held back");

    let from = artifacts.release_source(Image::WholeFixed).or_fail().display().to_string();
    let to = owned.fleet.folder().join("releases").display().to_string();
    let build =
        ["release", "build", "--level", "1", "--allow-changes", "--sign", "--from", &from, "--to", &to];
    owned.with_wallet(&build).or_fail();
    owned.wait_report("a repaired key slot", |report| {
        report.nodes[1].alarms.iter().any(|alarm| alarm.name == "disk-repaired")
    });
    damage_key_slot(&mut owned, 0);
    owned.follow_page(PAGE, "orama node update --all --now --unlock", &["--wait", UPDATE_LIMIT]);
    owned.follow_page(PAGE, "orama node update", &[]);
    assert!(owned.wait_healthy(NODES).nodes.iter().all(|node| node.version == "0.3.0"));
    writer.finish(&owned);
}

fn damage_key_slot(owned: &mut OwnedCluster, machine: usize) {
    let path = owned.fleet.machine(machine).disk();
    let slot = disk::partition(&path, "orama-data").or_fail().offset + FIRST_KEY_SLOT;
    std::fs::File::options().write(true).open(path).or_fail().write_all_at(&[0; 4096], slot).or_fail();
}

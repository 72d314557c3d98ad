//! docs/operate/small-update.md: one command updates and unlocks three nodes. Before that they hold back a
//! first release that lacks one of their services, and repair the key slots that their reboots will need.

use std::os::unix::fs::FileExt;
use std::time::Duration;

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::disk;
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::publisher::Publisher;

const PAGE: &str = include_str!("../../../docs/operate/small-update.md");
const NODES: usize = 3;
const UPDATE: [&str; 5] = ["node", "update", "--all", "--now", "--unlock"];
/// Three downloads, reboots and trials.
const UPDATE_LIMIT: Duration = Duration::from_secs(900);
const FIRST_KEY_SLOT: u64 = 2 << 20;

#[test]
fn one_command_updates_and_unlocks_a_small_cluster() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "small-update", Image::Cluster, NODES as u8).or_fail();
    let publisher = Publisher::start(owned.fleet.network(), &artifacts, owned.fleet.folder()).or_fail();
    publisher.publish(Image::DatabaseNext).or_fail();
    owned.fleet.start_enrolling(0..NODES).or_fail();
    owned.begins().or_fail();
    for machine in 1..NODES {
        owned.joins(machine).or_fail();
    }
    owned.lead_through(0..NODES);
    owned.wait_healthy(NODES).nodes.iter().for_each(|node| owned.wait_past_trial(&node.node_id));
    damage_key_slot(&mut owned, 1);

    let stranger = owned.with_wallet_of("other", &UPDATE).unwrap_err();
    assert!(!stranger.message().contains("0.2.0"), "the wallet is checked first: {stranger}");
    let held = owned.with_wallet(&UPDATE).unwrap_err();
    assert!(held.message().contains("0.2.0 lacks coredns"), "{held}");
    owned.told("a release without coredns is held back");

    let from = artifacts.release_source(Image::ClusterFixed).or_fail().display().to_string();
    let to = owned.fleet.folder().join("releases").display().to_string();
    let build =
        ["release", "build", "--level", "1", "--allow-changes", "--sign", "--from", &from, "--to", &to];
    owned.with_wallet(&build).or_fail();
    owned.wait_report("a repaired key slot", |report| {
        report.nodes[1].alarms.iter().any(|alarm| alarm.name == "disk-repaired")
    });
    damage_key_slot(&mut owned, 0);
    follow_page(&owned);
    assert!(owned.wait_healthy(NODES).nodes.iter().all(|node| node.version == "0.3.0"));
}

fn damage_key_slot(owned: &mut OwnedCluster, machine: usize) {
    let path = owned.fleet.machine(machine).disk();
    let slot = disk::partition(&path, "orama-data").or_fail().offset + FIRST_KEY_SLOT;
    std::fs::File::options().write(true).open(path).or_fail().write_all_at(&[0; 4096], slot).or_fail();
}

/// Runs the page's commands, and expects each line that the page shows of their output.
fn follow_page(owned: &OwnedCluster) {
    let steps = Vec::from_iter(PAGE.split("$ orama ").skip(1));
    assert_eq!(steps.len(), 2);
    for (number, step) in steps.into_iter().enumerate() {
        let mut lines = step.lines().map(str::trim).take_while(|line| *line != "```");
        let command = Vec::from_iter(lines.next().expect("a command").split(' '));
        let log = owned.fleet.folder().join(format!("step-{number}.log"));
        let status = owned.start_with_wallet(&command, &log).wait(UPDATE_LIMIT).or_fail();
        let output = std::fs::read_to_string(log).or_fail();
        owned.told(&format!("orama {}\n{output}", command.join(" ")));
        assert!(status.success());
        for line in lines {
            assert!(output.contains(line.trim_end_matches('…')), "the output lacks {line:?}");
        }
    }
}

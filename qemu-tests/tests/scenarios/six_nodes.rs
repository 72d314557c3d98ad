//! Six blank machines and their owner's wallet, and no other host. Each joins through the one before it; from then on they keep each
//! other's keys and have one database, one gateway and each other's names. The first and another die, the first is replaced, one
//! leaves, and all lose power at once. Everything is real, and nobody opens a node after the first minutes.

pub mod cluster;
pub mod header;

use std::collections::BTreeSet;

use qemu_tests::node;
use qemu_tests::outcome::OrFail;
use qemu_tests::scenario::PROVISION_LIMIT;
use serde_json::Value;

use cluster::Six;
use header::SealedKey;

/// The first six machines; the seventh is the replacement.
const SIX: [usize; 6] = [0, 1, 2, 3, 4, 5];
const REPLACEMENT: usize = 6;
/// Those that die, both with a vote in the database: the one that began and leads everything for good, the other for a while.
const FIRST: usize = 0;
const SLEEPER: usize = 4;
/// Those that stay up meanwhile, and the one of them that leaves at the end.
const ALIVE: [usize; 4] = [1, 2, 3, 5];
const LEAVER: usize = 3;
/// Those that are the cluster at the end.
const AT_LAST: [usize; 5] = [1, 2, SLEEPER, 5, REPLACEMENT];

#[test]
fn six_machines_and_a_wallet_are_a_cluster_in_which_none_matters() {
    let mut six = Six::prepare("six-nodes", 7);
    six.owned.fleet.start_enrolling(0..6).or_fail();
    six.owned.told("six machines wait to be enrolled");
    six.owned.begins().or_fail();
    six.ids.push("node-10.0.0.1".into());
    six.owned.told("the first is a cluster of one");
    let sealed = SealedKey::in_header_of(&mut six.owned.fleet, FIRST);
    five_join(&mut six);
    everybody_keeps_everybody_elses_key(&six);
    the_owner_is_needed_no_longer(&mut six, &sealed);
    crate::network_change::time_a_setting(&six);
    two_die(&mut six);
    the_first_is_replaced(&mut six);
    one_leaves(&mut six);
    all_lose_power(&mut six);
}

fn five_join(six: &mut Six) {
    for machine in &SIX[1..] {
        six.join(*machine);
    }
    six.owned.lead_through(SIX);
    six.share_a_database(&SIX);
    six.know_each_others_names(&SIX);
    six.owned.told("they have one database, and every node names all others");
}

fn everybody_keeps_everybody_elses_key(six: &Six) {
    six.wait_split(&SIX, 3, 5);
    for machine in SIX {
        let status = six.status(machine);
        let custody = status.custody.expect("who keeps its key");
        let guardians: BTreeSet<_> = custody.holders.iter().map(|holder| &holder.node_id).collect();
        assert_eq!(guardians, six.ids.iter().filter(|id| **id != six.ids[machine]).collect());
        assert_eq!(status.alarms, [""; 0]);
        let public = six.owned.fleet.public_address(machine);
        assert!(
            node::is_closed(six.owned.fleet.network(), node::enrollment_at(public)),
            "9999 answers at {public}"
        );
    }
    six.owned.told("every node's key is with the five others");
}

fn the_owner_is_needed_no_longer(six: &mut Six, sealed: &SealedKey) {
    sealed.is_gone(&mut six.owned.fleet, FIRST);
    let public = six.owned.fleet.public_address(FIRST).to_string();
    let refused = six
        .owned
        .with_wallet(&["node", "unlock", "--genesis", "--node-ip", &public])
        .expect_err("it is open");
    assert!(refused.message().contains("no longer needed: the key is with 5 guardians"), "{refused}");
}

/// The command names the dead one first, and goes on to the next by itself.
fn two_die(six: &mut Six) {
    for machine in [FIRST, SLEEPER] {
        six.owned.fleet.machine(machine).power_cut().or_fail();
    }
    six.status(ALIVE[0]);
    six.share_a_database(&ALIVE);
    six.owned.lead_through(ALIVE);
    six.owned.wait_report("three guardians for each survivor's key", |report| {
        let keys = report.nodes.iter().filter(|node| node.reachable).filter_map(|node| node.custody.as_ref());
        report.degraded.is_none() && keys.filter(|key| key.reachable == 3).count() == ALIVE.len()
    });
    let refused =
        six.owned.orama::<Value>(&["node", "command", "reboot", &six.ids[1]]).expect_err("two are down");
    assert!(refused.message().contains("would be left with 2 of the 3 guardians it needs"), "{refused}");
    six.owned.told("two died, and the four others go on");
}

fn the_first_is_replaced(six: &mut Six) {
    six.leave(FIRST, &["--force"]);
    six.owned.fleet.start_enrolling(REPLACEMENT..REPLACEMENT + 1).or_fail();
    six.join(REPLACEMENT);
    assert_ne!(six.ids[REPLACEMENT], six.ids[FIRST], "somebody's share is still said to be at that address");
    // Of four each: the other sleeps still, and is no loss to those who have enough without it.
    six.wait_split(&ALIVE, 3, 4);
    six.owned.told("the first was replaced, and the keys of those who are awake have followed");
    six.come_back(&[SLEEPER]);
    six.wait_split(&[1, 2, 3, SLEEPER, 5, REPLACEMENT], 3, 5);
    six.share_a_database(&[SLEEPER, REPLACEMENT]);
    six.owned.told("the other is back: every key is with five again");
}

fn one_leaves(six: &mut Six) {
    six.owned.lead_through(AT_LAST);
    six.leave(LEAVER, &[]);
    let machine = six.owned.fleet.machine(LEAVER);
    let told = machine.wait_for("orama: this node's shares are deleted at", PROVISION_LIMIT).or_fail();
    // The dead one may be named beside them: it has a share of a former split.
    assert!(told.contains("deleted at 5 of "), "{told}");
    machine.power_cut().or_fail();
    six.wait_split(&AT_LAST, 3, 4);
    six.owned.wait_healthy(AT_LAST.len());
    six.know_each_others_names(&AT_LAST);
    six.owned.told("one has left in order");
}

/// Four are just enough: each has three guardians then, which serve before their own volume is open.
fn all_lose_power(six: &mut Six) {
    six.owned.fleet.power_cut().or_fail();
    let (early, late) = AT_LAST.split_at(4);
    six.come_back(early);
    six.come_back(late);
    six.wait_split(&AT_LAST, 3, 4);
    six.share_a_database(&AT_LAST);
    six.owned.told("all lost power, and all are back by themselves");
}

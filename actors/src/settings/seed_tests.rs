//! Tests the boots of a node whose seed changes, is removed or cannot be read.

use super::*;
use crate::settings::kept::Kept;

const PRIVATE: &str = "192.168.5.2/24";

fn incomplete(address: Option<&str>) -> Seeded {
    Seeded { network: address.map(fixed), is_incomplete: true, ..Seeded::default() }
}

fn other(boot: &Boot) -> Option<String> {
    boot.keeper(|it| it.other.as_ref().map(describe_network))
}

fn beside(boot: &Boot) -> Option<UplinkConfig> {
    boot.keeper(|it| it.beside_dhcp())
}

fn on_partition(machine: &Machine) -> Kept {
    serde_json::from_slice(&machine.partition.read().unwrap().unwrap()).unwrap()
}

#[actix::test]
async fn a_changed_seed_is_the_way_back_in() {
    let (first, second) = ("192.0.2.1/24", "192.0.2.2/24");
    let machine = Machine::new();
    assert_eq!(machine.boot_seeded("", Some(first)).unlock().await.network, first);
    assert_eq!(machine.boot("").unlock().await.network, first, "the drive is gone");
    let wrong = machine.boot_seeded("", Some("192.0.2.99/24"));
    assert_eq!(describe_network(&wrong.keeper(Keeper::alternate)), first);
    wrong.unlock().await;
    assert_eq!(machine.boot_seeded("", Some("192.0.2.99/24")).network, first);
    assert_eq!(machine.boot_seeded("", Some(second)).unlock().await.progress(), NetworkChange::Done);
    assert_eq!(machine.boot("").network, second);
}

#[actix::test]
async fn a_drive_that_only_the_new_release_understands_does_not_move_an_enrolled_node() {
    let updated = Machine::of_earlier_release();
    for _ in 0..2 {
        let boot = updated.boot_beside("192.168.5.2/24");
        let boot = boot.unlock().await;
        assert_eq!(beside(&boot), None);
        assert_eq!(boot.network, "dhcp");
        assert_eq!(boot.keeper(|it| it.kept.seed.clone()), None, "a rollback must see no change");
    }
    assert_eq!(updated.boot_seeded("", Some("192.0.2.2/24")).network, "192.0.2.2/24");
}

#[actix::test]
async fn a_seed_that_changes_before_the_first_unlock_of_an_update_is_the_way_back_in() {
    let updated = Machine::of_earlier_release();
    let failed = br#"{"network":{},"next":{"network":{"mtu":1400},"boots":0,"failed":true}}"#;
    updated.partition.write(failed).unwrap();
    let cut_off = updated.boot_beside("192.0.2.2/24");
    assert_eq!(describe_network(&cut_off.keeper(Keeper::alternate)), "192.0.2.2/24");
    assert_eq!(beside(&cut_off), Some(fixed("192.0.2.2/24")));
    cut_off.unlock().await;
    let later = updated.boot("");
    assert_eq!(later.network, "192.0.2.2/24");
    assert_eq!(beside(&later), Some(fixed("192.0.2.2/24")));
}

#[actix::test]
async fn dhcp_beside_a_private_address_follows_the_drive_and_survives_a_failed_change() {
    let (own, broken) = ("192.168.5.2/24", "192.168.6.2/24");
    let machine = Machine::new();
    machine.boot_beside(own).unlock().await;
    assert_eq!(beside(&machine.boot("")), Some(fixed(own)), "the drive is gone");

    let failed = machine.boot_beside(broken);
    assert_eq!(beside(&failed), Some(fixed(broken)));
    failed.keeper(Keeper::alternate);
    assert_eq!(beside(&failed), Some(fixed(own)));
    failed.unlock().await;
    assert_eq!(beside(&machine.boot_beside(broken)), Some(fixed(own)));

    let card_removed = machine.boot_seeded("", Some(own));
    assert_eq!(beside(&card_removed), None);
    card_removed.unlock().await;
    assert_eq!(beside(&machine.boot("")), None);
    machine.boot_beside(own).unlock().await;
    assert_eq!(beside(&machine.boot("")), Some(fixed(own)));
}

#[actix::test]
async fn a_drive_that_was_unreadable_at_the_first_unlock_does_not_count_as_changed() {
    for machine in [Machine::of_earlier_release(), Machine::new()] {
        machine.boot_with("", &incomplete(None)).unlock().await;
        let readable = machine.boot_seeded("", Some(PRIVATE));
        assert_eq!((readable.network.as_str(), other(&readable).as_deref()), ("dhcp", Some(PRIVATE)));
        readable.unlock().await;
        assert_eq!(machine.boot_seeded("", Some(PRIVATE)).network, "dhcp");
    }
}

#[actix::test]
async fn what_is_left_of_an_unreadable_seed_is_only_a_last_resort() {
    let (machine, flashed) = (Machine::new(), "192.0.2.1/24");
    machine.boot_beside(PRIVATE).unlock().await;
    for (left, expected) in [(flashed, Some(flashed)), (PRIVATE, None)] {
        let boot = machine.boot_with("", &incomplete(Some(left)));
        assert_eq!((boot.network.as_str(), other(&boot).as_deref()), (PRIVATE, expected));
        boot.unlock().await;
        assert_eq!(beside(&machine.boot("")), Some(fixed(PRIVATE)));
    }
    let cut_off = machine.boot_with("", &incomplete(Some(flashed)));
    cut_off.keeper(Keeper::alternate);
    assert_eq!(cut_off.unlock().await.progress(), NetworkChange::Done);
    assert_eq!(machine.boot_beside(PRIVATE).network, flashed, "the drive has not changed");
}

#[actix::test]
async fn with_a_damaged_boot_partition_a_node_uses_its_seed() {
    let machine = Machine::new();
    machine.boot_beside(PRIVATE).unlock().await;
    machine.partition.write(b"{").unwrap();
    let boot = machine.boot_beside(PRIVATE);
    assert_eq!((boot.network.as_str(), beside(&boot)), (PRIVATE, Some(fixed(PRIVATE))));
    assert_eq!(boot.unlock().await.progress(), NetworkChange::Done);
}

#[actix::test]
async fn a_doubtful_seed_that_is_in_use_does_not_hide_a_failed_network() {
    let updated = Machine::of_earlier_release();
    let failed = br#"{"network":{},"next":{"network":{"mtu":1400},"boots":0,"failed":true}}"#;
    updated.partition.write(failed).unwrap();
    let boot = updated.boot_with("", &Seeded { network: Some(UplinkConfig::default()), ..Seeded::default() });
    assert_eq!(other(&boot).as_deref(), Some("dhcp, MTU 1400"));
}

#[actix::test]
async fn the_real_values_are_read_from_a_file_with_stand_ins() {
    let machine = Machine::new();
    machine.boot_beside(PRIVATE).unlock().await;
    let next = serde_json::json!({ "network": fixed(PRIVATE), "boots": 0, "failed": true });
    let file = serde_json::json!({ "network": {}, "next": next, "actual": on_partition(&machine) });
    machine.partition.write(file.to_string().as_bytes()).unwrap();

    let boot = machine.boot_beside(PRIVATE);
    assert_eq!((boot.network.as_str(), other(&boot), beside(&boot)), (PRIVATE, None, Some(fixed(PRIVATE))));
    let boot = boot.unlock().await;
    assert!(boot.progress() == NetworkChange::Done && boot.facts.alarms.active().is_empty());
    assert_eq!(on_partition(&machine).network, fixed(PRIVATE));
}

#[actix::test]
async fn dhcp_beside_an_address_outlives_a_volume_that_only_the_previous_release_has_written() {
    let machine = Machine::new();
    let file = machine.boot_beside(PRIVATE).unlock().await.file.clone();
    let stored: Kept = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    fs::write(&file, serde_json::to_vec(&Kept { seen: None, beside_dhcp: None, ..stored }).unwrap()).unwrap();
    machine.boot_beside(PRIVATE).unlock().await;
    assert_eq!(beside(&machine.boot_beside(PRIVATE)), Some(fixed(PRIVATE)));
}

#[actix::test]
async fn a_drive_that_only_adds_or_removes_dhcp_is_undone_if_no_peer_answers() {
    for had_dhcp in [false, true] {
        let seed =
            |has_dhcp_beside| Seeded { network: Some(fixed(PRIVATE)), has_dhcp_beside, ..Seeded::default() };
        let machine = Machine::new();
        machine.boot_with("", &seed(had_dhcp)).unlock().await;
        let cut_off = machine.boot_with("", &seed(!had_dhcp));
        assert_eq!(beside(&cut_off).is_some(), !had_dhcp);
        assert_eq!(cut_off.keeper(Keeper::alternate), fixed(PRIVATE));
        assert_eq!(beside(&cut_off).is_some(), had_dhcp);
        assert_eq!(cut_off.unlock().await.progress(), NetworkChange::Done);
        let later = machine.boot_with("", &seed(!had_dhcp));
        assert_eq!((beside(&later).is_some(), other(&later)), (had_dhcp, None));
    }
}

#[actix::test]
async fn the_volume_restores_dhcp_beside_the_address_that_the_boot_partition_lacks() {
    let machine = Machine::new();
    machine.boot_beside(PRIVATE).unlock().await;
    let rewritten =
        Kept { network: UplinkConfig::default(), seen: None, beside_dhcp: None, ..on_partition(&machine) };
    machine.partition.write(&serde_json::to_vec(&rewritten).unwrap()).unwrap();
    let node = machine.boot_beside(PRIVATE).unlock().await.set(1, "guardian.committee = 6").await;
    assert_eq!((node.network.as_str(), node.progress()), ("dhcp", NetworkChange::Pending));
    assert_eq!(beside(&node), Some(fixed(PRIVATE)));
}

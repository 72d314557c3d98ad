//! A peer that knows a node's identity, as each of its guardians does, uses it from its own mesh address.
//! The node is 127.0.0.1.

use std::net::Ipv4Addr;

use orama_testing::releases::OLDEST;
use serde_json::json;

use crate::client::{Guardian, SECOND_NS, calling_from, folder, identity};
use crate::release::{decide_at, holds, presence, start_watched};

const PEER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 9);
const NAME: &str = "luks-00112233445566778899aabbccddeeff-g1";
const NEXT: &str = "luks-00112233445566778899aabbccddeeff-g2";

fn as_peer<T>(guardian: &Guardian, identity: &str, requests: impl FnOnce(&str) -> T) -> T {
    calling_from(PEER, || requests(&guardian.session(identity)))
}

#[test]
fn a_peer_neither_reads_nor_deletes_nor_replaces_a_nodes_shares() {
    let folder = folder();
    let mut guardian = start_watched(folder.path(), None);
    assert_eq!(guardian.put(&guardian.session(&identity('a')), NAME, b"share", 1).status, 200);
    for _ in ["before a restart", "after it"] {
        let own = guardian.session(&identity('a'));
        let attack = |token: &str| {
            assert_eq!(guardian.delete(token, NAME).status, 404);
            assert_eq!(guardian.get(token, NAME).status, 404);
            assert_eq!(guardian.list(token).body, json!({ "secrets": [] }));
        };
        as_peer(&guardian, &identity('a'), attack);
        calling_from(PEER, || attack(&own));
        as_peer(&guardian, &identity('a'), |token| {
            for name in [NAME, NEXT, "note"] {
                assert_eq!(guardian.put(token, name, b"forged", u64::MAX).status, 200);
            }
        });
        assert_eq!(guardian.share(&own, NAME), b"share");
        assert_eq!(guardian.list(&own).body["secrets"].as_array().unwrap().len(), 1);
        as_peer(&guardian, &identity('a'), |token| {
            [NAME, NEXT, "note"].iter().for_each(|name| assert_eq!(guardian.delete(token, name).status, 200));
        });
        drop(guardian);
        guardian = start_watched(folder.path(), None);
    }
}

#[test]
fn a_peer_neither_raises_holds_for_a_node_nor_hides_its_absence_nor_takes_its_place() {
    let folder = folder();
    let guardian = start_watched(folder.path(), None);
    assert_eq!(guardian.put(&guardian.session(&identity('a')), NAME, b"share", 1).status, 200);
    for _ in 0..12 {
        guardian.sleep(300 * SECOND_NS);
        as_peer(&guardian, &identity('a'), |token| {
            presence(&guardian, token, &json!({ "state": "alive" }));
            presence(&guardian, token, &json!({ "state": "rebooting", "for_seconds": 3600 }));
            assert_ne!(guardian.get(token, NAME).status, 200);
        });
    }
    let shown = holds(&guardian);
    assert_eq!((&shown["holds"], &shown["owners"][0]["wg_ip"]), (&json!([]), &json!("127.0.0.1")));
    let held = guardian.get(&guardian.session(&identity('a')), NAME);
    assert!(held.error().ends_with("absent without having announced a reboot"), "{}", held.error());
}

#[test]
fn shares_that_the_previous_release_stored_are_bound_too() {
    let folder = folder();
    OLDEST.copy("guardians/1", folder.path());
    let guardian = start_watched(folder.path(), None);
    let mut tried = 0;
    for identity in OLDEST.names_in("guardians/1").into_iter().filter(|name| name != "facts") {
        for file in std::fs::read_dir(folder.path().join(&identity)).unwrap() {
            let name = file.unwrap().file_name().into_string().unwrap();
            assert_eq!(as_peer(&guardian, &identity, |token| guardian.delete(token, &name)).status, 404);
            assert!(guardian.file(&identity, &name).exists());
            tried += 1;
        }
    }
    assert!(tried > 0);
}

#[test]
fn a_peer_that_stores_first_does_not_keep_the_node_out_nor_from_being_revoked() {
    let folder = folder();
    let guardian = start_watched(folder.path(), None);
    as_peer(&guardian, &identity('a'), |token| {
        assert_eq!(guardian.put(token, NAME, b"forged", 9).status, 200)
    });
    let digest = holds(&guardian)["owners"][0]["owner"].clone();
    assert_eq!(guardian.put(&guardian.session(&identity('a')), NAME, b"share", 1).status, 200);
    // Anyone can compute the node's scoped identity.
    for stored in std::fs::read_dir(folder.path()).unwrap() {
        let stored = stored.unwrap().file_name().into_string().unwrap();
        if stored.len() == 64 {
            let status = as_peer(&guardian, &stored, |token| guardian.delete(token, NAME)).status;
            assert_eq!(status, if stored == identity('a') { 200 } else { 404 });
        }
    }
    let own = guardian.session(&identity('a'));
    assert_eq!(guardian.share(&own, NAME), b"share");
    assert_eq!(decide_at(&guardian, &digest, "revoke", "127.0.0.1").status, 200);
    assert_eq!((guardian.get(&own, NAME).status, &holds(&guardian)["owners"]), (401, &json!([])));
}

#[test]
fn the_digest_that_a_node_has_where_a_peer_stored_first_revokes_it_elsewhere_too() {
    let folders = [folder(), folder()];
    let [raced, other] = folders.each_ref().map(|folder| start_watched(folder.path(), None));
    as_peer(&raced, &identity('a'), |token| assert_eq!(raced.put(token, NAME, b"first", 1).status, 200));
    for guardian in [&raced, &other] {
        assert_eq!(guardian.put(&guardian.session(&identity('a')), NAME, b"share", 1).status, 200);
    }
    let owners = holds(&raced)["owners"].as_array().unwrap().clone();
    let digest = &owners.iter().find(|owner| owner["wg_ip"] == "127.0.0.1").unwrap()["owner"];
    assert_eq!(decide_at(&other, digest, "revoke", "127.0.0.9").status, 200);
    assert!(other.file(&identity('a'), NAME).exists());
    assert_eq!(decide_at(&other, digest, "revoke", "127.0.0.1").status, 200);
    assert!(!other.file(&identity('a'), NAME).exists());
}

#[test]
fn a_decision_about_a_peer_does_not_reach_the_node_whose_digest_it_showed() {
    let folder = folder();
    let guardian = start_watched(folder.path(), None);
    let own = guardian.session(&identity('a'));
    assert_eq!(guardian.put(&own, NAME, b"share", 1).status, 200);
    let digest = holds(&guardian)["owners"][0]["owner"].clone();
    assert_ne!(decide_at(&guardian, &digest, "approve", "127.0.0.9").status, 200);
    assert_eq!(decide_at(&guardian, &digest, "revoke", "127.0.0.9").status, 200);
    assert_eq!(decide_at(&guardian, &digest, "revoke", "nowhere").status, 400);
    assert_eq!(guardian.share(&own, NAME), b"share");
    assert_eq!(decide_at(&guardian, &digest, "revoke", "127.0.0.1").status, 200);
    assert_eq!(guardian.get(&own, NAME).status, 401);
}

#[test]
fn one_address_has_a_quota_and_the_others_keep_their_room() {
    let folder = folder();
    let guardian = start_watched(folder.path(), None);
    let put = |number: usize, bytes: usize| {
        let (owner, name) = (format!("{:064x}", number % 3), format!("luks-00-g{number}"));
        as_peer(&guardian, &owner, |token| guardian.put(token, &name, &vec![1; bytes], 1)).status
    };
    assert_eq!(put(0, 100_000), 400);
    assert_eq!((0..20).filter(|number| put(*number, 1000) == 200).count(), 15);
    assert_eq!(put(0, 1000), 200, "a repeated store needs no room");
    // Nor do other secrets take the room, however many identities they are under.
    (0..1024)
        .for_each(|number| std::fs::create_dir_all(folder.path().join(format!("{number:064x}"))).unwrap());
    assert_eq!(guardian.put(&guardian.session(&identity('a')), NAME, b"share", 1).status, 200);
}

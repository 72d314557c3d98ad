//! What nodes of release 0.6 recorded about unshared data, after a move from the first to the second.

use std::collections::BTreeMap;

use orama_mesh::PrivateKey;
use orama_testing::releases::V0_6;
use serde_json::json;

use super::counter::notice;
use super::{FILE, PUBLISHER};
use crate::shared::facts::Facts;
use crate::shared::facts::copies::{Copies, Stamp};
use crate::shared::facts::publisher::Publisher;

fn stamps(machine: u8) -> BTreeMap<String, Stamp> {
    serde_json::from_value(V0_6.json(&format!("deployed/machine-{machine}/agent/stamps.json"))).unwrap()
}

#[test]
fn counters_generations_and_stamps_are_read() {
    for machine in ["deployed/machine-1", "deployed/machine-2"] {
        let stored = FILE.read(&V0_6.path(machine)).unwrap();
        V0_6.assert_nothing_lost(&format!("{machine}/agent/copies.json"), &json!(stored));
    }
    V0_6.assert_nothing_lost("deployed/machine-3/agent/stamps.json", &json!(stamps(3)));
}

#[test]
fn a_stamp_that_another_node_kept_reveals_a_restored_disk() {
    let key = PrivateKey::from_base64(V0_6.text("deployed/machine-2/wireguard.key").trim()).unwrap();
    let facts = Facts::default();
    facts.membership.publish_wireguard_key(Publisher::for_test(), &key);
    let kept = stamps(3);
    let stamp = &kept[&key.public().to_string()];

    let stored = FILE.read(&V0_6.path("deployed/machine-2")).unwrap().unwrap();
    let mut copies = Copies { stored, counter_at_boot: Some(stamp.counter - 1), ..Copies::default() };
    notice(&mut copies, &[stamp], "a later boot", &facts.membership.stamp_key(PUBLISHER));
    assert_eq!(copies.stored.services["shop"].rewound_from, Some(stamp.revision));
}

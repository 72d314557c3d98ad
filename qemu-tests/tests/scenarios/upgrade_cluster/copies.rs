//! The example `postgres` with the profile of release 0.5, which declares no state, in both releases' images.
//! Each node then has a database of its own, and must keep it.

use std::path::PathBuf;
use std::process::Command;

use orama_protocol::gateway::ServiceSecret;
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use serde_json::Value;

use crate::examples::kit::{self, Client};

pub const SERVICE: &str = "postgres";
const PROFILE: &str = "e0ec6ca5:dist/share/orama/examples/postgres/postgres.toml";

/// Writes the service's folder into that of the run.
pub fn unpack(owned: &OwnedCluster) {
    kit::unpack(owned.fleet.folder(), &[SERVICE]);
    let mut git = Command::new("git");
    git.current_dir(env!("CARGO_MANIFEST_DIR")).args(["-c", "safe.directory=*", "show", PROFILE]);
    std::fs::write(owned.fleet.folder().join("postgres/postgres.toml"), kit::output(&mut git).unwrap())
        .or_fail();
}

/// Adds the service to an image, into the folder `out`, and returns the disk. The version gains `.1`.
pub fn add_to(owned: &OwnedCluster, artifacts: &Artifacts, image: Image, out: &str) -> PathBuf {
    let [service, out] = [SERVICE, out].map(|name| kit::path(owned.fleet.folder(), name));
    let from = artifacts.image(image).or_fail().display().to_string();
    let built: Value =
        owned.orama(&["image", "build", "--from", &from, "--service", &service, "--out", &out]).or_fail();
    built["disk"].as_str().expect("a disk").into()
}

/// Stores the node's id and this word in each node's database.
pub fn write(owned: &OwnedCluster, nodes: &[String], word: &str) {
    for_each(owned, nodes, |client, node| drop(client.write(SERVICE, &format!("{node} {word}")).unwrap()));
}

pub fn assert_kept(owned: &OwnedCluster, nodes: &[String], word: &str) {
    for_each(owned, nodes, |client, node| {
        assert_eq!(owned.wait("a database", || client.read(SERVICE)), format!("{node} {word}"));
    });
}

/// Today's release names the copies in an alarm, and sends all connections to the first.
pub fn assert_named_and_first_is_reached(owned: &OwnedCluster, nodes: &[String]) {
    owned.wait_report("an alarm that names the copies", |report| {
        let mut alarms = report.nodes.iter().flat_map(|node| &node.alarms);
        alarms.any(|alarm| {
            alarm.name == "copies-postgres" && nodes.iter().all(|node| alarm.text.contains(node))
        })
    });
    let (_orama, printed) = kit::connect(owned, &[SERVICE, "--listen", "0"]);
    assert_eq!(printed["node_id"], nodes[0]);
}

fn for_each(owned: &OwnedCluster, nodes: &[String], act: impl Fn(&Client<'_>, &str)) {
    let ServiceSecret { secret } = owned.wait("the password", || owned.orama(&["secret", SERVICE]));
    for node in nodes {
        kit::healthy(owned, node, &[SERVICE]);
        let (_mesh, address) = (owned.overlay(node).or_fail(), node.trim_start_matches("node-"));
        act(&Client { address, password: secret.expose().into(), ..kit::client(owned) }, node);
    }
}

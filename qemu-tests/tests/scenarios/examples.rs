//! The shipped examples, from Debian's packages: each runs enforced on three nodes of the published image through a
//! day's events, and a profile that is learned from a start and one request survives the same work.

pub mod documents;
pub mod kit;
mod learning;

use orama_protocol::gateway::ServiceSecret;
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::writer::Writer;
use serde_json::Value;

use self::documents::Documents;
use self::kit::{Client, NODE};
use crate::providers::unlock;

/// In the order of their uids, in which each also follows the one that it needs.
const EXAMPLES: [&str; 5] = ["nginx", "postgres", "notes", "node", "tomcat"];
/// These have worker processes, and can be reloaded.
const WITH_WORKERS: [&str; 3] = ["nginx", "postgres", "notes"];
const NODES: usize = 3;

fn uid(name: &str) -> u32 {
    (3101..).zip(EXAMPLES).find_map(|(uid, example)| (example == name).then_some(uid)).expect("an example")
}

#[test]
fn nginx_postgresql_and_python_live_in_a_cluster() {
    live_in_a_cluster("examples", Image::Published, &EXAMPLES[..3]);
}

/// Beside debug programs, its root does not fit into one slot with the others.
#[test]
fn node_lives_in_a_cluster() {
    live_in_a_cluster("examples-node", Image::Published, &["nginx", "node"]);
}

/// Beside debug programs, its root does not even fit into one slot with the published services.
#[test]
fn java_lives_in_a_cluster() {
    live_in_a_cluster("examples-java", Image::Generic, &EXAMPLES[4..]);
}

fn live_in_a_cluster(run: &str, image: Image, names: &[&str]) {
    let artifacts = Artifacts::from_environment().or_fail();
    let owned = &mut OwnedCluster::prepare(&artifacts, run, image, NODES as u8).or_fail();
    kit::unpack(owned.fleet.folder(), names);
    kit::boot(owned, &artifacts.image(image).or_fail(), names, NODES);
    kit::grow(owned, NODES, names);
    let write = |owned: &OwnedCluster, value| {
        each(owned, names, |client, name| drop(client.write(name, value).unwrap()))
    };
    let has_data = |owned: &OwnedCluster, event: &str| {
        each(owned, names, |client, name| {
            assert_eq!(owned.wait(name, || client.read(name)), "kept", "{name}")
        });
        owned.told(&format!("all have their data after {event}"));
    };
    each(owned, names, |client, name| client.work(name));
    write(owned, "kept");
    if names.contains(&"postgres") {
        each(owned, &["postgres"], |client, _| client.administer_postgres());
    }
    // The writer uses a file server here, since the scenario `own_data` runs one against `notes`.
    let files = if names.contains(&"nginx") { "nginx" } else { "tomcat" };
    let (_orama, printed) = kit::connect(owned, &[files, "--listen", "0"]);
    let writer = Writer::start(owned, files, Documents::plain(owned, kit::listen(&printed)));

    let network = owned.fleet.machine(0).inside().network().or_fail();
    names.iter().for_each(|name| kit::kill_newest(&network, uid(name)));
    drop(network);
    has_data(owned, "a killed process");
    for name in names.iter().filter(|name| WITH_WORKERS.contains(name)) {
        owned.orama::<Value>(&["node", "command", "reload", NODE, "--service", name]).or_fail();
    }
    has_data(owned, "a reload");

    if names.contains(&"notes") {
        // The application could not start again if it ran code from its data.
        let data = owned.fleet.machine(0).inside().data("notes");
        for planted in ["gunicorn.conf.py", "flask.py"] {
            std::fs::write(data.join(planted), "raise SystemExit(1)").or_fail();
        }
    }
    kit::reboot(owned, 0);
    has_data(owned, "a reboot");
    if names.contains(&"postgres") {
        let log: Value = owned.orama(&["node", "logs", NODE, "--service", "postgres"]).or_fail();
        let log = log.to_string();
        assert!(log.contains("CREATE INDEX") && !log.contains("PASSWORD"), "{log}");
    }
    // Neither file server syncs what it acknowledges, so a power cut may lose the latest documents.
    writer.finish(owned);
    owned.fleet.machine(0).power_cut().or_fail();
    owned.fleet.machine(0).power_on().or_fail();
    unlock(owned, 0, NODE);
    has_data(owned, "a power cut");

    let file = kit::path(owned.fleet.folder(), "all.tar");
    owned.wait_healthy(NODES);
    owned.with_wallet(&["backup", "init"]).or_fail();
    owned.orama::<Value>(&["backup", "create", "--output", &file]).or_fail();
    write(owned, "later");
    // These two keep their data in PostgreSQL and nginx.
    for name in names.iter().filter(|name| !["notes", "node"].contains(name)) {
        owned.with_wallet(&["backup", "restore", "--yes", "--file", &file, "--only", name]).or_fail();
    }
    has_data(owned, "a restore");
}

/// Uses each service through the mesh, once all are healthy.
fn each(owned: &OwnedCluster, names: &[&str], act: impl Fn(&Client<'_>, &str)) {
    kit::healthy(owned, NODE, names);
    let mut client = kit::client(owned);
    if names.contains(&"postgres") {
        let ServiceSecret { secret } = owned.wait("the password", || owned.orama(&["secret", "postgres"]));
        (client.password, client.public) = (secret.expose().into(), "10.0.0.1:8443".into());
    }
    let mesh = owned.overlay(NODE).or_fail();
    names.iter().for_each(|name| act(&client, name));
    drop(mesh);
    kit::healthy(owned, NODE, names);
}

//! The example `nginx`, placed on one of three nodes. Its only copy of data outlasts a join, a leave, the
//! death of its node, a move and the loss of the cluster, and no client ever finds it empty.

use std::fs;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::process::Process;
use qemu_tests::writer::{Store as _, Writer};
use serde_json::Value;

use crate::examples::documents::Documents;
use crate::examples::kit;

const SERVICES: [&str; 1] = ["nginx"];
const FIRST: &str = "node-10.0.0.1";
const SECOND: &str = "node-10.0.0.2";
const REPLACEMENT: &str = "node-10.0.0.4";
/// A document that every backup has. The writer never gets so far.
const KEPT: u64 = 1_000_000;
/// The pause between two reads of it.
const PACE: Duration = Duration::from_millis(200);
const KEY_FILE: &str = "\n[[file]]\npath = '${data}/key'\ntext = '${stable_secret}'\n";

#[test]
fn no_command_loses_the_only_copy_or_serves_an_empty_one() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = two_nodes(&artifacts, "only-copy", 4);
    change(&owned, &["enable", "nginx", "--node", SECOND]);
    change(&owned, &["disable", "nginx"]);
    wait_alarm(&owned, FIRST, "left-nginx", true);
    joins_and_refusals_keep_every_write(&mut owned);

    let backups = ["second.tar", "replacement.tar"].map(|name| kit::path(owned.fleet.folder(), name));
    owned.with_wallet(&["backup", "init"]).or_fail();
    owned.orama::<Value>(&["backup", "create", "--output", &backups[0]]).or_fail();
    never_empty(&mut owned, |owned| replace(owned, &backups[0]));
    never_empty(&mut owned, |owned| move_and_leave(owned, &backups[1]));
    let key = stable_secret(&mut owned, 0);
    owned.fleet.power_cut().or_fail();
    drop(owned);

    // The new cluster has a node at the address of the first backup's part, and none at that of the second.
    let mut new = two_nodes(&artifacts, "only-copy-new", 3);
    assert_ne!(stable_secret(&mut new, 1), key);
    for backup in backups {
        let listed = new.with_wallet(&["backup", "list", "--file", &backup]).or_fail();
        let cluster = listed["backups"][0]["cluster_id"].as_str().expect("an id");
        new.with_wallet(&["backup", "restore", "--yes", "--file", &backup, "--from-cluster", cluster])
            .or_fail();
        kit::healthy(&new, SECOND, &SERVICES);
        let (_orama, documents) = connect(&new);
        assert!(new.wait("an answer", || documents.has(KEPT)), "{backup}");
    }
    assert!(!new.status(FIRST).or_fail().services.contains_key("nginx"));
    assert_eq!(stable_secret(&mut new, 1), key);

    // The runbook's last steps keep the placement and the secret, and a worker gets that secret too.
    let settings = kit::path(new.fleet.folder(), "settings.toml");
    fs::write(&settings, new.printed(&["config", "get"]) + "[update]\nchannel = 'beta'\n").or_fail();
    new.with_wallet(&["config", "apply", &settings, "--yes"]).or_fail();
    assert!(!new.status(FIRST).or_fail().services.contains_key("nginx"));
    let address = new.fleet.public_address(2).to_string();
    new.with_wallet(&["node", "enroll", "--worker", "--node-ip", &address]).or_fail();
    change(&new, &["enable", "nginx", "--node", "node-10.0.0.3"]);
    kit::healthy(&new, "node-10.0.0.3", &SERVICES);
    assert_eq!(stable_secret(&mut new, 2), key);
}

fn stable_secret(owned: &mut OwnedCluster, machine: usize) -> String {
    fs::read_to_string(owned.fleet.machine(machine).inside().data("nginx").join("key")).or_fail()
}

fn two_nodes(artifacts: &Artifacts, run: &str, machines: u8) -> OwnedCluster {
    let mut owned = OwnedCluster::prepare(artifacts, run, Image::Published, machines).or_fail();
    kit::unpack(owned.fleet.folder(), &SERVICES);
    let profile = owned.fleet.folder().join("nginx/nginx.toml");
    fs::write(&profile, fs::read_to_string(&profile).or_fail() + KEY_FILE).or_fail();
    kit::boot(&mut owned, &artifacts.image(Image::Published).or_fail(), &SERVICES, machines.into());
    kit::grow(&mut owned, 2, &SERVICES);
    owned
}

fn change(owned: &OwnedCluster, command: &[&str]) {
    owned.with_wallet(&[&["service"], command, &["--yes"]].concat()).or_fail();
}

fn wait_alarm(owned: &OwnedCluster, node: &str, name: &str, is_raised: bool) {
    owned.wait(name, || {
        let alarms = owned.status(node).map_err(|error| error.to_string())?.named_alarms;
        let is_there = alarms.iter().any(|alarm| alarm.name == name);
        if is_there == is_raised { Ok(()) } else { Err(format!("{alarms:?}")) }
    });
}

fn connect(owned: &OwnedCluster) -> (Process, Documents) {
    let (orama, printed) = kit::connect(owned, &["nginx", "--listen", "0"]);
    (orama, Documents::plain(owned, kit::listen(&printed)))
}

fn assert_refused(owned: &OwnedCluster, command: &[&str], why: &str) {
    let refused = owned.with_wallet(&[command, &["--yes"]].concat()).unwrap_err();
    assert!(refused.message().contains(why), "{refused}");
}

fn joins_and_refusals_keep_every_write(owned: &mut OwnedCluster) {
    let (_orama, documents) = connect(owned);
    owned.wait("a document", || documents.write(KEPT));
    let writer = Writer::start(owned, "nginx", documents);
    owned.joins(2).or_fail();
    owned.lead_through(0..3);
    owned.wait_healthy(3);
    assert!(!owned.fleet.machine(2).inside().data("nginx").exists(), "it started on a node that joined");
    let status = owned.printed(&["status", "--once"]);
    assert!(status.contains("nginx is down whenever node-10.0.0.2 is"), "{status}");
    assert_refused(owned, &["node", "leave", SECOND], "has data of nginx that no other node has");
    assert_refused(owned, &["node", "leave", FIRST], "has data of nginx that no other node has");
    writer.finish(owned);
}

/// Reads a document while `steps` run. Its connections may be closed, but never lead to a copy that lacks it.
fn never_empty(owned: &mut OwnedCluster, steps: impl FnOnce(&mut OwnedCluster)) {
    let ((_orama, documents), (stop, stopped)) = (connect(owned), mpsc::channel::<()>());
    let reader = std::thread::spawn(move || {
        while stopped.recv_timeout(PACE) == Err(RecvTimeoutError::Timeout) {
            assert_ne!(documents.has(KEPT), Ok(false));
        }
        documents
    });
    steps(owned);
    drop(stop);
    let documents = reader.join().expect("no copy without the document has answered");
    assert!(owned.wait("an answer", || documents.has(KEPT)));
}

fn replace(owned: &mut OwnedCluster, backup: &str) {
    owned.fleet.machine(1).power_cut().or_fail();
    owned.wait_report("a dead node", |report| report.degraded.is_none() && !report.nodes[1].reachable);
    assert_refused(owned, &["node", "leave", SECOND], "has the data of nginx, and is locked or unreachable");
    let address = owned.fleet.public_address(3).to_string();
    let replace = ["node", "replace", SECOND, "--node-ip", &address];
    assert_refused(owned, &replace, "cannot restore nginx, which only node-10.0.0.2 ran");
    assert_eq!(owned.report().or_fail().nodes[1].node_id, SECOND);
    let printed = owned.printed_with_wallet(&[&replace[..], &["--backup-file", backup, "--yes"]].concat());
    owned.told(&printed);
    assert!(printed.contains("nginx returns to backup") && printed.contains(" old, "), "{printed}");
    owned.lead_through([0, 2, 3]);
    owned.wait_healthy(3);
}

/// Follows docs/operate/own-data.md. The first node's copy is the empty one that it has left behind.
fn move_and_leave(owned: &OwnedCluster, backup: &str) {
    owned.orama::<Value>(&["backup", "create", "--output", backup]).or_fail();
    let onto = ["--only", "nginx_10.0.0.4", "--onto", "10.0.0.1"];
    owned.with_wallet(&[&["backup", "restore", "--yes", "--file", backup], &onto[..]].concat()).or_fail();
    change(owned, &["enable", "nginx", "--node", FIRST]);
    change(owned, &["disable", "nginx", "--node", REPLACEMENT]);
    wait_alarm(owned, FIRST, "left-nginx", false);
    wait_alarm(owned, REPLACEMENT, "left-nginx", true);
    assert_refused(owned, &["node", "leave", REPLACEMENT], "has data of nginx that no other node has");
    change(owned, &["set-aside", "nginx", "--node", REPLACEMENT]);
    wait_alarm(owned, REPLACEMENT, "left-nginx", false);
    owned.with_wallet(&["node", "leave", REPLACEMENT, "--yes"]).or_fail();
}

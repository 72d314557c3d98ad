//! docs/operate/add-service.md: a second rqlite, which no release has, is added to a running cluster. While a client
//! writes, it outlasts a join, a move, a reboot, an update, the death and the leave of nodes, and a total loss.

use std::fs;
use std::sync::Arc;

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::net::Namespace;
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::process::Process;
use qemu_tests::publisher::Publisher;
use qemu_tests::writer::{Store, Writer};
use serde_json::{Value, json};

use crate::examples::kit;

const PAGE: &str = include_str!("../../../docs/operate/add-service.md");
/// The image has another service with one copy, whose home is the first node.
pub const SHIPPED: [&str; 1] = ["nginx"];
const SHOP: &str = "shop";
const FIRST: &str = "node-10.0.0.1";
const SECOND: &str = "node-10.0.0.2";
const THIRD: &str = "node-10.0.0.3";
const REPLACEMENT: &str = "node-10.0.0.4";
const WITH_CREDENTIAL: &str = "[[file]]\npath = '${data}/token'\ntext = '${credential.token}'\n[seccomp]";
/// A row that every backup has. The writer never gets so far.
const KEPT: u64 = 1_000_000;

struct Rows {
    network: Arc<Namespace>,
    address: String,
}

impl Rows {
    fn connect(owned: &OwnedCluster) -> (Process, Self) {
        let (orama, printed) = kit::connect(owned, &[SHOP, "--listen", "0"]);
        (orama, Self { network: Arc::clone(owned.fleet.cluster.network()), address: kit::listen(&printed) })
    }

    /// Returns the result of the statement. The table is created first, so an empty database answers too.
    fn request(&self, statement: &str) -> Result<Value, String> {
        let body = json!(["CREATE TABLE IF NOT EXISTS items (id)", statement]).to_string();
        let mut curl = self.network.command("/usr/bin/curl");
        curl.env_clear().args(["-fsS", "--max-time", "30", "--json", &body]);
        let printed = kit::output(curl.arg(format!("http://{}/db/request", self.address)))?;
        let result =
            serde_json::from_str::<Value>(&printed).map_err(|_| printed.clone())?["results"][1].take();
        if result.is_object() && result["error"].is_null() { Ok(result) } else { Err(printed) }
    }
}

impl Store for Rows {
    fn write(&self, item: u64) -> Result<(), String> {
        self.request(&format!("INSERT INTO items VALUES ({item})")).map(drop)
    }

    fn has(&self, item: u64) -> Result<bool, String> {
        Ok(self.request(&format!("SELECT id FROM items WHERE id = {item}"))?["values"].is_array())
    }
}

#[test]
fn a_service_that_no_release_has_keeps_its_data_through_every_operation() {
    let artifacts = Artifacts::from_environment().or_fail();
    let (published, mut owned) =
        (artifacts.image(Image::Published).or_fail(), boot(&artifacts, "added-service", 4));
    let _server = Publisher::start(owned.fleet.network(), &artifacts, owned.fleet.folder()).or_fail();
    kit::grow(&mut owned, 2, &[]);
    let backup = kit::path(owned.fleet.folder(), "backup.tar");
    add(&owned);

    let (orama, rows) = Rows::connect(&owned);
    owned.wait("a row", || rows.write(KEPT));
    let writer = Writer::start(&owned, SHOP, rows);
    owned.joins(2).or_fail();
    owned.lead_through(0..3);
    owned.wait_healthy(3);
    assert!(!owned.fleet.machine(2).inside().data(SHOP).exists(), "it started on a node that joined");
    let moved = change(&owned, &["move", SHOP, "--to", SECOND]);
    change(
        &owned,
        &["set-aside", SHOP, "--node", FIRST, "--delete", moved["copy"].as_str().expect("a copy")],
    );
    writer.continues_after(&owned, "a move");
    assert_refused(&owned, &["node", "leave", SECOND], "has data of shop that no other node has");
    kit::reboot(&mut owned, 1);
    writer.continues_after(&owned, "a reboot");
    owned.wait_healthy(3);
    kit::update(&owned, &published, &SHIPPED);
    writer.finish(&owned);
    drop(orama);

    owned.with_wallet(&["backup", "init"]).or_fail();
    owned.wait_healthy(3);
    owned.orama::<Value>(&["backup", "create", "--output", &backup]).or_fail();
    owned.fleet.machine(1).power_cut().or_fail();
    owned.wait_report("a dead node", |report| report.degraded.is_none() && !report.nodes[1].reachable);
    assert_refused(&owned, &["service", "remove", SHOP], "node-10.0.0.2 may have its data");
    let address = owned.fleet.public_address(3).to_string();
    let replace = ["node", "replace", SECOND, "--node-ip", &address, "--backup-file", &backup, "--yes"];
    owned.with_wallet(&replace).or_fail();
    owned.lead_through([0, 2, 3]);
    assert_has_its_row(&owned, REPLACEMENT);
    owned.with_wallet(&["node", "leave", THIRD, "--yes"]).or_fail();
    owned.fleet.power_cut().or_fail();
    drop(owned);

    let mut new = boot(&artifacts, "added-service-new", 1);
    let listed = new.with_wallet(&["backup", "list", "--file", &backup]).or_fail();
    let cluster = listed["backups"][0]["cluster_id"].as_str().expect("an id");
    let restore = ["backup", "restore", "--yes", "--file", &backup, "--from-cluster", cluster];
    new.with_wallet(&[&restore[..], &["--rehearse"]].concat()).or_fail();
    assert!(!new.status(FIRST).or_fail().services.contains_key(SHOP));
    new.with_wallet(&restore).or_fail();
    assert_has_its_row(&new, FIRST);
    remove(&mut new);
}

pub fn boot(artifacts: &Artifacts, run: &str, machines: u8) -> OwnedCluster {
    let mut owned = OwnedCluster::prepare(artifacts, run, Image::Published, machines).or_fail();
    kit::unpack(owned.fleet.folder(), &SHIPPED);
    let nginx = owned.fleet.folder().join("nginx/nginx.toml");
    fs::write(&nginx, format!("state = 'one-copy'\n{}", fs::read_to_string(&nginx).or_fail())).or_fail();
    kit::boot(&mut owned, &artifacts.image(Image::Published).or_fail(), &SHIPPED, machines.into());
    kit::healthy(&owned, FIRST, &SHIPPED);
    owned
}

pub fn change(owned: &OwnedCluster, command: &[&str]) -> Value {
    owned.with_wallet(&[&["service"], command, &["--yes"]].concat()).or_fail()
}

fn assert_refused(owned: &OwnedCluster, command: &[&str], why: &str) {
    let refused = owned.with_wallet(&[command, &["--yes"]].concat()).unwrap_err();
    assert!(refused.message().contains(why), "{refused}");
}

fn assert_has_its_row(owned: &OwnedCluster, home: &str) {
    kit::healthy(owned, home, &[SHOP]);
    owned.wait("the gateway's report", || {
        let printed = owned.printed(&["status", "--once"]);
        if printed.contains(&format!("shop is down whenever {home} is")) { Ok(()) } else { Err(printed) }
    });
    let (_orama, rows) = Rows::connect(owned);
    assert!(owned.wait("an answer", || rows.has(KEPT)));
}

/// Writes the page's profile to a file, with `from` replaced.
fn profile(owned: &OwnedCluster, (from, to): (&str, &str)) -> String {
    let text = PAGE.split("```toml").nth(1).and_then(|rest| rest.split("```").next()).expect("a profile");
    let file = kit::path(owned.fleet.folder(), "shop.toml");
    fs::write(&file, text.replace(from, to)).or_fail();
    file
}

/// No other service restarts for it.
fn add(owned: &OwnedCluster) {
    let pids = || {
        Vec::from_iter(owned.status(FIRST).or_fail().services.into_iter().map(|(name, it)| (name, it.pid)))
    };
    let before = pids();
    for (edit, why) in [
        (("4201", "4001"), "rqlite has TCP port 4001"),
        (("uid = 3201", "uid = 1001"), "rqlite has the uid 1001"),
        (("data/shop", "data/rqlite"), "it can write only to"),
        (("shop", "olric"), "the cluster has that service"),
    ] {
        assert_refused(owned, &["service", "add", &profile(owned, edit), "--approve"], why);
    }
    let file = profile(owned, ("", ""));
    assert_refused(owned, &["service", "add", &file], "has 0 of the 1 signatures");
    let file = profile(owned, ("[seccomp]", WITH_CREDENTIAL));
    assert_refused(owned, &["service", "add", &file, "--approve"], "token");
    change(owned, &["credential", SHOP, "token", "--file", &file]);
    change(owned, &["add", &file, "--approve"]);
    kit::healthy(owned, FIRST, &[SHOP]);
    assert_eq!(Vec::from_iter(pids().into_iter().filter(|(name, _)| name != SHOP)), before);
    let settings = kit::path(owned.fleet.folder(), "settings.toml");
    fs::write(&settings, "quotas.shop.disk = '200MiB'\n").or_fail();
    owned.with_wallet(&["config", "apply", &settings, "--yes"]).or_fail();
}

/// Its name is free afterwards, and the next service with that name starts empty.
fn remove(owned: &mut OwnedCluster) {
    let assert_kept =
        |owned: &OwnedCluster| assert_refused(owned, &["service", "remove", SHOP], "has its data");
    assert_kept(owned);
    change(owned, &["disable", SHOP, "--node", FIRST]);
    assert_kept(owned);
    let aside = change(owned, &["set-aside", SHOP, "--node", FIRST]);
    assert_kept(owned);
    change(owned, &["set-aside", SHOP, "--node", FIRST, "--delete", aside["copy"].as_str().expect("a copy")]);
    change(owned, &["remove", SHOP]);
    let status = owned.status(FIRST).or_fail();
    assert!(!format!("{:?} {:?}", status.services, status.named_alarms).contains(SHOP), "{status:?}");
    assert!(!owned.printed(&["config", "get"]).contains(SHOP));
    kit::reboot(owned, 0);
    kit::healthy(owned, FIRST, &[]);
    change(owned, &["add", &profile(owned, ("uid = 3201", "uid = 3202")), "--approve"]);
    kit::healthy(owned, FIRST, &[SHOP]);
    let (_orama, rows) = Rows::connect(owned);
    assert!(!owned.wait("an answer", || rows.has(KEPT)));
}

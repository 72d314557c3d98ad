//! docs/runbooks/total-loss.md, as written: every node and every file of the operator is lost, and a new cluster gets
//! all rows and files from the wallet and the bucket. A power cut in the new cluster then loses none of them.

#[path = "../../../crates/backup/tests/support/s3.rs"]
pub mod s3;

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::http::{Answer, Request, send};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::scenario::PROVISION_LIMIT;
use serde_json::Value;

const FIRST: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);
const NODES: usize = 3;
/// The host, as the nodes see it.
const HOST: Ipv4Addr = Ipv4Addr::new(10, 0, 2, 2);
/// Of 10 kB each: more than one piece of an upload.
const ROWS: u64 = 1000;
const PATIENCE: Duration = Duration::from_secs(60);

fn cluster(name: &str) -> OwnedCluster {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, name, Image::Whole, NODES as u8).or_fail();
    owned.fleet.start_enrolling(0..NODES).or_fail();
    owned.begins().or_fail();
    (1..NODES).for_each(|machine| drop(owned.joins(machine).or_fail()));
    owned.wait_healthy(NODES);
    owned
}

fn post(owned: &OwnedCluster, to: (Ipv4Addr, u16), path: &str, body: &str) -> Answer {
    let headers =
        [("Content-Type", if body.is_empty() { "text/plain" } else { "multipart/form-data; boundary=edge" })];
    let request = Request { method: "POST", path, headers: &headers, body: body.as_bytes() };
    let answer = send(owned.fleet.network(), SocketAddr::from(to), &request, PATIENCE).or_fail();
    assert_eq!(answer.status, 200, "{path}: {}", answer.text());
    answer
}

/// One file is pinned in the cluster, and one only in the first node's kubo. Returns their CIDs and contents.
fn fill(owned: &OwnedCluster) -> [(String, String); 2] {
    let _mesh = owned.overlay("node-10.0.0.1").or_fail();
    let database = owned.database().or_fail();
    let rows = format!(
        "WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < {ROWS}) \
         INSERT INTO kept SELECT i, printf('%.*c', 10000, 'x') FROM n"
    );
    for statement in ["CREATE TABLE kept (id INTEGER PRIMARY KEY, content TEXT)", &rows] {
        let answer = database.execute(FIRST, statement).or_fail();
        assert!(answer.status == 200 && !answer.text().contains("error"), "{}", answer.text());
    }
    [(9094, "/add"), (5001, "/api/v0/add")].map(|(port, path)| {
        let content: String = (0..60_000).map(|line| format!("{port} {line}\n")).collect();
        let head = "--edge\r\nContent-Disposition: form-data; name=\"file\"; filename=\"f\"\r\n\r\n";
        let added = post(owned, (FIRST, port), path, &format!("{head}{content}\r\n--edge--\r\n")).json();
        let cid = added["cid"].as_str().or(added["Hash"].as_str()).unwrap_or_else(|| panic!("{added}"));
        // Waits until this node has it: the cluster pins in the background.
        post(owned, (FIRST, 5001), &format!("/api/v0/pin/add?arg={cid}"), "");
        (cid.to_owned(), content)
    })
}

fn has_everything(owned: &OwnedCluster, files: &[(String, String)]) {
    for address in (1..=NODES as u8).map(|last| Ipv4Addr::new(10, 0, 0, last)) {
        let node = orama_protocol::node_id(address);
        let (_mesh, database) = (owned.overlay(&node).or_fail(), owned.database().or_fail());
        let query = "SELECT count(*), sum(id), sum(length(content)) FROM kept";
        let found = database.query_replica(address, query).or_fail().json();
        let expected = serde_json::json!([ROWS, ROWS * (ROWS + 1) / 2, ROWS * 10_000]);
        assert_eq!(found["results"][0]["values"][0], expected, "{node}: {found}");
        for (cid, content) in files {
            assert!(post(owned, (address, 5001), &format!("/api/v0/cat?arg={cid}"), "").text() == *content);
        }
    }
}

/// Starts the S3 server in the cluster's network, and returns the path of a settings file for it.
fn serve(owned: &OwnedCluster, root: &std::path::Path) -> (s3::S3, String) {
    let server = s3::S3::start(owned.fleet.network().command(s3::rclone()), HOST, root);
    let settings = owned.fleet.folder().join("settings.toml");
    std::fs::write(&settings, format!("[backup]\n{}", server.settings())).or_fail();
    (server, settings.display().to_string())
}

fn scheduled_backup(owned: &OwnedCluster, settings: &str) -> Value {
    owned.with_wallet(&["backup", "init"]).or_fail();
    owned.with_wallet(&["config", "apply", settings, "--yes"]).or_fail();
    owned.wait("a scheduled backup", || match owned.orama::<Value>(&["backup", "status"]) {
        Ok(status) if status["last"].is_object() => Ok(status["last"].clone()),
        other => Err(format!("{other:?}")),
    })
}

#[test]
fn a_new_cluster_gets_every_row_and_file_from_the_wallet_and_the_bucket() {
    let bucket = Artifacts::from_environment().or_fail().run_folder("total-loss-bucket").or_fail();
    let mut old = cluster("total-loss-old");
    let files = fill(&old);
    let hook = old.fleet.folder().join("hook").display().to_string();
    std::fs::write(&hook, format!("http://{HOST}:8099/")).or_fail();
    old.orama::<Value>(&["alarms", "add", "pager", "--url-file", &hook]).or_fail();
    let (server, settings) = serve(&old, &bucket);
    let last = scheduled_backup(&old, &settings);
    assert_eq!(last["pins"], 2, "{last}");
    old.told("the schedule has made a backup");
    old.fleet.power_cut().or_fail();
    drop((server, old));

    // It has its own folder, with nothing in it but the wallet.
    let mut new = cluster("total-loss-new");
    let (_server, settings) = serve(&new, &bucket);
    let listed = new.with_wallet(&["backup", "list", "--settings", &settings]).or_fail();
    let from = [
        "--settings",
        &settings,
        "--from-cluster",
        listed["backups"][0]["cluster_id"].as_str().unwrap_or_default(),
    ];
    println!("{}", new.printed_with_wallet(&["backup", "list", "--settings", &settings]));
    println!("{}", new.printed_with_wallet(&[&["backup", "verify"], &from[..]].concat()));
    let restored = new.printed_with_wallet(&[&["backup", "restore", "--yes"], &from[..]].concat());
    new.told(&format!("restored: {restored}"));
    has_everything(&new, &files);
    assert!(new.orama::<Value>(&["alarms", "list"]).or_fail().to_string().contains("pager"));
    let own = scheduled_backup(&new, &settings);
    assert!(own["pins"] == 2 && own["cluster_id"] != last["cluster_id"], "{own}");
    for node in new.wait_healthy(NODES).nodes {
        for (name, service) in new.status(&node.node_id).or_fail().services {
            assert_eq!((service.refusals, service.restarts), (0, 0), "{name}: {service:?}");
        }
    }

    new.fleet.power_cut().or_fail();
    for machine in 0..NODES {
        let expected = |node| if node <= machine { "locked" } else { "off" };
        new.fleet.machine(machine).power_on().or_fail();
        new.fleet.machine(machine).wait_for("orama: phase waiting-for-owner", PROVISION_LIMIT).or_fail();
        new.wait("the nodes' own answers", || match new.run::<Value>(&["status"], &[3]) {
            Ok(status) if (0..NODES).all(|node| status["nodes"][node]["state"] == expected(node)) => Ok(()),
            other => Err(format!("{other:?}")),
        });
    }
    new.with_wallet(&["node", "unlock", "--all", "--yes"]).or_fail();
    new.wait_healthy(NODES);
    has_everything(&new, &files);
    new.told("everything has survived a power cut");
}

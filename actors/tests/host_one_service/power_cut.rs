//! What a service has acknowledged survives a power cut that drops every write it has not synced.

use std::fs;

use serde_json::{Value, json};

use super::cluster::Cluster;
use super::disk::{Disk, Keeps};
use super::sql::{Node, ROWS, TABLE, backup, insert};
use super::{ipfs, rqlite};

async fn has_after_cut(node: Node<'_>, disk: &Disk<'_>, keeps: Keeps, rows: u32) {
    disk.cut_power(keeps);
    node.start(&[]).await;
    assert_eq!(node.value(ROWS).await, rows);
    assert_eq!(node.value("PRAGMA integrity_check").await, "ok");
}

/// Adds the rows in two Raft entries, so that a snapshot, which keeps one trailing entry, truncates the
/// first.
async fn add_100_rows(node: Node<'_>) {
    node.execute(&insert(99, 2000)).await;
    node.execute(&insert(1, 2000)).await;
}

#[actix_rt::test]
async fn rqlite_starts_from_its_first_snapshot() {
    let cluster = rqlite::cluster(30);
    let (node, disk) = (Node(&cluster, 1), Disk::new(&cluster, 1));
    node.start(&[]).await;
    node.execute(TABLE).await;
    add_100_rows(node).await;
    node.snapshot().await.unwrap();
    has_after_cut(node, &disk, Keeps::Metadata, 100).await;
}

#[actix_rt::test]
async fn rqlite_keeps_the_rows_of_incremental_snapshots() {
    let cluster = rqlite::cluster(31);
    let (node, disk) = (Node(&cluster, 1), Disk::new(&cluster, 1));
    node.start(&[]).await;
    node.execute(TABLE).await;
    node.snapshot().await.unwrap();
    for (keeps, rows) in [(Keeps::Metadata, 100), (Keeps::Nothing, 200)] {
        disk.sync();
        add_100_rows(node).await;
        node.snapshot().await.unwrap();
        has_after_cut(node, &disk, keeps, rows).await;
    }
}

#[actix_rt::test]
async fn rqlite_keeps_a_loaded_or_booted_database() {
    let cluster = rqlite::cluster(32);
    let (node, disk) = (Node(&cluster, 1), Disk::new(&cluster, 1));
    node.start(&[]).await;
    node.execute(TABLE).await;
    add_100_rows(node).await;
    let file = backup(node).await;
    for path in ["/db/load", "/boot"] {
        add_100_rows(node).await;
        disk.sync();
        node.post(path, file.clone()).await.unwrap();
        node.execute(&insert(1, 1)).await;
        node.snapshot().await.unwrap();
        has_after_cut(node, &disk, Keeps::Metadata, 101).await;
    }
}

#[actix_rt::test]
async fn rqlite_keeps_a_snapshot_from_the_leader() {
    let cluster = rqlite::cluster(33);
    let (leader, replica, disk) = (Node(&cluster, 1), Node(&cluster, 2), Disk::new(&cluster, 2));
    cluster.set_members(&[1, 2]);
    leader.start(&[]).await;
    leader.execute(TABLE).await;
    add_100_rows(leader).await;
    leader.snapshot().await.unwrap();
    replica.start(&[]).await;
    assert!(replica.catches_up().await);
    has_after_cut(replica, &disk, Keeps::Metadata, 100).await;
}

#[actix_rt::test]
async fn rqlite_keeps_what_it_recovered_with_a_peers_file() {
    let cluster = rqlite::cluster(34);
    let (node, disk) = (Node(&cluster, 1), Disk::new(&cluster, 1));
    node.start(&[]).await;
    node.execute(TABLE).await;
    add_100_rows(node).await;
    cluster.cut(1);
    let data = cluster.volume(1).join("rqlite");
    let peers = json!([{ "id": cluster.id(1), "address": format!("{}:4002", cluster.ip(1)) }]);
    fs::write(data.join("raft/peers.json"), peers.to_string()).unwrap();
    // An interrupted recovery leaves these files behind, with the log already applied.
    for suffix in ["", "-wal"] {
        fs::copy(data.join(format!("db.sqlite{suffix}")), data.join(format!("recovery.db{suffix}"))).unwrap();
    }
    disk.sync();
    node.start(&[]).await;
    has_after_cut(node, &disk, Keeps::Metadata, 100).await;
}

async fn start_ipfs(files: &Cluster) {
    files.start(1, None, &[]);
    let answers = async || {
        assert!(!files.has_exited(1), "ipfs does not start");
        ipfs::post(files.ip(1), "5001/api/v0/id", None).await
    };
    files.wait("ipfs", answers).await;
}

#[actix_rt::test]
async fn ipfs_keeps_a_pinned_file_and_its_cluster_the_pin() {
    let [files, pins] = ipfs::clusters(36);
    let disks = [Disk::new(&files, 1), Disk::new(&pins, 1)];
    let start = async || {
        start_ipfs(&files).await;
        pins.start(1, None, &[]);
    };
    start().await;
    for keeps in [Keeps::Metadata, Keeps::Nothing] {
        disks[0].sync();
        // The content spans several blocks, all different.
        let content: String = (0..50_000).map(|line| format!("{keeps:?} {line}\n")).collect();
        let part = format!(
            "--part\r\nContent-Disposition: form-data; name=\"file\"; filename=\"f\"\r\n\r\n{content}\r\n--part--\r\n"
        );
        let added = ipfs::post(files.ip(1), "5001/api/v0/add?cid-version=1", Some(&part)).await.unwrap();
        let added: Value = serde_json::from_str(&added).unwrap();
        let name = added["Hash"].as_str().unwrap();
        pins.wait("a pin", async || ipfs::post(pins.ip(1), &format!("9094/pins/{name}"), None).await).await;

        disks.iter().for_each(|disk| disk.cut_power(keeps));
        start().await;
        let ask = async |call: &str| {
            ipfs::post(files.ip(1), &format!("5001/api/v0/{call}?offline=true&arg={name}"), None).await
        };
        assert!(ask("pin/ls").await.is_some(), "the pin is lost");
        assert!(ask("cat").await == Some(content), "the content is lost");
        let allocation = format!("http://{}:9094/allocations/{name}", pins.ip(1));
        let status = async || Some(awc::Client::default().get(&allocation).send().await.ok()?.status());
        assert_eq!(pins.wait("ipfs-cluster", status).await, 200);
    }
}

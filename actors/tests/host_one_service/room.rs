//! An rqlite replica catches up within bounded room, and the services start on a volume with no byte free.

use std::fs;

use orama_testing::wait::LIMIT;

use super::cluster::Cluster;
use super::disk::Disk;
use super::sql::{Node, ROWS, TABLE, insert};
use super::{ipfs, rqlite};

const CONTENT: &str = "SELECT group_concat(hex(substr(content, 1, 4))) FROM kept";

#[actix_rt::test]
async fn a_replica_catches_up_with_more_writes_than_its_volume_holds() {
    let cluster = rqlite::cluster(120);
    let (leader, replica, _disk) = (Node(&cluster, 1), Node(&cluster, 2), Disk::as_on_a_node(&cluster, 2));
    cluster.set_members(&[1, 2]);
    leader.start(&[]).await;
    leader.execute(TABLE).await;
    leader.execute(&insert(10, 100_000)).await;
    // The database keeps its 1 MB, and the log stays small, but the entries write 100 MB.
    for _ in 0..100 {
        leader.execute("UPDATE kept SET content = randomblob(100000)").await;
    }
    // The second start replays the replica's own log.
    for _ in 0..2 {
        replica.start(&[]).await;
        assert!(replica.catches_up().await);
        assert_eq!(replica.value(CONTENT).await, leader.value(CONTENT).await);
        cluster.cut(2);
    }
}

/// Each large write empties the WAL, so a snapshot that took only the WAL would lack it.
#[actix_rt::test]
async fn an_incremental_snapshot_has_the_pages_of_every_wal_since_the_last() {
    let cluster = rqlite::cluster(121);
    let (node, folder) = (Node(&cluster, 1), cluster.volume(1).join("rqlite"));
    let (large, small) = (insert(60, 100_000), insert(1, 10));
    let change = "UPDATE kept SET content = randomblob(100000) WHERE rowid <= 55";
    let shrink = "DELETE FROM kept WHERE rowid > 3; VACUUM";
    node.start(&[]).await;
    node.execute(TABLE).await;
    node.snapshot().await.unwrap();
    for writes in [&[&*large][..], &[change, &small], &[&large, shrink], &[&large, change, shrink, &large]] {
        for write in writes {
            node.execute(write).await;
            assert!(fs::metadata(folder.join("db.sqlite-wal")).unwrap().len() <= 5 << 20, "{write}");
        }
        node.snapshot().await.unwrap();
        let counters = rqlite::get_json(cluster.ip(1), "/debug/vars?key=store").await.unwrap();
        assert!(counters["store"]["num_snapshots_incremental"].as_u64() > Some(0), "{counters}");
        let before = fs::read(folder.join("db.sqlite")).unwrap();
        cluster.cut(1);
        node.start(&[]).await;
        assert!(fs::read(folder.join("db.sqlite")).unwrap() == before, "{writes:?}");
    }
}

/// The backup is larger than the sockets' buffers, so it is still reading the database during the write.
#[actix_rt::test]
async fn a_checkpoint_tears_no_backup_and_one_that_a_query_blocks_loses_nothing() {
    let cluster = rqlite::cluster(125);
    let (node, file) = (Node(&cluster, 1), cluster.volume(1).join("rqlite/db.sqlite"));
    let url = |path: &str| format!("http://{}:4001{path}", cluster.ip(1));
    let change = |rows: &str| format!("UPDATE kept SET content = randomblob(100000) WHERE rowid {rows}");
    node.start(&[]).await;
    node.execute(TABLE).await;
    for _ in 0..3 {
        node.execute(&insert(100, 100_000)).await;
    }
    node.snapshot().await.unwrap();
    let before = fs::read(&file).unwrap();
    let mut backup = rqlite::client().get(url("/db/backup")).timeout(LIMIT).send().await.unwrap();
    node.execute(&change("> 240")).await;
    assert!(backup.body().limit(usize::MAX).await.unwrap() == before);

    let readers = async |wanted: u64| {
        let status = rqlite::get_json(cluster.ip(1), "/status").await?;
        (status["store"]["sqlite3"]["conn_pool_stats"]["ro"]["in_use"] == wanted).then_some(())
    };
    let endless =
        "WITH RECURSIVE n(i) AS (SELECT count(*) FROM kept UNION ALL SELECT i FROM n) SELECT max(i) FROM n";
    let query = rqlite::client().post(url("/db/query?level=none")).timeout(LIMIT);
    let write = async {
        cluster.wait("a running query", async || readers(1).await).await;
        // The query has its connection a moment before it has its view of the database.
        let is_blocked = async || {
            node.execute(&change("<= 60")).await;
            fs::metadata(file.with_extension("sqlite-wal")).ok().filter(|wal| wal.len() > 0)
        };
        cluster.wait("a checkpoint that the query blocks", is_blocked).await;
        assert!(node.snapshot().await.is_none(), "the query needs the WAL");
    };
    tokio::select! {
        response = query.send_json(&[endless]) => panic!("{response:?}"),
        () = write => {}
    }
    cluster.wait("the end of the query", async || readers(0).await).await;
    node.execute(&insert(1, 10)).await;
    node.snapshot().await.unwrap();
    let counters = rqlite::get_json(cluster.ip(1), "/debug/vars?key=store").await.unwrap();
    assert_eq!(counters["store"]["num_snapshots_full"], 1, "a failed increment needs no full snapshot");
    let before = fs::read(&file).unwrap();
    cluster.cut(1);
    node.start(&[]).await;
    assert!(fs::read(&file).unwrap() == before);
}

#[actix_rt::test]
async fn a_start_that_fails_on_a_damaged_log_keeps_the_database() {
    let cluster = rqlite::cluster(126);
    let (node, folder) = (Node(&cluster, 1), cluster.volume(1).join("rqlite"));
    let database = || ["db.sqlite", "db.sqlite-wal"].map(|name| fs::read(folder.join(name)).unwrap());
    node.start(&[]).await;
    node.execute(TABLE).await;
    cluster.cut(1);
    let before = database();
    fs::write(folder.join("raft.db"), [7; 32768]).unwrap();
    cluster.start(1, None, &[]);
    cluster.wait("an exit", async || cluster.has_exited(1).then_some(())).await;
    assert!(database() == before);
}

/// A test of quotas needs a kernel that has them, as in the scenario `disk_full`.
#[actix_rt::test]
async fn a_replica_starts_on_a_volume_with_no_byte_free() {
    let cluster = rqlite::cluster(122).unprivileged();
    let (node, disk) = (Node(&cluster, 1), Disk::as_on_a_node(&cluster, 1));
    let folder = cluster.volume(1).join("rqlite");
    node.start(&[]).await;
    node.execute(TABLE).await;
    node.execute(&insert(10, 100_000)).await;
    node.snapshot().await.unwrap();
    node.execute(&insert(5, 100_000)).await;
    // The reserve may be gone, if a process has freed it and then left one of these files instead.
    for leftover in ["reserve", "db.sqlite-wal", "rqlite-restore-1", "recovery.db"] {
        cluster.wait("a reserve", async || folder.join("reserve").exists().then_some(())).await;
        cluster.cut(1);
        fs::remove_file(folder.join("reserve")).unwrap();
        fs::write(folder.join(leftover), vec![0; 4 << 20]).unwrap();
        disk.fill(0);
        node.start(&[]).await;
        assert_eq!(node.value(ROWS).await, 15, "{leftover}");
        node.execute("DELETE FROM kept WHERE rowid > 15").await;
        disk.free();
    }
}

#[actix_rt::test]
async fn ipfs_and_its_cluster_start_and_unpin_on_volumes_with_no_byte_free() {
    let [files, pins] = ipfs::clusters(124).map(Cluster::unprivileged);
    let disks = [&files, &pins].map(|cluster| Disk::as_on_a_node(cluster, 1));
    let has_reserve = async |cluster: &Cluster| {
        let reserve = cluster.policy(1).data_dir().unwrap().join("reserve");
        cluster.wait("a reserve", async || fs::metadata(&reserve).ok().filter(|it| it.len() > 0)).await;
    };
    ipfs::join([&files, &pins], 1, &[1]).await;
    let name = ipfs::add(&files, 1, "it fills the disk").await;
    ipfs::pin(&pins, 1, &name, "").await;
    files.wait("the pin", async || ipfs::is_pinned(&files, 1, &name).await).await;
    for (cluster, disk) in [&pins, &files].into_iter().zip(disks.iter().rev()) {
        has_reserve(cluster).await;
        cluster.cut(1);
        disk.fill(0);
    }
    ipfs::join([&files, &pins], 1, &[1]).await;
    let unpinned = async || {
        assert!(!pins.has_exited(1), "ipfs-cluster does not start");
        let answer = awc::Client::default().delete(format!("http://{}:9094/pins/{name}", pins.ip(1))).send();
        answer.await.ok()?.status().is_success().then_some(())
    };
    pins.wait("an unpin", unpinned).await;
    let list = async || ipfs::post(files.ip(1), "5001/api/v0/pin/ls?type=recursive", None).await;
    files.wait("no pin", async || list().await.filter(|pins| !pins.contains(&name))).await;
    // A part of the freed room is kept for the next start.
    has_reserve(&files).await;
    has_reserve(&pins).await;
}

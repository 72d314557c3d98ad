//! Tests loading a large database through a staging table. Every replica gets all of it or none, whenever the
//! power fails.

use super::disk::{Disk, Keeps};
use super::rqlite::{self, get_json};
use super::sql::{Node, ROWS, TABLE, backup, insert};

const STAGED: &str = "SELECT count(*) FROM sqlite_master WHERE name = '_rqlite_load'";

#[actix_rt::test]
async fn a_staged_database_survives_power_cuts_and_is_swapped_in_whole() {
    let cluster = rqlite::cluster(110);
    let (leader, replica) = (Node(&cluster, 1), Node(&cluster, 2));
    let disks = [Disk::new(&cluster, 1), Disk::new(&cluster, 2)];
    cluster.set_members(&[1, 2]);
    let all_have_after_cut = async |rows: u32| {
        for (node, disk) in [leader, replica].into_iter().zip(&disks) {
            disk.cut_power(Keeps::Nothing);
            node.start(&[]).await;
        }
        assert_eq!(leader.value(ROWS).await, rows);
        assert!(replica.catches_up().await);
        assert_eq!(replica.value(ROWS).await, rows);
    };
    leader.start(&[]).await;
    replica.start(&[]).await;
    disks.iter().for_each(Disk::sync);
    leader.execute(TABLE).await;
    leader.execute(&insert(300, 2000)).await;
    let file = backup(leader).await;
    leader.execute(&insert(1, 1)).await;

    let mut damaged = file.clone();
    damaged[3 * 4096..4 * 4096].fill(0xff);
    let stale = replica.post("/db/load?stage", damaged).await.unwrap();
    assert_eq!(leader.post("/db/load", stale.clone().into()).await, None, "a page is damaged");
    let request = replica.post("/db/load?stage", file).await.unwrap();
    assert_eq!(leader.post("/db/load", stale.into()).await, None, "another file is staged");
    leader.snapshot().await.unwrap();
    all_have_after_cut(301).await;

    leader.post("/db/load", request.clone().into()).await.unwrap();
    all_have_after_cut(300).await;
    assert_eq!(replica.value(STAGED).await, 0);
    assert_eq!(leader.post("/db/load", request.into()).await, None, "nothing is staged");
}

#[actix_rt::test]
async fn a_load_without_room_is_refused_and_a_large_one_is_staged_by_itself() {
    let cluster = rqlite::cluster(111);
    let node = Node(&cluster, 1);
    node.start(&[]).await;
    node.execute(TABLE).await;
    for _ in 0..2 {
        node.execute(&insert(90, 100_000)).await;
    }
    let file = backup(node).await;
    node.execute("DELETE FROM kept").await;
    node.post("/db/load", file.clone()).await.unwrap();
    // The load must be in a snapshot, so that a start need not repeat it.
    // Only the next entry, which drops the staging table, may be outside it.
    let is_in_snapshot = async || {
        let status = get_json(cluster.ip(1), "/status").await?;
        let index = |name: &str| status["store"]["raft"][name].as_u64().expect(name);
        (index("last_snapshot_index") + 1 >= index("last_log_index")).then_some(())
    };
    cluster.wait("a snapshot of the loaded file", is_in_snapshot).await;
    assert_eq!([node.value(ROWS).await, node.value(STAGED).await], [180, 0]);

    let small = rqlite::cluster(112);
    let node = Node(&small, 1);
    node.start(&[("RQLITE_DISK_BYTES", "60000000")]).await;
    node.execute(TABLE).await;
    assert_eq!(node.post("/db/load", file).await, None);
    assert_eq!([node.value(ROWS).await, node.value(STAGED).await], [0, 0]);
}

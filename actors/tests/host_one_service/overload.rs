//! Tests requests that exceed rqlite's disk or memory limits. `host_heavy_use` does the same at full size.

use super::rqlite::cluster;
use super::sql::{Node, ROWS, TABLE, insert};

#[actix_rt::test]
async fn the_leaders_room_limits_an_entry_on_every_replica() {
    let cluster = cluster(74);
    cluster.set_members(&[1, 2]);
    let (leader, replica) = (Node(&cluster, 1), Node(&cluster, 2));
    leader.start(&[("RQLITE_DISK_BYTES", "60000000")]).await;
    replica.start(&[]).await;
    leader.execute(TABLE).await;
    assert!(leader.send("/db/execute", &insert(30, 1_000_000)).await.unwrap().contains("full"));
    leader.execute(&insert(3, 1_000_000)).await;
    assert!(replica.catches_up().await);
    assert_eq!([leader.value(ROWS).await, replica.value(ROWS).await], [3, 3]);
}

#[actix_rt::test]
async fn a_result_or_a_request_that_memory_cannot_hold_is_an_error() {
    let cluster = cluster(75);
    cluster.set_members(&[1]);
    let node = Node(&cluster, 1);
    node.start(&[("GOMEMLIMIT", "64MiB")]).await;
    node.execute(TABLE).await;
    node.execute(&insert(10, 1_000_000)).await;
    for path in ["/db/query", "/db/request", "/db/query?level=strong"] {
        assert!(node.send(path, "SELECT * FROM kept").await.unwrap().contains("exceeds 8 MiB"), "{path}");
    }
    assert_eq!(node.send("/db/execute", &" ".repeat(5 << 20)).await, None);
    assert_eq!(node.value(ROWS).await, 10);
}

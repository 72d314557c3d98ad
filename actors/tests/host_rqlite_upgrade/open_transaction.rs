//! Tests databases in which a failed script has left the rqlited of release 0.3 or older inside a transaction.

use std::fs;
use std::path::PathBuf;
use std::time::SystemTime;

use orama_policy::JoinAs;

use super::cluster::Cluster;
use super::transcript::{call, check, common_digest};
use super::{NEW, OLD, OLDEST, PREVIOUS, launch, run, start, start_empty, started, until_ready};

const STUCK: &str = r#"execute ["PRAGMA foreign_keys = ON"] => ok
    execute ["CREATE TABLE a (id INTEGER PRIMARY KEY, parent REFERENCES a DEFERRABLE INITIALLY DEFERRED)"] => ok
    load BEGIN; CREATE TABLE a (id); COMMIT; => !already exists
    execute ["INSERT INTO a VALUES (1, 1)"] => ok
    query ["SELECT count(*) FROM a"] => [[0]]"#;

#[actix_rt::test]
async fn an_open_transaction_is_committed_on_every_node_once_an_updated_one_leads() {
    let cluster = started(165, &[&OLD, &OLD, &OLD]).await;
    check(&cluster, 1, STUCK).await;
    check(&cluster, 1, REFUSED).await;
    for node in 1..=3 {
        cluster.cut(node);
    }
    for (node, program) in [(1, &**NEW), (2, &**NEW), (3, &**PREVIOUS)] {
        run(&cluster, node, program).await;
    }
    let repaired = r#"query ["SELECT count(*) FROM a"] => [[1]]
        execute ["INSERT INTO a VALUES (2, 9)"] => !FOREIGN KEY"#;
    check(&cluster, 1, repaired).await;
    common_digest(&cluster, &[1, 2, 3]).await;
    cluster.stop(1);
    run(&cluster, 1, &NEW).await;
    check(&cluster, 1, repaired).await;
}

/// Only a strict entry commits a transaction that violates a deferred key, and this leader writes none.
#[actix_rt::test]
async fn a_node_refuses_snapshots_and_backups_while_the_transaction_is_open() {
    let cluster = started(184, &[&OLD, &OLD]).await;
    check(&cluster, 1, STUCK).await;
    check(&cluster, 1, r#"execute ["INSERT INTO a VALUES (2, 9)"] => ok"#).await;
    cluster.cut(2);
    run(&cluster, 1, &PREVIOUS).await;
    run(&cluster, 2, &NEW).await;
    for (path, body) in [("/snapshot", Some("")), ("/db/backup?noleader", None)] {
        assert!(call(&cluster, 2, path, body).await.unwrap().contains("transaction open"), "{path}");
    }
    run(&cluster, 1, &NEW).await;
    check(&cluster, 1, r#"query ["SELECT count(*) FROM a"] => [[2]]"#).await;
    common_digest(&cluster, &[1, 2]).await;
}

#[actix_rt::test]
async fn a_recovery_keeps_acknowledged_rows_even_if_they_violate_a_deferred_key() {
    let cluster = started(166, &[&OLD]).await;
    check(&cluster, 1, STUCK).await;
    check(&cluster, 1, r#"execute ["INSERT INTO a VALUES (2, 9)"] => ok"#).await;
    recover(&cluster).await;
    check(&cluster, 1, r#"query ["SELECT count(*) FROM a"] => [[2]]"#).await;
}

async fn recover(cluster: &Cluster) {
    let peers = serde_json::json!([{ "id": cluster.id(1), "address": format!("{}:4002", cluster.ip(1)) }]);
    fs::write(cluster.volume(1).join("rqlite/raft/peers.json"), peers.to_string()).unwrap();
    run(cluster, 1, &NEW).await;
}

const TABLE: &str = r#"execute ["CREATE TABLE a (id); INSERT INTO a VALUES (0)"] => ok"#;
const MIGRATION: &str = "load BEGIN; CREATE TABLE a (id); INSERT INTO a VALUES (0); COMMIT; => ok";
const FAILS: &str = "load BEGIN; CREATE TABLE a (id); COMMIT; => !already exists";
const REFUSED: &str = r#"execute?transaction ["INSERT INTO a VALUES (-1)"] => !within a transaction"#;
const ROWS: usize = 50;

async fn insert_rows(cluster: &Cluster) {
    for _ in 0..ROWS {
        check(cluster, 1, r#"execute ["INSERT INTO a VALUES (1)"] => ok"#).await;
    }
}

async fn has_rows(cluster: &Cluster, node: u8, rows: usize) {
    let query = format!(r#"query?level=strong ["SELECT count(*) - 1, sum(id) FROM a"] => [[{rows},{rows}]]"#);
    check(cluster, node, &query).await;
}

/// Takes a snapshot on these nodes. The log keeps `trailing` entries, or the usual 10,240 if that is 0.
async fn snapshot(cluster: &Cluster, nodes: &[u8], trailing: u8) {
    // Add an entry first, since Raft takes no snapshot while the last entry is a membership change.
    call(cluster, 1, "/db/query?level=strong", Some(r#"["SELECT 1"]"#)).await.unwrap();
    for node in nodes {
        if nodes.len() > 1 {
            until_ready(cluster, *node).await;
        }
        let path = format!("/snapshot?trailing_logs={trailing}");
        assert_eq!(call(cluster, *node, &path, Some("")).await.unwrap(), "");
    }
}

/// Leaves the database stuck in a transaction. Its last snapshot is of an empty WAL, and so lacks the rows.
async fn get_stuck(cluster: &Cluster, nodes: &[u8]) {
    check(cluster, 1, TABLE).await;
    snapshot(cluster, nodes, 0).await;
    check(cluster, 1, FAILS).await;
    insert_rows(cluster).await;
    snapshot(cluster, nodes, 0).await;
}

#[actix_rt::test]
async fn rows_that_a_released_snapshot_lacks_are_restored_from_the_log() {
    let cluster = started(168, &[]).await;
    for old in [&**OLD, &**OLDEST] {
        for (then, rows) in [
            (REFUSED, ROWS),
            (r#"execute ["COMMIT", "INSERT INTO a VALUES (1)"] => ok | ok"#, ROWS + 1),
            (r#"execute ["INSERT INTO a VALUES (1)", "ROLLBACK"] => ok | ok"#, 0),
        ] {
            println!("{}: {then}", old.display());
            start_empty(&cluster, &[old]).await;
            get_stuck(&cluster, &[1]).await;
            check(&cluster, 1, then).await;
            cluster.stop(1);
            // The rows must also be there after a crash, and after a rollback.
            for program in [&**NEW, &**NEW, &**PREVIOUS] {
                run(&cluster, 1, program).await;
                has_rows(&cluster, 1, rows).await;
            }
        }
    }
}

#[actix_rt::test]
async fn the_transaction_may_have_begun_before_the_last_snapshot_with_data() {
    let cluster = started(172, &[&OLD]).await;
    check(&cluster, 1, &[TABLE, FAILS].join("\n")).await;
    snapshot(&cluster, &[1], 0).await;
    insert_rows(&cluster).await;
    check(&cluster, 1, REFUSED).await;
    snapshot(&cluster, &[1], 0).await;
    run(&cluster, 1, &NEW).await;
    has_rows(&cluster, 1, ROWS).await;
}

#[actix_rt::test]
async fn three_voters_keep_the_rows_through_two_rolling_updates() {
    let cluster = started(173, &[&OLD]).await;
    cluster.set_members(&[1, 2, 3]);
    for node in [2, 3] {
        start(&cluster, node, &OLD, Some(JoinAs::Voter)).await;
    }
    get_stuck(&cluster, &[1, 2, 3]).await;
    for program in [&**PREVIOUS, &**NEW] {
        for node in [2, 1, 3] {
            cluster.stop(node);
            start(&cluster, node, program, Some(JoinAs::Voter)).await;
            check(&cluster, node, r#"execute ["INSERT INTO a VALUES (1)"] => ok"#).await;
        }
    }
    has_rows(&cluster, 1, ROWS + 6).await;
    common_digest(&cluster, &[1, 2, 3]).await;
}

#[actix_rt::test]
async fn no_write_is_repeated_behind_a_snapshot_that_is_whole() {
    let cluster = started(174, &[&OLD]).await;
    // If this script were replayed, it would fail and leave its transaction open.
    check(&cluster, 1, MIGRATION).await;
    insert_rows(&cluster).await;
    snapshot(&cluster, &[1], 0).await;
    for _ in 0..ROWS {
        check(&cluster, 1, r#"execute ["DELETE FROM a WHERE id = 2"] => ok"#).await;
    }
    snapshot(&cluster, &[1], 0).await;
    run(&cluster, 1, &NEW).await;
    has_rows(&cluster, 1, ROWS).await;
}

/// Returns the data file of the node's snapshot, which is named after the snapshot.
fn snapshot_file(cluster: &Cluster, node: u8) -> PathBuf {
    let files = fs::read_dir(cluster.volume(node).join("rqlite/rsnapshots")).unwrap();
    files.map(|it| it.unwrap().path()).find(|it| it.extension().is_some_and(|it| it == "db")).unwrap()
}

/// Takes two snapshots and kills both nodes. That of node 2 is backdated, as if its clock had been behind the
/// leader's when it wrote the one with data.
async fn leave_backdated_snapshot(cluster: &Cluster, time: SystemTime) {
    snapshot(cluster, &[1, 2], 0).await;
    snapshot(cluster, &[1, 2], 0).await;
    cluster.cut(2);
    cluster.cut(1);
    fs::File::open(snapshot_file(cluster, 2)).unwrap().set_modified(time).unwrap();
}

fn snapshots_fetched(cluster: &Cluster, node: u8) -> usize {
    fs::read_to_string(cluster.log(node)).unwrap().matches("getting that of").count()
}

#[actix_rt::test]
async fn a_whole_snapshot_is_neither_refused_nor_rewound_if_the_clocks_differed() {
    let cluster = started(178, &[]).await;
    for (round, (first, leader)) in (1..).zip([(TABLE, &**PREVIOUS), (MIGRATION, &**NEW)]) {
        start_empty(&cluster, &[&OLD, &OLD]).await;
        let before_writes = SystemTime::now();
        check(&cluster, 1, first).await;
        check(&cluster, 1, r#"execute ["INSERT INTO a VALUES (1)"] => ok"#).await;
        leave_backdated_snapshot(&cluster, before_writes).await;
        run(&cluster, 1, leader).await;
        run(&cluster, 2, &NEW).await;
        assert_eq!(snapshots_fetched(&cluster, 2), round);
        check(&cluster, 1, r#"execute ["COMMIT"] => !no transaction"#).await;
        until_ready(&cluster, 2).await;
        common_digest(&cluster, &[1, 2]).await;
    }
}

#[actix_rt::test]
async fn a_node_knows_without_a_leader_that_its_own_snapshot_is_whole() {
    let cluster = started(185, &[&OLD, &OLD]).await;
    let before_writes = SystemTime::now();
    check(&cluster, 1, MIGRATION).await;
    check(&cluster, 1, r#"execute ["INSERT INTO a VALUES (1)"] => ok"#).await;
    cluster.cut(2);
    run(&cluster, 1, &NEW).await;
    run(&cluster, 2, &NEW).await;
    leave_backdated_snapshot(&cluster, before_writes).await;
    launch(&cluster, 2, &NEW, Some(JoinAs::Replica));
    let count = r#"["SELECT count(*) FROM a"]"#;
    let read = async || call(&cluster, 2, "/db/query?level=none", Some(count)).await;
    cluster.wait("its rows", async || read().await.filter(|text| text.contains("[[2]]"))).await;
    run(&cluster, 1, &NEW).await;
    until_ready(&cluster, 2).await;
    common_digest(&cluster, &[1, 2]).await;
}

#[actix_rt::test]
async fn a_snapshot_that_is_marked_as_incomplete_is_replaced_by_the_leaders() {
    let cluster = started(176, &[&NEW, &NEW]).await;
    check(&cluster, 1, TABLE).await;
    snapshot(&cluster, &[1, 2], 0).await;
    cluster.cut(2);
    let id = serde_json::json!(snapshot_file(&cluster, 2).file_stem().unwrap().to_str().unwrap());
    fs::write(cluster.volume(2).join("rqlite/incomplete"), id.to_string()).unwrap();
    run(&cluster, 2, &NEW).await;
    assert_eq!(snapshots_fetched(&cluster, 2), 1);
    common_digest(&cluster, &[1, 2]).await;
}

#[actix_rt::test]
async fn a_recovery_does_not_wait_for_rows_that_no_other_node_can_give() {
    let cluster = started(179, &[&OLD]).await;
    get_stuck(&cluster, &[1]).await;
    snapshot(&cluster, &[1], 10).await;
    recover(&cluster).await;
    check(&cluster, 1, r#"query ["SELECT count(*) FROM a"] => [[1]]"#).await;
    assert!(fs::read_to_string(cluster.log(1)).unwrap().contains("recovering from a snapshot that may lack"));
}

#[actix_rt::test]
async fn writes_that_followed_a_loss_on_the_released_program_stay_as_they_are() {
    let cluster = started(175, &[&OLD]).await;
    get_stuck(&cluster, &[1]).await;
    run(&cluster, 1, &OLD).await;
    check(&cluster, 1, r#"execute?transaction ["INSERT INTO a VALUES (1)"] => ok"#).await;
    run(&cluster, 1, &NEW).await;
    has_rows(&cluster, 1, 1).await;
}

async fn exits(cluster: &Cluster, node: u8, reason: &str) {
    launch(cluster, node, &NEW, None);
    cluster.wait("its exit", async || cluster.has_exited(node).then_some(())).await;
    cluster.cut(node);
    let log = fs::read_to_string(cluster.log(node)).unwrap();
    assert!(log.lines().last().unwrap().contains(reason), "{log}");
}

#[actix_rt::test]
async fn a_single_node_whose_log_lacks_the_rows_does_not_start_until_the_loss_is_accepted() {
    let cluster = started(177, &[&OLD]).await;
    get_stuck(&cluster, &[1]).await;
    snapshot(&cluster, &[1], 10).await;
    cluster.stop(1);
    for _ in 0..2 {
        exits(&cluster, 1, "cannot restore them").await;
    }
    run(&cluster, 1, &OLD).await;
    check(&cluster, 1, r#"execute ["INSERT INTO a VALUES (1)"] => ok"#).await;
    run(&cluster, 1, &NEW).await;
    has_rows(&cluster, 1, 1).await;
}

//! Tests that replicas stay equal whatever a client sends, and that one that differs is detected and rebuilt
//! from a good one.

use std::fs;
use std::rc::Rc;
use std::time::Duration;

use orama_policy::JoinAs;
use orama_protocol::replicas::{Group, Rebuild, Verdict};
use serde_json::Value;

use super::agent::{Agent, launch, ready};
use super::cluster::Cluster;
use super::disk::Disk;
use super::rqlite::{self, begin, get_json, leader, write};
use super::sql::{Node, ROWS, TABLE, insert};

/// Starts a comparison of the replicas, and returns the digest that each of these nodes computes for it.
async fn digests(cluster: &Cluster, nodes: &[u8]) -> Vec<Value> {
    let latest = async |node: u8| {
        let replica = get_json(cluster.ip(node), "/replica").await?;
        replica["checks"].as_array()?.last().cloned()
    };
    let before = latest(1).await.map(|check| check["index"].clone());
    Node(cluster, 1).post("/replica/check", Vec::new()).await.unwrap();
    let is_new = async || {
        latest(1).await.map(|check| check["index"].clone()).filter(|index| Some(index) != before.as_ref())
    };
    let index = cluster.wait("a comparison", is_new).await;
    let mut digests = Vec::new();
    for node in nodes {
        let check =
            cluster.wait("its result", async || latest(*node).await.filter(|check| check["index"] == index));
        digests.push(check.await["digest"].clone());
    }
    assert!(digests[0].is_string(), "{digests:?}");
    digests
}

#[actix_rt::test]
async fn a_write_has_the_same_outcome_on_a_replica_that_applies_it_later_or_after_a_restart() {
    let cluster = rqlite::cluster(55);
    let (leader, replica) = (Node(&cluster, 1), Node(&cluster, 2));
    cluster.set_members(&[1, 2]);
    leader.start(&[]).await;
    replica.start(&[]).await;
    leader.execute("PRAGMA foreign_keys = ON").await;
    leader.execute("SELECT 1; PRAGMA journal_mode(DELETE); PRAGMA wal_checkpoint").await;
    leader.execute("CREATE TABLE parent (id INTEGER PRIMARY KEY, name)").await;
    leader.execute("CREATE TABLE child (id REFERENCES parent ON DELETE CASCADE)").await;
    leader
        .execute("CREATE TABLE made (at DEFAULT CURRENT_TIMESTAMP, exact, token DEFAULT (randomblob(16)))")
        .await;
    leader
        .execute("INSERT INTO parent VALUES (1, 'a'), (2, 'A'), (3, 'b'); INSERT INTO child VALUES (1), (2)")
        .await;
    leader.execute(TABLE).await;
    assert!(replica.catches_up().await);
    // After this snapshot, a restarted replica does not replay the PRAGMAs.
    replica.snapshot().await.unwrap();
    cluster.cut(2);

    leader.execute("PRAGMA case_sensitive_like(1); DELETE FROM parent WHERE name LIKE 'a'").await;
    leader
        .execute("INSERT INTO made (exact) VALUES (datetime('now')); INSERT INTO made (exact) VALUES (2)")
        .await;
    for (path, statement) in [
        ("/db/execute?norwtime&norwrandom", "INSERT INTO made (exact) VALUES (julianday('now') || random())"),
        ("/db/request", "INSERT INTO made (exact) VALUES (random())"),
        ("/db/execute", "INSERT INTO made (exact) SELECT id FROM parent ORDER BY random() LIMIT 1"),
    ] {
        let answer = leader.send(path, statement).await.unwrap();
        assert!(!answer.contains("error"), "{statement}: {answer}");
    }
    // Some of these inserts time out and some do not, but the same ones must do so on both nodes.
    let mut timeouts = 0;
    for rows in (1..=40).map(|step| step * 100) {
        let answer = leader.send("/db/execute?db_timeout=2ms&transaction", &insert(rows, 1)).await.unwrap();
        timeouts += usize::from(answer.contains("timeout"));
    }
    assert!((1..40).contains(&timeouts), "{timeouts}");
    assert_eq!(leader.value("SELECT count(*) FROM child").await, 1);
    assert_eq!(leader.value("SELECT count(DISTINCT token) FROM made").await, 5);
    assert_eq!(leader.value("SELECT max(abs(unixepoch(at) - unixepoch())) < 600 FROM made").await, 1);

    replica.start(&[]).await;
    let equal = digests(&cluster, &[1, 2]).await;
    assert_eq!(equal[0], equal[1]);
    // The leader must also get the same data when it replays its log.
    cluster.cut(1);
    leader.start(&[]).await;
    assert_eq!(digests(&cluster, &[1]).await[0], equal[0]);
    leader.execute("UPDATE made SET exact = '2' WHERE exact = 2").await;
    assert_ne!(digests(&cluster, &[1]).await[0], equal[0], "a value of another type is another content");
}

#[actix_rt::test]
async fn a_replica_that_starts_is_ready_only_when_it_has_applied_the_log() {
    const WRITES: u32 = 12;
    let cluster = rqlite::cluster(60);
    let (leader, replica) = (Node(&cluster, 1), Node(&cluster, 2));
    cluster.set_members(&[1, 2]);
    leader.start(&[]).await;
    replica.start(&[]).await;
    leader.execute(TABLE).await;
    // While the replica is down the leader backs off, so its heartbeats later arrive long before its entries.
    cluster.stop(2);
    let slow = "WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < 1000000) \
                INSERT INTO kept SELECT max(i) FROM n";
    for _ in 0..WRITES {
        leader.execute(slow).await;
    }
    cluster.start(2, Some(JoinAs::Replica), &[]);
    // Use one long request, so that it is still waiting when the first entries arrive.
    let url = format!("http://{}:4001/readyz?sync&timeout=60s", cluster.ip(2));
    let is_ready = async || {
        let answer = rqlite::client().get(&url).timeout(Duration::from_secs(70)).send().await;
        answer.ok()?.status().is_success().then_some(())
    };
    cluster.wait("a replica that is ready", is_ready).await;
    assert_eq!(replica.value(ROWS).await, WRITES);
}

/// Stops the node, corrupts its snapshot as a power cut could under the previous release, and starts it
/// again.
async fn damage(cluster: &Cluster, node: u8, change: impl Fn(&mut Vec<u8>)) {
    cluster.wait("a snapshot", async || Node(cluster, node).snapshot().await).await;
    cluster.stop(node);
    let files = fs::read_dir(cluster.volume(node).join("rqlite/rsnapshots")).unwrap();
    let mut files = files.map(|entry| entry.unwrap().path());
    let path = files.find(|path| path.extension().is_some_and(|end| end == "db")).unwrap();
    let mut bytes = fs::read(&path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
    launch(cluster, node);
}

fn rebuild(cluster: &Cluster, node: u8) -> Rebuild {
    Rebuild {
        node: cluster.id(node),
        service: "rqlite".into(),
        trust_leader: false,
        begin_before: i64::MAX as u64,
    }
}

/// Waits until all three replicas have been compared and `node` has the `wanted` verdict.
async fn has_verdict(cluster: &Cluster, agent: &Agent, node: u8, wanted: Verdict) -> Group {
    let judged = async || {
        let group = agent.group().await;
        let is_complete = (1..=3).all(|other| group.verdict(&cluster.id(other)).is_some());
        (is_complete && group.verdict(&cluster.id(node)).as_ref() == Some(&wanted)).then_some(group)
    };
    cluster.wait(&format!("{wanted:?} at {node}"), judged).await
}

#[actix_rt::test]
async fn a_bad_replica_is_found_under_writes_and_rebuilt() {
    let cluster = Rc::new(rqlite::cluster(56));
    begin(&cluster, 3).await;
    for node in 1..=3 {
        ready(&cluster, node).await;
    }
    write(&cluster, 1, TABLE).await;
    write(&cluster, 1, "INSERT INTO kept VALUES ('the true content')").await;
    let agents = [1, 2, 3].map(|node| Agent::start(&cluster, node, 3));
    let writer = Rc::clone(&cluster);
    let writes = actix_rt::spawn(async move {
        for _ in 0..2000 {
            write(&writer, 1, "INSERT INTO kept VALUES (CURRENT_TIMESTAMP)").await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    for _ in 0..5 {
        agents[0].common.compare().await.unwrap();
        has_verdict(&cluster, &agents[0], 3, Verdict::Good).await;
    }
    assert!(agents.iter().all(|agent| agent.facts.node.get().alarms.is_empty()));

    damage(&cluster, 3, |bytes| {
        let at = bytes.windows(8).position(|text| text == b"the true").unwrap();
        bytes[at] = b'T';
    })
    .await;
    agents[2].raises("differs from the majority; run `orama cluster rebuild").await;
    assert!(agents[..2].iter().all(|agent| agent.facts.node.get().alarms.is_empty()));
    writes.abort();

    // Without node 2, node 3 is needed for quorum.
    cluster.cut(2);
    write(&cluster, 1, &insert(1, 1)).await;
    agents[2].accept(1, &rebuild(&cluster, 3)).await;
    agents[2].is_done_with::<Rebuild>().await;
    assert!(agents[2].has_alarm("the other voters would have no quorum"));
    launch(&cluster, 2);
    ready(&cluster, 2).await;
    has_verdict(&cluster, &agents[0], 3, Verdict::Diverged).await;

    agents[2].accept(2, &rebuild(&cluster, 3)).await;
    agents[2].is_done_with::<Rebuild>().await;
    ready(&cluster, 3).await;
    cluster.wait("no alarm", async || agents[2].facts.node.get().alarms.is_empty().then_some(())).await;
    let votes = async || (agents[0].group().await.voters().len() == 3).then_some(());
    cluster.wait("its promotion", votes).await;
    ready(&cluster, 3).await;
    assert_eq!(Node(&cluster, 3).value("SELECT content FROM kept LIMIT 1").await, "the true content");
    assert!(!cluster.volume(3).join("rqlite/raft/aside").exists());
}

#[actix_rt::test]
async fn a_damaged_replica_is_rebuilt_also_if_it_leads_or_cannot_start() {
    let cluster = Rc::new(rqlite::cluster(57));
    begin(&cluster, 2).await;
    for node in 1..=2 {
        ready(&cluster, node).await;
    }
    write(&cluster, 1, TABLE).await;
    write(&cluster, 1, &insert(100, 1000)).await;
    assert!(Node(&cluster, 2).catches_up().await);
    let agents = [1, 2].map(|node| Agent::start(&cluster, node, 2));
    // Corrupt the type byte of a page of rows.
    damage(&cluster, 2, |bytes| bytes[4 * 4096] = 0xff).await;
    agents[1].raises("replica of rqlite is damaged").await;
    agents[0].accept(1, &Rebuild { trust_leader: true, ..rebuild(&cluster, 1) }).await;
    agents[0].is_done_with::<Rebuild>().await;
    assert!(agents[0].has_alarm("cannot rebuild rqlite"), "it has the only good copy");

    // Make the damaged node the leader by restarting node 1, which hands over its leadership when it stops.
    let is_leader = async || {
        let current = leader(&cluster, 2).await?;
        if current == 1 {
            cluster.stop(1);
            launch(&cluster, 1);
        }
        (current == 2).then_some(())
    };
    cluster.wait("a damaged leader", is_leader).await;
    ready(&cluster, 1).await;
    agents[1].accept(1, &rebuild(&cluster, 2)).await;
    agents[1].is_done_with::<Rebuild>().await;
    assert!(!agents[1].has_alarm("cannot rebuild"), "{:?}", agents[1].facts.node.get().alarms);
    ready(&cluster, 2).await;
    assert_eq!(Node(&cluster, 2).value("SELECT sum(length(content)) FROM kept").await, 100_000);

    // Add a non-voting replica whose agent does not promote it, and truncate its snapshot so that it cannot
    // start.
    cluster.set_members(&[1, 2, 3]);
    Node(&cluster, 3).start(&[]).await;
    ready(&cluster, 3).await;
    write(&cluster, 1, &insert(1, 1)).await;
    damage(&cluster, 3, Vec::clear).await;
    cluster.wait("a failed start", async || cluster.has_exited(3).then_some(())).await;
    let restarted = Rc::clone(&cluster);
    let three = Agent::restarting_with(&cluster, 3, 3, move || {
        restarted.cut(3);
        launch(&restarted, 3);
    });
    three.accept(1, &rebuild(&cluster, 3)).await;
    three.is_done_with::<Rebuild>().await;
    ready(&cluster, 3).await;
    assert_eq!(Node(&cluster, 3).value(ROWS).await, 101);
}

#[actix_rt::test]
async fn a_database_that_has_filled_its_disk_accepts_a_delete_and_then_writes_again() {
    let cluster = rqlite::cluster(58);
    let (node, disk) = (Node(&cluster, 1), Disk::new(&cluster, 1));
    node.start(&[]).await;
    node.execute(TABLE).await;
    node.execute(&insert(80, 100_000)).await;
    node.snapshot().await.unwrap();
    // This file stands for the space that a real volume reserves for the agent to write the service's private
    // files.
    let for_root = cluster.volume(1).join("for-root");
    fs::write(&for_root, [0; 64 << 10]).unwrap();
    disk.fill(256 << 10);
    assert_eq!(node.send("/db/execute", &insert(10, 100_000)).await, None, "it cannot be applied");
    cluster.cut(1);
    fs::remove_file(for_root).unwrap();
    disk.sync();

    node.start(&[]).await;
    assert_eq!(node.value(ROWS).await, 90);
    let refused = node.send("/db/execute", &insert(1, 1)).await.unwrap();
    assert!(refused.contains("only DELETE, DROP and VACUUM"), "{refused}");
    node.execute("DELETE FROM kept WHERE rowid > 10").await;
    write(&cluster, 1, &insert(1, 1)).await;
    assert_eq!(node.value(ROWS).await, 11);
}

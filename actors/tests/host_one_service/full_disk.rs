//! An rqlite node stops instead of skipping a committed entry, and no statement stops it permanently.

use std::fs;
use std::path::Path;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use orama_actors::service::machine::JITTER_PERCENT;
use orama_policy::{Policy, Sets};

use super::disk::Disk;
use super::rqlite;
use super::sql::{Node, ROWS, TABLE, backup, insert};

/// Enough free space for Raft's log, so that an entry is stored but then cannot be applied.
const FREE_BYTES: u64 = 512 << 10;

#[actix_rt::test]
async fn a_replica_misses_nothing_that_was_written_while_its_disk_was_full() {
    let cluster = rqlite::cluster(40);
    let (leader, replica, disk) = (Node(&cluster, 1), Node(&cluster, 2), Disk::new(&cluster, 2));
    cluster.set_members(&[1, 2]);
    leader.start(&[]).await;
    replica.start(&[]).await;
    leader.execute(TABLE).await;
    let megabyte = insert(10, 100_000);
    leader.execute(&megabyte).await;
    let file = backup(leader).await;
    let statement = |text: &str| serde_json::json!([text]).to_string().into_bytes();
    for (path, body, rows) in [
        ("/db/execute", statement(&megabyte), 20),
        ("/db/execute?transaction", statement(&megabyte), 30),
        ("/db/request?transaction", statement(&megabyte), 40),
        ("/db/request", statement(&format!("{megabyte} RETURNING 1")), 50),
        ("/db/load", file, 10),
    ] {
        assert!(replica.catches_up().await);
        // Take a snapshot now, since an automatic one could free space after the disk is filled.
        replica.snapshot().await.unwrap();
        disk.fill(FREE_BYTES);
        leader.post(path, body).await.unwrap();
        assert!(!replica.catches_up().await, "{path} was skipped");
        disk.free();
        cluster.cut(2);
        replica.start(&[]).await;
        assert!(replica.catches_up().await);
        assert_eq!(replica.value(ROWS).await, rows, "{path}");
    }
}

/// The first snapshot fails while it checkpoints. The second has room for its increment, but not to apply
/// that.
#[actix_rt::test]
async fn a_snapshot_that_runs_out_of_room_loses_nothing() {
    let cluster = rqlite::cluster(41);
    let (node, disk) = (Node(&cluster, 1), Disk::new(&cluster, 1));
    node.start(&[]).await;
    node.execute(TABLE).await;
    node.snapshot().await.unwrap();
    for (free_bytes, rows) in [(FREE_BYTES, 11), (3 * FREE_BYTES, 22)] {
        node.execute(&insert(10, 100_000)).await;
        disk.fill(free_bytes);
        assert!(node.snapshot().await.is_none(), "there is no room for it");
        disk.free();
        next_snapshot_has(node, rows).await;
    }
}

/// Adds a row, takes a snapshot, restarts the node, and asserts that it has `rows` rows.
async fn next_snapshot_has(node: Node<'_>, rows: u32) {
    node.execute(&insert(1, 1)).await;
    node.snapshot().await.unwrap();
    node.0.cut(1);
    node.start(&[]).await;
    assert_eq!(node.value(ROWS).await, rows);
    assert_eq!(node.value("PRAGMA integrity_check").await, "ok");
}

#[actix_rt::test]
async fn a_snapshot_that_fails_before_or_after_its_commit_loses_nothing() {
    let cluster = rqlite::cluster(42);
    let node = Node(&cluster, 1);
    // A bind mount makes the snapshot's rename fail, since neither a mount point nor a file on another mount
    // can be renamed.
    let fail_at = async |path: &Path| {
        node.execute(&insert(10, 100_000)).await;
        mount(Some(path), path, None::<&Path>, MsFlags::MS_BIND, None::<&Path>).unwrap();
        let outcome = node.snapshot().await;
        umount2(path, MntFlags::MNT_DETACH).unwrap();
        assert!(outcome.is_none());
    };
    node.start(&[]).await;
    node.execute(TABLE).await;
    node.snapshot().await.unwrap();

    let store = cluster.volume(1).join("rqlite/rsnapshots");
    fail_at(&store).await;
    next_snapshot_has(node, 11).await;

    let mut files = fs::read_dir(&store).unwrap().map(|entry| entry.unwrap().path());
    fail_at(&files.find(|path| path.extension().is_some_and(|end| end == "db")).unwrap()).await;
    cluster.wait("an exit", async || cluster.has_exited(1).then_some(())).await;
    cluster.cut(1);
    node.start(&[]).await;
    next_snapshot_has(node, 22).await;
}

#[actix_rt::test]
async fn a_request_that_fails_on_every_node_stops_none() {
    let cluster = rqlite::cluster(43);
    let (node, disk) = (Node(&cluster, 1), Disk::new(&cluster, 1));
    // These are the profile's limits, scaled down to this disk, which also holds SQLite's temporary files.
    let volume = cluster.volume(1);
    let limits = [
        ("RQLITE_ENTRY_WAL_BYTES", "8000000"),
        ("RQLITE_ENTRY_TEMP_BYTES", "1000000"),
        ("SQLITE_TMPDIR", volume.to_str().unwrap()),
    ];
    node.start(&limits).await;
    node.execute(TABLE).await;
    node.execute("CREATE TABLE counted (id INTEGER PRIMARY KEY AUTOINCREMENT)").await;
    node.execute("INSERT INTO counted VALUES (9223372036854775807)").await;
    node.execute("VACUUM").await;
    node.snapshot().await.unwrap();
    // Together these inserts exceed the WAL limit. They succeed because it applies to each entry.
    node.execute(&insert(5000, 1000)).await;
    node.execute(&insert(5000, 1000)).await;
    let copy = format!("VACUUM INTO '{}/copy'", volume.display());
    for (statement, error) in [
        (&*insert(u32::MAX, 1000), "is full"),
        ("VACUUM", "is full"),
        ("CREATE INDEX sorted ON kept (content)", "is full"),
        ("INSERT INTO counted VALUES (NULL)", "is full"),
        (&format!("PRAGMA max_page_count = 1; {}", insert(1, 100_000)), "is full"),
        ("ATTACH 'missing/file' AS other", "not supported"),
        (&copy, "unable to open"),
    ] {
        let answer = node.send("/db/execute", statement).await.expect(statement);
        assert!(answer.contains(error), "{statement}: {answer}");
    }
    let damaged = [&b"SQLite format 3\0"[..], &[7; 8192]].concat();
    for path in ["/db/load", "/boot"] {
        assert_eq!(node.post(path, damaged.clone()).await, None, "{path}");
    }
    assert_eq!(node.value(ROWS).await, 10_000);
    disk.sync();
    cluster.cut(1);
    node.start(&limits).await;
    assert_eq!(node.value(ROWS).await, 10_000);
}

#[actix_rt::test]
async fn corruption_stops_a_node_unless_a_rebuild_has_not_cured_it() {
    let cluster = rqlite::cluster(44);
    let node = Node(&cluster, 1);
    let restart = async || {
        cluster.cut(1);
        node.start(&[]).await;
    };
    node.start(&[]).await;
    node.execute(TABLE).await;
    node.execute(&insert(1, 1)).await;
    let mut file = backup(node).await;
    // Corrupt the type byte of the table's root page.
    file[4096] = 0xff;

    // First corrupt only this node's file. The restart rebuilds it from the log.
    node.execute("PRAGMA shrink_memory").await;
    fs::write(cluster.volume(1).join("rqlite/db.sqlite"), &file).unwrap();
    assert_eq!(node.send("/db/execute", &insert(1, 1)).await, None);
    restart().await;
    assert_eq!(node.value(ROWS).await, 2);

    // Then load the corrupt file through the log, so that every node has it and a rebuild cannot cure it.
    node.post("/db/load", file).await.unwrap();
    assert_eq!(node.send("/db/execute", &insert(1, 1)).await, None);
    restart().await;
    assert!(node.send("/db/execute", &insert(1, 1)).await.unwrap().contains("malformed"));

    // A database with this schema could not be opened again, so the snapshot must be refused.
    node.execute("PRAGMA writable_schema = ON; UPDATE sqlite_master SET sql = 'CREATE nonsense'").await;
    assert!(node.snapshot().await.is_none());
    restart().await;
}

#[test]
fn the_profiles_restart_for_as_long_as_it_takes_and_limit_each_entry() {
    for name in ["rqlite", "registry"] {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../policies/{name}.toml"));
        let policy = Policy::parse(name, &fs::read_to_string(file).unwrap(), &Sets::builtin()).unwrap();
        let shortest_pause = orama_failure::jittered(policy.restart.initial, JITTER_PERCENT, 0);
        assert!(shortest_pause * policy.restart.intensity > policy.restart.window, "{name} can give up");

        let variables =
            orama_policy::Variables { node_id: "node".into(), wg_ip: [10, 0, 0, 1].into(), joins: None };
        let environment = policy.expand_env(&variables);
        let limit = |key: &str| -> u64 {
            environment.iter().find(|(name, _)| name == key).expect(key).1.parse().unwrap()
        };
        for key in ["RQLITE_ENTRY_TEMP_BYTES", "RQLITE_ENTRY_WAL_BYTES", "RQLITE_DISK_BYTES"] {
            assert!(limit(key) > 0, "{key}");
        }
    }
}

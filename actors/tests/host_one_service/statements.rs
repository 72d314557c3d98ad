//! Examples of the contract in `docs/reference/sql.md`.

use std::time::Duration;

use serde_json::json;

use super::cluster::{Cluster, SECRET};
use super::rqlite::{self, client, get_json};
use super::sql::Node;
use super::transcript::{call, check, common_digest, differences, sections};

async fn started(network: u8, nodes: &[u8]) -> Cluster {
    let cluster = rqlite::cluster(network);
    cluster.set_members(nodes);
    for node in nodes {
        Node(&cluster, *node).start(&[]).await;
    }
    cluster
}

async fn restart_from_snapshot(node: Node<'_>) {
    assert!(node.catches_up().await);
    node.0.wait("a snapshot", async || node.snapshot().await).await;
    node.0.cut(node.1);
    node.start(&[]).await;
}

#[actix_rt::test]
async fn the_examples_have_their_results_through_a_follower() {
    let cluster = started(150, &[1, 2]).await;
    for section in sections() {
        check(&cluster, 2, section).await;
    }
    let infinite = Node(&cluster, 2).send("/db/execute", "INSERT INTO a VALUES (-1e999) RETURNING id").await;
    assert!(infinite.unwrap().contains(r#"[[-9e999]],"rows_affected":1"#));
    common_digest(&cluster, &[1, 2]).await;
}

#[actix_rt::test]
async fn entries_are_strict_from_the_first_write_and_after_a_restart() {
    const COUNTERS: &str = r#"execute ["INSERT INTO t VALUES (1)"] => ok
        request ["SELECT last_insert_rowid()", "DELETE FROM t"] => [[0]] | ok"#;
    let cluster = started(149, &[1]).await;
    Node(&cluster, 1).execute("CREATE TABLE t (id)").await;
    check(&cluster, 1, COUNTERS).await;
    restart_from_snapshot(Node(&cluster, 1)).await;
    check(&cluster, 1, COUNTERS).await;
}

#[actix_rt::test]
async fn foreign_keys_stay_enforced_after_a_restart() {
    let cluster = started(151, &[1]).await;
    let node = Node(&cluster, 1);
    node.execute("PRAGMA foreign_keys = ON").await;
    node.execute("CREATE TABLE t (id INTEGER PRIMARY KEY, parent REFERENCES t)").await;
    restart_from_snapshot(node).await;
    check(&cluster, 1, r#"execute?transaction ["INSERT INTO t VALUES (1, 2)"] => !FOREIGN KEY"#).await;
}

#[actix_rt::test]
async fn replicas_draw_the_same_rowids_and_column_names() {
    let cluster = started(152, &[1, 2]).await;
    let sql =
        "CREATE TABLE t (id INTEGER PRIMARY KEY); INSERT INTO t VALUES (9223372036854775807), (NULL), (NULL);
               CREATE TABLE u AS SELECT id, id, id, id, id, id, id, id FROM t";
    Node(&cluster, 1).execute(sql).await;
    common_digest(&cluster, &[1, 2]).await;
}

#[actix_rt::test]
async fn a_timeout_does_not_depend_on_the_caches_of_a_node() {
    const TABLES: usize = 40;
    let cluster = started(153, &[1, 2]).await;
    for n in 0..TABLES {
        let sql = format!("CREATE VIRTUAL TABLE t{n} USING fts5 (body); INSERT INTO t{n} VALUES ('warm')");
        Node(&cluster, 1).execute(&sql).await;
    }
    restart_from_snapshot(Node(&cluster, 2)).await;
    let mut timeouts = 0;
    for n in (0..TABLES).rev() {
        let (path, sql) =
            (format!("execute?db_timeout={}ns", 20 * n * n + 1), format!("INSERT INTO t{n} VALUES ('a')"));
        let failed = differences(&cluster, 1, &format!("{path} {} => ok", json!([sql]))).await.len();
        check(&cluster, 1, &format!(r#"query ["SELECT count(*) FROM t{n}"] => [[{}]]"#, 2 - failed)).await;
        timeouts += failed;
    }
    assert!((1..TABLES).contains(&timeouts), "{timeouts}");
    common_digest(&cluster, &[1, 2]).await;
}

#[actix_rt::test]
async fn a_dump_loads_into_an_equal_database() {
    let cluster = started(154, &[1, 2]).await;
    let (leader, follower) = (Node(&cluster, 1), Node(&cluster, 2));
    leader.execute("CREATE TABLE gone (id); DROP TABLE gone").await;
    let empty = super::sql::backup(leader).await;
    let schema = r#"CREATE VIRTUAL TABLE r USING rtree (id, low, high); INSERT INTO r VALUES (1, 2, 3);
        CREATE VIRTUAL TABLE f USING fts5 (body); INSERT INTO f VALUES ('some words');
        CREATE TABLE "z's" (id INTEGER PRIMARY KEY AUTOINCREMENT, "a""b", twice AS (id * 2));
        INSERT INTO "z's" VALUES (1, 'a' || char(0) || 'b'), (2, 0.1 + 0.2), (3, x'ff'), (4, 1e999), (9, NULL);
        CREATE TRIGGER t AFTER INSERT ON "z's" BEGIN INSERT INTO f VALUES ('more words'); END;
        DELETE FROM "z's" WHERE id = 9; PRAGMA user_version = 7; ANALYZE"#;
    leader.execute(schema).await;
    leader.execute("PRAGMA foreign_keys = ON").await;
    let digest = common_digest(&cluster, &[1]).await;
    let dump = call(&cluster, 2, "/db/backup?fmt=sql", None).await.unwrap();
    leader.post("/db/load", empty).await.unwrap();
    let load = async |sql: &str| follower.post("/db/load", sql.into()).await.unwrap();
    assert!(load(dump.strip_suffix("COMMIT;\n").expect(&dump)).await.contains("transaction open"));
    let loaded = load(&dump).await;
    assert!(!loaded.contains("error"), "{loaded}");
    assert!(load(&dump).await.contains("already exists"));
    assert_eq!(common_digest(&cluster, &[1, 2]).await, digest);
    leader.execute(r#"INSERT INTO "z's" DEFAULT VALUES; INSERT INTO r VALUES (2, 2, 4)"#).await;
    assert_eq!(leader.value("SELECT count(*) FROM f('words'), r WHERE low < 3").await, 4);
}

#[actix_rt::test]
async fn a_backup_that_fails_midway_is_an_incomplete_response() {
    const CURL_PARTIAL_FILE: i32 = 18;
    let cluster = started(157, &[1]).await;
    let node = Node(&cluster, 1);
    node.execute("CREATE TABLE z (id); CREATE TABLE a AS SELECT zeroblob(100000)").await;
    let mut file = super::sql::backup(node).await;
    // Corrupt the type byte of the root page of table z.
    file[4096] = 0xff;
    node.post("/db/load", file).await.unwrap();
    let password = orama_policy::Common::new(SECRET, Vec::new()).secret_of("rqlite");
    let mut curl = std::process::Command::new("curl");
    curl.args(["-s", "--noproxy", "*", "-m", "90", "-u", &["client:", &password].concat()]);
    curl.arg(format!("http://{}:4001/db/backup?fmt=sql", cluster.ip(1)));
    assert_eq!(curl.output().unwrap().status.code(), Some(CURL_PARTIAL_FILE));
}

#[actix_rt::test]
async fn a_query_holds_up_no_write_and_ends_when_its_client_disconnects() {
    let cluster = started(155, &[1]).await;
    let readers = async |wanted: u64| {
        let status = get_json(cluster.ip(1), "/status").await?;
        (status["store"]["sqlite3"]["conn_pool_stats"]["ro"]["in_use"] == wanted).then_some(())
    };
    let endless =
        json!(["WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i FROM n) SELECT max(i) FROM n"]);
    let query = client().post(format!("http://{}:4001/db/query?level=strong", cluster.ip(1)));
    let write = async {
        cluster.wait("a running query", async || readers(1).await).await;
        Node(&cluster, 1).execute("CREATE TABLE t (id)").await;
    };
    tokio::select! {
        response = query.timeout(Duration::from_secs(300)).send_json(&endless) => panic!("{response:?}"),
        () = write => {}
    }
    cluster.wait("the end of the query", async || readers(0).await).await;
}

/// CVE-2025-6965: SQLite stores the number of a term in 16 bits.
#[actix_rt::test]
async fn too_many_aggregate_terms_are_an_error() {
    let cluster = started(156, &[1]).await;
    let columns: Vec<_> = (0..1000).map(|n| format!("c{n}")).collect();
    Node(&cluster, 1).execute(&format!("CREATE TABLE t ({})", columns.join(","))).await;
    let terms: Vec<_> = (0..33_000).map(|n| format!("t{}.c{}", n / 1000, n % 1000)).collect();
    let tables: Vec<_> = (0..33).map(|n| format!("t t{n}")).collect();
    let sql = format!("SELECT count(*) IN ({}) FROM {}", terms.join(","), tables.join(","));
    check(&cluster, 1, &format!("query {} => !too many aggregate terms", json!([sql]))).await;
}

//! Tests mixed clusters and rollbacks with the rqlited of the previous release, and that the data of every
//! release opens. The released programs are built from git.

#[expect(dead_code, reason = "shared with host_one_service")]
#[path = "host_one_service/cluster.rs"]
mod cluster;
#[expect(dead_code, reason = "shared with host_sql")]
#[path = "host_sql/grammar.rs"]
mod grammar;
#[expect(dead_code, reason = "shared with host_one_service")]
#[path = "host_one_service/links.rs"]
mod links;
#[path = "host_rqlite_upgrade/open_transaction.rs"]
mod open_transaction;
#[path = "../../services/program.rs"]
mod program;
#[expect(dead_code, reason = "shared with host_sql")]
#[path = "host_sql/request.rs"]
mod request;
#[path = "host_one_service/transcript.rs"]
mod transcript;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{LazyLock, Mutex};

use cluster::{Cluster, TEMPORARY};
use orama_policy::JoinAs;
use orama_testing::releases::{self, Release};
use transcript::{call, check, common_digest, differences, sections};

const PACKAGE: &str = "github.com/rqlite/rqlite/v8/cmd/rqlited";
const OPTIONS: (bool, &str) = (true, "osusergo,netgo,sqlite_omit_load_extension");
const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

static NEW: LazyLock<PathBuf> = LazyLock::new(|| {
    let module = Path::new(ROOT).join("services/rqlite");
    program::built(&module, PACKAGE, OPTIONS, Path::new(TEMPORARY).join("rqlited"))
});
/// The latest release.
static PREVIOUS: LazyLock<PathBuf> = LazyLock::new(|| released(releases::PREVIOUS));
/// Release 0.3, which has neither sessions nor strict entries.
static OLD: LazyLock<PathBuf> = LazyLock::new(|| released(releases::V0_3));
/// The oldest release, whose replicas each use their own clock and random numbers.
static OLDEST: LazyLock<PathBuf> = LazyLock::new(|| released(releases::OLDEST));

fn released(Release(commit): Release) -> PathBuf {
    // All releases are built in one folder, so that Go compiles SQLite only once.
    static FOLDER: Mutex<()> = Mutex::new(());
    let (_held, kept) = (FOLDER.lock().unwrap(), Path::new(TEMPORARY).join(format!("rqlited-{commit}")));
    if !kept.exists() {
        let source = tempfile::tempdir().unwrap();
        let archive = source.path().join("source.tar");
        let mut git = Command::new("git");
        git.current_dir(ROOT).args(["archive", commit, "services/rqlite", "--output"]).arg(&archive);
        assert!(git.status().unwrap().success(), "cannot export {commit}; run `git fetch --unshallow`");
        assert!(Command::new("tar").current_dir(&source).arg("-xf").arg(archive).status().unwrap().success());
        let (module, draft) =
            (source.path().join("services/rqlite"), kept.with_file_name("rqlited-released"));
        fs::rename(program::compiled(&module, PACKAGE, OPTIONS, draft), &kept).unwrap();
    }
    kept
}

/// Starts one node for each of these programs. Node 1 is the only voter.
async fn started(network: u8, programs: &[&Path]) -> Cluster {
    let cluster =
        Cluster::new("rqlite", Path::new(TEMPORARY).join(format!("rqlited-link-{network}")), network);
    start_empty(&cluster, programs).await;
    cluster
}

async fn start_empty(cluster: &Cluster, programs: &[&Path]) {
    start_with_entries(cluster, programs, Entries::Lenient).await;
}

/// What a leader of releases 0.4 to 0.6 writes. Today's always writes strict entries.
#[derive(Clone, Copy, PartialEq)]
enum Entries {
    /// Before the release is finalized.
    Lenient,
    Strict,
}

async fn start_with_entries(cluster: &Cluster, programs: &[&Path], entries: Entries) {
    for node in (1..=3).filter(|node| cluster.is_started(*node)) {
        cluster.cut(node);
        fs::remove_dir_all(cluster.volume(node)).unwrap();
    }
    if entries == Entries::Strict {
        mark_finalized(cluster, 1);
    }
    cluster.set_members(&[1, 2, 3][..programs.len()]);
    for (node, program) in (1..).zip(programs) {
        run(cluster, node, program).await;
    }
}

/// Creates the file that tells the node's rqlite 0.6 that its release is finalized. As the leader, it then
/// writes [`Entries::Strict`] to the Raft log.
fn mark_finalized(cluster: &Cluster, node: u8) {
    let data = cluster.volume(node).join("rqlite");
    fs::create_dir_all(&data).unwrap();
    File::create(data.join("finalized")).unwrap();
}

/// Starts the node with `program`. If it is running it is killed first, so that `program` replays its log.
async fn run(cluster: &Cluster, node: u8, program: &Path) {
    if cluster.is_started(node) {
        cluster.cut(node);
    }
    start(cluster, node, program, (node != 1).then_some(JoinAs::Replica)).await;
}

async fn start(cluster: &Cluster, node: u8, program: &Path, joins: Option<JoinAs>) {
    launch(cluster, node, program, joins);
    until_ready(cluster, node).await;
}

fn launch(cluster: &Cluster, node: u8, program: &Path, joins: Option<JoinAs>) {
    let _absent = fs::remove_file(cluster.program());
    std::os::unix::fs::symlink(program, cluster.program()).unwrap();
    cluster.start(node, joins, &[]);
}

async fn until_ready(cluster: &Cluster, node: u8) {
    let ready = async || {
        call(cluster, node, "/readyz?sync&timeout=1s", None).await.filter(|text| text.contains("sync ok"))
    };
    cluster.wait("a database that is ready", ready).await;
}

fn is_strict(section: &str) -> bool {
    section.starts_with("# Strict")
}

/// Sends every example, and asserts that those which need a strict entry fail in any other.
async fn check_examples(cluster: &Cluster, node: u8, entries: Entries) {
    for section in sections() {
        let found = differences(cluster, node, section).await;
        let holds = entries == Entries::Strict || !is_strict(section);
        assert_eq!(found.is_empty(), holds, "{section}\n{found:#?}");
    }
}

/// Ends the session that the clients of release 0.3 share, and asserts that today's program replays the log
/// of node 1 to the same data.
async fn check_replay(cluster: &Cluster, context: &str) {
    for sql in [r#"["COMMIT"]"#, r#"["PRAGMA foreign_keys = OFF"]"#] {
        call(cluster, 1, "/db/execute", Some(sql)).await.unwrap();
    }
    let digest = common_digest(cluster, &[1]).await;
    run(cluster, 1, &NEW).await;
    assert_eq!(common_digest(cluster, &[1]).await, digest, "{context}");
}

#[actix_rt::test]
async fn the_snapshot_and_the_log_of_every_release_give_the_same_rows() {
    let cluster = started(167, &[]).await;
    let insert = r#"execute ["INSERT INTO t VALUES (random())"] => ok"#;
    let rows = async || call(&cluster, 1, "/db/query", Some(r#"["SELECT * FROM t"]"#)).await.unwrap();
    for old in releases::ALL.map(released) {
        start_empty(&cluster, &[&old]).await;
        check(&cluster, 1, r#"execute ["CREATE TABLE t (id INTEGER)"] => ok"#).await;
        check(&cluster, 1, insert).await;
        assert_eq!(call(&cluster, 1, "/snapshot", Some("")).await.unwrap(), "");
        check(&cluster, 1, insert).await;
        let before = rows().await;
        run(&cluster, 1, &NEW).await;
        assert_eq!(rows().await, before, "{}", old.display());
        check(&cluster, 1, insert).await;
        check(&cluster, 1, r#"query ["SELECT count(*) FROM t"] => [[3]]"#).await;
    }
}

#[actix_rt::test]
async fn each_example_fails_on_release_0_3_and_its_log_replays_to_the_same_data() {
    let cluster = started(160, &[]).await;
    for section in sections() {
        start_empty(&cluster, &[&OLD]).await;
        // Drop the heap limit, which would make every later statement fail on that release.
        let section = section.replace("hard_heap_limit = 1", "hard_heap_limit");
        assert!(!differences(&cluster, 1, &section).await.is_empty(), "{section}");
        check_replay(&cluster, &section).await;
    }
}

#[actix_rt::test]
async fn generated_requests_to_release_0_3_replay_to_the_same_data() {
    let cluster = started(170, &[]).await;
    // Each log is short, since a snapshot of that release forgets the session that its clients share.
    for seed in 1..=6 {
        start_empty(&cluster, &[&OLD]).await;
        let mut grammar = grammar::Grammar::new(seed);
        send_generated(&cluster, 1, &mut grammar, &["schema"]).await;
        for _ in 0..3 {
            send_generated(&cluster, 1, &mut grammar, &["request"; 50]).await;
        }
        check_replay(&cluster, &format!("seed {seed}")).await;
    }
}

#[actix_rt::test]
async fn the_examples_of_releases_with_sessions_replay_to_the_same_data() {
    let cluster = started(181, &[]).await;
    for old in [releases::V0_4, releases::V0_5].map(released) {
        for entries in [Entries::Lenient, Entries::Strict] {
            start_with_entries(&cluster, &[&old], entries).await;
            check_examples(&cluster, 1, entries).await;
            check_replay(&cluster, &old.display().to_string()).await;
        }
    }
}

/// The previous release writes strict entries only if it recognises that its follower applies them.
#[actix_rt::test]
async fn a_mixed_cluster_agrees_whichever_release_leads_and_either_replays_the_log() {
    let cluster = started(161, &[]).await;
    let returning = r#"execute ["CREATE TABLE returned (id)", "INSERT INTO returned VALUES (1) RETURNING id; -- note"] => ok | [[1]]"#;
    for (leader, follower, entries) in [
        (&**NEW, &**PREVIOUS, Entries::Strict),
        (&**PREVIOUS, &**NEW, Entries::Strict),
        (&**PREVIOUS, &**NEW, Entries::Lenient),
    ] {
        start_with_entries(&cluster, &[leader, follower], entries).await;
        check(&cluster, 2, returning).await;
        check_examples(&cluster, 2, entries).await;
        let digest = common_digest(&cluster, &[1, 2]).await;
        run(&cluster, 1, follower).await;
        run(&cluster, 2, leader).await;
        assert_eq!(common_digest(&cluster, &[1, 2]).await, digest);
    }
}

#[actix_rt::test]
async fn both_releases_get_the_same_data_from_generated_requests() {
    let cluster = started(162, &[]).await;
    for (seed, programs, entries) in [
        (2, [&**PREVIOUS, &**NEW], Entries::Lenient),
        (3, [&**NEW, &**PREVIOUS], Entries::Strict),
        (4, [&**PREVIOUS, &**NEW], Entries::Strict),
    ] {
        start_with_entries(&cluster, &programs, entries).await;
        let mut grammar = grammar::Grammar::new(seed);
        send_generated(&cluster, 1, &mut grammar, &["schema"]).await;
        for round in 0..30 {
            println!("seed {seed}, round {round}");
            send_generated(&cluster, 1, &mut grammar, &["request"; 50]).await;
            common_digest(&cluster, &[1, 2]).await;
        }
    }
}

/// Sends requests generated from these rules, and leaves no transaction open, whichever release leads.
async fn send_generated(cluster: &Cluster, node: u8, grammar: &mut grammar::Grammar, rules: &[&'static str]) {
    for rule in rules {
        let requests = grammar.expand(rule);
        // Skip random rowids, which release 0.3 draws by itself, and queued writes, which can block its
        // queue.
        let is_usable = |text: &&str| !text.contains("random_rowid (token)") && !text.contains("?queue");
        for request in requests.split(" >> ").filter(is_usable).map(request::Request::parse) {
            if !request.has("query") {
                call(cluster, node, &request.path, Some(&request.body())).await.expect(&requests);
            }
        }
    }
    let reset = r#"["COMMIT", "ROLLBACK", "PRAGMA query_only = 0"]"#;
    call(cluster, node, "/db/execute", Some(reset)).await.unwrap();
}

#[actix_rt::test]
async fn three_voters_agree_through_a_rolling_update_and_its_rollback() {
    // Every node is finalized, since any may become the leader. Otherwise replicas can differ even without an
    // update: SQL's `changes()` and `last_insert_rowid()` keep their values between requests, but not over a restart.
    let cluster = started(169, &[]).await;
    start_with_entries(&cluster, &[&PREVIOUS], Entries::Strict).await;
    cluster.set_members(&[1, 2, 3]);
    for node in [2, 3] {
        mark_finalized(&cluster, node);
        start(&cluster, node, &PREVIOUS, Some(JoinAs::Voter)).await;
    }
    let mut grammar = grammar::Grammar::new(3);
    send_generated(&cluster, 1, &mut grammar, &["schema"]).await;
    check(&cluster, 1, r#"execute ["CREATE TABLE restarts (id)"] => ok"#).await;
    for program in [&**NEW, &**PREVIOUS] {
        for (node, other) in [(1, 2), (2, 3), (3, 1)] {
            println!("node {node} restarts with {}", program.display());
            cluster.stop(node);
            until_ready(&cluster, other).await;
            send_generated(&cluster, other, &mut grammar, &["request"; 50]).await;
            check(&cluster, other, r#"execute ["INSERT INTO restarts VALUES (random())"] => ok"#).await;
            start(&cluster, node, program, Some(JoinAs::Voter)).await;
            send_generated(&cluster, node, &mut grammar, &["request"; 50]).await;
            common_digest(&cluster, &[1, 2, 3]).await;
        }
    }
    check(&cluster, 1, r#"query ["SELECT count(*) FROM restarts"] => [[6]]"#).await;
}

#[actix_rt::test]
async fn a_node_that_rolls_back_has_the_same_data() {
    let cluster = started(163, &[&NEW, &NEW, &NEW]).await;
    // Node 3 misses the entries, and gets them after its rollback.
    cluster.cut(3);
    check_examples(&cluster, 1, Entries::Strict).await;
    let digest = common_digest(&cluster, &[1, 2]).await;
    cluster.stop(2);
    run(&cluster, 2, &PREVIOUS).await;
    run(&cluster, 3, &PREVIOUS).await;
    assert_eq!(common_digest(&cluster, &[1, 2, 3]).await, digest);
}

#[actix_rt::test]
async fn a_leader_that_crashes_into_the_previous_release_has_the_same_data() {
    let cluster = started(164, &[&NEW]).await;
    check_examples(&cluster, 1, Entries::Strict).await;
    let digest = common_digest(&cluster, &[1]).await;
    run(&cluster, 1, &PREVIOUS).await;
    assert_eq!(common_digest(&cluster, &[1]).await, digest);
    run(&cluster, 1, &NEW).await;
    check(&cluster, 1, r#"execute ["DELETE FROM s RETURNING zeroblob(17000000)"] => !exceeds"#).await;
    run(&cluster, 1, &PREVIOUS).await;
    assert_eq!(common_digest(&cluster, &[1]).await, digest);
}

#[actix_rt::test]
async fn entries_stay_strict_after_a_rollback() {
    let cluster = started(183, &[&NEW]).await;
    cluster.stop(1);
    run(&cluster, 1, &PREVIOUS).await;
    for section in sections().filter(|section| is_strict(section)) {
        check(&cluster, 1, section).await;
    }
}

#[actix_rt::test]
async fn an_endless_write_ends_on_both_releases() {
    let cluster = started(171, &[&NEW, &PREVIOUS]).await;
    let writes = r#"execute ["CREATE TABLE t (id)"] => ok
        execute ["WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i FROM n) INSERT INTO t SELECT max(i) FROM n"] => !execute timeout
        execute ["INSERT INTO t VALUES (2)"] => ok"#;
    check(&cluster, 1, writes).await;
    until_ready(&cluster, 2).await;
    common_digest(&cluster, &[1, 2]).await;
}

/// The test looks for the timeout in the leader's log, since waiting for it would take over a minute.
#[actix_rt::test]
async fn a_write_gets_a_default_timeout() {
    let cluster = started(180, &[]).await;
    let plain = r#"execute ["CREATE TABLE t (id)"] => ok"#;
    let transaction = r#"execute ["BEGIN", "CREATE TABLE t (id)", "COMMIT"] => ok | ok | ok"#;
    for (follower, write) in [(&**PREVIOUS, plain), (&**PREVIOUS, transaction), (&**NEW, transaction)] {
        start_empty(&cluster, &[&NEW, follower]).await;
        check(&cluster, 1, write).await;
        let log = fs::read(cluster.volume(1).join("rqlite/raft.db")).unwrap();
        assert!(String::from_utf8_lossy(&log).contains(r#","t":6"#), "{}: {write}", follower.display());
    }
    // A client can also override the default timeout of a script.
    check(&cluster, 1, "load?db_timeout=1ns INSERT INTO t VALUES (1), (2), (3); => !execute timeout").await;
}

/// Release 0.3 was compiled with a Go that does not know the letter U+1C89, so it refused such a parameter. The one
/// here is compiled with today's Go, and only serves to write the entries.
#[actix_rt::test]
async fn an_entry_of_release_0_3_fails_on_a_letter_that_it_did_not_know() {
    let cluster = started(182, &[&OLD]).await;
    check(&cluster, 1, r#"execute ["CREATE TABLE t (id)"] => ok"#).await;
    for (name, value) in [('\u{1c88}', 1), ('\u{1c89}', 2)] {
        let named = format!(r#"["INSERT INTO t VALUES (:{name})", {{"{name}": {value}}}]"#);
        let body = format!(r#"["INSERT INTO t VALUES (-{value})", {named}]"#);
        call(&cluster, 1, "/db/execute?transaction", Some(&body)).await.unwrap();
    }
    run(&cluster, 1, &NEW).await;
    check(&cluster, 1, r#"query ["SELECT id FROM t ORDER BY id"] => [[-1],[1]]"#).await;
}

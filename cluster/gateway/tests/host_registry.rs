//! The registry on real RQLites on loopback, built from services/rqlite as for the image: it does what it does on SQLite, several
//! gateways may use it at once, and nothing that was acknowledged is lost when the leader dies.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Barrier, LazyLock, OnceLock};
use std::time::{Duration, Instant};

use harness::{FakeNode, Gateway, Setting};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use orama_gateway::registry::{Leave, Node, Outcome, Registry, Role};
use orama_gateway::store::rqlite::Rqlite;
use orama_gateway::store::sqlite::Sqlite;
use orama_gateway::store::{Row, Sql, SqlError, Statement, Value, migrate};
use orama_protocol::Redacted;
use orama_protocol::enroll::NodeMessage;
use orama_protocol::peers::CustodyStatus;
use orama_protocol::update::Release;
use orama_testing::net::Loopback;
use orama_testing::wait::blocking::until;

mod harness;
#[path = "host_registry/leaders.rs"]
mod leaders;
#[path = "../../../services/program.rs"]
mod program;

const TEMPORARY: &str = env!("CARGO_TARGET_TMPDIR");
/// How long the cluster may need for anything, on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

static PROGRAM: LazyLock<PathBuf> = LazyLock::new(|| {
    let module = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../services/rqlite");
    let tags = "osusergo,netgo,sqlite_omit_load_extension";
    let package = "github.com/rqlite/rqlite/v8/cmd/rqlited";
    program::built(&module, package, (true, tags), Path::new(TEMPORARY).join("rqlited"))
});

/// Each run has addresses of its own.
fn ip(number: u8) -> Ipv4Addr {
    static NETWORK: LazyLock<Loopback> = LazyLock::new(Loopback::reserve);
    NETWORK.address(number)
}

/// A gateway's store with these addresses.
fn rqlite(numbers: &[u8]) -> Rqlite {
    let addresses = numbers.iter().map(|number| SocketAddrV4::new(ip(*number), 4001));
    Rqlite::new(addresses.collect(), Ipv4Addr::LOCALHOST)
}

struct Rqlited {
    number: u8,
    process: Child,
}

impl Rqlited {
    /// A new one begins a cluster unless it joins one; one that was there before goes on.
    fn start(folder: &Path, number: u8, join: Option<u8>) -> Self {
        let log = File::create(format!("{TEMPORARY}/rqlited-{number}.log")).unwrap();
        let mut command = Command::new(&*PROGRAM);
        command.args(["-node-id", &number.to_string()]);
        command.args(["-http-addr", &format!("{}:4001", ip(number))]);
        command.args(["-raft-addr", &format!("{}:4002", ip(number))]);
        command.args(join.map(|other| format!("-join={}:4002", ip(other))));
        command.arg(folder.join(number.to_string())).stdout(Stdio::null()).stderr(log);
        let node = Self { number, process: command.spawn().unwrap() };
        until("an rqlited that is ready", || get(number, "/readyz").map(drop));
        node
    }
}

impl Drop for Rqlited {
    fn drop(&mut self) {
        let _ended_already = self.process.kill();
        let _status = self.process.wait();
    }
}

fn get(number: u8, path: &str) -> Option<String> {
    let config = ureq::Agent::config_builder().proxy(None).timeout_global(Some(Duration::from_secs(2)));
    let agent: ureq::Agent = config.build().into();
    agent.get(format!("http://{}:4001{path}", ip(number))).call().ok()?.body_mut().read_to_string().ok()
}

fn statement(sql: &'static str, values: Vec<Value>) -> Statement {
    Statement { sql, values }
}

fn run(sql: &dyn Sql, text: &'static str) -> Result<Vec<usize>, SqlError> {
    sql.execute(&[statement(text, vec![])])
}

/// All rows of all tables.
fn dump(sql: &dyn Sql) -> Vec<(Row, Vec<Row>)> {
    let tables = "SELECT name FROM sqlite_master WHERE type = 'table' ORDER BY name";
    let tables = sql.query(&statement(tables, vec![])).unwrap().into_iter().map(|table| {
        let [Value::Text(name)] = &table[..] else { panic!("{table:?}") };
        let rows = sql.query(&statement(format!("SELECT * FROM {name}").leak(), vec![])).unwrap();
        (table, rows)
    });
    tables.collect()
}

fn node(last: u8) -> Node {
    Node {
        node_id: format!("node-10.0.0.{last}"),
        wg_ip: Ipv4Addr::new(10, 0, 0, last),
        public_key: format!("key {last}"),
        public_ip: Ipv4Addr::new(192, 0, 2, last),
        wg_port: 51820,
        agent_token: Some(Redacted::new(format!("token {last}"))),
        confirmed_at: None,
        guardian: false,
        role: Role::Agent,
        phase: String::new(),
        detail: String::new(),
    }
}

/// What gateways do, and all that the registry says to it.
fn story(registry: &Registry) -> Vec<String> {
    let mut told = vec![];
    macro_rules! tell {
        ($($call:ident($($argument:expr),*)),* $(,)?) => {
            $(told.push(format!("{}: {:?}", stringify!($call), registry.$call($($argument),*)));)*
        };
    }
    let (two, three, host) = (&*node(2).node_id, &*node(3).node_id, &*node(11).node_id);
    let custody: CustodyStatus = serde_json::from_value(serde_json::json!({
        "keeper": "guardians", "generation": 1, "begun": 1, "k": 3, "n": 3, "holders": [],
        "state": "it's \"settled\"", "why": null, "next_try_seconds": null, "stale": 0
    }))
    .unwrap();
    let release = Release { version: "1.1.0".into(), sequence: 2, sha256: "aa".into() };
    tell!(
        // It begins with the time; from here on it is the same everywhere.
        raise_peers_revision(5_000_000_000),
        set_first_key("old"),
        set_first_key("new"),
        first_key(),
        set_own_endpoint("192.0.2.1:51820"),
        set_own_endpoint("192.0.2.1:51820"),
        put_peer(&Node { role: Role::Peer, guardian: true, ..node(11) }),
        put_peer(&Node { role: Role::Peer, wg_port: 1, ..node(11) }),
        set_guardian_token(host, &Redacted::new("secret".into())),
        add_invite("i2", "op", 1000, 0),
        add_invite("i3", "op", 1000, 0),
        add_invite("i4", "op", 1000, 0),
        add_invite("i4", "op", 1000, 0),
        open_invites(1),
        reserve_invite("i2", "one", 1),
        reserve_invite("i2", "two", 1),
        release_invite("i2", "one"),
        reserve_invite("i2", "two", 1),
        is_enrolling(2),
        enroll(&node(2), "i2", "one", 2),
        enroll(&node(2), "i2", "two", 2),
        enroll(&node(2), "i2", "two", 2),
        reserve_invite("i3", "three", 1),
        enroll(&Node { node_id: "other".into(), ..node(2) }, "i3", "three", 2),
        enroll(&node(3), "i3", "three", 2),
        record_step(two, "half\n'done' <é>"),
        confirm(two, 5),
        see_custody("nobody", &custody, 6),
        see_custody(two, &custody, 6),
        see_custody(two, &custody, 7),
        custody_seen(),
        mark_guardian(two),
        fail_enrollment(three, "no disk", 8),
        failures(),
        nodes(),
        hear_of_release(two, "aa", 10),
        take_lease(two, &release, Some(0), 10),
        take_lease(host, &release, Some(0), 10),
        down_for_update(),
        end_lease(two, 10, Outcome::RolledBack, 11),
        stop_release("aa", "1.1.0", "it fell back", 12),
        allow_release("1.1.0"),
        allow_release("1.2.0"),
        pause_rollout(),
        rollout(),
        remember_owner("key 2", "owner"),
        begin_leaving(host, Leave::Orderly, 20),
        stay(host),
        begin_leaving(two, Leave::Orderly, 20),
        begin_leaving(two, Leave::Revoked, 21),
        leaving(),
        expelled(),
        remove_leaving(two, 22),
        remove_leaving(two, 22),
        former_guardians(21),
        former_node(two),
        revocation_told("owner", &[]),
        revocation_told("owner", &[host.to_owned()]),
        revocations(),
        adopt(&node(4), "wallet", Ipv4Addr::new(10, 0, 0, 254), None, 30),
        operator_addresses(),
        peers_revision(),
    );
    told
}

#[test]
fn three_rqlites_are_one_registry() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster: Vec<Rqlited> = vec![];
    for (number, join) in [(1, None), (2, Some(1)), (3, Some(1))] {
        cluster.push(Rqlited::start(folder.path(), number, join));
    }
    does_what_it_does_on_sqlite(folder.path());
    a_constraint_undoes_the_whole_call();
    of_two_gateways_one_wins();
    for _ in 0..5 {
        no_acknowledged_write_is_lost_with_the_leader(folder.path(), &mut cluster);
    }
}

fn does_what_it_does_on_sqlite(folder: &Path) {
    let path = folder.join("gateway.db");
    let (embedded, shared) = (Sqlite::open(&path).unwrap(), rqlite(&[2, 3]));
    let on_sqlite = story(&Registry::new(Box::new(Sqlite::open(&path).unwrap())).unwrap());
    let on_rqlite = story(&Registry::new(Box::new(rqlite(&[1]))).unwrap());
    for (expected, found) in on_sqlite.iter().zip(&on_rqlite) {
        assert_eq!(expected, found);
    }
    let before = dump(&shared);
    assert_eq!(dump(&embedded), before);
    assert!(before.iter().filter(|(_, rows)| !rows.is_empty()).count() > 12, "{before:?}");
    migrate(&shared).unwrap();
    assert_eq!(dump(&shared), before, "a second gateway changes nothing");
}

fn a_constraint_undoes_the_whole_call() {
    let store = rqlite(&[3]);
    let count = || store.query(&statement("SELECT COUNT(*) FROM settings", vec![])).unwrap();
    let before = count();
    let insert = statement("INSERT INTO settings VALUES ('a', ?)", vec![Value::Null]);
    let good = statement("INSERT INTO settings VALUES ('a', ?)", vec!["x'00'".into()]);
    for (statements, says) in [
        ([good.clone(), good.clone()], "UNIQUE constraint failed: settings.name"),
        ([good.clone(), insert], "NOT NULL constraint failed: settings.value"),
        (
            [good.clone(), statement("INSERT INTO update_rollout VALUES (2, 0, 0)", vec![])],
            "CHECK constraint failed",
        ),
    ] {
        let error = store.execute(&statements).unwrap_err();
        assert!(matches!(&error, SqlError::Constraint(why) if why.starts_with(says)), "{error}");
        assert_eq!(count(), before);
    }
    assert!(matches!(run(&store, "INSERT INTO nowhere VALUES (1)"), Err(SqlError::Failed(_))));
    let kind =
        store.query(&statement("SELECT typeof(?), typeof(?)", vec!["x'00'".into(), 7.into()])).unwrap();
    assert_eq!(kind, [["text", "integer"].map(Value::from)]);
    for sql in ["SELECT 0.5", "SELECT", "DELETE FROM settings"] {
        assert!(store.query(&statement(sql, vec![])).is_err(), "{sql}");
    }
}

fn of_two_gateways_one_wins() {
    let gateways = [rqlite(&[1]), rqlite(&[2])].map(|store| Registry::new(Box::new(store)).unwrap());
    let began = Instant::now();
    for number in 0..50 {
        let (both, invite) = (Barrier::new(2), format!("both {number}"));
        gateways[0].add_invite(&invite, "op", 1000, 0).unwrap();
        let race = |gateway: usize| {
            let (registry, attempt) = (&gateways[gateway], gateway.to_string());
            let own = format!("{attempt} {number}");
            registry.add_invite(&own, "op", 1000, 0).unwrap();
            registry.reserve_invite(&own, &attempt, 1).unwrap().unwrap();
            let node = Node { node_id: own.clone(), wg_ip: Ipv4Addr::new(10, 0, 1, number), ..node(9) };
            both.wait();
            let invited = registry.reserve_invite(&invite, &attempt, 1).unwrap().is_ok();
            both.wait();
            let enrolled = match registry.enroll(&node, &own, &attempt, 2) {
                Ok(enrolled) => enrolled,
                Err(SqlError::Constraint(_)) => false,
                Err(error) => panic!("{error}"),
            };
            (u8::from(invited), u8::from(enrolled))
        };
        let (one, other) = std::thread::scope(|scope| {
            let other = scope.spawn(|| race(1));
            (race(0), other.join().unwrap())
        });
        assert_eq!((one.0 + other.0, one.1 + other.1), (1, 1), "{number}: {one:?} {other:?}");
    }
    eprintln!("50 races took {:?}", began.elapsed());
}

fn no_acknowledged_write_is_lost_with_the_leader(folder: &Path, cluster: &mut Vec<Rqlited>) {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let leader = until("a leader", || {
        let status: serde_json::Value = serde_json::from_str(&get(1, "/status")?).ok()?;
        status["store"]["leader"]["node_id"].as_str()?.parse::<u8>().ok()
    });
    let killed = OnceLock::new();
    // Each write is new: one that is carried out twice breaks a constraint.
    let write = |addresses: &[u8]| {
        let (store, mut acknowledged, mut pause) = (rqlite(addresses), vec![], None);
        let mut after = 0;
        while after < 50 {
            let name = format!("write {}", NEXT.fetch_add(1, Ordering::Relaxed));
            let insert = statement("INSERT INTO settings VALUES (?, '')", vec![name.as_str().into()]);
            let since: Option<&Instant> = killed.get();
            match store.execute(&[insert]) {
                Ok(changed) => {
                    assert_eq!(changed, [1]);
                    acknowledged.push(name);
                    pause = pause.or(since.map(Instant::elapsed));
                    after += usize::from(since.is_some());
                }
                Err(error) => assert!(error.to_string().contains("may have happened"), "{error}"),
            }
        }
        (pause.unwrap(), acknowledged)
    };
    let written = std::thread::scope(|scope| {
        let write = &write;
        let writers = [[1, 2, 3], [3, 2, 1]].map(|addresses| scope.spawn(move || write(&addresses)));
        until("writes before the failure", || (NEXT.load(Ordering::Relaxed) >= 20).then_some(()));
        cluster.retain(|node| node.number != leader);
        killed.set(Instant::now()).unwrap();
        writers.map(|writer| writer.join().unwrap())
    });
    for (pause, acknowledged) in &written {
        eprintln!("node {leader} killed: {pause:?} without a write, {} in all", acknowledged.len());
        assert!(*pause < Duration::from_secs(10), "{pause:?}");
    }
    let rows = rqlite(&[1, 2, 3]).query(&statement("SELECT name FROM settings", vec![])).unwrap();
    let there: BTreeSet<String> = rows.into_iter().map(|row| format!("{:?}", row[0])).collect();
    for name in written.iter().flat_map(|(_, names)| names) {
        assert!(
            there.contains(&format!("{:?}", Value::from(&**name))),
            "{name} was acknowledged and is gone"
        );
    }
    cluster.push(Rqlited::start(folder, leader, None));
}

/// The whole of an enrollment, in turn with the registry in a SQLite and in an RQLite of three. `cargo xtask bench cluster` wants more of
/// them, and reads the line that it prints. In the end two of the three die, and the operator is told so.
#[actix_web::test]
async fn a_node_is_enrolled_whatever_keeps_the_registry() {
    let wanted =
        std::env::var("ORAMA_ENROLLMENTS").map_or(2, |text| text.parse().expect("a number of nodes"));
    let folder = tempfile::tempdir().unwrap();
    let first = Rqlited::start(folder.path(), 31, None);
    let mut cluster =
        vec![first, Rqlited::start(folder.path(), 32, Some(31)), Rqlited::start(folder.path(), 33, Some(31))];
    let shared = [31, 32, 33].map(|number| format!("http://{}:4001", ip(number))).to_vec();
    let on_rqlite = Setting { rqlite: shared, ..Setting::default() };
    let gateways = [Gateway::start().await, Gateway::start_with(on_rqlite).await];
    let mut seconds = [vec![], vec![]];
    for key in 1..=wanted {
        for (gateway, seconds) in gateways.iter().zip(&mut seconds) {
            let begun = Instant::now();
            let mut node = FakeNode::waiting(gateway, "ABCD2345", key).await;
            gateway.enroll_node(&mut node, "ABCD2345", "203.0.113.7").await;
            node.say(NodeMessage::Provisioned).await;
            assert_eq!(node.closed().await, "enrolled");
            seconds.push(begun.elapsed().as_secs_f64());
        }
    }
    let [sqlite, rqlite] = seconds.map(|mut all| {
        all.sort_by(f64::total_cmp);
        all[all.len() / 2]
    });
    println!("enrollments {wanted} sqlite {sqlite:.4} rqlite {rqlite:.4}");

    for gateway in &gateways {
        gateway.post("/v1/cluster/name", serde_json::json!({ "name": "mainnet" })).await;
        assert_eq!(gateway.registry().cluster().unwrap().name, "mainnet");
        let node_id = format!("node-{}", gateway.overlay(2));
        let add = |label| {
            gateway.post("/v1/node/label/change", serde_json::json!({ "node_id": node_id, "add": [label] }))
        };
        futures_util::future::join_all(["a", "b", "c", "d"].map(add)).await;
        assert_eq!(gateway.registry().labels().unwrap()[&node_id], ["a", "b", "c", "d"]);
    }

    cluster.truncate(1);
    until("the loss of quorum", || {
        let status: serde_json::Value = serde_json::from_str(&get(cluster[0].number, "/status")?).ok()?;
        (status["store"]["raft"]["state"] == "Candidate").then_some(())
    });
    let request =
        gateways[1].client.post(gateways[1].url("/v1/node/invite")).insert_header(("Prefer", "wait=1"));
    let (status, body) =
        harness::read(request.bearer_auth(&gateways[1].admin_key).send().await.unwrap()).await;
    assert!(status == 503 && body.to_string().contains("has no leader"), "{status} {body}");
}

/// Each entry of the log is a write to the disk of every node, and 250 gateways read the leader lease twice a second.
#[test]
fn reads_are_fresh_and_hardly_any_goes_through_the_log() {
    let folder = tempfile::tempdir().unwrap();
    let _cluster = [Rqlited::start(folder.path(), 41, None), Rqlited::start(folder.path(), 42, Some(41))];
    let open = |number| Registry::new(Box::new(rqlite(&[number]))).unwrap();
    let (writer, reader) = (open(41), open(42));
    for number in (0..20).map(|number| number.to_string()) {
        writer.set_certificate_signature(&number).unwrap();
        assert_eq!(reader.certificate_signature().unwrap(), Some(number));
    }
    let entries = || {
        let status: serde_json::Value = serde_json::from_str(&get(41, "/status").unwrap()).unwrap();
        status["store"]["raft"]["last_log_index"].as_u64().unwrap()
    };
    // The reader's lease expires with time alone, and a read to find out would renew it.
    std::thread::sleep(Duration::from_secs(1));
    let before = entries();
    assert_eq!((reader.leader_lease().unwrap(), entries()), (None, before));
    (0..100).for_each(|_| assert!(reader.nodes().unwrap().is_empty()));
    assert!((1..20).contains(&(entries() - before)), "one for each lease, which had run out");
}

#[test]
fn reads_share_a_request_and_a_connection_also_after_a_restart() {
    let (folder, store) = (tempfile::tempdir().unwrap(), rqlite(&[43]));
    // The kernel lists the local address, the remote address and the state of each socket. 01 is ESTABLISHED.
    let remote = format!("{:08X}:{:04X} 01 ", u32::from_le_bytes(ip(43).octets()), 4001);
    let connections = || {
        let table = std::fs::read_to_string("/proc/thread-self/net/tcp").unwrap();
        let ours = table.lines().filter(|line| line.contains(&remote));
        BTreeSet::from_iter(ours.map(|line| line.split_whitespace().nth(1).unwrap().to_owned()))
    };
    let reads = [statement("SELECT 1 WHERE 0", vec![]), statement("SELECT ?", vec![7.into()])];
    for _ in 0..2 {
        let (_node, mut seen) = (Rqlited::start(folder.path(), 43, None), BTreeSet::new());
        for _ in 0..5 {
            assert_eq!(store.query_all(&reads).unwrap(), [vec![], vec![vec![Value::Integer(7)]]]);
            run(&store, "CREATE TABLE IF NOT EXISTS written (value)").unwrap();
            seen.extend(connections());
        }
        assert_eq!(seen.len(), 1, "{seen:?}");
        let damaged = store.query_all(&[reads[1].clone(), statement("SELECT * FROM missing", vec![])]);
        assert!(matches!(damaged, Err(SqlError::Failed(_))), "{damaged:?}");
    }
}

/// The disk of the one that leads is full: it leads no more, and the others go on.
#[test]
fn a_leader_with_a_full_disk_keeps_nobody_from_writing() {
    let folder = tempfile::tempdir().unwrap();
    unshare(CloneFlags::CLONE_NEWNS).expect("run as root: cargo xtask test host");
    let nothing = None::<&Path>;
    mount(nothing, "/", nothing, MsFlags::MS_REC | MsFlags::MS_PRIVATE, nothing).unwrap();
    let small = folder.path().join("21");
    std::fs::create_dir(&small).unwrap();
    mount(Some("small"), &small, Some("tmpfs"), MsFlags::empty(), Some("size=64m")).unwrap();
    let first = Rqlited::start(folder.path(), 21, None);
    let _others = [22, 23].map(|number| Rqlited::start(folder.path(), number, Some(21)));
    let store = rqlite(&[21, 22, 23]);
    run(&store, "CREATE TABLE filled (name TEXT PRIMARY KEY, value TEXT NOT NULL)").unwrap();
    let insert = |name: String, bytes: usize| {
        let values = vec![name.as_str().into(), "x".repeat(bytes).as_str().into()];
        store.execute(&[statement("INSERT INTO filled VALUES (?, ?)", values)])
    };
    let (mut acknowledged, mut refused) = (0, 0);
    let ballast = small.join("ballast");
    for number in 0..40 {
        if number == 10 {
            // Something else takes all that is left.
            let mut file = File::create(&ballast).unwrap();
            while file.write_all(&[1; 1 << 16]).is_ok() {}
        }
        let begun = Instant::now();
        while let Err(error) = insert(number.to_string(), 100_000) {
            refused += 1;
            // It happened, and the answer was lost.
            if matches!(error, SqlError::Constraint(_)) {
                break;
            }
            assert!(begun.elapsed() < PATIENCE, "{number}: {error}");
        }
        acknowledged += 1;
    }
    eprintln!("a full disk: {refused} writes were refused");
    let others = rqlite(&[22, 23]);
    let count = others.query(&statement("SELECT COUNT(*) FROM filled", vec![])).unwrap();
    assert_eq!(count, [[Value::Integer(acknowledged)]]);
    // With room again it has all that the others have.
    std::fs::remove_file(ballast).unwrap();
    drop(first);
    let _again = Rqlited::start(folder.path(), 21, None);
    until("the same at all", || {
        get(21, "/db/query?level=none&q=SELECT%20COUNT(*)%20FROM%20filled")
            .filter(|text| text.contains(&format!("[[{acknowledged}]]")))
    });
}

#[test]
fn a_registry_moves_from_sqlite_to_rqlite() {
    let folder = tempfile::tempdir().unwrap();
    let _rqlited = Rqlited::start(folder.path(), 9, None);
    let (path, url) = (folder.path().join("gateway.db"), format!("http://{}:4001", ip(9)));
    story(&Registry::new(Box::new(Sqlite::open(&path).unwrap())).unwrap());
    let gateway = |arguments: &[&str], more: &str| -> Output {
        let config = folder.path().join("gateway.toml");
        let store = format!("[local]\nlisten = '127.0.0.1:0'\n[store]\npath = '{}'\n{more}", path.display());
        std::fs::write(&config, store).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_orama-gateway"));
        command.args(arguments).arg("--config").arg(config).output().unwrap()
    };
    let copied = gateway(&["store", "copy", "--to", &url], "");
    assert!(copied.status.success(), "{copied:?}");
    let rows = dump(&Sqlite::open(&path).unwrap());
    assert_eq!(dump(&rqlite(&[9])), rows);

    let on_rqlite = format!("rqlite = ['{url}']");
    let (before, after) = (gateway(&["peer", "list"], ""), gateway(&["peer", "list"], &on_rqlite));
    assert!(after.status.success() && !after.stdout.is_empty(), "{after:?}");
    assert_eq!(before.stdout, after.stdout);

    let again = gateway(&["store", "copy", "--to", &url], "");
    let error = String::from_utf8(again.stderr).unwrap();
    assert!(!again.status.success() && error.contains("has used this store already"), "{error}");
    assert_eq!(dump(&rqlite(&[9])), rows, "nothing changed");
}

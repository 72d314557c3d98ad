//! Tests that the nodes form one rqlite database, in whatever order they start and leave.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use orama_actors::membership::CommonServices;
use orama_actors::service::seat::{self, Seat};
use orama_actors::shared::facts::{Departure, Facts, Identity, Member};
use orama_actors::stand_in;
use orama_policy::{Common, JoinAs};

use super::cluster::{Cluster, SECRET, TEMPORARY};
use super::links::{Cut, Links};
use super::program;

const JOINS: Option<JoinAs> = Some(JoinAs::Voter);
/// Starts without joining: the node bootstraps alone, or resumes with the data that it has.
const GOES_ON: Option<JoinAs> = None;

/// The path of rqlited, which is built once for all tests.
static PROGRAM: LazyLock<PathBuf> = LazyLock::new(|| {
    let module = Path::new(env!("CARGO_MANIFEST_DIR")).join("../services/rqlite");
    let tags = "osusergo,netgo,sqlite_omit_load_extension";
    let package = "github.com/rqlite/rqlite/v8/cmd/rqlited";
    program::built(&module, package, (true, tags), Path::new(TEMPORARY).join("rqlited"))
});

pub fn cluster(network: u8) -> Cluster {
    Cluster::new("rqlite", PROGRAM.clone(), network)
}

pub fn client() -> awc::Client {
    let password = Common::new(SECRET, Vec::new()).secret_of("rqlite");
    awc::Client::builder().timeout(Duration::from_secs(3)).basic_auth("client", Some(&password)).finish()
}

pub async fn get(address: Ipv4Addr, path: &str) -> Option<String> {
    let mut answer = client().get(format!("http://{address}:4001{path}")).send().await.ok()?;
    let text = String::from_utf8(answer.body().await.ok()?.to_vec()).ok()?;
    answer.status().is_success().then_some(text)
}

/// Stands in for a node that is down, until it has left `count` requests for this path unanswered.
pub async fn drop_requests(address: Ipv4Addr, path: &str, mut count: usize) {
    use tokio::io::{AsyncBufReadExt as _, BufReader};
    let listener = tokio::net::TcpListener::bind((address, 4001)).await.unwrap();
    let requests = async {
        while count > 0 {
            let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
            let line = lines.next_line().await.ok().flatten().unwrap_or_default();
            count -= usize::from(line.starts_with(&format!("GET {path}")));
        }
    };
    tokio::time::timeout(Duration::from_secs(120), requests).await.expect("the agent has stopped asking");
}

/// Waits until nodes 2 and 3 answer, with or without a leader.
async fn both_run(cluster: &Cluster) {
    for node in [2, 3] {
        cluster.wait("an rqlited that runs", async || get(cluster.ip(node), "/readyz?noleader").await).await;
    }
}

/// Gets a JSON response. It also returns `None` for a truncated body, since the node may exit while it
/// responds.
pub async fn get_json(address: Ipv4Addr, path: &str) -> Option<serde_json::Value> {
    match serde_json::from_str(&get(address, path).await?) {
        Err(error) if error.is_eof() => None,
        parsed => Some(parsed.unwrap()),
    }
}

/// Runs the same readiness probe as the profile.
pub async fn is_ready(cluster: &Cluster, node: u8) -> Option<()> {
    get(cluster.ip(node), "/readyz?sync&timeout=1s").await.map(drop)
}

/// Starts all nodes at once, as when a release adds the service, and waits until they are ready.
pub async fn begin(cluster: &Cluster, nodes: u8) {
    cluster.set_members(&(1..=nodes).collect::<Vec<_>>());
    for node in 1..=nodes {
        let joins = match node {
            1 => GOES_ON,
            2..=FIVE => JOINS,
            _ => Some(JoinAs::Replica),
        };
        cluster.start(node, joins, &[]);
    }
    for node in 1..=nodes {
        cluster.wait("a database that is ready", async || is_ready(cluster, node).await).await;
    }
}

pub async fn write(cluster: &Cluster, node: u8, statement: &str) {
    let body = serde_json::json!([statement]);
    cluster
        .wait(statement, async || {
            // The short timeout keeps a forwarding node from waiting long for a leader that has just died.
            let url = format!("http://{}:4001/db/execute?timeout=1s", cluster.ip(node));
            let mut answer = client().post(url).send_json(&body).await.ok()?;
            let text = String::from_utf8(answer.body().await.ok()?.to_vec()).ok()?;
            (text.contains("results") && !text.contains("error")).then_some(())
        })
        .await;
}

pub async fn rows(cluster: &Cluster, node: u8, wanted: usize) {
    let query = "/db/query?level=none&q=SELECT%20count(*)%20FROM%20met";
    cluster
        .wait(&format!("{wanted} rows at {node}"), async || {
            get(cluster.ip(node), query).await.filter(|text| text.contains(&format!("[[{wanted}]]")))
        })
        .await;
}

/// Starts the part of a node's agent that manages the database's members.
fn agent(cluster: &Rc<Cluster>, node: u8, agree_limit: Duration) -> Facts {
    let (facts, common) = common(cluster, node);
    let restarted = Rc::clone(cluster);
    let restart = async move |_: &str| {
        restarted.stop(node);
        restarted.start(node, Seat::of("rqlite", &restarted.volume(node)).joins(|| None).unwrap(), &[]);
    };
    actix_rt::spawn(stand_in::reconcile_groups(common, agree_limit, restart));
    facts
}

fn member(cluster: &Cluster, node: u8) -> Member {
    Member { wg_ip: cluster.ip(node), node_id: cluster.id(node), is_node: true }
}

/// Returns how a node joins after it was told to bootstrap the replicated state. `None` means that it does
/// bootstrap.
fn told_to_begin(cluster: &Cluster, node: u8, others: &[u8]) -> Option<JoinAs> {
    let (facts, volume) = (Facts::default(), cluster.volume(node));
    facts.set_identity(Identity { node_id: cluster.id(node), wg_ip: cluster.ip(node), first: Some(true) });
    facts.set_members(others.iter().map(|other| member(cluster, *other)).collect(), Default::default());
    let policy = cluster.policy(node);
    // The call blocks, so run it on its own thread, as the agent's launch thread does.
    std::thread::scope(|scope| scope.spawn(|| seat::told(&policy, &facts, &volume)).join().unwrap())
}

fn common(cluster: &Cluster, node: u8) -> (Facts, CommonServices) {
    let facts = Facts::default();
    facts.set_identity(Identity { node_id: cluster.id(node), wg_ip: cluster.ip(node), first: Some(false) });
    facts.set_volume_ready(true);
    let common = CommonServices::new(facts.clone(), &[Arc::new(cluster.policy(node))], cluster.volume(node));
    (facts, common)
}

#[actix_rt::test]
async fn a_member_of_the_mesh_needs_the_password_for_sql_and_the_key_for_raft() {
    let cluster = cluster(9);
    begin(&cluster, 1).await;
    let query = "/db/query?q=SELECT%201";
    assert!(get(cluster.ip(1), query).await.is_some());
    let bare = awc::Client::default().get(format!("http://{}:4001{query}", cluster.ip(1))).send().await;
    assert_eq!(bare.unwrap().status(), 401);
    let raft = format!("https://{}:4002", cluster.ip(1));
    let curl = std::process::Command::new("curl")
        .args(["-sSk", "--noproxy", "*", "--tls-max", "1.2", "-m", "20", &raft])
        .output();
    let said = String::from_utf8(curl.unwrap().stderr).unwrap();
    assert!(said.contains("alert"), "TLS must refuse who has no certificate: {said}");
}

#[actix_rt::test]
async fn one_database_begins_and_who_is_gone_for_good_stops_nobody() {
    let cluster = Rc::new(cluster(1));
    cluster.set_members(&[1, 2, 3]);
    // The joining nodes start first, and must not bootstrap a database.
    cluster.start(2, JOINS, &[]);
    cluster.start(3, JOINS, &[]);
    both_run(&cluster).await;
    // Each attempt to bootstrap ends with this line.
    tokio::join!(cluster.logs_twice(2, "all targets"), cluster.logs_twice(3, "all targets"));
    assert!(is_ready(&cluster, 2).await.is_none() && is_ready(&cluster, 3).await.is_none());
    assert_eq!(told_to_begin(&cluster, 1, &[2, 3]), GOES_ON, "those that wait have nothing");
    cluster.start(1, GOES_ON, &[]);
    for node in [1, 2, 3] {
        cluster.wait("a database that is ready", async || is_ready(&cluster, node).await).await;
    }
    // A node that is told to bootstrap after the first has left must join instead, if the others have data.
    assert_eq!(told_to_begin(&cluster, 4, &[2, 3]), JOINS);
    assert_eq!(told_to_begin(&cluster, 4, &[5]), GOES_ON);
    // It also joins while a node is leaving, since that one may be the only one with data.
    let facts = Facts::default();
    facts.set_identity(Identity { node_id: cluster.id(4), wg_ip: cluster.ip(4), first: Some(true) });
    facts.set_members(vec![], [(cluster.id(2), Departure::Leaving)].into());
    assert_eq!(seat::told(&cluster.policy(4), &facts, &cluster.volume(4)), JOINS);
    write(&cluster, 3, "CREATE TABLE met (number INTEGER PRIMARY KEY)").await;
    write(&cluster, 2, "INSERT INTO met VALUES (1)").await;
    for node in [1, 2, 3] {
        rows(&cluster, node, 1).await;
    }

    // All nodes lose power, and restart without being told to join.
    for node in [1, 2, 3] {
        cluster.cut(node);
    }
    for node in [3, 1, 2] {
        cluster.start(node, GOES_ON, &[]);
    }
    write(&cluster, 1, "INSERT INTO met VALUES (2)").await;

    // Node 1 is permanently gone. The others remove it from the voters and keep accepting writes.
    cluster.cut(1);
    let [two, three] = [2, 3].map(|node| agent(&cluster, node, Duration::from_secs(3)));
    let gone = |nodes: &[u8]| nodes.iter().map(|node| (cluster.id(*node), Departure::Gone)).collect();
    two.set_members(vec![], gone(&[1]));
    three.set_members(vec![], gone(&[1]));
    let counts = async |node: u8, others: &[u8]| {
        let nodes = get(cluster.ip(node), "/nodes?timeout=1s").await?;
        others.iter().all(|other| !nodes.contains(&cluster.id(*other))).then_some(())
    };
    cluster.wait("a database without the first", async || counts(2, &[1]).await).await;
    write(&cluster, 2, "INSERT INTO met VALUES (3)").await;
    rows(&cluster, 3, 3).await;

    // Node 2 goes too. As one of two voters, node 3 would never regain quorum without a recovery.
    cluster.cut(2);
    // Wait until node 3 has no leader, since as the leader it could still remove node 2 without a recovery.
    cluster
        .wait("a database without a leader", async || {
            get(cluster.ip(3), "/readyz?timeout=1s").await.is_none().then_some(())
        })
        .await;
    three.set_members(vec![], gone(&[1, 2]));
    cluster.wait("a database of one", async || counts(3, &[1, 2]).await).await;
    write(&cluster, 3, "INSERT INTO met VALUES (4)").await;
    rows(&cluster, 3, 4).await;
    assert!(
        three.node.get().alarms.iter().any(|alarm| alarm.contains("lost quorum and was recovered with")),
        "{:?}",
        three.node.get().alarms
    );
    assert!(two.node.get().alarms.is_empty());

    // A new node joins the recovered group, using the certificate of the epoch that its agent learns.
    cluster.set_members(&[3, 4]);
    cluster.start(4, Seat::of("rqlite", &cluster.volume(4)).joins(|| JOINS).unwrap(), &[]);
    agent(&cluster, 4, Duration::from_secs(3)).set_members(vec![member(&cluster, 3)], Default::default());
    cluster.wait("a newcomer that is ready", async || is_ready(&cluster, 4).await).await;
    rows(&cluster, 4, 4).await;

    // The new node leaves and removes itself, so node 3 keeps quorum alone.
    common(&cluster, 4).1.let_go_of_this_node().await;
    cluster.cut(4);
    write(&cluster, 3, "INSERT INTO met VALUES (5)").await;
    // The last node has no other to hand over to, and keeps its data.
    common(&cluster, 3).1.let_go_of_this_node().await;
    rows(&cluster, 3, 5).await;
}

#[actix_rt::test]
async fn five_decide_and_a_copy_takes_the_place_of_who_leaves() {
    let cluster = Rc::new(cluster(5));
    let nodes: Vec<u8> = (1..=8).collect();
    cluster.set_members(&nodes);
    // All nodes start at once. The fifth saw enough others and joins as a non-voter, although it should vote.
    for node in &nodes {
        let joins = match node {
            1 => GOES_ON,
            2..=4 => JOINS,
            _ => Some(JoinAs::Replica),
        };
        cluster.start(*node, joins, &[]);
    }
    let ready = async |node: u8| {
        cluster.wait("a database that is ready", async || is_ready(&cluster, node).await).await;
        Seat::of("rqlite", &cluster.volume(node)).set_joined().unwrap();
    };
    for node in &nodes {
        ready(*node).await;
    }
    let decide = async |asked: u8| {
        let voters = get(cluster.ip(asked), "/nodes?timeout=1s").await?;
        let decides = |node: &u8| voters.contains(&format!("\"{}\"", cluster.id(*node)));
        Some((1..=8).filter(decides).collect::<Vec<u8>>())
    };
    let decided_by = async |wanted: &[u8]| {
        let wanted = async || decide(1).await.filter(|voters| voters == wanted).map(drop);
        cluster.wait("those that should decide", wanted).await;
    };
    decided_by(&[1, 2, 3, 4]).await;
    // Each replica's turn to be promoted must be longer than a restart of the database takes.
    let turn = Duration::from_secs(20);
    let agents: Vec<Facts> = nodes.iter().map(|node| agent(&cluster, *node, turn)).collect();
    let tell = |gone: &[u8]| {
        for (own, facts) in nodes.iter().zip(&agents) {
            let others = nodes.iter().filter(|other| *other != own && !gone.contains(other));
            let gone = gone.iter().map(|node| (cluster.id(*node), Departure::Gone)).collect();
            facts.set_members(others.map(|other| member(&cluster, *other)).collect(), gone);
        }
    };
    tell(&[]);
    decided_by(&[1, 2, 3, 4, 5]).await;
    ready(5).await;
    write(&cluster, 7, "CREATE TABLE met (number INTEGER PRIMARY KEY)").await;
    rows(&cluster, 6, 0).await;

    // Voter 2 is permanently gone and the first non-voter, node 6, is off. Node 7 is promoted, and only node 7.
    cluster.cut(2);
    cluster.cut(6);
    tell(&[2]);
    decided_by(&[1, 3, 4, 5, 7]).await;
    ready(7).await;
    // There are five voters again, so two of them may fail.
    cluster.cut(4);
    cluster.cut(3);
    write(&cluster, 7, "INSERT INTO met VALUES (1)").await;
    rows(&cluster, 8, 1).await;
    cluster.start(6, GOES_ON, &[]);
    rows(&cluster, 6, 1).await;
    assert_eq!(decide(1).await.unwrap(), [1, 3, 4, 5, 7]);
}

/// One node is dead and has departed, and another leaves before the first was removed from the group. The
/// third keeps quorum only if the leaving node removes both.
async fn leaves_after_another(network: u8, leads: bool) {
    let cluster = Rc::new(cluster(network));
    cluster.set_members(&[1, 2, 3]);
    for (node, joins) in [(1, GOES_ON), (2, JOINS), (3, JOINS)] {
        cluster.start(node, joins, &[]);
    }
    for node in [1, 2, 3] {
        cluster.wait("a database that is ready", async || is_ready(&cluster, node).await).await;
    }
    write(&cluster, 1, "CREATE TABLE met (number INTEGER PRIMARY KEY)").await;
    cluster.cut(1);
    let next = async || leader(&cluster, 3).await.filter(|node| *node != 1);
    let leader = cluster.wait("another leader", next).await;
    let (leaves, stays) = if (leader == 2) == leads { (2, 3) } else { (3, 2) };
    let (facts, services) = common(&cluster, leaves);
    facts.set_members(vec![member(&cluster, stays)], [(cluster.id(1), Departure::Gone)].into());
    services.let_go_of_this_node().await;
    cluster.cut(leaves);
    write(&cluster, stays, "INSERT INTO met VALUES (1)").await;
    rows(&cluster, stays, 1).await;
}

#[actix_rt::test]
async fn a_leader_that_leaves_takes_along_who_left_before() {
    leaves_after_another(6, true).await;
}

#[actix_rt::test]
async fn another_node_that_leaves_takes_along_who_left_before() {
    leaves_after_another(7, false).await;
}

/// A release added the service while the node that was to bootstrap it was dead, and that node never returns.
#[actix_rt::test]
async fn the_next_in_turn_begins_what_nobody_has() {
    let cluster = Rc::new(cluster(8));
    cluster.set_members(&[2, 3]);
    for node in [2, 3] {
        let told = Seat::of("rqlite", &cluster.volume(node)).joins(|| JOINS).unwrap();
        cluster.start(node, told, &[]);
    }
    both_run(&cluster).await;
    let [two, three] = [2, 3].map(|node| agent(&cluster, node, Duration::from_secs(3)));
    two.set_members(vec![member(&cluster, 3), member(&cluster, 4)], Default::default());
    three.set_members(vec![member(&cluster, 2), member(&cluster, 4)], Default::default());
    two.set_first();
    // Node 2 asks node 4 a second time only if it has decided to wait instead of bootstrapping.
    drop_requests(cluster.ip(4), "/nodes", 2).await;
    assert!(is_ready(&cluster, 2).await.is_none(), "one that does not answer may have it");
    two.set_members(vec![member(&cluster, 3)], Default::default());
    for node in [2, 3] {
        cluster.wait("a database that is ready", async || is_ready(&cluster, node).await).await;
    }
    write(&cluster, 3, "CREATE TABLE met (number INTEGER PRIMARY KEY)").await;
    rows(&cluster, 2, 0).await;
}

/// Returns the leader according to the node `asked`.
pub async fn leader(cluster: &Cluster, asked: u8) -> Option<u8> {
    let nodes = get_json(cluster.ip(asked), "/nodes?timeout=1s").await?;
    let leads = |id: &str| nodes[id]["leader"] == true;
    (1..=FIVE).find(|node| leads(&cluster.id(*node)))
}

const FIVE: u8 = 5;

/// A client writes at a surviving node while leaders fail. `cargo xtask bench cluster` raises the number of
/// failures with `ORAMA_LEADERS`, and parses the last line.
#[actix_rt::test]
async fn no_write_that_was_acknowledged_is_lost_with_a_leader() {
    let kills = std::env::var("ORAMA_LEADERS").map_or(3, |text| text.parse().expect("a number of leaders"));
    let cluster = cluster(4);
    let links = Rc::new(Links::new(4, FIVE));
    let cluster = cluster.apart(Rc::clone(&links));
    begin(&cluster, FIVE).await;
    write(&cluster, 1, "CREATE TABLE met (number INTEGER PRIMARY KEY)").await;
    let (mut acknowledged, mut waits) = (0, Vec::new());
    for kill in 0..kills {
        // Two of every three leaders are partitioned instead of killed, and keep acting as the leader.
        let cut = [None, Some(Cut::Outwards), Some(Cut::Both)][kill as usize % 3];
        let dies = cluster.wait("a leader", async || leader(&cluster, 1).await).await;
        let stays = 1 + dies % FIVE;
        let mut since = Instant::now();
        for number in 0..10 {
            if number == 5 {
                match cut {
                    Some(cut) => links.cut(dies, cut),
                    None => cluster.cut(dies),
                }
                since = Instant::now();
            }
            write(&cluster, stays, &format!("INSERT OR REPLACE INTO met VALUES ({acknowledged})")).await;
            acknowledged += 1;
            if number == 5 {
                waits.push(since.elapsed());
            }
        }
        match cut {
            Some(cut) => links.mend(dies, cut),
            None => cluster.start(dies, GOES_ON, &[]),
        }
        cluster.wait("a database that is ready", async || is_ready(&cluster, dies).await).await;
    }
    for node in 1..=FIVE {
        rows(&cluster, node, acknowledged).await;
    }
    waits.sort();
    let seconds = |place: usize| waits[place].as_secs_f64();
    let (median, worst) = (seconds(waits.len() / 2), seconds(waits.len() - 1));
    println!("leaders {kills} acknowledged {acknowledged} median {median:.2} worst {worst:.2}");
}

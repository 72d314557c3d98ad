//! The story of several blank machines and their owner's wallet: they become one cluster, a client keeps writing through a leader
//! failure, and every acknowledged row survives a power outage that follows a Raft snapshot.
//! Every step is done by the real `orama` command or asked from the nodes.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::forward;
use qemu_tests::http::{Request, send};
use qemu_tests::node::{Database, PATIENCE};
use qemu_tests::overlay::Overlay;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::process::interrupted;
use serde_json::{Value, json};

use super::narrator::Narrator;
use super::story::{Failure, Reason};

/// Two processors may have to emulate all the machines.
pub const IMAGE: Image = Image::Small;
/// Enough to keep the programs cached: dm-verity hashes every page that is read again.
const MEMORY_MIB: u32 = 512;
/// Rows that are written one by one: before the leader fails, after it, and after the snapshot.
const SINGLE_ROWS: usize = 20;
/// Rows that are written at once. They fill more than the 4 MiB of write-ahead log at which rqlite takes a snapshot.
const BULK_ROWS: usize = 1200;
const ROW_BYTES: usize = 4000;
const RQLITE_PORT: u16 = 4001;
/// The limit for an election, a gateway's takeover or a node's services, by the machines' clocks.
const LIMIT: Duration = Duration::from_secs(240);

#[derive(Debug, thiserror::Error)]
enum StoryError {
    #[error("no {0} within {seconds} s", seconds = .1.as_secs())]
    Late(&'static str, Duration),
    #[error("interrupted")]
    Interrupted,
    #[error("{acknowledged} rows were acknowledged, but {node} answers {found}")]
    Lost { acknowledged: usize, node: String, found: Value },
    #[error("the CLI kept no file of {0}")]
    NoFile(String),
}

/// The cluster as it is at the end; it runs for as long as this lives.
pub struct Told {
    owned: OwnedCluster,
    gateway: SocketAddr,
    program: PathBuf,
}

pub fn tell(artifacts: &Artifacts, machines: u8, port: u16, narrator: &Narrator) -> Result<Told, Failure> {
    narrator.begin("the machines are prepared");
    let mut owned = OwnedCluster::prepare(artifacts, "demo-cluster", IMAGE, machines)
        .map_err(|error| Failure { reason: error.into(), serial_log: None })?;
    let log = owned.fleet.machine(0).serial_log().to_owned();
    let failed = |reason| Failure { reason, serial_log: Some(log) };
    let play = |owned: &mut OwnedCluster| {
        play(owned, machines.into(), narrator)?;
        let last = (owned.fleet.public_address(usize::from(machines) - 1), 443).into();
        let open = |port| forward::start(owned.fleet.network(), port, last);
        Ok((open(port).or_else(|_| open(0))?, artifacts.program("orama")?))
    };
    let (gateway, program) = play(&mut owned).map_err(failed)?;
    Ok(Told { owned, gateway, program })
}

fn play(owned: &mut OwnedCluster, machines: usize, narrator: &Narrator) -> Result<(), Reason> {
    narrator.begin("blank machines are switched on");
    owned.fleet.slow_clocks();
    let limit = owned.fleet.host_time(LIMIT);
    if limit > LIMIT {
        narrator.say("this host emulates more machines than it has processors, so their clocks run slowly");
    }
    (0..machines).for_each(|machine| owned.fleet.machine(machine).set_memory_mib(MEMORY_MIB));
    owned.fleet.start_enrolling(0..machines)?;
    narrator.say(&format!("{machines} blank machines wait for their owner; no other host is asked"));

    narrator.begin("orama node enroll --genesis");
    narrator.types(&format!("orama node enroll --genesis --node-ip {}", owned.fleet.public_address(0)));
    owned.begins()?;
    narrator.say("the owner's wallet made the first one a cluster, with a gateway and databases of its own");
    for machine in 1..machines {
        narrator.begin("orama node invite and orama node enroll");
        narrator.types("orama node invite > invite");
        let public = owned.fleet.public_address(machine);
        narrator.types(&format!("orama node enroll --node-ip {public} --token-file invite"));
        let node_id = owned.joins(machine)?;
        narrator.say(&format!("{node_id} has joined, admitted by the wallet"));
    }

    narrator.begin("all nodes are healthy, says another gateway than the first");
    owned.lead_through((0..machines).rev());
    let nodes = until("healthy cluster", limit, || {
        let report = owned.report().ok()?;
        let is_healthy = report.nodes.len() == machines && report.nodes.iter().all(|node| node.healthy);
        is_healthy.then(|| report.nodes.into_iter().map(|node| node.node_id).collect::<Vec<_>>())
    })?;
    narrator.say(&format!("all {machines} are healthy, says the gateway of the last one"));
    let mut table = Table { database: owned.database()?, acknowledged: 0, limit };
    the_leader_fails(owned, &nodes, &mut table, narrator)?;
    a_snapshot_is_taken(owned, &nodes, &mut table, narrator)?;
    the_power_fails(owned, &nodes, narrator)?;
    every_replica_is_read(owned, &nodes, &table, narrator)
}

/// A client writes at the second node. Two nodes have no quorum without the first, so there it stays on.
fn the_leader_fails(
    owned: &mut OwnedCluster,
    nodes: &[String],
    table: &mut Table,
    narrator: &Narrator,
) -> Result<(), Reason> {
    narrator.begin("a client writes into rqlite through a leader failure");
    let client = owned.overlay(&nodes[1])?;
    table.write(&client, "CREATE TABLE IF NOT EXISTS demo (number INTEGER PRIMARY KEY, text TEXT)")?;
    table.add_one_by_one(&client)?;
    narrator.say(&format!("{} rows are written at {}", table.acknowledged, nodes[1]));
    if nodes.len() == 2 {
        return Ok(());
    }
    owned.fleet.machine(0).power_cut()?;
    narrator.say("the first node, which leads rqlite, loses its power");
    let longest = table.add_one_by_one(&client)?.as_secs_f64();
    narrator.say(&format!("{} rows are written; the longest wait was {longest:.1} s", table.acknowledged));
    drop(client);

    narrator.begin("the cluster is led without the first node");
    owned.orama::<Value>(&["node", "invite"])?;
    narrator.say("the gateways of the others lead the cluster: the next machine could join");
    Ok(())
}

/// From then on rqlite starts from the snapshot, not from its log.
fn a_snapshot_is_taken(
    owned: &mut OwnedCluster,
    nodes: &[String],
    table: &mut Table,
    narrator: &Narrator,
) -> Result<(), Reason> {
    narrator.begin("a client writes enough for a Raft snapshot");
    let client = owned.overlay(&nodes[1])?;
    let before = until("status of rqlite", table.limit, || table.raft_index(&client, "applied_index"))?;
    table.add(&client, BULK_ROWS)?;
    drop(client);
    for (machine, node) in nodes.iter().enumerate() {
        if owned.fleet.machine(machine).is_on() {
            let client = owned.overlay(node)?;
            until("Raft snapshot", table.limit, || {
                table.raft_index(&client, "last_snapshot_index").filter(|at| *at > before)
            })?;
        }
    }
    narrator.say(&format!(
        "{} rows are written, and each running node has taken a Raft snapshot",
        table.acknowledged
    ));
    table.add_one_by_one(&owned.overlay(&nodes[1])?)?;
    Ok(())
}

fn the_power_fails(owned: &mut OwnedCluster, nodes: &[String], narrator: &Narrator) -> Result<(), Reason> {
    narrator.begin("all machines lose their power and boot again");
    owned.fleet.power_cut()?;
    narrator
        .say(&format!("{SINGLE_ROWS} more rows are acknowledged, and at once every machine loses its power"));
    for machine in 0..nodes.len() {
        owned.fleet.machine(machine).power_on()?;
    }
    narrator.begin("orama node unlock");
    for (machine, node) in nodes.iter().enumerate() {
        if !waits_for_owner(owned, machine)? {
            continue;
        }
        let file = owned.file_of(node).ok_or_else(|| StoryError::NoFile(node.clone()))?.display().to_string();
        let public = owned.fleet.public_address(machine).to_string();
        let (how, shown) = match machine {
            0 => (vec!["--genesis"], "--genesis"),
            _ => (vec!["--recovery", &file], "--recovery FILE"),
        };
        narrator.types(&format!("orama node unlock {shown} --node-ip {public}"));
        // Its databases wait for a quorum, and so for the next node.
        owned.with_wallet(&[&["node", "unlock", "--no-wait", "--node-ip", &public], &how[..]].concat())?;
        narrator.say(&format!("the owner's wallet has unlocked {node}"));
    }
    Ok(())
}

/// From six nodes on, guardians may keep a node's key already, and then it unlocks by itself.
fn waits_for_owner(owned: &mut OwnedCluster, machine: usize) -> Result<bool, Reason> {
    let limit = owned.fleet.host_time(LIMIT);
    loop {
        let line = owned.fleet.machine(machine).wait_for("orama: phase ", limit)?;
        if line.contains("phase waiting-for-") || line.contains("phase mounting") {
            return Ok(line.contains("phase waiting-for-owner"));
        }
    }
}

/// Each node's own copy, which may have to catch up first.
fn every_replica_is_read(
    owned: &OwnedCluster,
    nodes: &[String],
    table: &Table,
    narrator: &Narrator,
) -> Result<(), Reason> {
    narrator.begin("every row is read from every replica");
    let acknowledged = table.acknowledged;
    for node in nodes {
        let client = owned.overlay(node)?;
        let mut found = Value::Null;
        let complete = until("complete replica", table.limit, || {
            found = table.intact_rows(&client)?;
            (found["values"] == json!([[acknowledged]])).then_some(())
        });
        match complete {
            Err(StoryError::Late(..)) if !found.is_null() => {
                return Err(StoryError::Lost { acknowledged, node: node.clone(), found }.into());
            }
            other => other?,
        }
        narrator.say(&format!("all {acknowledged} acknowledged rows are in the replica of {node}"));
    }
    Ok(())
}

/// The table `demo`: rows are numbered from 1, and the text of each is derived from its number.
struct Table {
    database: Database,
    acknowledged: usize,
    /// How long to wait for rqlite.
    limit: Duration,
}

impl Table {
    /// Again until it is acknowledged: each statement may be repeated.
    fn write(&self, client: &Overlay, statement: &str) -> Result<(), StoryError> {
        until("write into rqlite", self.limit, || {
            let answer = self.database.execute_soon(client.file.wg_ip, statement).ok()?;
            (answer.status == 200 && !answer.text().contains("\"error\"")).then_some(())
        })
    }

    fn add(&mut self, client: &Overlay, rows: usize) -> Result<(), StoryError> {
        let (first, last) = (self.acknowledged + 1, self.acknowledged + rows);
        let statement = format!(
            "INSERT OR IGNORE INTO demo \
             WITH RECURSIVE new(number) AS (SELECT {first} UNION ALL SELECT number + 1 FROM new WHERE number < {last}) \
             SELECT number, printf('%{ROW_BYTES}d', number) FROM new"
        );
        self.write(client, &statement)?;
        self.acknowledged = last;
        Ok(())
    }

    /// Gives the longest wait for an acknowledgement.
    fn add_one_by_one(&mut self, client: &Overlay) -> Result<Duration, StoryError> {
        let mut longest = Duration::ZERO;
        for _ in 0..SINGLE_ROWS {
            let begun = Instant::now();
            self.add(client, 1)?;
            longest = longest.max(begun.elapsed());
        }
        Ok(longest)
    }

    /// rqlite's result for the number of rows with the right text; `level=none` keeps the leader out of it.
    fn intact_rows(&self, client: &Overlay) -> Option<Value> {
        let query = format!("SELECT count(*) FROM demo WHERE text = printf('%{ROW_BYTES}d', number)");
        let answer = self.ask(client, "POST", "/db/query?level=none", &json!([query]).to_string())?;
        answer["results"].get(0).cloned()
    }

    fn raft_index(&self, client: &Overlay, name: &str) -> Option<u64> {
        self.ask(client, "GET", "/status", "")?["store"]["raft"][name].as_u64()
    }

    fn ask(&self, client: &Overlay, method: &str, path: &str, body: &str) -> Option<Value> {
        let headers = [("Content-Type", "application/json"), ("Authorization", &self.database.authorization)];
        let request = Request { method, path, headers: &headers, body: body.as_bytes() };
        let answer =
            send(client.network(), (client.file.wg_ip, RQLITE_PORT).into(), &request, PATIENCE).ok()?;
        serde_json::from_slice(&answer.body).ok()
    }
}

fn until<T>(
    what: &'static str,
    limit: Duration,
    mut look: impl FnMut() -> Option<T>,
) -> Result<T, StoryError> {
    let begun = Instant::now();
    loop {
        if let Some(found) = qemu_tests::reads::only(&mut look) {
            return Ok(found);
        }
        if interrupted() {
            return Err(StoryError::Interrupted);
        }
        if begun.elapsed() > limit {
            return Err(StoryError::Late(what, limit));
        }
        std::thread::sleep(Duration::from_millis(500));
    }
}

impl Told {
    /// What the user may do now, in words that can be pasted.
    pub fn invite_to_try(&self, narrator: &Narrator) {
        narrator.say("the nodes keep running until Ctrl-C; in another terminal:\n");
        println!("export ORAMA_GATEWAY=https://{}", self.gateway);
        for (name, value) in self.owned.access.iter().filter(|(name, _)| *name != "ORAMA_GATEWAY") {
            println!("export {name}={value}");
        }
        for command in ["monitor report", "node logs node-10.0.0.2 --service registry --lines 20"] {
            println!("{} {command}", self.program.display());
        }
    }
}

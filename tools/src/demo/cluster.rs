//! The story of several blank machines and their owner's wallet: they become one cluster, and a client goes on writing while the machine
//! dies that leads the database. Every step is done by the real `orama` command or asked from the nodes.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::forward;
use qemu_tests::node::Database;
use qemu_tests::overlay::Overlay;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::process::interrupted;

use super::narrator::Narrator;
use super::story::{Failure, Reason};

/// The same small image as the tests boot: two processors emulate several machines.
pub const IMAGE: Image = Image::Small;
/// Writes before the power goes.
const BEFORE: usize = 20;
/// And after it.
const AFTER: usize = 20;
/// An election, a gateway that takes over, or a node that starts its services.
const LIMIT: Duration = Duration::from_secs(240);

#[derive(Debug, thiserror::Error)]
enum StoryError {
    #[error("no {0} within four minutes")]
    Late(&'static str),
    #[error("interrupted")]
    Interrupted,
    #[error("{acknowledged} rows were acknowledged, and {found} are there")]
    Lost { acknowledged: usize, found: String },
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
    until("healthy cluster", || {
        let report = owned.report().ok()?;
        (report.nodes.len() == machines && report.nodes.iter().all(|node| node.healthy)).then_some(())
    })?;
    narrator.say(&format!("all {machines} are healthy, says the gateway of the last one"));
    the_leader_dies(owned, narrator)?;

    narrator.begin("the cluster is led without the first node");
    until("gateway that leads", || owned.orama::<serde_json::Value>(&["node", "invite"]).ok())?;
    narrator.say("the gateways of the others lead the cluster: the next machine could join");
    Ok(())
}

/// A client writes at the second node, and what it was told to be written is asked for at the last.
fn the_leader_dies(owned: &mut OwnedCluster, narrator: &Narrator) -> Result<(), Reason> {
    narrator.begin("a client writes into rqlite while the machine dies that leads it");
    let report = owned.report()?;
    let others = report.nodes.iter().skip(1).map(|node| node.node_id.clone()).collect::<Vec<_>>();
    let (Some(second), Some(last)) = (others.first(), others.last()) else {
        return Err(StoryError::Late("second node").into());
    };
    let database = until("password of rqlite", || owned.database().ok())?;
    let client = owned.overlay(second)?;
    write(&database, &client, "CREATE TABLE IF NOT EXISTS demo (number INTEGER PRIMARY KEY)")?;
    let (mut acknowledged, mut longest) = (0, Duration::ZERO);
    for number in 0..BEFORE + AFTER {
        if number == BEFORE {
            owned.fleet.machine(0).power_cut()?;
            narrator.say(&format!("{acknowledged} rows are written at {second}; the first node, which leads rqlite, loses its power"));
        }
        let begun = Instant::now();
        write(&database, &client, &format!("INSERT OR REPLACE INTO demo VALUES ({number})"))?;
        acknowledged += 1;
        longest = longest.max(begun.elapsed());
    }
    narrator.say(&format!(
        "{acknowledged} rows are written; the longest wait was {:.1} s",
        longest.as_secs_f64()
    ));
    drop(client);
    narrator.begin("every row is read at the last node");
    let reader = owned.overlay(last)?;
    let found = until("answer of rqlite", || {
        let answer = database.query(reader.file.wg_ip, "SELECT count(*) FROM demo").ok()?;
        answer.text().contains("values").then(|| answer.text())
    })?;
    if !found.contains(&format!("[[{acknowledged}]]")) {
        return Err(StoryError::Lost { acknowledged, found }.into());
    }
    narrator.say(&format!("all {acknowledged} are there, read at {last}"));
    Ok(())
}

/// Again until it is acknowledged: each statement may be repeated.
fn write(database: &Database, client: &Overlay, statement: &str) -> Result<(), StoryError> {
    until("write into rqlite", || {
        let answer = database.execute_soon(client.file.wg_ip, statement).ok()?;
        (answer.status == 200 && !answer.text().contains("\"error\"")).then_some(())
    })
}

fn until<T>(what: &'static str, look: impl Fn() -> Option<T>) -> Result<T, StoryError> {
    let begun = Instant::now();
    loop {
        if let Some(found) = look() {
            return Ok(found);
        }
        if interrupted() {
            return Err(StoryError::Interrupted);
        }
        if begun.elapsed() > LIMIT {
            return Err(StoryError::Late(what));
        }
        std::thread::sleep(Duration::from_millis(200));
    }
}

impl Told {
    /// What the user may do now, in words that can be pasted.
    pub fn invite_to_try(&self, narrator: &Narrator) {
        narrator.say("the nodes that are left keep running until Ctrl-C; in another terminal:\n");
        println!("export ORAMA_GATEWAY=https://{}", self.gateway);
        for (name, value) in self.owned.access.iter().filter(|(name, _)| *name != "ORAMA_GATEWAY") {
            println!("export {name}={value}");
        }
        for command in ["monitor report", "node logs node-10.0.0.2 --service registry --lines 20"] {
            println!("{} {command}", self.program.display());
        }
    }
}

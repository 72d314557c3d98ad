//! The measurement of `cargo xtask bench scale`: real agents and guardians as processes, as the cluster grows.
//! As a test it has four nodes with committees of five, and checks them.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use orama_protocol::agent::Status;
use orama_protocol::cluster::LABEL_CHANGE_PATH;
use orama_protocol::peers::CustodyStatus;
use orama_protocol::sites::COMMITTEE_SIZE;
use orama_protocol::states::CustodyState;
use serde_json::json;

use crate::rig::Cluster;

const NETWORK: u8 = 104;
/// The nodes that a cluster starts with, and the last octets of its guardian hosts.
const FIRST: u8 = 3;
const HOSTS: std::ops::Range<u8> = 201..206;
/// Joins that are measured before each size.
const JOINS: u8 = 8;
const REST_LIMIT: Duration = Duration::from_secs(600);
/// Of `/proc/PID/stat`.
const TICKS_PER_SECOND: f64 = 100.0;

/// By mesh address.
type Keys = BTreeMap<String, CustodyStatus>;

fn site(address: &str) -> u8 {
    address.rsplit('.').next().unwrap().parse::<u8>().unwrap() % 3
}

fn label(cluster: &Cluster, last: u8) {
    let address = cluster.address(last);
    let change = json!({ "node_id": format!("node-{address}"), "add": [format!("site-{}", site(&address))] });
    let answer = cluster.curl(LABEL_CHANGE_PATH, Some(&change.to_string()));
    assert!(answer.contains("site-"), "{answer}");
}

fn join(cluster: &Cluster, number: u8) {
    fs::write(cluster.path("next-invite"), cluster.orama("node invite")).unwrap();
    cluster.orama(&format!("node enroll --node-ip 127.78.{NETWORK}.{number} --token-file next-invite"));
    label(cluster, number + 1);
}

/// Every node's key, if all are guardians, have the newest list and are not resharing.
fn keys(cluster: &Cluster) -> Result<Keys, String> {
    let revision = cluster.column("SELECT CAST(revision AS TEXT) FROM peers_revision").remove(0);
    let rows =
        "SELECT wg_ip || ' ' || agent_token || ' ' || guardian FROM wireguard_peers WHERE role = 'agent'";
    let key = |row: String| {
        let [address, token, "1"] = row.split(' ').collect::<Vec<_>>()[..] else {
            return Err("a node is not a guardian yet".to_owned());
        };
        let mut answer = String::new();
        let asked = TcpStream::connect((address, 9998)).and_then(|mut agent| {
            agent.set_read_timeout(Some(REST_LIMIT))?;
            let request = format!("GET /v1/agent/status HTTP/1.0\r\nAuthorization: Bearer {token}\r\n\r\n");
            agent.write_all(request.as_bytes())?;
            agent.read_to_string(&mut answer)
        });
        asked.map_err(|error| format!("{address}: {error}"))?;
        let body = answer.split_once("\r\n\r\n").unwrap_or_default().1;
        let status: Status = serde_json::from_str(body).map_err(|_| format!("{address}: {answer}"))?;
        let rests = |key: &CustodyStatus| {
            matches!(key.state, CustodyState::Settled | CustodyState::Sweeping)
                && key.next_try_seconds.is_none()
        };
        match status.custody {
            Some(key) if rests(&key) && status.peers_revision.to_string() == revision => {
                Ok((address.to_owned(), key))
            }
            key => Err(format!("{address} has list {} of {revision}, and {key:?}", status.peers_revision)),
        }
    };
    cluster.column(rows).into_iter().map(key).collect()
}

/// Waits until two looks in a row show the same keys, all of them as wanted.
fn at_rest(cluster: &Cluster, wanted: impl Fn(&CustodyStatus) -> bool) -> Keys {
    let (began, mut before) = (Instant::now(), None);
    loop {
        match keys(cluster) {
            Ok(now) if before.as_ref() == Some(&now) && now.values().all(&wanted) => return now,
            now => {
                assert!(began.elapsed() < REST_LIMIT, "the keys do not come to rest: {now:?}");
                before = now.ok();
            }
        }
        std::thread::sleep(Duration::from_secs(1));
    }
}

/// Counts failed attempts in full, and a node's first split, which is over the hosts.
fn share_writes(before: &Keys, after: &Keys) -> u64 {
    let writes = |(address, key): (&String, &CustodyStatus)| match before.get(address) {
        Some(before) => (key.begun - before.begun) * u64::from(key.n),
        None => (key.begun - 1) * u64::from(key.n) + HOSTS.len() as u64,
    };
    after.iter().map(writes).sum()
}

/// Processor seconds of all nodes and of the gateway with its hosts, and the bytes that all of them have sent.
fn used(cluster: &Cluster) -> [f64; 3] {
    let (folder, mut used) = (cluster.path("").canonicalize().unwrap(), [0.0; 3]);
    for process in fs::read_dir("/proc").unwrap().flatten().map(|entry| entry.path()) {
        let Some(place) = fs::read_link(process.join("cwd")).ok().filter(|it| it.starts_with(&folder)) else {
            continue;
        };
        let stat = fs::read_to_string(process.join("stat")).unwrap();
        let times = stat.rsplit(") ").next().unwrap().split(' ').skip(11).take(2);
        used[usize::from(place == folder)] +=
            times.map(|it| it.parse::<f64>().unwrap()).sum::<f64>() / TICKS_PER_SECOND;
    }
    let devices = fs::read_to_string("/proc/thread-self/net/dev").unwrap();
    used[2] = devices.split_once("lo:").unwrap().1.split_whitespace().next().unwrap().parse().unwrap();
    used
}

fn print_idle(cluster: &Cluster, nodes: u8, span: Duration) {
    let (before, began) = (used(cluster), Instant::now());
    std::thread::sleep(span);
    let (after, seconds) = (used(cluster), began.elapsed().as_secs_f64());
    let [all, gateway, bytes] = [0, 1, 2].map(|index| (after[index] - before[index]) / seconds);
    println!(
        "real, {nodes} nodes, idle: {:.2} % of a core and {:.1} kB/s per node; gateway and hosts {:.1} %",
        100.0 * all / f64::from(nodes),
        bytes / 1000.0 / f64::from(nodes),
        100.0 * gateway,
    );
}

#[test]
fn committees_follow_a_growing_cluster() {
    let measured = std::env::var("ORAMA_NODES").ok();
    let sizes: Vec<u8> =
        measured.as_deref().unwrap_or("4").split(' ').map(|it| it.parse().unwrap()).collect();
    let (committee, idle) = if measured.is_some() { (COMMITTEE_SIZE, 60) } else { (5, 1) };
    // For this thread and its children, so that loopback carries nothing else.
    orama_testing::isolate_network();
    let most = *sizes.last().unwrap();
    let (mut cluster, mut nodes) = (Cluster::with_spare(NETWORK, most - FIRST), FIRST);
    (2..2 + FIRST).chain(HOSTS).for_each(|last| label(&cluster, last));
    fs::write(cluster.path("settings.toml"), format!("guardian.committee = {committee}")).unwrap();
    cluster.orama("config apply settings.toml --yes");
    let is_committee = |key: &CustodyStatus| usize::from(key.n) == committee;
    let mut per_join = Vec::new();
    for size in sizes {
        while nodes < size.saturating_sub(JOINS) {
            nodes += 1;
            join(&cluster, nodes);
        }
        let (first, before) = (nodes + 1, at_rest(&cluster, is_committee));
        let mut after = before.clone();
        while nodes < size {
            nodes += 1;
            join(&cluster, nodes);
            after = at_rest(&cluster, is_committee);
        }
        let writes = share_writes(&before, &after) / u64::from(size + 1 - first);
        println!("real, nodes {first} to {size}: {writes} share writes per join");
        per_join.push(writes);
        for (key, lost) in after.values().flat_map(|key| (0..3).map(move |lost| (key, lost))) {
            let left = key.holders.iter().filter(|holder| site(&holder.wg_ip) != lost).count();
            assert!(left >= usize::from(key.k), "without site {lost}: {key:?}");
        }
        let status = cluster.orama("status --once");
        assert!(status.contains("3 sites: the cluster survives the loss of any one"), "{status}");
        // Old shares are deleted after two minutes, which the test does not wait for.
        at_rest(&cluster, |key| key.stale == 0 || measured.is_none());
        print_idle(&cluster, size, Duration::from_secs(idle));

        cluster.stop();
        let began = Instant::now();
        cluster.start_with_spare(size, most - size);
        println!(
            "real, {size} nodes: all healthy {:.1} s after a total power loss",
            began.elapsed().as_secs_f64()
        );
        // A key whose guardian was slow to unlock moves away from it, and back later.
        let moved = || {
            let rebooted = at_rest(&cluster, is_committee);
            Vec::from_iter(after.keys().filter(|node| rebooted[*node].holders != after[*node].holders))
        };
        while let [node, ..] = moved()[..] {
            assert!(began.elapsed() < REST_LIMIT * 2, "the key of {node} has other guardians than before");
        }
    }
    assert!(
        per_join.iter().all(|writes| 2 * writes <= 3 * per_join[0]),
        "share writes per join: {per_join:?}"
    );
}

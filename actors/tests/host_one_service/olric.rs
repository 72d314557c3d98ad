//! Tests that the nodes form one Olric cache. A value that is put at one node can be read at all, and
//! survives the loss of any one.

#[path = "../host_clients/session.rs"]
mod session;

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use super::cluster::{Cluster, TEMPORARY};
use super::program;

/// Sends a command, and returns the value from the response, or else its first line.
fn ask(cluster: &Cluster, node: u8, command: &str) -> Option<String> {
    let address = (cluster.ip(node), 3320).into();
    let mut stream = TcpStream::connect_timeout(&address, Duration::from_secs(1)).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(5))).ok()?;
    stream.write_all(format!("{command}\r\n").as_bytes()).ok()?;
    let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
    let first = lines.next()?;
    if first.starts_with('$') { lines.next() } else { Some(first) }
}

fn start(cluster: &Cluster, node: u8) {
    start_with(cluster, node, &[]);
}

fn start_with(cluster: &Cluster, node: u8, more: &[(&str, &str)]) {
    // Use the image's configuration, but bind to an address instead of the mesh interface.
    let ip = format!("bindAddr: {}", cluster.ip(node));
    let image = Path::new(env!("CARGO_MANIFEST_DIR")).join("../image/olric/olric.yaml");
    let text = fs::read_to_string(image).unwrap().replace("bindAddr: 0.0.0.0", &ip);
    let text: Vec<&str> = text.lines().filter(|line| !line.contains("interface: orama0")).collect();
    let config = format!("{}.yaml", cluster.volume(node).display());
    fs::write(&config, text.join("\n")).unwrap();
    cluster.start(node, None, &[more, &[("OLRIC_SERVER_CONFIG", &config)]].concat());
}

pub fn cluster(network: u8) -> Cluster {
    let module = Path::new(env!("CARGO_MANIFEST_DIR")).join("../services/olric");
    let server =
        program::built(&module, ".", (false, "osusergo,netgo"), Path::new(TEMPORARY).join("olric-server"));
    Cluster::new("olric", server, network)
}

async fn members(cluster: &Cluster, node: u8, wanted: usize) {
    let what = format!("an Olric of {wanted} at {node}");
    let count = format!("*{wanted}");
    cluster.wait(&what, async || ask(cluster, node, "CLUSTER.MEMBERS").filter(|it| *it == count)).await;
}

pub async fn begin(cluster: &Cluster, nodes: u8) {
    cluster.set_members(&(1..=nodes).collect::<Vec<_>>());
    (1..=nodes).for_each(|node| start(cluster, node));
    for node in 1..=nodes {
        members(cluster, node, nodes.into()).await;
    }
}

#[actix_rt::test]
async fn one_cache_keeps_each_value_twice_and_heals_by_itself() {
    let cluster = cluster(2);
    let members = async |node: u8, wanted: usize| members(&cluster, node, wanted).await;
    // Start two nodes that do not know of each other until the hosts file lists both.
    cluster.set_members(&[1]);
    start(&cluster, 1);
    members(1, 1).await;
    cluster.set_members(&[2]);
    start(&cluster, 2);
    members(2, 1).await;
    cluster.set_members(&[1, 2, 3]);
    members(1, 2).await;
    start(&cluster, 3);
    for node in [1, 2, 3] {
        members(node, 3).await;
    }
    let got = |node: u8, number: usize| ask(&cluster, node, &format!("DM.GET test {number}"));
    for number in 0..60 {
        let put = format!("DM.PUT test {number} value{number}");
        cluster
            .wait(&put, async || ask(&cluster, 1 + number as u8 % 3, &put).filter(|answer| answer == "+OK"))
            .await;
    }
    cluster.cut(2);
    members(1, 2).await;
    for number in 0..60 {
        let value = format!("value{number}");
        cluster.wait(&value, async || got(3, number).filter(|answer| *answer == value)).await;
    }
}

async fn alone(network: u8, more: &[(&str, &str)]) -> Cluster {
    let cluster = cluster(network);
    cluster.set_members(&[1]);
    start_with(&cluster, 1, more);
    cluster
        .wait("a first put", async || ask(&cluster, 1, "DM.PUT first key value").filter(|it| it == "+OK"))
        .await;
    cluster
}

#[actix_rt::test]
async fn a_conditional_put_keeps_its_expiry_and_a_malformed_one_ends_nothing() {
    let cluster = alone(70, &[]).await;
    let ask = |command: &str| ask(&cluster, 1, command).expect(command);
    assert!(ask("DM.PUT locks key value NX EX").starts_with("-ERR"));
    assert_eq!(ask("DM.PUT locks c value"), "+OK");
    for options in ["a value NX EX 0.2", "b value PX 200 NX", "c value XX PX 200"] {
        assert_eq!(ask(&format!("DM.PUT locks {options}")), "+OK");
        let get = format!("DM.GET locks {}", &options[..1]);
        cluster.wait("an expiry", async || ask(&get).starts_with("-KEYNOTFOUND").then_some(())).await;
    }
}

#[actix_rt::test]
async fn a_deleted_key_does_not_return_with_an_older_value() {
    let cluster = alone(71, &[]).await;
    let ask = |command: &str| ask(&cluster, 1, command).expect("an answer");
    // The second value does not fit in the storage table that holds the first, so the key is in two tables.
    for letter in ["a", "b"] {
        assert_eq!(ask(&format!("DM.PUT test key {}", letter.repeat(300_000))), "+OK");
    }
    assert_eq!(ask("DM.DEL test key"), ":1");
    assert!(ask("DM.GET test key").starts_with("-KEYNOTFOUND"));
}

#[actix_rt::test]
async fn the_memory_bound_is_for_all_dmaps_together() {
    let cluster = alone(72, &[("GOMEMLIMIT", "32MiB")]).await;
    let ask = |command: &str| ask(&cluster, 1, command).expect("an answer");
    let (value, keys) = ("v".repeat(50_000), || (0..1000).map(|key| format!("dmap-{} {key}", key % 10)));
    keys().for_each(|key| assert_eq!(ask(&format!("DM.PUT {key} {value}")), "+OK"));
    let kept = keys().filter(|key| ask(&format!("DM.GET {key}")) == value).count() * value.len();
    assert!((8 << 20..18 << 20).contains(&kept), "{kept} bytes");
    assert_eq!(ask("DM.GET first key"), "value");
}

fn redis_cli(cluster: &Cluster, node: u8, line: &str) -> Vec<String> {
    let output = session::redis_cli(cluster.ip(node)).args(line.split(' ')).output().unwrap();
    String::from_utf8(output.stdout).unwrap().split_whitespace().map(str::to_owned).collect()
}

#[actix_rt::test]
async fn commands_have_the_same_result_at_every_member() {
    let cluster = cluster(178);
    begin(&cluster, 3).await;
    let is_settled = |node: u8| {
        let stats =
            ask(&cluster, node, "STATS").and_then(|it| serde_json::from_str::<serde_json::Value>(&it).ok());
        stats.and_then(|it| Some(it["partitions"].as_object()?.len())).filter(|owned| *owned > 0)
    };
    cluster
        .wait("one owner for each partition", async || {
            (1..=3).map(is_settled).sum::<Option<usize>>().filter(|all| *all == 71)
        })
        .await;
    session::olric(&[1, 2, 3].map(|node| cluster.ip(node)));

    let mut subscriber = session::redis_cli(cluster.ip(1));
    let mut subscriber =
        subscriber.args(["SUBSCRIBE", "news"]).stdout(std::process::Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(subscriber.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.nth(2).unwrap(), "1");
    assert_eq!(redis_cli(&cluster, 2, "PUBLISH news hello"), ["1"]);
    assert_eq!(lines.nth(2).unwrap(), "hello");
    subscriber.kill().unwrap();
    subscriber.wait().unwrap();
}

#[actix_rt::test]
async fn a_scan_misses_no_key_when_its_partition_is_compacted() {
    let cluster = alone(179, &[]).await;
    let ask = |command: &str| ask(&cluster, 1, command).expect("an answer");
    let scan =
        |cursor: &str, count: usize| redis_cli(&cluster, 1, &format!("DM.SCAN 0 m {cursor} COUNT {count}"));
    (0..500).for_each(|key| assert_eq!(ask(&format!("DM.PUT m {key} value")), "+OK"));
    let keys = scan("0", 500).split_off(1);
    for (key, bytes) in keys.iter().zip([100_000].into_iter().chain([1; 500])) {
        assert_eq!(ask(&format!("DM.PUT m {key} {}", "v".repeat(bytes))), "+OK");
    }
    let cursor = scan("0", 2).remove(0);
    assert_eq!(ask(&format!("DM.DEL m {}", keys[0])), ":1");
    cluster.wait("a compaction", async || (scan("0", 1)[0] != cursor).then_some(())).await;
    let rest = scan(&cursor, 500).split_off(1);
    assert!(keys.len() > 3 && keys[2..].iter().all(|key| rest.contains(key)), "{rest:?} of {keys:?}");
}

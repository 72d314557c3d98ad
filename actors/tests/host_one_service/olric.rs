//! One cache: what is put at one node is got at all, and outlives any of them.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use super::cluster::{Cluster, TEMPORARY};
use super::program;

/// First line of the answer, or two for a value.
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
    // As on a node, but at an address instead of an interface.
    let ip = format!("bindAddr: {}", cluster.ip(node));
    let image = Path::new(env!("CARGO_MANIFEST_DIR")).join("../image/olric/olric.yaml");
    let text = fs::read_to_string(image).unwrap().replace("bindAddr: 0.0.0.0", &ip);
    let text: Vec<&str> = text.lines().filter(|line| !line.contains("interface: orama0")).collect();
    let config = format!("{TEMPORARY}/olric-{node}.yaml");
    fs::write(&config, text.join("\n")).unwrap();
    cluster.start(node, None, &[("OLRIC_SERVER_CONFIG", &config)]);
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
    // Two that do not know of each other, until they are told.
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

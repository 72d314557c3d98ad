//! Measures the CPU time and traffic of idle services, on a single node and in a cluster of six.
//! `cargo xtask bench cluster` parses the output.

use std::fs;
use std::rc::Rc;
use std::time::Duration;

use super::cluster::Cluster;
use super::links::Links;
use super::{ipfs, olric, rqlite};

const SIX: u8 = 6;
/// The time that the nodes get to find each other and become idle.
const SETTLE: Duration = Duration::from_secs(30);
const MEASURED: Duration = Duration::from_secs(60);
const TICKS_PER_SECOND: f64 = 100.0;

/// Returns the CPU seconds used and the bytes sent since the start, summed over all nodes.
fn spent(clusters: &[&Cluster], nodes: u8) -> (f64, f64) {
    let (mut seconds, mut bytes) = (0.0, 0.0);
    for node in 1..=nodes {
        for cluster in clusters {
            let stat = fs::read_to_string(format!("/proc/{}/stat", cluster.process(node))).unwrap();
            let after_name = stat.rsplit_once(") ").unwrap().1;
            let ticks = after_name.split(' ').skip(11).take(2).map(|field| field.parse::<f64>().unwrap());
            seconds += ticks.sum::<f64>() / TICKS_PER_SECOND;
        }
        let devices = fs::read_to_string(format!("/proc/{}/net/dev", clusters[0].process(node))).unwrap();
        let link = devices.lines().find_map(|line| line.trim().strip_prefix("eth0:")).unwrap();
        bytes += link.split_whitespace().nth(8).unwrap().parse::<f64>().unwrap();
    }
    (seconds, bytes)
}

/// Returns an idle node's average CPU use in thousandths of a core, and the bytes that it sends per second.
async fn at_rest(clusters: &[&Cluster], nodes: u8) -> (f64, f64) {
    tokio::time::sleep(SETTLE).await;
    let before = spent(clusters, nodes);
    tokio::time::sleep(MEASURED).await;
    let after = spent(clusters, nodes);
    let each = |before: f64, after: f64| (after - before) / MEASURED.as_secs_f64() / f64::from(nodes);
    (each(before.0, after.0) * 1000.0, each(before.1, after.1))
}

/// Measures one node and six nodes in parallel, each on a thread with its own network and mounts.
fn alone_and_of_six(measure: impl AsyncFn(u8) -> (f64, f64) + Sync) {
    std::thread::scope(|scope| {
        for (nodes, which) in [(1, "alone"), (SIX, "of_six")] {
            let measure = &measure;
            scope.spawn(move || {
                let (cpu, bytes) = actix_rt::System::new().block_on(measure(nodes));
                println!("cpu_{which} {cpu:.2} bytes_{which} {bytes:.0}");
            });
        }
    });
}

#[test]
#[ignore = "minutes: cargo xtask bench cluster"]
fn rqlite_at_rest() {
    alone_and_of_six(async |nodes| {
        let cluster = rqlite::cluster(20).apart(Rc::new(Links::new(20, nodes)));
        rqlite::begin(&cluster, nodes).await;
        at_rest(&[&cluster], nodes).await
    });
}

#[test]
#[ignore = "minutes: cargo xtask bench cluster"]
fn olric_at_rest() {
    alone_and_of_six(async |nodes| {
        let cluster = olric::cluster(21).apart(Rc::new(Links::new(21, nodes)));
        olric::begin(&cluster, nodes).await;
        at_rest(&[&cluster], nodes).await
    });
}

#[test]
#[ignore = "minutes: cargo xtask bench cluster"]
fn ipfs_at_rest() {
    alone_and_of_six(async |nodes| {
        let both = ipfs::clusters(3);
        let links = Rc::new(Links::new(22, nodes));
        let [files, pins] = both.map(|cluster| cluster.apart(Rc::clone(&links)));
        for node in 1..=nodes {
            ipfs::join([&files, &pins], node, &(1..=node).collect::<Vec<_>>()).await;
        }
        at_rest(&[&files, &pins], nodes).await
    });
}

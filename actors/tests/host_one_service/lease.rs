//! Raft outwaits a silence of a few lost packets. The scenario `far_apart` has the link itself.

use std::time::{Duration, Instant};

use super::cluster::Cluster;
use super::rqlite::{self, begin, get_json, write};

const LEASE: Duration = Duration::from_millis(2500);
/// This outlasts the lease, so that a leader that is cut off has usually stepped down by then.
const BEFORE_AN_ELECTION: Duration = Duration::from_secs(3);

async fn leads(cluster: &Cluster, node: u8) -> Option<bool> {
    Some(get_json(cluster.ip(node), "/status").await?["store"]["raft"]["state"] == "Leader")
}

/// Each time is counted from before a write that a quorum has answered, so a slow machine only lengthens it.
#[actix_rt::test]
async fn a_leader_outwaits_a_silent_quorum_and_followers_outwait_its_lease() {
    let cluster = rqlite::cluster(123);
    let leader = async || {
        for node in (1..=3).filter(|node| cluster.is_started(*node)) {
            if leads(&cluster, node).await? {
                return Some(node);
            }
        }
        None
    };
    begin(&cluster, 3).await;
    let first = cluster.wait("a leader", leader).await;
    let heard = Instant::now();
    write(&cluster, first, "CREATE TABLE IF NOT EXISTS one (id)").await;
    cluster.cut(first);
    let second = cluster.wait("another leader", leader).await;
    assert!(heard.elapsed() >= BEFORE_AN_ELECTION, "an election after {:?}", heard.elapsed());

    let heard = Instant::now();
    write(&cluster, second, "CREATE TABLE IF NOT EXISTS two (id)").await;
    cluster.cut((1..=3).find(|node| ![first, second].contains(node)).unwrap());
    cluster.wait("a leader that steps down", async || (!leads(&cluster, second).await?).then_some(())).await;
    assert!(heard.elapsed() >= LEASE, "the lease ended after {:?}", heard.elapsed());
}

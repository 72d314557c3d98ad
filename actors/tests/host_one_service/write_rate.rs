//! The measurement behind `cargo xtask bench writes`: acknowledged writes per second of rqlited, first with
//! our patches and then without. As a test it is short, and runs the patched program both times.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::cluster::Cluster;
use super::rqlite::{self, begin, write};
use super::sql::{Node, ROWS, TABLE};

fn setting(name: &str, default: u32) -> u32 {
    std::env::var(name).map_or(default, |text| text.parse().expect(name))
}

/// Returns the acknowledged writes per second. Each client inserts one row of 200 bytes at a time, at the
/// leader.
async fn rate(cluster: &Cluster, (nodes, clients): (u8, u32), span: Duration) -> f64 {
    begin(cluster, nodes).await;
    write(cluster, 1, TABLE).await;
    let url = format!("http://{}:4001/db/execute", cluster.ip(1));
    let statement = serde_json::json!([["INSERT INTO kept VALUES (?)", "x".repeat(200)]]);
    let begun = Instant::now();
    let client = async |_| {
        let (client, mut acknowledged) = (rqlite::client(), 0u32);
        while begun.elapsed() < span {
            let request = client.post(&url).timeout(Duration::from_secs(60));
            let answer = request.send_json(&statement).await.unwrap().body().await.unwrap();
            assert!(String::from_utf8_lossy(&answer).contains("\"rows_affected\":1"), "{answer:?}");
            acknowledged += 1;
        }
        acknowledged
    };
    let acknowledged: u32 = futures_util::future::join_all((0..clients).map(client)).await.into_iter().sum();
    let rate = f64::from(acknowledged) / begun.elapsed().as_secs_f64();
    assert_eq!(Node(cluster, 1).value(ROWS).await, acknowledged);
    (1..=nodes).for_each(|node| cluster.cut(node));
    rate
}

#[actix_rt::test]
async fn every_acknowledged_write_is_counted() {
    let size = (u8::try_from(setting("ORAMA_NODES", 1)).unwrap(), setting("ORAMA_CLIENTS", 4));
    let span = Duration::from_secs(setting("ORAMA_SECONDS", 1).into());
    let ours = rqlite::cluster(59);
    let other = match std::env::var_os("ORAMA_UNPATCHED_RQLITED") {
        Some(program) => Cluster::new("rqlite", PathBuf::from(program), 59),
        None => rqlite::cluster(59),
    };
    let patched = rate(&ours, size, span).await;
    println!("patched {patched:.1} unpatched {:.1}", rate(&other, size, span).await);
}

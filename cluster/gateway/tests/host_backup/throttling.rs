//! A throttled bucket stalls the streams from and to the services. `ORAMA_THROTTLE_SECONDS` sets for how long.

use std::sync::{OnceLock, mpsc};
use std::time::Instant;

use super::rig::{ALL, Cluster};
use super::{bucket, proxy};

/// Throttles in the middle of the first large upload, and of the first large download.
fn back_up_and_restore(cluster: &Cluster, lose_data: impl FnOnce()) {
    let seconds: u64 = std::env::var("ORAMA_THROTTLE_SECONDS").map_or(1, |text| text.parse().unwrap());
    let (_folder, server) = bucket();
    let stalls = ["partNumber=", "bytes=8388608-"].map(|words| (words, OnceLock::new()));
    let settings = proxy::start(server.address, move |request| {
        let stall = stalls.iter().find(|(words, _)| request.has(words));
        match stall.is_some_and(|(_, began)| began.get_or_init(Instant::now).elapsed().as_secs() < seconds) {
            true => proxy::error(503, "retry-after: 1\r\n", "SlowDown"),
            false => request.forward(),
        }
    });
    cluster.orama("backup init");
    cluster.apply(&format!("{settings}interval_minutes = 0"));
    let run = |line| {
        let output = cluster.run(line);
        assert!(
            output.status.success() && String::from_utf8_lossy(&output.stderr).contains("SlowDown"),
            "{output:?}"
        );
    };
    run("backup create");
    lose_data();
    run("backup restore --all --yes");
}

#[actix_rt::test]
async fn a_database_outlasts_throttling() {
    let cluster = Cluster::start(1, &["rqlite"]).await;
    // More than the upload's buffers and the sockets hold.
    (0..4).for_each(|_| cluster.add_rows(100, 100_000));
    back_up_and_restore(&cluster, || cluster.add_rows(1, 1));
    assert_eq!(cluster.rows(2), 400);
}

#[actix_rt::test]
async fn a_pin_outlasts_throttling() {
    let cluster = Cluster::start(1, ALL).await;
    let content = String::from_iter((0..400).map(|number| format!("{number:4}").repeat(25_000)));
    let cid = cluster.add_file(2, &content, true);
    back_up_and_restore(&cluster, || {
        cluster.post(2, &format!("5001/api/v0/pin/rm?arg={cid}")).unwrap();
        cluster.post(2, "5001/api/v0/repo/gc").unwrap();
    });
    assert!(cluster.post(2, &format!("5001/api/v0/cat?offline=true&arg={cid}")) == Some(content));
}

#[actix_rt::test]
async fn a_throttled_backup_can_be_cancelled() {
    let ((_folder, server), mut cluster) = (bucket(), Cluster::start(1, &[]).await);
    let (asked, requests) = mpsc::channel();
    cluster.orama("backup init");
    cluster.apply(&proxy::start(server.address, move |_| {
        let _ = asked.send(());
        proxy::error(503, "retry-after: 240\r\n", "SlowDown")
    }));
    // A new gateway begins with the backup that is due.
    cluster.serve();
    requests.recv_timeout(std::time::Duration::from_secs(120)).unwrap();
    cluster.orama("backup cancel");
    assert!(cluster.orama("backup status")["running"].is_null());
}

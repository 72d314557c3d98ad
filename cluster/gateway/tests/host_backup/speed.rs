//! The measurement of `cargo xtask bench backup`: one database into one bucket, by the gateway and by a pipeline.

use std::process::{Command, Stdio};
use std::time::Instant;

use super::rig::Cluster;
use super::{bucket, on_demand, s3};

/// Of the gateway's process, from /proc.
fn mebibytes(cluster: &Cluster, field: &str) -> f64 {
    let status =
        std::fs::read_to_string(format!("/proc/{}/status", cluster.process.as_ref().unwrap().0.id()))
            .unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix(field)).unwrap();
    line.trim().trim_end_matches(" kB").parse::<f64>().unwrap() / 1024.0
}

/// Seconds of `curl | age | rclone rcat`.
fn pipeline(cluster: &Cluster, server: &s3::S3, recipient: &str) -> f64 {
    let began = Instant::now();
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--fail", "--noproxy", "*", "--user", &cluster.login()]);
    let mut curl =
        curl.arg(format!("http://{}:4001/db/backup", cluster.ip(2))).stdout(Stdio::piped()).spawn().unwrap();
    let mut age = Command::new("age");
    age.args(["--recipient", recipient]).stdin(curl.stdout.take().unwrap());
    let mut age = age.stdout(Stdio::piped()).spawn().unwrap();
    let mut rclone = Command::new(s3::rclone());
    rclone.env_clear().args(["rcat", "--config", "", "--s3-provider", "Rclone", "--s3-no-check-bucket"]);
    rclone.args(["--s3-access-key-id", s3::KEY_ID, "--s3-secret-access-key", s3::SECRET]);
    rclone.args([
        "--s3-endpoint",
        &format!("http://{}", server.address),
        &format!(":s3:{}/pipeline.age", s3::BUCKET),
    ]);
    let sent = rclone.stdin(age.stdout.take().unwrap()).status();
    assert!([sent, age.wait(), curl.wait()].into_iter().all(|status| status.unwrap().success()));
    began.elapsed().as_secs_f64()
}

/// `ORAMA_MEGABYTES` sets the size, which by default is more than the buffers hold.
#[actix_rt::test]
async fn a_backup_is_streamed() {
    let megabytes: u32 = std::env::var("ORAMA_MEGABYTES").map_or(70, |size| size.parse().unwrap());
    let ((_folder, server), cluster) = (bucket(), Cluster::start(1, &["rqlite"]).await);
    (0..megabytes.div_ceil(10)).for_each(|_| cluster.add_rows(100, 100_000));
    on_demand(&cluster, &server);
    // Takes the snapshot, which would otherwise slow whichever comes first.
    cluster.http(2, "4001/db/backup", &["--output", "/dev/null"]).unwrap();

    let (before, began) = (mebibytes(&cluster, "VmRSS:"), Instant::now());
    let bytes = cluster.orama("backup create")["parts"]["rqlite"].as_u64().unwrap();
    let (ours, peak) = (began.elapsed().as_secs_f64(), mebibytes(&cluster, "VmHWM:"));
    let theirs = pipeline(&cluster, &server, cluster.orama("backup status")["recipient"].as_str().unwrap());
    println!("bytes {bytes} gateway {ours:.3} pipeline {theirs:.3} idle {before:.1} peak {peak:.1}");
    assert!(bytes >= u64::from(megabytes) * 1_000_000 && peak - before < 48.0);
}

//! Tests the data that the rqlited and the sandbox of earlier releases left on a volume.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::rc::Rc;

use orama_actors::service::replicas::Record;
use orama_sandbox::StepRecord;
use orama_testing::releases::{SINCE_0_4, V0_5};
use orama_volume::vault::AGENT_DIRECTORY;

use super::agent::Agent;
use super::cluster::Cluster;
use super::rqlite::{self, get_json};
use super::sql::Node;
use super::transcript::{check, differences};

/// A cluster with the addresses that the stored Raft logs name.
fn cluster() -> Cluster {
    rqlite::cluster(158).at([127, 80, 158])
}

/// The log holds the requests of `rqlite/requests.txt`, whose outcomes depend on their strict stamps and
/// random seeds.
#[actix_rt::test]
async fn strict_entries_and_snapshots_give_the_same_rows() {
    let cluster = cluster();
    let data = cluster.volume(1).join("rqlite");
    cluster.set_members(&[1]);
    for release in SINCE_0_4 {
        for files in [&["raft.db"][..], &["raft.db", "rsnapshots"]] {
            fs::create_dir(&data).unwrap();
            for name in files {
                release.copy(&format!("rqlite/{name}"), &data.join(name));
            }
            Node(&cluster, 1).start(&[]).await;
            check(&cluster, 1, &release.text("expected/rqlite.txt")).await;
            cluster.cut(1);
            fs::remove_dir_all(&data).unwrap();
        }
    }
}

/// The other two replicas are off, so only the stored record can tell of the conflict.
#[actix_rt::test]
async fn a_forked_replica_keeps_its_rows_and_raises_the_alarm() {
    let cluster = &Rc::new(cluster());
    let data = cluster.volume(1).join("rqlite");
    fs::create_dir(&data).unwrap();
    V0_5.copy("fork/raft.db", &data.join("raft.db"));
    cluster.set_members(&[1, 2, 3]);
    cluster.start(1, None, &[]);
    let is_forked = async || (get_json(cluster.ip(1), "/replica").await?["forked"] == true).then_some(());
    cluster.wait("the saved conflict", is_forked).await;
    let rows = V0_5.text("expected/fork.txt");
    cluster.wait(&rows, async || differences(cluster, 1, &rows).await.is_empty().then_some(())).await;
    Agent::start(cluster, 1, 3).raises("has committed writes that conflict").await;
}

#[test]
fn the_agents_record_of_a_fork_bars_a_rollback() {
    let volume = tempfile::tempdir().unwrap();
    let agent = volume.path().join(AGENT_DIRECTORY);
    fs::create_dir(&agent).unwrap();
    V0_5.copy("fork/replica-rqlite.json", &agent.join("replica-rqlite.json"));
    assert!(Record::bars_rollback(volume.path()).unwrap().starts_with("rqlite has forked"));
}

#[test]
fn a_prepare_step_that_failed_is_still_unfinished() {
    let folder = tempfile::tempdir_in("/var/tmp").unwrap();
    let set = "import os, sys; os.setxattr(sys.argv[1], 'trusted.orama.steps', sys.argv[2].encode())";
    let mut python = Command::new("python3");
    python.args(["-c", set]).arg(folder.path()).arg(V0_5.text("unfinished-steps"));
    assert!(python.status().unwrap().success());
    // The record has the hash of the path at which the step ran.
    let data = Path::new("/srv/orama-dev/image/data/opt/orama/.orama/data/app");
    let record = StepRecord::of(vec![folder.path().into()]);
    let is_unfinished = |name| record.is_unfinished(&data.join(name)).unwrap();
    assert_eq!(["genesis", "other"].map(is_unfinished), [true, false]);
}

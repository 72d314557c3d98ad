//! A node returns from a provider's snapshot, without entries that it has acknowledged. The group either
//! keeps those entries, or the replica that has them keeps its copy and raises an alarm.

use std::path::PathBuf;
use std::process::Command;
use std::rc::Rc;

use orama_protocol::replicas::{Epoch, Rebuild};
use orama_volume::vault::Vault;

use super::agent::{Agent, launch, ready};
use super::cluster::{Cluster, SECRET};
use super::disk::{Disk, Keeps};
use super::recovery::{insert, started, statement};
use super::rqlite::{self, get_json, leader, rows};
use super::sql::Node;

const INTACT: u8 = 1;
const RESTORED: u8 = 2;
const BEHIND: u8 = 3;
const REWOUND: &str = "went back in time";
const FORKED: &str = "has committed writes that conflict";

fn snapshot_of(cluster: &Cluster, node: u8) -> PathBuf {
    cluster.volume(node).with_extension("snapshot")
}

async fn take_snapshot(cluster: &Cluster, node: u8) {
    has_saved(cluster, node, "saved_commit_index").await;
    cluster.cut(node);
    let copy = Command::new("cp").arg("-a").args([cluster.volume(node), snapshot_of(cluster, node)]).status();
    assert!(copy.unwrap().success());
    launch(cluster, node);
    ready(cluster, node).await;
}

fn restore(cluster: &Cluster, node: u8) {
    let (volume, snapshot) = (cluster.volume(node), snapshot_of(cluster, node));
    std::fs::remove_dir_all(&volume).unwrap();
    std::fs::rename(snapshot, volume).unwrap();
}

/// Waits until the field `index` of the node's Raft status has reached its commit index.
async fn has_saved(cluster: &Cluster, node: u8, index: &str) {
    let is_saved = async || {
        let raft = &get_json(cluster.ip(node), "/status").await?["store"]["raft"];
        (raft[index].as_u64()? >= raft["commit_index"].as_u64()?).then_some(())
    };
    cluster.wait(index, is_saved).await;
}

async fn reports(cluster: &Cluster, node: u8, what: &str) -> Option<()> {
    (get_json(cluster.ip(node), "/replica").await?[what] == true).then_some(())
}

/// Leaves three nodes off, of which only the intact one has 20 acknowledged rows. `elections` is the
/// number of elections that the other two hold while the third node is off.
async fn outage(cluster: &Cluster, elections: usize) -> Disk<'_> {
    let disk = Disk::new(cluster, INTACT);
    Vault::at(&cluster.volume(INTACT)).create().unwrap();
    Vault::at(&cluster.volume(INTACT)).write_cluster_secret(SECRET).unwrap();
    started(cluster, 3).await;
    rows(cluster, BEHIND, 0).await;
    take_snapshot(cluster, RESTORED).await;
    cluster.cut(BEHIND);
    for _ in 0..elections {
        [INTACT, RESTORED].into_iter().for_each(|node| cluster.cut(node));
        boot(cluster, &[INTACT, RESTORED]).await;
    }
    insert(cluster, INTACT, 0..20).await;
    rows(cluster, INTACT, 20).await;
    has_saved(cluster, INTACT, "saved_peer_commit_index").await;
    disk.cut_power(Keeps::Nothing);
    cluster.cut(RESTORED);
    restore(cluster, RESTORED);
    disk
}

/// Starts each node when the one before it answers, and waits until all are ready.
async fn boot(cluster: &Cluster, nodes: &[u8]) {
    for node in nodes {
        launch(cluster, *node);
        cluster.wait("an open replica", async || reports(cluster, *node, "open").await).await;
    }
    for node in nodes {
        ready(cluster, *node).await;
    }
}

/// Asserts that no row is lost if the intact node is among the first two that return.
async fn no_row_is_lost(order: [u8; 3], network: u8) {
    let cluster = &Rc::new(rqlite::cluster(network));
    let _disk = outage(cluster, 0).await;
    boot(cluster, &order).await;
    for node in order {
        rows(cluster, node, 20).await;
        assert!(reports(cluster, node, "forked").await.is_none());
    }
    Agent::start(cluster, RESTORED, 3).raises(REWOUND).await;
    for node in [INTACT, BEHIND] {
        assert!(reports(cluster, node, "rewound").await.is_none(), "a power cut is no restored disk");
    }
}

#[actix_rt::test]
async fn no_row_is_lost_if_the_intact_node_returns_first_and_then_the_restored_one() {
    no_row_is_lost([INTACT, RESTORED, BEHIND], 230).await;
}

#[actix_rt::test]
async fn no_row_is_lost_if_the_intact_node_returns_first_and_then_the_lagging_one() {
    no_row_is_lost([INTACT, BEHIND, RESTORED], 231).await;
}

#[actix_rt::test]
async fn no_row_is_lost_if_the_restored_node_returns_first_and_then_the_intact_one() {
    no_row_is_lost([RESTORED, INTACT, BEHIND], 232).await;
}

#[actix_rt::test]
async fn no_row_is_lost_if_the_lagging_node_returns_first_and_then_the_intact_one() {
    no_row_is_lost([BEHIND, INTACT, RESTORED], 233).await;
}

/// Starts the intact node after the other two have gone on without its rows.
async fn returns_last(cluster: &Rc<Cluster>) -> [Agent; 3] {
    launch(cluster, INTACT);
    let agents = [INTACT, RESTORED, BEHIND].map(|node| Agent::start(cluster, node, 3));
    agents[0].raises(FORKED).await;
    rows(cluster, INTACT, 20).await;
    agents
}

#[actix_rt::test]
async fn an_intact_node_that_returns_last_keeps_its_rows_and_the_owner_recovers_from_it() {
    let cluster = &Rc::new(rqlite::cluster(234));
    let disk = outage(cluster, 0).await;
    boot(cluster, &[RESTORED, BEHIND]).await;
    let agents = returns_last(cluster).await;
    agents[1].raises(REWOUND).await;
    disk.cut_power(Keeps::Nothing);
    launch(cluster, INTACT);
    rows(cluster, INTACT, 20).await;

    let (number, voters) =
        (agents[0].common.replicas().await.now, (1..=3).map(|it| cluster.id(it)).collect());
    let epoch = Epoch { number, source: cluster.id(INTACT), voters, replicas: [].into() };
    for agent in agents.iter().rev() {
        agent.accept(1, &statement(cluster, &[], epoch.clone())).await;
    }
    rows(cluster, RESTORED, 20).await;
    rows(cluster, BEHIND, 20).await;
    insert(cluster, BEHIND, 20..21).await;
    rows(cluster, INTACT, 21).await;
    cluster.wait("no fork", async || (!agents[0].has_alarm(FORKED)).then_some(())).await;
}

/// The intact node has a higher term than the others' leader, and would win an ordinary election.
#[actix_rt::test]
async fn neither_side_of_a_fork_replaces_the_other_until_the_owner_rebuilds_one() {
    let cluster = &Rc::new(rqlite::cluster(235));
    let _disk = outage(cluster, 3).await;
    boot(cluster, &[BEHIND, RESTORED]).await;
    insert(cluster, BEHIND, 100..103).await;
    let agents = returns_last(cluster).await;
    insert(cluster, BEHIND, 103..104).await;
    rows(cluster, RESTORED, 4).await;

    let (node, begin_before) = (cluster.id(INTACT), i64::MAX as u64);
    agents[0].accept(1, &Rebuild { node, service: "rqlite".into(), trust_leader: false, begin_before }).await;
    rows(cluster, INTACT, 4).await;
    cluster.wait("no fork", async || (!agents[0].has_alarm(FORKED)).then_some(())).await;
    // The discarded side must be deleted, since with its higher term it would be the source of a later
    // recovery.
    let aside = cluster.volume(INTACT).join("rqlite/raft/aside");
    cluster.wait("the deletion of the discarded side", async || (!aside.exists()).then_some(())).await;
}

#[actix_rt::test]
async fn a_fork_that_the_others_have_removed_from_their_group_stays_reported() {
    let cluster = &Rc::new(rqlite::cluster(240));
    let disk = outage(cluster, 0).await;
    boot(cluster, &[RESTORED, BEHIND]).await;
    let remover = Agent::start(cluster, BEHIND, 3);
    remover.hears(3, &[INTACT]);
    cluster.wait("two voters", async || (remover.group().await.voters().len() == 2).then_some(())).await;
    launch(cluster, INTACT);
    rows(cluster, INTACT, 20).await;
    // Without its peers, as after a recovery or a rotation, the replica cannot detect the conflict again.
    [RESTORED, BEHIND].into_iter().for_each(|node| cluster.cut(node));
    cluster.stop(INTACT);
    launch(cluster, INTACT);
    rows(cluster, INTACT, 20).await;
    disk.cut_power(Keeps::Nothing);
    launch(cluster, INTACT);
    cluster.wait("the saved conflict", async || reports(cluster, INTACT, "forked").await).await;
}

#[actix_rt::test]
async fn two_sides_without_a_leader_can_be_read_and_the_owner_chooses_one() {
    let cluster = &Rc::new(rqlite::cluster(239));
    let _disk = outage(cluster, 0).await;
    boot(cluster, &[RESTORED, BEHIND]).await;
    insert(cluster, BEHIND, 100..103).await;
    rows(cluster, BEHIND, 3).await;
    has_saved(cluster, BEHIND, "saved_commit_index").await;
    [RESTORED, BEHIND].into_iter().for_each(|node| cluster.cut(node));
    launch(cluster, BEHIND);
    launch(cluster, INTACT);
    let agents = [INTACT, BEHIND].map(|node| Agent::start(cluster, node, 3));
    for agent in &agents {
        agent.raises(FORKED).await;
    }
    rows(cluster, INTACT, 20).await;
    rows(cluster, BEHIND, 3).await;
    let survey = agents[0].common.replicas().await;
    assert_eq!((survey.forks["rqlite"].replicas.len(), survey.groups[0].running().count()), (2, 0));

    let voters = (1..=3).map(|node| cluster.id(node)).collect();
    let epoch = Epoch { number: survey.now, source: cluster.id(BEHIND), voters, replicas: [].into() };
    for agent in &agents {
        agent.accept(1, &statement(cluster, &[], epoch.clone())).await;
    }
    rows(cluster, INTACT, 3).await;
    launch(cluster, RESTORED);
    let late = Agent::start(cluster, RESTORED, 3);
    late.accept(1, &statement(cluster, &[], epoch)).await;
    insert(cluster, BEHIND, 103..104).await;
    rows(cluster, RESTORED, 4).await;
}

/// Both sides have held one election, so their logs usually have the same terms at the same indexes.
#[actix_rt::test]
async fn a_fork_is_found_after_the_others_have_compacted_their_logs_and_on_a_full_disk() {
    let cluster = &Rc::new(rqlite::cluster(236));
    let disk = outage(cluster, 1).await;
    boot(cluster, &[RESTORED, BEHIND]).await;
    insert(cluster, BEHIND, 100..140).await;
    for node in [RESTORED, BEHIND] {
        rows(cluster, node, 40).await;
        Node(cluster, node).snapshot().await.unwrap();
    }
    drop(returns_last(cluster).await);
    disk.fill(0);
    insert(cluster, BEHIND, 140..141).await;
    disk.cut_power(Keeps::Nothing);
    disk.free();
    returns_last(cluster).await;
}

#[actix_rt::test]
async fn a_restored_node_votes_for_no_candidate_that_lacks_what_it_has_heard_of() {
    let cluster = &rqlite::cluster(237);
    started(cluster, 5).await;
    take_snapshot(cluster, RESTORED).await;
    for node in [4, 5] {
        rows(cluster, node, 0).await;
        cluster.cut(node);
    }
    insert(cluster, 1, 0..20).await;
    rows(cluster, RESTORED, 20).await;
    rows(cluster, 3, 20).await;
    [1, RESTORED, 3].into_iter().for_each(|node| cluster.stop(node));
    restore(cluster, RESTORED);

    // Two of five nodes cannot elect a leader, but the intact node's vote request shows the restored one how
    // far the log goes.
    launch(cluster, RESTORED);
    cluster.wait("an open replica", async || reports(cluster, RESTORED, "open").await).await;
    launch(cluster, 3);
    cluster.logs_twice(3, "Election timeout reached").await;
    cluster.cut(3);
    [4, 5].into_iter().for_each(|node| launch(cluster, node));
    cluster.logs_twice(4, "Election timeout reached").await;
    assert_eq!(leader(cluster, 4).await, None);
    launch(cluster, 3);
    for node in [RESTORED, 4, 5] {
        rows(cluster, node, 20).await;
    }
}

#[actix_rt::test]
async fn a_cluster_starts_when_every_node_was_restored() {
    let cluster = &rqlite::cluster(238);
    started(cluster, 3).await;
    for node in 1..=3 {
        insert(cluster, node, 0..node.into()).await;
        rows(cluster, node, node.into()).await;
        take_snapshot(cluster, node).await;
    }
    insert(cluster, 1, 10..20).await;
    (1..=3).for_each(|node| cluster.cut(node));
    (1..=3).for_each(|node| restore(cluster, node));
    boot(cluster, &[3, 1, 2]).await;
    for node in 1..=3 {
        rows(cluster, node, 3).await;
    }
}

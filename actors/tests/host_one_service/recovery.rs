//! A database that has lost quorum permanently continues from its most advanced survivor, and only then.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use orama_actors::service::replicas::{Record, RecordError};
use orama_actors::service::seat::Seat;
use orama_actors::shared::facts::Departure;
use orama_policy::JoinAs;
use orama_protocol::replicas::{Epoch, Recovery};
use orama_volume::vault::Vault;

use super::agent::{AGREE_LIMIT, Agent, launch, ready};
use super::cluster::{Cluster, SECRET};
use super::disk::{Disk, Keeps};
use super::rqlite::{self, begin, get, leader, rows, write};

const TABLE: &str = "CREATE TABLE met (number INTEGER PRIMARY KEY)";

pub async fn started(cluster: &Cluster, nodes: u8) {
    begin(cluster, nodes).await;
    for node in 1..=nodes {
        ready(cluster, node).await;
    }
    write(cluster, 1, TABLE).await;
}

/// Inserts each number with its own request, which is safe to repeat.
pub async fn insert(cluster: &Cluster, node: u8, numbers: std::ops::Range<u32>) {
    for number in numbers {
        write(cluster, node, &format!("INSERT OR REPLACE INTO met VALUES ({number})")).await;
    }
}

pub fn statement(cluster: &Cluster, lost: &[u8], epoch: Epoch) -> Recovery {
    let remove = lost.iter().map(|node| (cluster.id(*node), String::new())).collect();
    Recovery { remove, restart: [("rqlite".to_owned(), epoch)].into() }
}

/// Plans a recovery as the CLI does, once `running` survivors are up and have noticed that there is no
/// leader.
pub async fn plan(cluster: &Cluster, agent: &Agent, lost: &[u8], running: usize) -> Epoch {
    let lost: BTreeSet<String> = lost.iter().map(|node| cluster.id(*node)).collect();
    let planned = async || {
        let survey = agent.common.replicas().await;
        survey.groups[0].recovery(&lost, survey.now).ok().filter(|epoch| epoch.voters.len() == running)
    };
    cluster.wait("a plan", planned).await
}

#[actix_rt::test]
async fn removed_voters_that_return_change_nothing_and_a_survivor_that_was_off_catches_up() {
    let cluster = Rc::new(rqlite::cluster(50));
    started(&cluster, 6).await;
    insert(&cluster, 1, 0..5).await;
    // The two voters that survive miss the last writes, which only the replica without a vote has.
    cluster.cut(1);
    cluster.cut(2);
    insert(&cluster, 3, 5..10).await;
    rows(&cluster, 6, 10).await;
    [3, 4, 5].into_iter().for_each(|node| cluster.cut(node));
    launch(&cluster, 1);
    let [one, six] = [1, 6].map(|node| Agent::start(&cluster, node, 6));
    let epoch = plan(&cluster, &one, &[3, 4, 5], 2).await;
    assert_eq!((&epoch.source, &epoch.replicas), (&cluster.id(6), &[cluster.id(2)].into()));
    let signed = statement(&cluster, &[3, 4, 5], epoch);
    one.accept(1, &signed).await;
    // The source waits for its own copy of the statement.
    six.raises("cannot verify the recovery of rqlite").await;
    six.accept(1, &signed).await;
    six.raises("lost quorum and was recovered with").await;
    ready(&cluster, 1).await;
    insert(&cluster, 1, 10..60).await;

    // The removed nodes are a majority of the former voters. Together with node 2, which was off, they build
    // a longer log in a later term.
    [2, 3, 4, 5].into_iter().for_each(|node| launch(&cluster, node));
    for round in 0..3 {
        insert(&cluster, 3, 1000 + 30 * round..1030 + 30 * round).await;
        let former = cluster.wait("a leader of the removed", async || leader(&cluster, 3).await).await;
        cluster.stop(former);
        launch(&cluster, former);
    }
    rows(&cluster, 2, 100).await;
    insert(&cluster, 6, 60..61).await;

    let two = Agent::start(&cluster, 2, 6);
    two.accept(1, &signed).await;
    for node in [1, 2, 6] {
        rows(&cluster, node, 61).await;
    }
    // A removed node that can still ask a survivor stops serving.
    let three = Agent::restarting_with(&cluster, 3, 6, || ());
    three.accept(1, &signed).await;
    let is_refused = async || {
        let record = Record::load("rqlite", &cluster.volume(3)).unwrap();
        matches!(record.hand_over(&cluster.policy(3), &cluster.id(3)), Err(RecordError::Removed))
            .then_some(())
    };
    cluster.wait("a removed node that knows it", is_refused).await;

    // A node that enrolls later needs the new certificate too.
    cluster.set_members(&[1, 2, 6, 7]);
    Seat::of("rqlite", &cluster.volume(7)).joins(|| Some(JoinAs::Voter)).unwrap();
    launch(&cluster, 7);
    let seven = Agent::start(&cluster, 7, 7);
    seven.hears(7, &[3, 4, 5]);
    rows(&cluster, 7, 61).await;
}

#[actix_rt::test]
async fn a_replica_recovers_the_group_whose_last_voter_was_forced_out() {
    let cluster = Rc::new(rqlite::cluster(190));
    started(&cluster, 1).await;
    cluster.set_members(&[1, 2]);
    cluster.start(2, Some(JoinAs::Replica), &[]);
    ready(&cluster, 2).await;
    insert(&cluster, 1, 0..5).await;
    rows(&cluster, 2, 5).await;
    cluster.cut(1);
    let two = Agent::start(&cluster, 2, 2);
    let epoch = plan(&cluster, &two, &[1], 1).await;
    two.accept(1, &statement(&cluster, &[1], epoch)).await;
    two.raises("lost quorum and was recovered with").await;
    insert(&cluster, 2, 5..6).await;
    rows(&cluster, 2, 6).await;
}

#[actix_rt::test]
async fn nothing_is_recovered_while_quorum_exists_or_can_return() {
    let cluster = Rc::new(rqlite::cluster(51));
    started(&cluster, 3).await;
    let one = Agent::start(&cluster, 1, 3);
    let number = one.common.replicas().await.now;
    let alone = Epoch { number, source: cluster.id(1), voters: [cluster.id(1)].into(), replicas: [].into() };
    one.accept(1, &statement(&cluster, &[2, 3], alone)).await;
    one.is_done_with::<Recovery>().await;
    assert!(one.has_alarm("cannot recover rqlite: it has quorum"), "{:?}", one.facts.node.get().alarms);

    cluster.cut(1);
    insert(&cluster, 2, 0..5).await;
    cluster.cut(3);
    launch(&cluster, 1);
    ready(&cluster, 1).await;
    assert!(one.common.would_lose_quorum(&cluster.id(2)).await.is_some());
    assert_eq!(one.common.would_lose_quorum(&cluster.id(3)).await, None);

    // One of the three nodes is removed while another is only powered off.
    cluster.cut(2);
    let has_no_leader = async || one.group().await.leader().is_none().then_some(());
    cluster.wait("a database without a leader", has_no_leader).await;
    one.hears(3, &[3]);
    // The agent polls at most every two seconds, so this many requests outlast `AGREE_LIMIT` and include its
    // attempt to recover.
    rqlite::drop_requests(cluster.ip(2), "/", AGREE_LIMIT.as_secs() as usize + 1).await;
    let group = one.group().await;
    assert_eq!((&group.epoch, group.voters().len()), (&None, 3), "{group:?}");
    launch(&cluster, 2);
    insert(&cluster, 1, 5..6).await;
    rows(&cluster, 1, 6).await;
}

#[actix_rt::test]
async fn removals_alone_recover_from_the_most_advanced_survivor_once_all_answer() {
    let cluster = Rc::new(rqlite::cluster(52));
    started(&cluster, 4).await;
    rows(&cluster, 1, 0).await;
    cluster.cut(1);
    insert(&cluster, 2, 0..5).await;
    rows(&cluster, 2, 5).await;
    [2, 3, 4].into_iter().for_each(|node| cluster.cut(node));
    launch(&cluster, 1);
    let one = Agent::start(&cluster, 1, 4);
    one.hears(4, &[3, 4]);
    one.raises(&format!("its recovery waits for {}", cluster.id(2))).await;

    launch(&cluster, 2);
    let two = Agent::start(&cluster, 2, 4);
    two.raises("cannot verify the recovery of rqlite").await;
    two.hears(4, &[3, 4]);
    ready(&cluster, 1).await;
    rows(&cluster, 1, 5).await;
    assert!(!one.has_alarm("waits for"));
}

#[actix_rt::test]
async fn a_recovery_survives_power_cuts_and_the_loss_of_its_source() {
    let cluster = &Rc::new(rqlite::cluster(53));
    let disk = Disk::new(cluster, 2);
    Vault::at(&cluster.volume(2)).create().unwrap();
    Vault::at(&cluster.volume(2)).write_cluster_secret(SECRET).unwrap();
    started(cluster, 4).await;
    insert(cluster, 1, 0..20).await;
    rows(cluster, 1, 20).await;
    rows(cluster, 2, 20).await;
    [3, 4].into_iter().for_each(|node| cluster.cut(node));

    // Node 2 loses power right after it has accepted the statement.
    let two = Agent::restarting_with(cluster, 2, 4, || ());
    let first = Epoch { source: cluster.id(1), ..plan(cluster, &two, &[3, 4], 2).await };
    two.stop();
    two.accept(1, &statement(cluster, &[3, 4], first)).await;
    disk.cut_power(Keeps::Nothing);
    launch(cluster, 2);

    // Then it loses power in place of the restart, and again at ever later moments while rqlited starts.
    let restart_fails = async |two: Agent| {
        two.is_done_with::<Recovery>().await;
        drop(two);
        for (millis, keeps) in (0..150).step_by(10).zip([Keeps::Nothing, Keeps::Metadata].into_iter().cycle())
        {
            disk.cut_power(keeps);
            launch(cluster, 2);
            tokio::time::sleep(Duration::from_millis(millis)).await;
        }
    };
    restart_fails(Agent::restarting_with(cluster, 2, 4, || ())).await;

    // The source never restarted, so node 2 has only what it set aside.
    cluster.cut(1);
    let two = Agent::restarting_with(cluster, 2, 4, || ());
    let second = plan(cluster, &two, &[1, 3, 4], 1).await;
    two.accept(2, &statement(cluster, &[1, 3, 4], second)).await;
    restart_fails(two).await;
    ready(cluster, 2).await;
    insert(cluster, 2, 20..25).await;
    disk.cut_power(Keeps::Nothing);
    launch(cluster, 2);
    insert(cluster, 2, 25..26).await;
    rows(cluster, 2, 26).await;
}

/// The leaving node sorts before the dead one by id. If it were removed first, the dead one would be half of
/// the voters and quorum would be lost.
#[actix_rt::test]
async fn a_dead_voter_is_removed_before_one_that_is_leaving() {
    let cluster = Rc::new(rqlite::cluster(54));
    started(&cluster, 3).await;
    cluster.cut(3);
    insert(&cluster, 2, 0..1).await;
    let two = Agent::restarting_with(&cluster, 2, 3, || ());
    let departed = [(cluster.id(1), Departure::Leaving), (cluster.id(3), Departure::Gone)];
    two.facts.set_members(vec![], departed.into());
    let is_alone = async || {
        let nodes = get(cluster.ip(2), "/nodes?timeout=1s").await?;
        [1, 3].iter().all(|node| !nodes.contains(&cluster.id(*node))).then_some(())
    };
    cluster.wait("a database of one", is_alone).await;
    cluster.cut(1);
    insert(&cluster, 2, 1..2).await;
    assert_eq!(two.group().await.epoch, None);
}

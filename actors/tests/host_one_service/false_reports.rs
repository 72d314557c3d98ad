//! Tests that the other nodes keep their data and their Raft group when one node gives false responses to
//! `GET /replica`.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use orama_protocol::replicas::{Epoch, NoRecovery, Recovery};
use orama_volume::vault::AGENT_DIRECTORY;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

use super::agent::{AGREE_LIMIT, Agent, launch, ready};
use super::cluster::Cluster;
use super::recovery::{insert, plan, started, statement};
use super::rqlite::{self, rows};

/// Stands in for a node's rqlited.
struct Liar {
    report: Rc<RefCell<Value>>,
    asked: Rc<Cell<usize>>,
}

impl Liar {
    async fn at(cluster: &Cluster, node: u8, report: Value) -> Self {
        let listener = tokio::net::TcpListener::bind((cluster.ip(node), 4001)).await.unwrap();
        let (report, asked) = (Rc::new(RefCell::new(report)), Rc::new(Cell::new(0)));
        let liar = Self { report: Rc::clone(&report), asked: Rc::clone(&asked) };
        actix_rt::spawn(async move {
            loop {
                let mut stream = BufReader::new(listener.accept().await.unwrap().0);
                let mut head = String::new();
                while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await.is_ok_and(|n| n > 0) {}
                let body = report.borrow().to_string();
                let reply = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len());
                let is_sent = stream.write_all(reply.as_bytes()).await.is_ok();
                asked.set(asked.get() + usize::from(is_sent && head.starts_with("GET /replica ")));
            }
        });
        liar
    }

    /// Waits for this many further polls. An agent polls again only after it has acted on the previous
    /// response.
    async fn is_asked(&self, cluster: &Cluster, times: usize) {
        let wanted = self.asked.get() + times;
        cluster.wait("polls of the liar", async || (self.asked.get() >= wanted).then_some(())).await;
    }
}

fn epoch(cluster: &Cluster, number: u64, source: u8, voters: &[u8]) -> Epoch {
    let voters = voters.iter().map(|node| cluster.id(*node)).collect();
    Epoch { number, source: cluster.id(source), voters, replicas: BTreeSet::new() }
}

/// Returns a report that claims the highest possible log position.
fn report(epoch: Option<&Epoch>, leader: Option<String>, voters: &[String]) -> Value {
    let position = json!({ "epoch": u64::MAX, "term": u64::MAX, "index": u64::MAX });
    json!({ "open": true, "recovery": epoch, "position": position, "leader": leader, "voters": voters, "synced": true })
}

fn record_file(cluster: &Cluster, node: u8) -> std::path::PathBuf {
    cluster.volume(node).join(AGENT_DIRECTORY).join("replica-rqlite.json")
}

fn assert_no_record(cluster: &Cluster, node: u8) {
    assert_eq!(std::fs::read_to_string(record_file(cluster, node)).ok(), None);
}

#[actix_rt::test]
async fn a_false_recovery_is_followed_neither_with_a_leader_nor_without() {
    let cluster = Rc::new(rqlite::cluster(91));
    started(&cluster, 2).await;
    insert(&cluster, 1, 0..3).await;
    let (id, alone) = (cluster.id(3), epoch(&cluster, u64::MAX, 3, &[3]));
    let liar = Liar::at(&cluster, 3, report(Some(&alone), Some(id.clone()), std::slice::from_ref(&id))).await;
    let one = Agent::start(&cluster, 1, 3);
    liar.is_asked(&cluster, 2).await;
    assert_no_record(&cluster, 1);

    liar.report.replace(report(None, Some(id.clone()), std::slice::from_ref(&id)));
    let group = one.group().await;
    assert_eq!(group.voters(), [1, 2].map(|node| cluster.id(node)).into());
    assert_ne!(group.leader(), Some(&id));
    assert_eq!(one.common.would_lose_quorum(&id).await, None);

    cluster.cut(2);
    cluster.wait("no leader", async || rqlite::leader(&cluster, 1).await.is_none().then_some(())).await;
    for forged in [alone, epoch(&cluster, 1, 3, &[3]), epoch(&cluster, 1, 3, &[1, 2, 3])] {
        liar.report.replace(report(Some(&forged), None, &[]));
        liar.is_asked(&cluster, 2).await;
        assert_no_record(&cluster, 1);
    }
    one.raises("cannot verify the recovery of rqlite").await;
    launch(&cluster, 2);
    insert(&cluster, 1, 3..4).await;
    rows(&cluster, 1, 4).await;
}

#[actix_rt::test]
async fn false_voters_start_no_recovery_and_a_false_leader_prevents_none() {
    let cluster = Rc::new(rqlite::cluster(92));
    started(&cluster, 3).await;
    insert(&cluster, 1, 0..3).await;
    rows(&cluster, 1, 3).await;
    [2, 3].into_iter().for_each(|node| cluster.cut(node));
    // With these false voters, removing node 3 would end quorum permanently. In truth node 2 can return.
    let liar = Liar::at(&cluster, 4, report(None, None, &[cluster.id(3), cluster.id(4)])).await;
    let one = Agent::start(&cluster, 1, 4);
    one.hears(4, &[3]);
    liar.is_asked(&cluster, AGREE_LIMIT.as_secs() as usize / 2).await;
    assert_no_record(&cluster, 1);

    liar.report.replace(report(None, Some(cluster.id(4)), &[cluster.id(4)]));
    let refusal = one.group().await.recovery(&[cluster.id(2)].into(), 0);
    assert_eq!(refusal, Err(NoRecovery::HasLeader(cluster.id(4))));
    let planned = plan(&cluster, &one, &[2, 4], 1).await;
    one.accept(1, &statement(&cluster, &[2, 4], planned)).await;
    one.raises("lost quorum and was recovered with").await;
    insert(&cluster, 1, 3..4).await;
    rows(&cluster, 1, 4).await;
}

#[actix_rt::test]
async fn a_refused_recovery_is_not_revived_and_a_new_node_follows_no_single_report() {
    let cluster = Rc::new(rqlite::cluster(93));
    started(&cluster, 2).await;
    let liar = Liar::at(&cluster, 3, report(None, None, &[])).await;
    let one = Agent::start(&cluster, 1, 3);
    let refused = epoch(&cluster, one.common.replicas().await.now, 3, &[1, 3]);
    one.accept(1, &statement(&cluster, &[2], refused.clone())).await;
    one.is_done_with::<Recovery>().await;
    liar.report.replace(report(Some(&refused), None, &[cluster.id(3)]));
    liar.is_asked(&cluster, 2).await;
    assert_no_record(&cluster, 1);
    drop(one);

    let seat = orama_actors::service::seat::Seat::of("rqlite", &cluster.volume(4));
    seat.joins(|| Some(orama_policy::JoinAs::Voter)).unwrap();
    let _four = Agent::restarting_with(&cluster, 4, 4, || ());
    liar.is_asked(&cluster, 4).await;
    assert_no_record(&cluster, 4);
}

#[actix_rt::test]
async fn a_removal_that_the_owner_did_not_sign_is_undone() {
    let cluster = Rc::new(rqlite::cluster(94));
    started(&cluster, 2).await;
    insert(&cluster, 1, 0..3).await;
    // Put node 1 in the epoch of a real recovery, and leave node 2 without an epoch.
    rows(&cluster, 2, 3).await;
    cluster.cut(2);
    let one = Agent::start(&cluster, 1, 2);
    let real = plan(&cluster, &one, &[2], 1).await;
    one.accept(1, &statement(&cluster, &[2], real.clone())).await;
    one.raises("lost quorum and was recovered with").await;
    ready(&cluster, 1).await;
    insert(&cluster, 1, 3..4).await;
    drop(one);
    cluster.stop(1);

    for (node, former) in [(1, Some(real)), (2, None)] {
        // Write the record that older agents stored after following a forged report of their own removal.
        let forged = epoch(&cluster, u64::MAX, 3, &[3]);
        let forged = json!({ "epoch": forged, "removed": true, "rebuilt": 0, "rebuilding": null });
        std::fs::write(record_file(&cluster, node), forged.to_string()).unwrap();
        let restarted = Rc::clone(&cluster);
        let agent = Agent::restarting_with(&cluster, node, 2, move || launch(&restarted, node));
        cluster
            .wait("a replica that runs", async || agent.group().await.state(&cluster.id(node)).map(drop))
            .await;
        assert_eq!(agent.group().await.epoch, former);
        let voters = agent.group().await.state(&cluster.id(node)).unwrap().voters.len();
        assert_eq!(voters, usize::from(node), "its log is the one that it had");
    }
    rows(&cluster, 1, 4).await;
}

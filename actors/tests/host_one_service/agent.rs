//! The part of a node's agent that manages rqlite's members and this node's replica.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use orama_actors::membership::CommonServices;
use orama_actors::service::seat::Seat;
use orama_actors::shared::facts::{Departure, Facts, Identity, Member};
use orama_actors::stand_in;
use orama_config::statement::{Authority, draft};
use orama_protocol::replicas::Group;
use orama_protocol::statement::Body;

use super::cluster::Cluster;
use super::rqlite::is_ready;

/// How long a group may lack quorum before the agent recovers it, and how long each replica's turn to be
/// promoted lasts.
pub const AGREE_LIMIT: Duration = Duration::from_secs(10);

/// A running agent. Dropping it stops it at once, as a power cut would.
pub struct Agent {
    pub facts: Facts,
    pub common: CommonServices,
    cluster: Rc<Cluster>,
    node: u8,
    task: actix_rt::task::JoinHandle<()>,
}

/// Starts rqlited on this node, joining as the record on its volume says.
pub fn launch(cluster: &Cluster, node: u8) {
    cluster.start(node, Seat::of("rqlite", &cluster.volume(node)).joins(|| None).unwrap(), &[]);
}

/// Waits until rqlited is ready, and records that it has joined, as the agent's launcher does.
pub async fn ready(cluster: &Cluster, node: u8) {
    cluster.wait(&format!("node {node} ready"), async || is_ready(cluster, node).await).await;
    Seat::of("rqlite", &cluster.volume(node)).set_joined().unwrap();
}

impl Agent {
    /// Starts the agent of `node`, in a cluster of nodes 1 to `nodes`.
    pub fn start(cluster: &Rc<Cluster>, node: u8, nodes: u8) -> Self {
        let restarted = Rc::clone(cluster);
        Self::restarting_with(cluster, node, nodes, move || {
            restarted.stop(node);
            launch(&restarted, node);
        })
    }

    pub fn restarting_with(cluster: &Rc<Cluster>, node: u8, nodes: u8, restart: impl Fn() + 'static) -> Self {
        let (facts, volume) = (Facts::default(), cluster.volume(node));
        facts.set_identity(Identity {
            node_id: cluster.id(node),
            wg_ip: cluster.ip(node),
            first: Some(false),
        });
        facts.statements.attach(&volume, Authority::Gateway);
        facts.set_volume_ready(true);
        let common = CommonServices::new(facts.clone(), &[Arc::new(cluster.policy(node))], volume);
        let follow = stand_in::reconcile_groups(common.clone(), AGREE_LIMIT, async move |_: &str| restart());
        let agent = Self { facts, common, cluster: Rc::clone(cluster), node, task: actix_rt::spawn(follow) };
        agent.hears(nodes, &[]);
        agent
    }

    /// Tells the agent that the cluster has nodes 1 to `nodes`, of which those in `gone` have been removed.
    pub fn hears(&self, nodes: u8, gone: &[u8]) {
        let member =
            |node| Member { wg_ip: self.cluster.ip(node), node_id: self.cluster.id(node), is_node: true };
        let others = (1..=nodes).filter(|node| *node != self.node && !gone.contains(node));
        let gone = gone.iter().map(|node| (self.cluster.id(*node), Departure::Gone));
        self.facts.set_members(others.map(member).collect(), gone.collect());
    }

    /// Stops the agent's loop. The agent still accepts statements, but does not carry them out.
    pub fn stop(&self) {
        self.task.abort();
    }

    pub async fn group(&self) -> Group {
        self.common.replicas().await.groups.remove(0)
    }

    pub async fn accept<B: Body>(&self, sequence: u64, body: &B) {
        self.facts.statements.accept(draft("cluster", sequence, body).unwrap()).await.unwrap();
    }

    /// Waits until the latest statement of this kind has been carried out or refused.
    pub async fn is_done_with<B: Body>(&self) {
        let is_done = async || self.facts.statements.latest::<B>().filter(|latest| latest.done).map(drop);
        self.cluster.wait(&format!("the end of the {} statement", B::KIND), is_done).await;
    }

    pub fn has_alarm(&self, part: &str) -> bool {
        self.facts.node.get().alarms.iter().any(|alarm| alarm.contains(part))
    }

    pub async fn raises(&self, part: &str) {
        self.cluster.wait(part, async || self.has_alarm(part).then_some(())).await;
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.stop();
    }
}

//! Changes the network of a running node. Nodes take turns in the order of their mesh addresses and ask each other how
//! far they are, because the gateway may be on the node that is cut off. A peer that lies can delay or stop a change,
//! but each node judges its own.
//!
//! ```text
//! lower nodes are done or silent ─► ping peers ─► switch ─► the same peers answer ─► confirmed
//!          └─ one reverted ─► stopped    └─ none answers ─► next boot     └─ they do not ─► switch back
//! ```

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use futures_util::future::join_all;
use orama_config::network::UplinkConfig;
use orama_protocol::statement::{NetworkChange, Progress};
use tokio::time::{Instant, sleep, timeout};

/// A node that is silent for this many trial limits is down, and not in a trial of its own.
const SILENT_LIMITS: u32 = 3;
/// Pauses in one trial limit: between two polls, and before the switch, so that the operator gets the gateway's reply.
const PAUSES: u32 = 60;

/// What a trial needs of the machine and its peers.
pub trait Surroundings {
    /// Ends when this network is up and the old one is gone.
    async fn switch(&self, network: &UplinkConfig);
    /// The largest ping that each member of the mesh echoes; 0 for none.
    async fn ping(&self) -> BTreeMap<Ipv4Addr, u32>;
    /// This node's mesh address, and those of the other nodes.
    fn nodes(&self) -> (Ipv4Addr, Vec<Ipv4Addr>);
    async fn ask(&self, node: Ipv4Addr) -> Answer;
}

#[derive(Clone, Copy, Debug)]
pub enum Answer {
    Silent,
    /// Its release changes no network while it runs.
    TooOld,
    /// `None`: it has not read its settings yet.
    At(Option<Progress>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Of the settings.
    pub sequence: u64,
    pub old: UplinkConfig,
    pub new: UplinkConfig,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Confirmed,
    /// With the reason.
    Reverted(String),
    /// This node has reverted, or was stopped by one that has.
    Stopped(Ipv4Addr),
    /// No peer could confirm it, so nothing was changed.
    Alone,
}

/// Waits until no lower node can still be cut off by this revision. The error is a node that was.
pub async fn await_turn(around: &impl Surroundings, sequence: u64, limit: Duration) -> Result<(), Ipv4Addr> {
    let (own, nodes) = around.nodes();
    let (lower, higher): (Vec<_>, Vec<_>) = nodes.into_iter().partition(|node| *node < own);
    let mut heard: BTreeMap<_, _> = lower.into_iter().map(|node| (node, Instant::now())).collect();
    while !heard.is_empty() {
        for (node, answer) in poll(around, heard.keys().copied().collect(), sequence).await? {
            let is_past = match answer {
                Answer::Silent => heard[&node].elapsed() >= SILENT_LIMITS * limit,
                Answer::TooOld => true,
                Answer::At(progress) => {
                    heard.insert(node, Instant::now());
                    progress == Some(Progress { sequence, network: NetworkChange::Done })
                }
            };
            if is_past {
                heard.remove(&node);
            }
        }
        // The more nodes are ahead, the less often: all later ones ask them too.
        sleep(limit / PAUSES * heard.len() as u32).await;
    }
    // They went first if this node was off.
    poll(around, higher, sequence).await.map(drop)
}

async fn poll(
    around: &impl Surroundings,
    nodes: Vec<Ipv4Addr>,
    sequence: u64,
) -> Result<Vec<(Ipv4Addr, Answer)>, Ipv4Addr> {
    let answers = join_all(nodes.into_iter().map(|node| async move { (node, around.ask(node).await) })).await;
    for network in [NetworkChange::Reverted, NetworkChange::Stopped] {
        let failed = Some(Progress { sequence, network });
        if let Some((node, _)) = answers.iter().find(|it| matches!(it.1, Answer::At(at) if at == failed)) {
            return Err(*node);
        }
    }
    Ok(answers)
}

/// Leaves the node on the new network only if every peer that answered before answers again within `limit`.
pub async fn attempt(around: &impl Surroundings, change: &Change, limit: Duration) -> Outcome {
    sleep(limit / PAUSES).await;
    let mut needed = around.ping().await;
    needed.retain(|_, size| *size > 0);
    if needed.is_empty() {
        return Outcome::Alone;
    }
    // Otherwise packets as large as before must pass: a wrong MTU loses only the large ones.
    let [old_mtu, new_mtu] = [&change.old, &change.new].map(|network| network.mtu.unwrap_or(u16::MAX));
    if new_mtu < old_mtu {
        needed.values_mut().for_each(|size| *size = 1);
    }
    let Err(why) = connect(around, &change.new, &needed, limit).await else { return Outcome::Confirmed };
    // The pings also tell the peers that this node is back at its old address.
    if let Err(why) = connect(around, &change.old, &needed, limit).await {
        tracing::warn!("back on the old network, but {why}");
    }
    Outcome::Reverted(why)
}

async fn connect(
    around: &impl Surroundings,
    network: &UplinkConfig,
    needed: &BTreeMap<Ipv4Addr, u32>,
    limit: Duration,
) -> Result<(), String> {
    let mut why = "the interface got no address".to_owned();
    let reconnect = async {
        around.switch(network).await;
        why = "no peer answered".into();
        loop {
            let echoed = around.ping().await;
            let size = |peer: &Ipv4Addr| echoed.get(peer).copied().unwrap_or(0);
            why = match needed.iter().find(|(peer, least)| size(peer) < **least) {
                None => return,
                Some((peer, _)) if size(peer) == 0 => format!("{peer} did not answer"),
                Some((peer, _)) => format!("packets above {} bytes did not reach {peer}", size(peer)),
            };
            sleep(limit / PAUSES).await;
        }
    };
    let result = timeout(limit, reconnect).await;
    result.map_err(|_| why)
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    const LIMIT: Duration = Duration::from_millis(60);

    /// Node 10.0.0.3. Its networks are told apart by the name of their interface.
    #[derive(Default)]
    struct Played {
        switches: RefCell<Vec<String>>,
        /// What each node answers in turn; the last answer repeats.
        answers: RefCell<BTreeMap<Ipv4Addr, Vec<Answer>>>,
    }

    fn node(last: u8) -> Ipv4Addr {
        [10, 0, 0, last].into()
    }

    impl Surroundings for Played {
        async fn switch(&self, network: &UplinkConfig) {
            self.switches.borrow_mut().extend(network.interface.clone());
            if network.interface.as_deref() == Some("no lease") {
                std::future::pending::<()>().await;
            }
        }

        async fn ping(&self) -> BTreeMap<Ipv4Addr, u32> {
            let sizes = match self.switches.borrow().last().map(String::as_str) {
                Some("cut off" | "alone") => [0, 0, 0],
                Some("one site") => [1420, 0, 0],
                Some("small") => [1280, 1280, 0],
                _ => [1420, 1420, 0],
            };
            [1, 2, 4].map(node).into_iter().zip(sizes).collect()
        }

        fn nodes(&self) -> (Ipv4Addr, Vec<Ipv4Addr>) {
            (node(3), self.answers.borrow().keys().copied().collect())
        }

        async fn ask(&self, node: Ipv4Addr) -> Answer {
            let mut all = self.answers.borrow_mut();
            let answers = all.get_mut(&node).unwrap();
            if answers.len() > 1 { answers.remove(0) } else { answers[0] }
        }
    }

    fn change(interface: &str, mtu: Option<u16>) -> Change {
        let on = |name: &str| UplinkConfig { interface: Some(name.into()), ..UplinkConfig::default() };
        Change { sequence: 7, old: on("old"), new: UplinkConfig { mtu, ..on(interface) } }
    }

    #[tokio::test]
    async fn a_network_stays_only_if_the_same_peers_answer_as_well_as_before() {
        for (network, mtu, why) in [
            ("good", None, None),
            ("small", Some(1340), None),
            ("small", None, Some("packets above 1280 bytes did not reach 10.0.0.1")),
            ("cut off", Some(1340), Some("10.0.0.1 did not answer")),
            ("one site", None, Some("10.0.0.2 did not answer")),
            ("no lease", None, Some("the interface got no address")),
        ] {
            let played = Played::default();
            let outcome = attempt(&played, &change(network, mtu), LIMIT).await;
            assert_eq!(outcome, why.map_or(Outcome::Confirmed, |why| Outcome::Reverted(why.into())));
            assert_eq!(
                played.switches.take(),
                Vec::from_iter([network].into_iter().chain(why.map(|_| "old")))
            );
        }
    }

    #[tokio::test]
    async fn without_a_peer_nothing_is_switched() {
        let played = Played { switches: vec!["alone".into()].into(), ..Played::default() };
        assert_eq!(attempt(&played, &change("good", None), LIMIT).await, Outcome::Alone);
        assert_eq!(played.switches.take(), ["alone"]);
    }

    #[tokio::test]
    async fn a_node_waits_for_lower_ones_and_stops_if_any_has_reverted() {
        use NetworkChange::{Done, Pending, Reverted, Stopped};
        let at = |sequence, network| Answer::At(Some(Progress { sequence, network }));
        for (first, second, higher, expected) in [
            (vec![at(7, Done)], vec![Answer::At(None), at(7, Pending), at(7, Done)], at(7, Pending), Ok(())),
            (vec![Answer::TooOld], vec![Answer::Silent], Answer::Silent, Ok(())),
            (vec![at(6, Reverted), at(7, Done)], vec![at(7, Done)], at(6, Reverted), Ok(())),
            (vec![at(6, Done), at(7, Reverted)], vec![at(7, Done)], at(7, Done), Err(node(1))),
            (vec![at(7, Pending), at(7, Reverted)], vec![at(7, Done)], at(7, Done), Err(node(1))),
            (vec![at(7, Done)], vec![at(7, Stopped)], at(7, Done), Err(node(2))),
            (vec![at(7, Done)], vec![at(7, Done)], at(7, Reverted), Err(node(4))),
        ] {
            let answers = BTreeMap::from([(node(1), first), (node(2), second), (node(4), vec![higher])]);
            let played = Played { answers: answers.into(), ..Played::default() };
            assert_eq!(await_turn(&played, 7, LIMIT).await, expected);
            assert!(played.answers.borrow().values().all(|left| left.len() == 1), "it did not wait");
        }
        let cut_off = BTreeMap::from([(node(1), vec![Answer::Silent, Answer::Silent, at(7, Reverted)])]);
        let played = Played { answers: cut_off.into(), ..Played::default() };
        assert_eq!(await_turn(&played, 7, Duration::from_secs(6)).await, Err(node(1)));
    }
}

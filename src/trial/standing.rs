//! What a node on trial shows at one moment: healthy, unhealthy, or waiting for something that is not the release's fault.
//! [`look`] gathers the evidence, and [`Evidence::judge`] is pure.

use std::collections::BTreeMap;

use orama_actors::boot::machine::Phase;
use orama_actors::registry::Registry;
use orama_actors::update::{Excused, GetExcused, readiness};
use orama_actors::wg::GetWireguard;
use orama_protocol::agent::WireguardPeerStatus;
use orama_protocol::update::{Serving, is_cluster_wide};

/// The kernel's neighbour table.
const ARP: &str = "/proc/net/arp";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    Well,
    /// For their shares of its key, for their quorum, or for any sign that the network works.
    WaitsForNodes,
    WaitsForOwner,
    Unwell,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Network {
    /// The uplink has had no address in this boot.
    Down,
    /// It has an address, but nothing that should answer has.
    Silent,
    Working,
}

pub struct Evidence {
    phase: Phase,
    reason: String,
    network: Network,
    services: BTreeMap<String, Serving>,
    excused: Excused,
    /// How the unready services do on each other node.
    elsewhere: BTreeMap<String, Vec<Serving>>,
}

pub async fn look(registry: &Registry, is_static: bool) -> Evidence {
    let (node, services) = (registry.facts.node(), readiness::of(&registry.facts));
    let excused = registry.update.ask(GetExcused).await.unwrap_or_default();
    let peers = match registry.wg.ask(GetWireguard).await {
        Ok(Ok(status)) => status.peers,
        Ok(Err(_)) | Err(_) => vec![],
    };
    let has_link = || !is_static || std::fs::read_to_string(ARP).is_ok_and(|table| has_neighbour(&table));
    let network = network(node.network_up, &peers, has_link);
    let unready =
        services.iter().filter(|(name, it)| **it == Serving::Unready && !excused.sick.contains(name));
    let unready: Vec<String> = unready.map(|(name, _)| name.clone()).collect();
    let elsewhere = match node.phase == Phase::Running && !unready.is_empty() {
        true => readiness::of_peers(&registry.facts, &unready).await,
        false => BTreeMap::new(),
    };
    Evidence { phase: node.phase, reason: node.reason, network, services, excused, elsewhere }
}

/// A node that has peers to call must hear one. For a lone node it is enough that the link carries packets both ways.
fn network(has_address: bool, peers: &[WireguardPeerStatus], has_link: impl FnOnce() -> bool) -> Network {
    if peers.iter().any(|peer| peer.last_handshake_seconds.is_some()) {
        Network::Working
    } else if !has_address {
        Network::Down
    } else if peers.iter().all(|peer| peer.endpoint.is_none()) && has_link() {
        Network::Working
    } else {
        Network::Silent
    }
}

/// Whether the router or another neighbour has answered ARP: the third column is ATF_COM.
fn has_neighbour(table: &str) -> bool {
    table.lines().any(|line| line.split_whitespace().nth(2) == Some("0x2"))
}

impl Evidence {
    /// Also says why, unless the node is healthy. One that was never enrolled has only its code to show.
    pub fn judge(&self) -> (Standing, String) {
        let phase = format!("phase {}: {}", self.phase.name(), self.reason);
        let waits = match self.phase {
            Phase::Running => return self.judge_services(),
            Phase::Enrolling => return (Standing::Well, phase),
            Phase::Joining | Phase::Unlocking | Phase::WaitingForPeers => Standing::WaitsForNodes,
            Phase::WaitingForOwner => Standing::WaitsForOwner,
            Phase::Starting
            | Phase::Provisioning
            | Phase::Mounting
            | Phase::StartingServices
            | Phase::Degraded
            | Phase::Rebooting
            | Phase::Leaving
            | Phase::PoweringOff => return (Standing::Unwell, phase),
        };
        match self.network {
            Network::Working => (waits, phase),
            Network::Silent => (Standing::WaitsForNodes, format!("nothing answers on the network, {phase}")),
            Network::Down => (Standing::Unwell, format!("no network address, {phase}")),
        }
    }

    /// Every service must be ready, except those that were unhealthy before this release came.
    fn judge_services(&self) -> (Standing, String) {
        let (mut failing, mut waiting) = (vec![], vec![]);
        for (name, serving) in &self.services {
            let is_excused = self.excused.sick.contains(name);
            let elsewhere = self.elsewhere.get(name).map_or(&[][..], Vec::as_slice);
            match serving {
                Serving::Ready => {}
                Serving::Unready if is_excused => {}
                Serving::Down if is_excused && !self.excused.unready.contains(name) => {}
                Serving::Unready if is_cluster_wide(elsewhere, 1) => waiting.push(name.as_str()),
                Serving::Unready | Serving::Down => failing.push(name.as_str()),
            }
        }
        if !failing.is_empty() {
            (Standing::Unwell, format!("{} not healthy", failing.join(", ")))
        } else if !waiting.is_empty() {
            (Standing::WaitsForNodes, format!("{} not ready on any node", waiting.join(", ")))
        } else {
            (Standing::Well, String::new())
        }
    }
}

#[cfg(test)]
mod tests {
    use Serving::{Down, Ready, Unready};

    use super::*;

    fn evidence(phase: Phase, network: Network) -> Evidence {
        let (services, elsewhere) = (BTreeMap::new(), BTreeMap::new());
        Evidence { phase, reason: String::new(), network, services, excused: Excused::default(), elsewhere }
    }

    #[test]
    fn only_a_working_network_lets_a_node_wait_for_its_owner() {
        let standing = |phase, network| evidence(phase, network).judge().0;
        assert_eq!(standing(Phase::WaitingForOwner, Network::Working), Standing::WaitsForOwner);
        assert_eq!(standing(Phase::WaitingForOwner, Network::Silent), Standing::WaitsForNodes);
        assert_eq!(standing(Phase::WaitingForPeers, Network::Working), Standing::WaitsForNodes);
        for phase in [Phase::Joining, Phase::WaitingForOwner, Phase::WaitingForPeers] {
            assert_eq!(standing(phase, Network::Down), Standing::Unwell);
        }
    }

    #[test]
    fn a_network_works_when_something_has_answered() {
        let peer = |endpoint: Option<&str>, last_handshake_seconds| WireguardPeerStatus {
            public_key: String::new(),
            endpoint: endpoint.map(str::to_owned),
            allowed_ips: vec![],
            last_handshake_seconds,
            rx_bytes: 0,
            tx_bytes: 0,
        };
        let (operator, node) = (peer(None, None), Some("203.0.113.7:51820"));
        let alone = std::slice::from_ref(&operator);
        assert_eq!(network(false, alone, || true), Network::Down);
        assert_eq!(network(true, alone, || true), Network::Working);
        assert_eq!(network(true, alone, || false), Network::Silent);
        assert_eq!(network(true, &[operator.clone(), peer(node, None)], || true), Network::Silent);
        assert_eq!(network(true, &[peer(node, None), peer(node, Some(9))], || false), Network::Working);

        let table = |flags| {
            format!("IP address HW type Flags HW address\n203.0.113.1 0x1 {flags} 00:00:5e:00:53:01 * eth0\n")
        };
        assert!(has_neighbour(&table("0x2")) && !has_neighbour(&table("0x0")));
    }

    /// `before`: how rqlite did under the previous release.
    fn rqlite(before: Serving, now: Serving, elsewhere: &[Serving]) -> Standing {
        let mut evidence = evidence(Phase::Running, Network::Working);
        let named = |is: bool| if is { vec!["rqlite".to_owned()] } else { vec![] };
        evidence.excused = Excused { sick: named(before != Ready), unready: named(before == Unready) };
        evidence.services = [("olric".into(), Ready), ("rqlite".into(), now)].into();
        evidence.elsewhere = [("rqlite".into(), elsewhere.to_vec())].into();
        evidence.judge().0
    }

    #[test]
    fn quorum_loss_neither_fails_a_release_nor_passes_it() {
        assert_eq!(rqlite(Ready, Unready, &[Down, Down]), Standing::WaitsForNodes);
        assert_eq!(rqlite(Ready, Ready, &[]), Standing::Well);
        for elsewhere in [&[][..], &[Ready, Down], &[Unready]] {
            assert_eq!(rqlite(Ready, Unready, elsewhere), Standing::Unwell, "{elsewhere:?}");
        }
        assert_eq!(rqlite(Ready, Down, &[Down, Down]), Standing::Unwell, "no other node makes it crash");
    }

    #[test]
    fn a_service_may_be_as_unhealthy_as_before_but_no_worse() {
        assert_eq!(rqlite(Down, Down, &[Ready]), Standing::Well);
        assert_eq!(rqlite(Down, Unready, &[Down, Down]), Standing::Well, "the first node of a fix");
        assert_eq!(rqlite(Unready, Unready, &[Ready]), Standing::Well);
        assert_eq!(rqlite(Unready, Down, &[Down, Down]), Standing::Unwell);
    }
}

//! Tests what a removed node and the holder of a node file can still reach, before and after a reboot.

use std::net::Ipv4Addr;
use std::path::Path;

use orama_actors::custody::{Dismiss, Expel, SetPeers};
use orama_actors::shared::facts::Departure;
use orama_actors::shared::lifecycle::machine::Phase;
use orama_actors::unlock::NodeSetup;
use orama_mesh::{PrivateKey, PublicKey};
use orama_protocol::peers::{Dismissal, Peer, PeerList, Reach};
use orama_volume::PeerState;
use orama_wallet::SecretKey;
use orama_wallet::statement::{self, Admission};
use zeroize::Zeroizing;

use crate::support::enrolled::{provision_as, setup};
use crate::support::guardians::{self, Guardians};
use crate::support::{Node, Options, power_on, until};

const OPERATOR: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 254);

pub fn key(last: u8) -> PublicKey {
    PrivateKey::from_bytes(Zeroizing::new([last; 32])).public()
}

pub fn wallet() -> SecretKey {
    SecretKey::from_bytes(&[7; 32]).unwrap()
}

fn admission(ip: Ipv4Addr, key: PublicKey) -> Admission {
    let [wireguard, cluster] = [key, self::key(1)].map(|key| key.to_string().parse().unwrap());
    Admission { node: orama_protocol::node_id(ip).parse().unwrap(), wireguard, cluster }
}

/// An admitted node that has this key.
pub fn member(ip: Ipv4Addr, key: PublicKey) -> Peer {
    Peer {
        node_id: orama_protocol::node_id(ip),
        wg_ip: ip.to_string(),
        public_key: key.to_string(),
        endpoint: Some("192.0.2.7:51820".into()),
        guardian: false,
        leaving: false,
        node: true,
        admission: Some(wallet().sign(&admission(ip, key).to_string()).to_string()),
    }
}

pub async fn dismiss(node: &Node, ip: Ipv4Addr, key: PublicKey) {
    let signature = wallet().sign(&statement::Dismissal(admission(ip, key)).to_string()).to_string();
    let machine = Dismissal { node_id: orama_protocol::node_id(ip), public_key: key.to_string(), signature };
    node.registry.custody.ask(Dismiss(machine)).await.unwrap().unwrap();
}

pub async fn tell(node: &Node, revision: u64, peers: Vec<Peer>) {
    let list = PeerList { revision, peers, ..PeerList::default() };
    node.registry.custody.ask(SetPeers(list)).await.unwrap().unwrap();
}

/// Returns the guardians as nodes. Each one's key is derived from the last number of its address.
pub fn holders() -> Vec<Peer> {
    let ips = (0..guardians::COUNT.into()).map(guardians::ip);
    ips.map(|ip| Peer { guardian: true, ..member(ip, key(ip.octets()[3])) }).collect()
}

/// Enrolls a node in a cluster with an owner. Its peers are [`holders`] and the operator's recovery file.
pub async fn enroll(base: &Path, guardians: &Guardians) {
    let peer = |ip: &str, public_key: String, endpoint| PeerState {
        public_key,
        endpoint,
        allowed_ips: vec![format!("{ip}/32")],
        ..setup().peers.remove(0)
    };
    let peers = holders().into_iter().map(|holder| peer(&holder.wg_ip, holder.public_key, holder.endpoint));
    let peers = peers.chain([peer(&OPERATOR.to_string(), key(254).to_string(), None)]).collect();
    let setup = NodeSetup { cluster: Some(key(1).to_string()), peers, ..setup() };
    provision_as(setup, base, guardians, None).await.unwrap();
}

pub fn boot(base: &Path, guardians: &Guardians, custody: bool) -> Node {
    let owner = Some(wallet().public_key().address());
    power_on(base, Options { custody, owner, ..Options::without_gateway(guardians.port) })
}

#[actix::test]
async fn a_removed_node_that_holds_a_share_reaches_only_the_guardian() {
    let (mut guardians, base) = (Guardians::start(), tempfile::tempdir().unwrap());
    enroll(base.path(), &guardians).await;
    let node = boot(base.path(), &guardians, false);
    node.wait_for(Phase::Running, orama_testing::wait::LIMIT).await;
    let limits = |node: &Node| {
        let mut limits = node.mesh.1.lock().unwrap().clone();
        limits.sort_by_key(|(ip, _)| *ip);
        limits
    };
    assert_eq!(limits(&node), [(OPERATOR, Reach::AllButGuardian)]);
    assert!(
        node.registry.facts.membership.is_operator(OPERATOR)
            && !node.registry.facts.membership.is_operator(guardians::ip(0))
    );

    // With three guardians down no reshare can finish, so the removed nodes keep their shares.
    for index in 0..3 {
        guardians.stop(index).await;
    }
    node.start_custody(guardians.port);
    until("the record is read", || node.registry.facts.keys.custody().is_some()).await;
    tell(&node, 1, holders()).await;
    dismiss(&node, guardians::ip(0), key(11)).await;
    for _ in 0..2 {
        node.registry.custody.ask(Expel(vec![(guardians::node_id(1), key(12))])).await.unwrap().unwrap();
    }
    let fenced = |index| (guardians::ip(index), Reach::GuardianOnly);
    let expected = [fenced(0), fenced(1), (OPERATOR, Reach::AllButGuardian)];
    assert_eq!((limits(&node), node.mesh.peers()), (expected.to_vec(), Some(6)));
    assert_eq!(node.registry.facts.node.get().departed.get(&guardians::node_id(1)), Some(&Departure::Gone));
    tell(&node, 2, holders()).await;
    assert_eq!(limits(&node), expected, "a gateway's list brought them back");

    let rebooted = boot(base.path(), &guardians, false);
    rebooted.wait_for(Phase::WaitingForPeers, orama_testing::wait::LIMIT).await;
    assert_eq!(limits(&rebooted), expected);
}

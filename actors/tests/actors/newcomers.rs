//! Tests that a node that was off while another one joined learns of it from its peers, without a gateway.

use std::net::Ipv4Addr;
use std::time::Duration;

use crate::support::enrolled::{provision_as, setup};
use crate::support::guardians::Guardians;
use crate::support::{Node, Options, power_on};
use orama_actors::custody::{SetPeers, newcomers};
use orama_actors::unlock::NodeSetup;
use orama_actors::update;
use orama_mesh::PrivateKey;
use orama_protocol::node_id;
use orama_protocol::peers::{Peer, PeerList};
use orama_testing::wait::{eventually, until};
use orama_wallet::SecretKey;
use orama_wallet::statement::Admission;
use zeroize::Zeroizing;

mod liars;

const SOON: Duration = orama_testing::wait::LIMIT;

fn key(byte: u8) -> String {
    PrivateKey::from_bytes(Zeroizing::new([byte; 32])).public().to_string()
}

fn ip(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 0, last)
}

/// Returns the admitted node at 127.0.0.`last`, in the cluster whose genesis node has key 1.
fn peer(last: u8, wallet: &SecretKey) -> Peer {
    let [wireguard, cluster] = [last, 1].map(|byte| key(byte).parse().unwrap());
    let machine = Admission { node: node_id(ip(last)).parse().unwrap(), wireguard, cluster };
    Peer {
        node_id: node_id(ip(last)),
        wg_ip: ip(last).to_string(),
        public_key: key(last),
        endpoint: Some("192.0.2.7:51820".into()),
        guardian: false,
        leaving: false,
        node: true,
        admission: Some(wallet.sign(&machine.to_string()).to_string()),
    }
}

async fn node(last: u8, base: &std::path::Path, guardians: &Guardians, wallet: &SecretKey) -> Node {
    let private_key = PrivateKey::from_bytes(Zeroizing::new([last; 32]));
    let setup = NodeSetup {
        node_id: node_id(ip(last)),
        private_key,
        address: format!("{}/24", ip(last)).parse().unwrap(),
        cluster: Some(key(1)),
        ..setup()
    };
    provision_as(setup, base, guardians, None).await.unwrap();
    let owner = Some(wallet.public_key().address());
    let node = power_on(base, Options { custody: true, owner, ..Options::without_gateway(guardians.port) });
    let mut facts = node.registry.facts.node.watch();
    let ready = tokio::time::timeout(SOON, facts.wait_for(|facts| facts.volume_ready)).await;
    drop(ready.expect("an open volume").unwrap());
    node
}

async fn told(node: &Node, revision: u64, peers: Vec<Peer>) {
    let list = PeerList { revision, peers, ..PeerList::default() };
    eventually("an accepted list", async || node.registry.custody.ask(SetPeers(list.clone())).await.unwrap())
        .await;
}

#[actix::test]
async fn a_node_that_was_off_meets_who_joined_meanwhile() {
    let (guardians, wallet) = (Guardians::start(), SecretKey::from_bytes(&[7; 32]).unwrap());
    let [was_off, stayed] = [0; 2].map(|_| tempfile::tempdir().unwrap());
    let [mut forged, newcomer] = [61, 62].map(|last| peer(last, &wallet));
    forged.admission = newcomer.admission.clone();
    let late = node(50, was_off.path(), &guardians, &wallet).await;
    told(&late, 1, vec![peer(51, &wallet)]).await;
    let other = node(51, stayed.path(), &guardians, &wallet).await;
    told(&other, 2, vec![peer(50, &wallet), newcomer, forged]).await;
    let known = |node: &Node| -> Vec<Ipv4Addr> {
        node.registry.facts.node.get().members.iter().map(|member| member.wg_ip).collect()
    };
    assert_eq!((known(&late), known(&other)), (vec![ip(51)], vec![ip(50), ip(62)]));

    actix_rt::spawn(update::serve(&stayed.path().join("mounted"), ip(51)).unwrap());
    actix_rt::spawn(newcomers::ask(late.registry.clone(), Duration::from_millis(100)));
    until("the newcomer", || known(&late) == [ip(51), ip(62)]).await;
    let keys = |node: &Node| node.mesh.0.lock().unwrap().clone().unwrap().peers;
    assert!(keys(&late).iter().any(|peer| peer.public_key.to_string() == key(62)), "WireGuard knows it, too");
    // Learning from a peer does not raise the revision, so the gateway's next list is applied, and removes
    // the node that it omits.
    told(&late, 2, vec![peer(51, &wallet)]).await;
    assert_eq!(known(&late), [ip(51)]);
}

//! A guardian on a host leaves as a node does: no key loses a share by it, whenever somebody is cut off.

use std::process::{Child, Command, Stdio};

use crate::harness::member::{Member, split};
use crate::harness::node::AGENT_TOKEN;
use crate::harness::{Gateway, eventually};
use orama_gateway::registry::Node;
use orama_protocol::peers::{CustodyStatus, Peer};

/// A gateway with three guardians on hosts, which keep the key of one node.
async fn cluster() -> (Gateway, Member) {
    let mut gateway = Gateway::start().await;
    gateway.stop().await;
    gateway.add_node(5, AGENT_TOKEN);
    let owner = Member::start(gateway.overlay(5), gateway.config.agent.port).await;
    owner.custody(moving(&gateway, [11, 12, 13]));
    gateway.run().await;
    eventually("its key is known", async || {
        (!gateway.registry().custody_seen().unwrap().is_empty()).then_some(())
    })
    .await;
    (gateway, owner)
}

/// It is looked at every two seconds while it moves its shares.
fn moving(gateway: &Gateway, holders: [u8; 3]) -> CustodyStatus {
    CustodyStatus { state: "storing".into(), ..split(3, &holders.map(|last| gateway.overlay(last))) }
}

fn remove(gateway: &Gateway, last: u8, more: &[&str]) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_orama-gateway"));
    command.args(["peer", "remove", "--node-id", &format!("node-{}", gateway.overlay(last)), "--config"]);
    command.arg(gateway.folder.path().join("gateway.toml")).args(more);
    command.env_clear().stderr(Stdio::piped()).spawn().unwrap()
}

/// Success, and what it said. The gateway runs in this thread: nothing may block it.
async fn ended(mut command: Child) -> (bool, String) {
    let status = eventually("the command ends", || std::future::ready(command.try_wait().unwrap())).await;
    let said = std::io::read_to_string(command.stderr.take().unwrap()).unwrap();
    (status.success(), said)
}

fn told(gateway: &Gateway, owner: &Member, last: u8) -> Option<Peer> {
    let address = gateway.overlay(last).to_string();
    owner.last_list()?.peers.into_iter().find(|peer| peer.wg_ip == address)
}

#[actix_web::test]
async fn a_host_leaves_when_no_key_needs_it_also_when_everybody_is_cut_off_meanwhile() {
    let (mut gateway, owner) = cluster().await;
    // One comes, and the other goes at once.
    gateway.add_guardian(14);
    let mut command = remove(&gateway, 13, &[]);
    eventually("the node is told", async || {
        told(&gateway, &owner, 13).filter(|peer| peer.leaving && peer.guardian)
    })
    .await;
    assert!(told(&gateway, &owner, 14).is_some_and(|peer| peer.guardian && !peer.leaving));
    command.kill().unwrap();
    command.wait().unwrap();
    gateway.stop().await;
    gateway.run().await;

    let (done, said) = ended(remove(&gateway, 13, &["--wait", "4"])).await;
    assert!(!done && said.contains(&format!("the keys of node-{}", gateway.overlay(5))), "{said}");
    assert!(told(&gateway, &owner, 13).is_some_and(|peer| peer.leaving), "its share can still be fetched");

    owner.custody(split(3, &[11, 12, 14].map(|last| gateway.overlay(last))));
    let (done, said) = ended(remove(&gateway, 13, &[])).await;
    assert!(done && said.contains("is removed"), "{said}");
    eventually("the node drops it", async || told(&gateway, &owner, 13).is_none().then_some(())).await;
    let (done, said) = ended(remove(&gateway, 13, &[])).await;
    assert!(!done && said.contains("no host"), "{said}");
    gateway.stop().await;
}

#[actix_web::test]
async fn by_force_it_goes_at_once_and_nodes_get_a_new_list_when_no_key_names_it_any_more() {
    let (mut gateway, owner) = cluster().await;
    let (done, said) = ended(remove(&gateway, 13, &["--force"])).await;
    assert!(done, "{said}");
    eventually("the node is told", async || {
        (owner.last_list().is_some() && told(&gateway, &owner, 13).is_none()).then_some(())
    })
    .await;
    assert!(owner.last_list().unwrap().expelled.is_empty(), "it may keep the peer while it needs it");
    // A new host at its address, which the node leaves out meanwhile.
    let registry = gateway.registry();
    let host = registry.nodes().unwrap().into_iter().find(|host| host.wg_ip == gateway.overlay(12)).unwrap();
    let wg_ip = gateway.overlay(13);
    assert!(registry.put_peer(&Node { node_id: "successor".into(), wg_ip, ..host }).unwrap());
    eventually("the node is told of its successor", async || {
        told(&gateway, &owner, 13).filter(|peer| peer.node_id == "successor")
    })
    .await;
    let newest =
        async || owner.last_list().filter(|list| list.revision == registry.peers_revision().unwrap());
    let before = eventually("the node has the newest list", newest).await.revision;
    owner.custody(moving(&gateway, [11, 12, 14]));
    gateway.add_guardian(14);
    eventually("a newer list", async || owner.last_list().filter(|list| list.revision > before + 1)).await;
    gateway.stop().await;
}

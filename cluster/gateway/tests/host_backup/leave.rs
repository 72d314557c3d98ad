//! No leave takes the last copy of a pin with it.

use orama_gateway::registry::Leave;

use super::rig::{Cluster, until};

#[actix_rt::test]
async fn the_last_holder_of_a_pin_leaves_only_when_another_node_has_a_copy() {
    let cluster = Cluster::start(3, &["ipfs", "ipfs-cluster"]).await;
    let id = |node| format!("node-{}", cluster.ip(node));
    let leave = |node| cluster.api("POST", "/v1/node/leave", &format!(r#"{{"node_id":"{}"}}"#, id(node)));
    let pin = |cid: &str, copies| cluster.post(2, &format!("9094/pins/{cid}?replication={copies}")).unwrap();
    let cid = cluster.add_file(2, "on two nodes", false);
    let has = |node: &u8| cluster.post(*node, &format!("5001/api/v0/pin/ls?arg={cid}")).is_some();
    // No node has its content.
    pin("bafkreibm6jg3ux5qumhcn2b3flc3tyu6dmlb4xa7u5bf44yegnrjhc4yeq", -1);
    pin(&cid, 2);
    let [first, last]: [u8; 2] = until("two copies", || Vec::from_iter((2..5).filter(has)).try_into().ok());
    until("the pin at its last holder", || cluster.http(last, &format!("9094/allocations/{cid}"), &[]));

    let answer = leave(first);
    assert!(answer.contains("removed"), "{answer}");
    cluster.fails(&format!("node leave {} --yes", id(last)), &format!("the only copy of {cid}"));
    let registry = cluster.gateway.registry();
    assert!(registry.leaving().unwrap().is_empty());

    // As if it had begun while the other holder was still there.
    registry.begin_leaving(&id(last), Leave::Orderly, 1).unwrap();
    let answer = leave(last);
    assert!(answer.contains("leaving") && answer.contains(&cid), "{answer}");
    pin(&cid, 3);
    until("the leave", || registry.leaving().unwrap().is_empty().then_some(()));
    assert!((2..5).all(|node| has(&node)));
}

use serde_json::json;

use super::*;

#[test]
fn a_dismissed_node_that_is_still_a_peer_has_not_joined_later() {
    let [own, gone, dismissed, new] = [1, 2, 3, 4].map(Node::example);
    let peer = |node: &Node| json!({ "public_key": node.public_key, "allowed_ips": [format!("{}/32", node.wg_ip)], "rx_bytes": 0, "tx_bytes": 0 });
    let view =
        json!({ "address": "", "public_key": own.public_key, "peers": [peer(&dismissed), peer(&new)] });
    let dismissal =
        Dismissal { node_id: dismissed.node_id, public_key: dismissed.public_key, signature: String::new() };
    assert_eq!(
        compare(&[own, gone], &[dismissal], &[], &serde_json::from_value(view).unwrap()),
        ["10.0.0.4 joined later", "node-10.0.0.2 left or was revoked"]
    );
}

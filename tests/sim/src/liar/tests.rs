#[expect(dead_code, reason = "only the requests and replies are checked")]
#[path = "../../../../qemu-tests/tests/scenarios/lying_node/cases.rs"]
mod cases;

use crate::cluster::OWNER;

const OTHER: [u8; 32] = [0x44; 32];

/// The scenario and the seeds that need these cases run only now and then.
#[test]
fn every_route_between_nodes_has_a_forged_request_and_reply() {
    let forgeries = cases::Forgeries {
        own: [10, 0, 0, 2].into(),
        cluster: "Y2NjY2NjY2NjY2NjY2NjY2NjY2NjY2NjY2NjY2NjY2M=".into(),
        members: Vec::new(),
        statements: Vec::new(),
        status: serde_json::json!({}),
        identity: "00".repeat(32),
    };
    for route in orama_protocol::routes::ALL {
        assert!(!forgeries.requests(route).is_empty() && !forgeries.reply(route, 0).is_empty());
    }
}

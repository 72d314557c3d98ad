//! The recovery file that a node renews after a succession, on its way through the gateway.

use orama_protocol::keys::NODE_RENEWAL_PATH;
use serde_json::json;

use crate::harness::agent::FakeAgent;
use crate::harness::{Gateway, public_key};

#[actix_web::test]
async fn a_node_cannot_replace_the_file_of_another() {
    let gateway = Gateway::start().await;
    let path = format!("{NODE_RENEWAL_PATH}?node_id={}", gateway.add_node(2, "token"));
    let agent = FakeAgent::start(gateway.overlay(2), gateway.config.agent.port).await;
    for (named, expected) in [(2, 200), (3, 502)] {
        let file = json!({ "public_key": public_key(named), "id": "", "sealed_key": "", "file": "", "exported": false });
        agent.answers(200, file.to_string());
        let (status, body) = gateway.post(&path, json!({ "owner": 1 })).await;
        assert_eq!(status.as_u16(), expected, "{body}");
    }
}

//! A release that lacks a service of the node.

use super::*;

/// The release whose only service is `kept`.
pub(super) const SMALLER: &str = "1.9.0";

#[actix::test]
async fn a_release_that_lacks_a_service_is_held_until_an_operator_names_it() {
    let folder = tempfile::tempdir().unwrap();
    publish(folder.path(), SMALLER, &[2; 8192]);
    let node = Node::start(addresses(1)[0], vec![], &[1; 8192], Some(Server::start(folder.path()).url));
    for (service, state) in [("kept", "running"), ("added", "running"), ("invalid", "refused")] {
        let status = serde_json::json!({
            "state": state, "healthy": true, "restarts": 0, "reason": "", "seccomp": "enforce"
        });
        node.facts.set_service(service, serde_json::from_value(status).unwrap());
    }
    node.order(UpdateOrder::Check).await;
    let held = node.wait(|status| status.state == UpdateState::Ready || status.why.is_some()).await;
    assert_eq!(held.state, UpdateState::Idle);
    assert!(held.why.unwrap().starts_with("1.9.0 lacks added, which"));
    let name_it = async |order| node.link.ask(Order { order, version: Some(SMALLER.into()) }).await.unwrap();
    assert!(matches!(name_it(UpdateOrder::Apply).await, Err(OrderRefused::NotNow(_))));

    name_it(UpdateOrder::Check).await.unwrap();
    let ready = node.wait(|status| status.state == UpdateState::Ready).await;
    assert_eq!(ready.why.as_deref(), Some("it removes added"));
    name_it(UpdateOrder::Apply).await.unwrap();
}

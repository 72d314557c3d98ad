//! A release that lacks a service of the node.

use super::*;

#[actix::test]
async fn a_release_that_lacks_a_service_is_held_until_an_operator_names_it() {
    let folder = tempfile::tempdir().unwrap();
    publish(folder.path(), "1.1.0", &[2; 8192]);
    let node = Node::start(addresses(20, 1)[0], vec![], &[1; 8192], Some(Server::start(folder.path()).url));
    for service in ["kept", "added"] {
        let status = serde_json::json!({
            "state": "running", "healthy": true, "restarts": 0, "reason": "", "seccomp": "enforce"
        });
        node.facts.set_service(service, serde_json::from_value(status).unwrap());
    }
    node.order(UpdateOrder::Check).await;
    let held = node.wait(|status| status.state == UpdateState::Ready || status.why.is_some()).await;
    assert_eq!(held.state, UpdateState::Idle);
    assert!(held.why.unwrap().starts_with("1.1.0 lacks added, which"));
    let name_it = async |order| node.link.ask(Order { order, version: Some("1.1.0".into()) }).await.unwrap();
    assert!(matches!(name_it(UpdateOrder::Apply).await, Err(OrderRefused::NotNow(_))));

    name_it(UpdateOrder::Check).await.unwrap();
    let ready = node.wait(|status| status.state == UpdateState::Ready).await;
    assert_eq!(ready.why.as_deref(), Some("it removes added"));
    name_it(UpdateOrder::Apply).await.unwrap();
}

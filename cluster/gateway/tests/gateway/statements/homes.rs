//! Tests that the gateway refuses settings that make a leaving node a service's home.

use orama_config::settings::Document;
use orama_config::settings::homes::Home;
use orama_gateway::registry::Leave;
use orama_protocol::statement::STATEMENT_PATH;
use serde_json::json;

use super::{signed, start_agent, state};
use crate::harness::Gateway;
use crate::harness::node::AGENT_TOKEN;

/// Returns a gateway with two nodes, and for each a record that the second revision of the settings would choose.
async fn two_nodes() -> (Gateway, [Home; 2]) {
    let gateway = Gateway::start().await;
    let homes = [5, 6].map(|last| {
        let node_id = gateway.add_node(last, AGENT_TOKEN);
        let node = gateway.registry().nodes().unwrap().into_iter().find(|it| it.node_id == node_id).unwrap();
        Home::new(node.node_id, node.public_key, 2)
    });
    start_agent(&gateway, 5, Some(1));
    (gateway, homes)
}

/// Returns the refusal, if any.
async fn submit(gateway: &Gateway, sequence: u64, home: &Home) -> Option<String> {
    let settings = Document::default().with_home("db", home);
    let statement = settings.draft(&state(gateway).await.cluster, sequence, &[7; 32]).unwrap();
    let (status, body) = gateway.post(STATEMENT_PATH, signed(statement, &[1])).await;
    (status != 200).then(|| body.to_string())
}

fn changed(home: &Home, change: impl FnOnce(&mut Home)) -> Home {
    let mut home = home.clone();
    change(&mut home);
    home
}

/// Records an orderly leave of the node. It never finishes, since the other mock agent reports no reshare.
fn begin_leave(gateway: &Gateway, home: &Home) {
    gateway.registry().begin_leaving(&home.node, Leave::Orderly, 1).unwrap();
}

#[actix_web::test]
async fn no_data_is_sent_to_a_node_that_leaves_or_has_left() {
    let (gateway, [stays, leaves]) = two_nodes().await;
    begin_leave(&gateway, &leaves);
    for (home, why) in [
        (changed(&stays, |it| (it.generation, it.moving_to) = (0, Some(leaves.node.clone()))), "is leaving"),
        (changed(&leaves, |it| it.moved_from = Some(stays.node.clone())), "is leaving"),
        (changed(&leaves, |it| it.is_first = true), "is leaving"),
        (changed(&leaves, |it| it.accept_loss = true), "is leaving"),
        (leaves.clone(), "is leaving"),
        (changed(&stays, |it| it.key = "an earlier machine".into()), "has left the cluster"),
        (changed(&stays, |it| it.moving_to = Some("node-10.0.0.99".into())), "has left the cluster"),
    ] {
        let refusal = submit(&gateway, 2, &home).await.unwrap_or_else(|| panic!("{home:?} is stored"));
        assert!(refusal.contains(&format!("{why}, so it cannot become the home of db")), "{refusal}");
    }
    assert_eq!(submit(&gateway, 2, &stays).await, None);
}

#[actix_web::test]
async fn a_move_whose_target_leaves_can_only_be_cancelled() {
    let (gateway, [stays, leaves]) = two_nodes().await;
    let source = changed(&stays, |it| it.generation = 0);
    let moving = changed(&source, |it| it.moving_to = Some(leaves.node.clone()));
    assert_eq!(submit(&gateway, 1, &moving).await, None);
    begin_leave(&gateway, &leaves);
    assert!(submit(&gateway, 2, &leaves).await.unwrap().contains("is leaving"));
    assert_eq!(submit(&gateway, 2, &moving).await, None, "other settings can still change");
    assert_eq!(submit(&gateway, 3, &source).await, None);
}

#[actix_web::test]
async fn the_copy_that_holds_a_leave_can_be_accepted_and_moved_away() {
    let (gateway, [stays, leaves]) = two_nodes().await;
    begin_leave(&gateway, &leaves);
    let loss = json!({ "what": "has data of db", "next": "move it" });
    gateway.registry().set_record(&format!("only-data:{}", leaves.key), &loss).unwrap();
    assert!(submit(&gateway, 2, &leaves).await.unwrap().contains("is leaving"));
    let accepted = changed(&leaves, |it| it.accept_loss = true);
    assert_eq!(submit(&gateway, 2, &accepted).await, None);
    assert_eq!(
        submit(&gateway, 3, &changed(&accepted, |it| it.moving_to = Some(stays.node.clone()))).await,
        None
    );
    assert_eq!(submit(&gateway, 4, &changed(&stays, |it| it.generation = 4)).await, None);
}

//! The rollback command: what authorizes it, and what a refusal leaves behind.

use orama_config::statement::{Authority, draft};
use orama_protocol::update::Rollback;

use super::*;

/// A node that runs 1.0.0, which its update server offers, with 0.9.0 in its other slot.
async fn node(address: Ipv4Addr, folder: &Path) -> Node {
    publish(folder, "1.0.0", &[1; 8192]);
    let node = Node::start(address, vec![], &[1; 8192], Some(Server::start(folder).url));
    node.facts.statements.attach(node.volume.path(), Authority::Gateway);
    node.facts.set_volume_ready(true);
    *node.disk.previous.lock().unwrap() = Some("0.9.0".into());
    node.order(UpdateOrder::Check).await;
    node.wait(|status| status.newest.is_some()).await;
    node
}

async fn authorize(node: &Node, sequence: u64, from: &str, named: Ipv4Addr, boot: &str) {
    let body = Rollback { from_release: from.into(), nodes: [(node_id(named), boot.into())].into() };
    node.facts.statements.accept(draft("0123456789abcdef", sequence, &body).unwrap()).await.unwrap();
}

fn is_untouched(node: &Node) -> bool {
    node.installed.lock().unwrap().is_none()
        && UpdateRecord::load(node.volume.path()).unwrap().given_up.is_empty()
}

#[actix::test]
async fn a_rollback_needs_a_statement_for_this_node_boot_and_release() {
    let (folder, all) = (tempfile::tempdir().unwrap(), addresses(3));
    let node = node(all[0], folder.path()).await;
    assert_eq!(node.link.ask(RollBack).await.unwrap(), Err(RollbackRefused::Unauthorized));
    for (sequence, from, named, boot) in
        [(1, "1.0.0", all[1], "boot"), (2, "1.0.0", all[0], "earlier"), (3, "1.1.0", all[0], "boot")]
    {
        authorize(&node, sequence, from, named, boot).await;
        assert!(node.link.ask(RollBack).await.unwrap().is_err());
    }
    authorize(&node, 4, "1.0.0", all[0], "boot").await;
    assert!(is_untouched(&node), "the statement alone does nothing");
    assert_eq!(node.link.ask(RollBack).await.unwrap().as_deref(), Ok("0.9.0"));
    assert_eq!(node.installed.lock().unwrap().as_deref(), Some("0.9.0"));
    // The previous agent recognizes a rolled-back release by its manifest hash.
    let given_up = UpdateRecord::load(node.volume.path()).unwrap().given_up;
    assert_eq!(
        given_up[0].release.sha256,
        Folder::new(folder.path()).latest().unwrap().latest.sha256.to_string()
    );
}

#[actix::test]
async fn a_refused_rollback_changes_nothing() {
    let (folder, own) = (tempfile::tempdir().unwrap(), addresses(1)[0]);
    let node = node(own, folder.path()).await;
    authorize(&node, 1, "1.0.0", own, "boot").await;
    let forked = node.volume.path().join("agent/replica-rqlite.json");
    std::fs::write(&forked, r#"{"forked":true}"#).unwrap();
    let refused = node.link.ask(RollBack).await.unwrap().unwrap_err();
    assert!(refused.to_string().contains("rqlite has forked"), "{refused}");
    std::fs::remove_file(forked).unwrap();

    let previous = node.disk.previous.lock().unwrap().take();
    assert!(matches!(node.link.ask(RollBack).await.unwrap(), Err(RollbackRefused::NoTarget(_))));
    node.facts.set_finalized(true);
    assert_eq!(node.link.ask(RollBack).await.unwrap(), Err(RollbackRefused::Finalized("1.0.0".into())));
    assert!(is_untouched(&node));

    // If the record cannot be written, as on a full volume, the rollback is refused. Otherwise the node would
    // install the release again.
    *node.disk.previous.lock().unwrap() = previous;
    let record = node.volume.path().join("agent/updates.json");
    std::fs::remove_file(&record).unwrap();
    std::fs::create_dir(&record).unwrap();
    assert!(matches!(node.link.ask(RollBack).await.unwrap(), Err(RollbackRefused::Write(_))));
    std::fs::remove_dir(&record).unwrap();
    assert!(is_untouched(&node) && node.link.ask(GetUpdate).await.unwrap().rolled_back.is_none());
    assert!(
        node.link.ask(RollBack).await.unwrap().is_ok(),
        "a compatible release stays a target when finalized"
    );
}

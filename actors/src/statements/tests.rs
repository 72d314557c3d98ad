//! Tests of statements, with a directory in place of the volume. Loading them again simulates a reboot.

use std::fs;

use futures_util::FutureExt as _;
use orama_config::statement;
use orama_protocol::Redacted;
use orama_protocol::finalize::Finalize;
use orama_protocol::statement::{Body as _, OwnerStatement};
use orama_volume::vault::Vault;
use orama_wallet::SecretKey;

use super::*;
use crate::shared::facts::ledger::store;
use crate::shared::facts::publisher::Publisher;

const CLUSTER: &str = "genesis-key";

fn owner() -> SecretKey {
    SecretKey::from_bytes(&[1; 32]).unwrap()
}

fn signed(cluster: &str, sequence: u64, release: &str, secret: Option<&str>) -> OwnerStatement {
    let mut statement = statement::draft(cluster, sequence, &Finalize { release: release.into() }).unwrap();
    if let Some(secret) = secret {
        statement.attach(Redacted::new(secret.into()));
    }
    statement.signatures.push(owner().sign(&statement.text()).to_string());
    statement
}

fn boot_as(volume: &Path, authority: Authority) -> Statements {
    let statements = Statements::default();
    statements.attach(volume, authority);
    statements.load(Publisher::for_test());
    statements
}

fn boot(volume: &Path) -> Statements {
    boot_as(volume, Authority::owner(owner().public_key().address(), CLUSTER))
}

fn volume(cluster_secret: &str) -> tempfile::TempDir {
    let volume = tempfile::tempdir().unwrap();
    Vault::at(volume.path()).create().unwrap();
    Vault::at(volume.path()).write_cluster_secret(cluster_secret).unwrap();
    volume
}

fn parsed(answer: &[u8]) -> Vec<OwnerStatement> {
    serde_json::from_slice(answer).unwrap()
}

fn held(statements: &Statements) -> Option<(u64, bool)> {
    statements.latest::<Finalize>().map(|accepted| (accepted.sequence, accepted.done))
}

#[actix::test]
async fn a_replay_and_a_fork_are_refused_after_a_reboot_and_nothing_is_done_twice() {
    let volume = volume("secret");
    let node = boot(volume.path());
    assert_eq!(node.accept(signed(CLUSTER, 2, "1.0", None)).await.unwrap(), Taken::New);
    assert_eq!(node.next::<Finalize>().await.body.release, "1.0");
    node.mark_done::<Finalize>(2).await.unwrap();

    let node = boot(volume.path());
    for (statement, status) in [
        (signed(CLUSTER, 1, "0.9", None), 409),
        (signed(CLUSTER, 2, "1.1", None), 409),
        (signed("another", 3, "1.1", None), 403),
    ] {
        assert_eq!(node.accept(statement).await.unwrap_err().status(), status);
    }
    assert_eq!(node.accept(signed(CLUSTER, 2, "1.0", None)).await.unwrap(), Taken::Known);
    assert!(node.next::<Finalize>().now_or_never().is_none());

    node.accept(signed(CLUSTER, 3, "1.1", None)).await.unwrap();
    node.mark_done::<Finalize>(2).await.unwrap();
    assert_eq!(held(&boot(volume.path())), Some((3, false)));
    node.close(Publisher::for_test());
    assert_eq!(node.accept(signed(CLUSTER, 4, "1.2", None)).await.unwrap_err().status(), 503);
}

#[actix::test]
async fn of_two_statements_with_one_number_exactly_one_is_taken() {
    let volume = volume("secret");
    let node = boot(volume.path());
    let both = ["1.0", "1.1"].map(|release| node.accept(signed(CLUSTER, 1, release, None)));
    let results = futures_util::future::join_all(both).await;
    assert_eq!(results.iter().filter(|result| result.is_ok()).count(), 1);
    assert_eq!(boot(volume.path()).latest::<Finalize>(), node.latest());
}

#[actix::test]
async fn a_failed_write_changes_nothing_and_a_damaged_file_repeats_no_action() {
    let volume = volume("secret");
    let (node, directory) = (boot(volume.path()), volume.path().join("agent/statements"));
    node.accept(signed(CLUSTER, 1, "1.0", None)).await.unwrap();
    fs::create_dir(directory.join(".finalize.json.new")).unwrap();
    assert_eq!(node.accept(signed(CLUSTER, 2, "1.1", None)).await.unwrap_err().status(), 500);
    assert_eq!((held(&node), held(&boot(volume.path()))), (Some((1, false)), Some((1, false))));

    fs::remove_dir(directory.join(".finalize.json.new")).unwrap();
    fs::write(directory.join("finalize.json"), "{\"statem").unwrap();
    let node = boot(volume.path());
    node.accept(signed(CLUSTER, 1, "1.0", None)).await.unwrap();
    assert_eq!(held(&node), Some((1, true)));
    node.accept(signed(CLUSTER, 2, "1.1", None)).await.unwrap();
    assert_eq!(held(&node), Some((2, false)));
}

#[actix::test]
async fn nothing_is_replaced_while_the_directory_cannot_be_listed() {
    let volume = volume("secret");
    boot(volume.path()).accept(signed(CLUSTER, 2, "1.1", None)).await.unwrap();
    let (directory, aside) = (volume.path().join("agent/statements"), volume.path().join("aside"));
    fs::rename(&directory, &aside).and_then(|()| fs::write(&directory, "")).unwrap();
    let node = boot(volume.path());
    assert_eq!(node.accept(signed(CLUSTER, 1, "1.0", None)).await.unwrap_err().status(), 500);
    fs::remove_file(&directory).and_then(|()| fs::rename(&aside, &directory)).unwrap();
    assert!(matches!(node.accept(signed(CLUSTER, 1, "1.0", None)).await, Err(AcceptError::Refused(_))));
    assert_eq!(held(&node), Some((2, false)));
}

#[actix::test]
async fn a_write_that_a_power_cut_interrupted_is_ignored_and_does_not_block_the_next() {
    let volume = volume("secret");
    boot(volume.path()).accept(signed(CLUSTER, 1, "1.0", None)).await.unwrap();
    let next = store::Stored { statement: signed(CLUSTER, 2, "1.1", None), done: true };
    let (text, temporary) =
        (serde_json::to_vec(&next).unwrap(), volume.path().join("agent/statements/.finalize.json.new"));
    for written in [0, text.len() / 2, text.len()] {
        fs::write(&temporary, &text[..written]).unwrap();
        assert_eq!(held(&boot(volume.path())), Some((1, false)));
    }
    boot(volume.path()).accept(next.statement).await.unwrap();
    assert_eq!(held(&boot(volume.path())), Some((2, false)));
}

#[actix::test]
async fn a_worker_holds_statements_without_secrets_until_it_is_promoted() {
    let (first, second, third) = (volume("secret"), volume("secret"), volume("secret"));
    let secret =
        |node: &Statements| node.statement(Finalize::KIND).unwrap().secret.map(|it| it.expose().to_owned());
    let (demoted, worker) = (boot(first.path()), boot(second.path()));
    demoted.accept(signed(CLUSTER, 1, "1.0", Some("hunter2"))).await.unwrap();
    let whole = for_peers(first.path(), None).unwrap();
    worker.take_secrets(Publisher::for_test(), false);
    worker.accept_from_peer(parsed(&whole)).await;
    assert_eq!((held(&worker), secret(&boot(second.path()))), (Some((1, false)), None));

    let control_plane = boot(third.path());
    control_plane.accept_from_peer(parsed(&for_peers(second.path(), None).unwrap())).await;
    assert_eq!(held(&control_plane), None, "a worker cannot make it miss the secret");

    worker.mark_done::<Finalize>(1).await.unwrap();
    worker.take_secrets(Publisher::for_test(), true);
    worker.accept_from_peer(parsed(&whole)).await;
    assert_eq!((held(&worker), secret(&worker)), (Some((1, true)), Some("hunter2".into())));

    demoted.drop_secrets().await.unwrap();
    assert_eq!((held(&demoted), secret(&boot(first.path()))), (Some((1, false)), None));
}

#[actix::test]
async fn a_peer_passes_on_the_records_that_the_caller_lacks() {
    let (first, second) = (volume("secret"), volume("secret"));
    let mut record = signed(CLUSTER, 1, "1.0", Some("hunter2"));
    record.kind = "application.shop-2".into();
    record.signatures = vec![owner().sign(&record.text()).to_string()];
    boot(first.path()).accept(record.clone()).await.unwrap();
    let node = boot(second.path());
    let offered = |digests: Option<&str>| parsed(&for_peers(first.path(), digests).unwrap());
    let own_digests = || super::digests::of(node.ledger().held.values());
    assert!(offered(None).is_empty(), "release 0.6 asks without digests");

    node.accept_from_peer(offered(Some(&own_digests()))).await;
    assert_eq!(node.statement(&record.kind).unwrap().secret.unwrap().expose(), "hunter2");
    assert!(offered(Some(&own_digests())).is_empty());
}

#[actix::test]
async fn a_peer_passes_on_what_the_owner_signed_and_its_secret_only_to_the_cluster() {
    let (first, second, stranger) = (volume("secret"), volume("secret"), volume("other"));
    boot(first.path()).accept(signed(CLUSTER, 1, "1.0", Some("hunter2"))).await.unwrap();
    let answer = for_peers(first.path(), None).unwrap();
    assert!(!String::from_utf8_lossy(&answer).contains("hunter2"));

    let wallet = Some(owner().public_key().address());
    for node in [
        boot(stranger.path()),
        boot_as(second.path(), Authority::Gateway),
        boot_as(second.path(), Authority::of_node(wallet, None)),
    ] {
        node.accept_from_peer(parsed(&answer)).await;
        assert_eq!(held(&node), None);
    }
    let node = boot(second.path());
    node.accept_from_peer(parsed(String::from_utf8_lossy(&answer).replace("1.0", "6.6").as_bytes())).await;
    assert_eq!(held(&node), None);
    node.accept_from_peer(parsed(&answer)).await;
    assert_eq!(node.statement(Finalize::KIND).unwrap().secret.unwrap().expose(), "hunter2");
}

#[actix::test]
async fn a_node_that_is_behind_a_rotation_seals_no_secret_with_the_replaced_one() {
    let (behind, demoted) = (volume("secret"), volume("secret"));
    let node = boot(behind.path());
    let rotation = orama_protocol::rotation::Rotation { epoch: 1, ..Default::default() };
    let mut rotation = statement::draft(CLUSTER, 1, &rotation).unwrap();
    rotation.signatures.push(owner().sign(&rotation.text()).to_string());
    node.accept(rotation).await.unwrap();
    node.accept(signed(CLUSTER, 1, "1.0", Some("hunter2"))).await.unwrap();
    let reader = boot(demoted.path());
    reader.accept_from_peer(parsed(&for_peers(behind.path(), None).unwrap())).await;
    assert_eq!((reader.statement("rotation").is_some(), held(&reader)), (true, None));
}

#[actix::test]
async fn after_a_panic_the_actor_continues_with_what_is_stored() {
    let (volume, node) = (volume("secret"), Statements::default());
    let calls = std::sync::atomic::AtomicUsize::new(0);
    node.attach_with(volume.path(), move || {
        assert_ne!(calls.fetch_add(1, std::sync::atomic::Ordering::Relaxed), 1, "the header broke");
        std::future::ready(Ok(Authority::owner(owner().public_key().address(), CLUSTER)))
    });
    node.load(Publisher::for_test());
    node.accept(signed(CLUSTER, 2, "1.0", None)).await.unwrap();
    assert!(matches!(node.accept(signed(CLUSTER, 3, "1.1", None)).await, Err(AcceptError::Panicked)));
    assert_eq!(held(&node), Some((2, false)), "readers do not depend on the actor");
    let restarted = async {
        while node.report(false).await.is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(orama_testing::wait::LIMIT, restarted).await.unwrap();
    assert_eq!(node.accept(signed(CLUSTER, 1, "0.9", None)).await.unwrap_err().status(), 409);
    assert_eq!(node.accept(signed(CLUSTER, 3, "1.1", None)).await.unwrap(), Taken::New);
}

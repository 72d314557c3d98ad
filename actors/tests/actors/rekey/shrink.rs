//! When too few guardians stay, a key returns to the wallet. That needs the owner's proof, and survives a
//! power cut at any point.

use orama_actors::custody::{ProofProblem, ProveWallet};
use orama_mesh::PrivateKey;
use orama_protocol::keys::RecoveryCopy;
use orama_volume::PeerState;
use orama_wallet::{seal_between, seal_key};

use super::*;
use crate::custody::{set_peers, wait_custody};

fn operator(key: &Key) -> String {
    PrivateKey::from_bytes(Derived::OperatorKey.of(key)).public().to_string()
}

/// Returns a node that is off and whose five guardians have all been removed. They still serve their shares.
async fn stranded(guardians: &Guardians) -> (tempfile::TempDir, Key) {
    let (base, key) = enrolled(guardians, false).await;
    let volume = DirectoryVolume::power_on(base.path()).unwrap();
    let mut state = header(&volume);
    let peer = state.wireguard.peers.remove(0);
    let allowed_ips = vec!["127.0.0.254/32".into()];
    state.wireguard.peers =
        vec![PeerState { public_key: operator(&key), endpoint: None, allowed_ips, ..peer }];
    state.peers_revision = 1;
    volume.write_early_state(&state, &Vault::at(&base.path().join("sealed")).mac_key().unwrap()).unwrap();
    (base, key)
}

fn copy(volume: &DirectoryVolume, key: &Key, operator_key: String, owner: u8) -> RecoveryCopy {
    let node = PrivateKey::from_base64(header(volume).wireguard.private_key.expose()).unwrap();
    let mut copy = RecoveryCopy::default();
    (copy.public_key, copy.operator_key) = (node.public().to_string(), operator_key);
    copy.sealed_key = seal_key(&wallet(owner).public_key(), key).unwrap();
    copy.file = seal_between(&Derived::FileKey.of(key), &copy.info(), b"file").unwrap();
    copy
}

async fn running(base: &Path, guardians: &Guardians) -> (Node, Arc<DirectoryVolume>) {
    let (node, volume) = boot(base, guardians).await;
    node.start_custody(guardians.port);
    wait_custody(&node, |_| true).await;
    (node, volume)
}

async fn prove(node: &Node, copy: &RecoveryCopy) -> Result<(), ProofProblem> {
    node.registry.custody.ask(ProveWallet(copy.clone())).await.unwrap()
}

#[actix::test]
async fn a_key_returns_to_the_wallet_and_to_guardians_wherever_the_power_goes() {
    for (point, is_committed) in [(CrashPoint::BeforeRecord, false), (CrashPoint::AfterRecord, true)] {
        let guardians = Guardians::start();
        let (base, key) = stranded(&guardians).await;
        let (node, volume) = running(base.path(), &guardians).await;
        let copy = copy(&volume, &key, operator(&key), FOUNDER);
        volume.crash_at(point);
        prove(&node, &copy).await.unwrap();
        until("the power goes", || volume.probe().is_err()).await;

        let (node, volume) = running(base.path(), &guardians).await;
        let is_in_volume = || Vault::at(volume.root()).volume_key().unwrap().is_some();
        assert_eq!((header(&volume).sealed_key.is_some(), is_in_volume()), (is_committed, is_committed));
        prove(&node, &copy).await.unwrap();
        wait_custody(&node, |custody| custody.n == 0).await;
        volume.cut_power();

        let (node, volume) = running(base.path(), &guardians).await;
        set_peers(&node, 2, &[0, 1, 2, 3, 4]).await.unwrap();
        wait_custody(&node, |custody| custody.n == 5 && custody.generation > 1).await;
        assert!(header(&volume).sealed_key.is_none() && !is_in_volume());
        volume.cut_power();
        boot(base.path(), &guardians).await;
    }
}

#[actix::test]
async fn a_return_needs_a_working_file_and_room_on_the_disk_but_no_guardian() {
    let mut guardians = Guardians::start();
    let (base, key) = stranded(&guardians).await;
    let (node, volume) = running(base.path(), &guardians).await;
    for index in 0..5 {
        guardians.stop(index).await;
    }
    let good = copy(&volume, &key, operator(&key), FOUNDER);
    let other_key = copy(&volume, &[7; 32], operator(&key), FOUNDER);
    let other_peer = copy(&volume, &key, operator(&[7; 32]), FOUNDER);
    let mut swapped = good.clone();
    swapped.sealed_key.clone_from(&other_key.sealed_key);
    for wrong in [other_key, other_peer, swapped, RecoveryCopy::default()] {
        assert_eq!(prove(&node, &wrong).await, Err(ProofProblem::Mismatch));
    }

    // The key's temporary file cannot be written, as on a full disk.
    let obstacle = volume.root().join("agent/.volume.key.new");
    std::fs::create_dir(&obstacle).unwrap();
    prove(&node, &good).await.unwrap();
    wait_custody(&node, |custody| custody.why.as_ref().is_some_and(|why| why.contains("cannot write"))).await;
    assert!(header(&volume).custody.shares().is_some());
    std::fs::remove_dir(&obstacle).unwrap();
    wait_custody(&node, |custody| custody.n == 0 && custody.why.is_none()).await;
    volume.cut_power();
    boot(base.path(), &guardians).await;
}

#[actix::test]
async fn new_guardians_get_the_key_although_too_few_of_the_old_ones_answer() {
    let mut guardians = Guardians::start();
    let (base, _) = stranded(&guardians).await;
    let (node, volume) = running(base.path(), &guardians).await;
    for index in 0..3 {
        guardians.stop(index).await;
    }
    set_peers(&node, 2, &[3, 4, guardians.join(), guardians.join()]).await.unwrap();
    wait_custody(&node, |custody| custody.n == 4).await;
    volume.cut_power();
    boot(base.path(), &guardians).await;
}

#[actix::test]
async fn after_a_succession_only_the_new_key_returns() {
    let guardians = Guardians::start();
    let (base, old) = stranded(&guardians).await;
    succeed(base.path(), FOUNDER, &[2]);
    let powered = running(base.path(), &guardians).await;
    let (node, volume) = &powered;
    let new = opened(&fetch(&powered, 1, None).await.unwrap().sealed_key, 2).unwrap();
    let copies = [copy(volume, &old, operator(&old), FOUNDER), copy(volume, &new, operator(&new), 2)];
    for unusable in &copies {
        assert_eq!(prove(node, unusable).await, Err(ProofProblem::Mismatch));
    }
    fetch(&powered, 1, Some(&new)).await.unwrap();
    prove(node, &copies[1]).await.unwrap();
    until("the replacement ends", || !is_noted(base.path())).await;
    volume.cut_power();
    let (_, volume) = boot(base.path(), &guardians).await;
    assert!(header(&volume).sealed_key.is_some() && opens(&volume, &new) && !opens(&volume, &old));
}

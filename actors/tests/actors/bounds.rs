//! Tests that storage stays bounded: the header over many node replacements, with and without a checkpoint,
//! and the guardians' stores during a boot loop.

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;

use orama_actors::custody::{SetPeers, checkpoint};
use orama_config::statement::{Authority, draft};
use orama_mesh::{PrivateKey, PublicKey};
use orama_protocol::checkpoint::Checkpoint;
use orama_protocol::node_id;
use orama_protocol::peers::{Dismissal, Peer, PeerList};
use orama_volume::vault::Vault;
use orama_volume::{CrashPoint, DataVolume as _, DirectoryVolume, EarlyState, Probe};
use orama_wallet::statement::{self, Admission};

use crate::removed::{enroll, holders, key, member, tell, wallet};
use crate::support::guardians::Guardians;
use crate::support::{Node, Options, power_on_with, until};

/// Boots the node, and returns when the reshare that follows a boot is over.
async fn boot(base: &Path, guardians: &Guardians) -> (Node, Arc<DirectoryVolume>) {
    let (volume, owner) =
        (Arc::new(DirectoryVolume::power_on(base).unwrap()), wallet().public_key().address());
    let before = header(&volume).custody.generation();
    let options = Options { custody: true, owner: Some(owner), ..Options::without_gateway(guardians.port) };
    let node = power_on_with(volume.clone(), options);
    let facts = &node.registry.facts;
    facts.statements.attach(volume.root(), Authority::owner(owner, &key(1).to_string()));
    actix_rt::spawn(checkpoint::follow(node.registry.clone()));
    until("the key is reshared", || facts.keys.custody().is_some_and(|(it, _)| it.generation > before)).await;
    facts.statements.read_volume();
    (node, volume)
}

fn header(volume: &DirectoryVolume) -> EarlyState {
    let Ok(Probe::Enrolled { state, .. }) = volume.probe() else { panic!("not enrolled") };
    state
}

fn ip(number: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 0, 100 + (number % 100) as u8)
}

fn with_holders(others: impl IntoIterator<Item = Peer>) -> Vec<Peer> {
    holders().into_iter().chain(others).collect()
}

fn has_peer(node: &Node, key: PublicKey) -> bool {
    node.mesh.0.lock().unwrap().as_ref().unwrap().peers.iter().any(|peer| peer.public_key == key)
}

#[actix::test]
async fn after_a_thousand_replacements_the_header_is_small_and_no_removed_machine_returns() {
    let (guardians, base) = (Guardians::start(), tempfile::tempdir().unwrap());
    enroll(base.path(), &guardians).await;
    let (node, volume) = boot(base.path(), &guardians).await;
    let keys: Vec<PublicKey> = (0..1010).map(|_| PrivateKey::generate().public()).collect();
    let dismissal = |number: usize| {
        let (node_id, public_key) = (node_id(ip(number)), keys[number].to_string());
        let [wireguard, cluster] = [&public_key, &key(1).to_string()].map(|key| key.parse().unwrap());
        let machine = Admission { node: node_id.parse().unwrap(), wireguard, cluster };
        Dismissal {
            signature: wallet().sign(&statement::Dismissal(machine).to_string()).to_string(),
            node_id,
            public_key,
        }
    };
    // Each list replaces ten machines.
    for first in (0..=1000_usize).step_by(10) {
        let peers = with_holders((first..first + 10).map(|number| member(ip(number), keys[number])));
        let dismissals = (first.saturating_sub(10)..first).rev().map(dismissal).collect();
        let list = PeerList { revision: first as u64 + 1, peers, dismissals, ..PeerList::default() };
        node.registry.custody.ask(SetPeers(list)).await.unwrap().unwrap();
        assert!(has_peer(&node, keys[first]), "machine {first}");
    }
    let bytes = std::fs::metadata(volume.token_path()).unwrap().len();
    println!("the early state takes {bytes} bytes");
    assert!(bytes < 64 * 1024 && header(&volume).dismissed.len() == 250, "{bytes}");

    volume.cut_power();
    let (node, _) = boot(base.path(), &guardians).await;
    for (revision, hundred) in (2000..).zip(keys[..1000].chunks(100)) {
        tell(&node, revision, with_holders(hundred.iter().enumerate().map(|(at, key)| member(ip(at), *key))))
            .await;
        assert!(!hundred.iter().any(|key| has_peer(&node, *key)), "list {revision}");
    }
}

#[actix::test]
async fn a_checkpoint_removes_machines_whose_dismissal_the_node_never_saw_also_after_a_power_cut() {
    let (known, unknown, successor) = (key(100), key(101), key(102));
    let signed = |sequence, machines: &[(usize, PublicKey)]| {
        let mut body = Checkpoint::default();
        machines.iter().for_each(|(at, key)| body.add(&node_id(ip(*at)), &key.to_string(), 1));
        let mut statement = draft(&key(1).to_string(), sequence, &body).unwrap();
        statement.signatures.push(wallet().sign(&statement.text()).to_string());
        statement
    };
    for point in [CrashPoint::BeforeRecord, CrashPoint::AfterRecord] {
        let (guardians, base) = (Guardians::start(), tempfile::tempdir().unwrap());
        enroll(base.path(), &guardians).await;
        let (node, volume) = boot(base.path(), &guardians).await;
        tell(&node, 1, with_holders([member(ip(0), known)])).await;
        assert!(has_peer(&node, known));
        volume.crash_at(point);
        node.registry.facts.statements.accept(signed(1, &[(0, known), (1, unknown)])).await.unwrap();
        until("the power is cut", || volume.probe().is_err()).await;

        let (node, volume) = boot(base.path(), &guardians).await;
        until("the removed peer is dropped", || !has_peer(&node, known)).await;
        // A later checkpoint that omits the removed machines does not bring them back.
        node.registry.facts.statements.accept(signed(2, &[(2, key(103))])).await.unwrap();
        until("the header has both checkpoints", || header(&volume).removed.len() == 3).await;
        tell(&node, 2, with_holders([member(ip(0), known), member(ip(1), unknown)])).await;
        assert!(!has_peer(&node, known) && !has_peer(&node, unknown), "{point:?}");
        tell(&node, 3, with_holders([member(ip(1), successor)])).await;
        assert!(has_peer(&node, successor), "{point:?}");
    }
}

/// Each boot here ends before its first sweep, the periodic deletion of old shares.
#[actix::test]
async fn a_boot_loop_does_not_fill_the_guardians_with_old_generations() {
    let (guardians, base) = (Guardians::start(), tempfile::tempdir().unwrap());
    enroll(base.path(), &guardians).await;
    boot(base.path(), &guardians).await.1.cut_power();
    let (_, volume) = boot(base.path(), &guardians).await;
    assert_eq!(guardians.generations(0), [1, 2, 3]);
    // Leave the header as four boots would that each began a reshare and lost power before storing a share.
    let mut state = header(&volume);
    for _ in 4..8 {
        state.custody = state.custody.begin(&state.custody.guardians()).unwrap();
    }
    volume.write_early_state(&state, &Vault::at(volume.root()).mac_key().unwrap()).unwrap();
    volume.cut_power();
    boot(base.path(), &guardians).await;
    until("old generations are deleted", || (0..5).all(|index| guardians.generations(index) == [3, 8])).await;
}

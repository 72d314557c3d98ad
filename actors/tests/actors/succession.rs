//! Tests that a node follows its owner's successions, with a power cut at any point, and then rejects a
//! former owner's commands.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use orama_actors::custody::{Dismiss, Record, SetPeers};
use orama_actors::shared::lifecycle::machine::Phase;
use orama_protocol::peers::{Dismissal, Peer, PeerList};
use orama_volume::{CrashPoint, DirectoryVolume};
use orama_wallet::owner::{Holder, Owner, OwnerError, Succession, join};
use orama_wallet::statement::{self, Admission};
use orama_wallet::{Address, SecretKey};

use crate::removed::{boot, enroll, holders, key, member};
use crate::support::guardians::Guardians;
use crate::support::{Options, power_on_with, until};

const SOON: Duration = orama_testing::wait::LIMIT;
/// The key byte of the founder's wallet, which is [`crate::removed::wallet`].
const FOUNDER: u8 = 7;

fn wallet(byte: u8) -> SecretKey {
    SecretKey::from_bytes(&[byte; 32]).unwrap()
}

fn founder() -> Address {
    wallet(FOUNDER).public_key().address()
}

fn sign(text: &str, by: &[u8]) -> String {
    join(&Vec::from_iter(by.iter().map(|byte| wallet(*byte).sign(text))))
}

/// Returns the owner after the founder has handed this cluster over to two wallets, both of which must sign.
fn successor(cluster: u8, wallets: [u8; 2], kept: &[&str]) -> Owner {
    let holder =
        |byte| Holder { wallet: wallet(byte).public_key().address(), seal_to: wallet(byte).public_key() };
    let (cluster, holders) = (key(cluster).to_string(), wallets.map(holder).into());
    let next = Succession::new((&founder().into(), &cluster), (2, holders), kept.iter().copied()).unwrap();
    next.signed(&[FOUNDER, wallets[0], wallets[1]].map(|byte| wallet(byte).sign(&next.text()))).unwrap()
}

fn text(owner: &Owner) -> String {
    owner.successions().unwrap().to_owned()
}

fn ip(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 0, last)
}

fn machine(last: u8) -> Admission {
    let [wireguard, cluster] = [last, 1].map(|byte| key(byte).to_string().parse().unwrap());
    Admission { node: orama_protocol::node_id(ip(last)).parse().unwrap(), wireguard, cluster }
}

#[actix::test]
async fn a_node_that_was_off_follows_a_list_and_refuses_the_former_owner() {
    let (guardians, base) = (Guardians::start(), tempfile::tempdir().unwrap());
    enroll(base.path(), &guardians).await;
    let node = boot(base.path(), &guardians, true);
    node.wait_for(Phase::Running, SOON).await;
    until("the record is read", || node.registry.facts.keys.custody().is_some()).await;

    // The founder admitted node 31 before the succession, and node 32 after it.
    let owner = successor(1, [8, 9], &[&machine(31).to_string()]);
    let by = |last, wallets: &[u8]| Peer {
        admission: Some(sign(&machine(last).to_string(), wallets)),
        ..member(ip(last), key(last))
    };
    let peers =
        [holders(), vec![by(31, &[FOUNDER]), by(32, &[FOUNDER]), by(33, &[8, 9]), by(34, &[8])]].concat();
    let list = PeerList { revision: 1, peers, successions: Some(text(&owner)), ..PeerList::default() };
    node.registry.custody.ask(SetPeers(list)).await.unwrap().unwrap();
    let is_member =
        |last| node.registry.facts.node.get().members.iter().any(|member| member.wg_ip == ip(last));
    until("the list is applied", || is_member(33)).await;
    assert_eq!([31, 32, 34].map(is_member), [true, false, false]);

    let dismiss = async |wallets: &[u8]| {
        let signature = sign(&statement::Dismissal(machine(31)).to_string(), wallets);
        let (node_id, public_key) = (orama_protocol::node_id(ip(31)), key(31).to_string());
        node.registry
            .custody
            .ask(Dismiss(Dismissal { node_id, public_key, signature }))
            .await
            .unwrap()
            .is_ok()
    };
    for wallets in [&[FOUNDER][..], &[8], &[8, 8], &[8, FOUNDER]] {
        assert!(!dismiss(wallets).await, "{wallets:?}");
    }
    assert!(dismiss(&[9, 8]).await);
}

#[actix::test]
async fn a_power_cut_leaves_one_owner_and_a_node_that_unlocks() {
    let (guardians, base) = (Guardians::start(), tempfile::tempdir().unwrap());
    enroll(base.path(), &guardians).await;
    let (owner, mut known) = (successor(1, [8, 9], &[]), Owner::from(founder()));
    for cut in [Some(CrashPoint::BeforeRecord), Some(CrashPoint::AfterRecord), None] {
        let volume = Arc::new(DirectoryVolume::power_on(base.path()).unwrap());
        let options =
            Options { custody: false, owner: Some(founder()), ..Options::without_gateway(guardians.port) };
        let node = power_on_with(volume.clone(), options);
        node.wait_for(Phase::Running, SOON).await;
        assert_eq!(node.registry.facts.node.owner(founder()), known, "before {cut:?}");
        let record = Record::new(volume.clone(), Some(founder()));
        let write = async |owner: &Owner| record.write_successions(text(owner)).await;
        if let Some(point) = cut {
            volume.crash_at(point);
            assert!(write(&owner).await.is_err());
            known = if point == CrashPoint::AfterRecord { owner.clone() } else { known };
            continue;
        }
        assert_eq!(write(&owner).await.unwrap(), Ok(()));
        assert_eq!(write(&successor(1, [5, 6], &[])).await.unwrap(), Err(OwnerError::Fork(1)));
        assert_eq!(write(&successor(2, [8, 9], &[])).await.unwrap(), Err(OwnerError::OtherCluster));
        assert_eq!(record.owner().await.unwrap(), Some(owner.clone()));
    }
}

//! Tests what a lying worker, control-plane node or revoked node can achieve with membership lists,
//! `/members` and address hints.

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use actix_web::{App, HttpResponse, HttpServer, web};
use orama_actors::custody::{PeersProblem, SetPeers, newcomers};
use orama_actors::shared::lifecycle::machine::Phase;
use orama_actors::update;
use orama_config::statement::{Authority, draft};
use orama_mesh::PeerStatus;
use orama_protocol::node_id;
use orama_protocol::peers::{Dismissal, Endpoints, HEARD_PATH, Peer, PeerEndpoint, PeerList};
use orama_protocol::roles::{NodeRole, Roles};
use orama_protocol::update::RELEASE_PORT;
use orama_volume::vault::Vault;
use orama_volume::{DataVolume as _, DirectoryVolume, Probe};
use orama_wallet::SecretKey;
use orama_wallet::invite::{Invite, SignedInvite};
use orama_wallet::statement::{self, Admission, UtcSeconds};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::removed::{boot, dismiss, enroll, holders, key, member, wallet};
use crate::support::guardians::{self, Guardians};
use crate::support::{Node, until};

const HOUR: u64 = 3600;
const RECORDED: &str = "192.0.2.7:51820";

fn now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs()
}

fn ip(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 0, last)
}

fn machine(last: u8) -> Admission {
    let [wireguard, cluster] = [last, 1].map(|byte| key(byte).to_string().parse().unwrap());
    Admission { node: node_id(ip(last)).parse().unwrap(), wireguard, cluster }
}

/// Returns a control-plane node whose admission the owner signed directly.
fn admitted(last: u8) -> Peer {
    member(ip(last), key(last))
}

/// Returns a node that was admitted by a countersigned invite, which has since expired.
fn invited(last: u8, worker: bool) -> Peer {
    let [holder, gateway] = [2, 3].map(|byte| SecretKey::from_bytes(&[byte; 32]).unwrap());
    let machine = machine(last);
    let invite = Invite {
        node: machine.node.clone(),
        cluster: machine.cluster,
        key: holder.public_key().address(),
        countersigner: gateway.public_key().address(),
        certificate: [0; 32],
        operator: key(254).to_string().parse().unwrap(),
        seal_to: wallet().public_key(),
        valid_until: UtcSeconds::from_unix_seconds(now() - HOUR).unwrap(),
        worker,
    };
    let signed = SignedInvite::new(invite.clone(), wallet().sign(&invite.to_string())).unwrap();
    let admission = signed.sign(&holder, &machine.to_string()).countersign(&gateway, &machine);
    Peer { admission: Some(admission.to_string()), ..admitted(last) }
}

fn dismissal(last: u8) -> Dismissal {
    let signature = wallet().sign(&statement::Dismissal(machine(last)).to_string()).to_string();
    Dismissal { node_id: node_id(ip(last)), public_key: key(last).to_string(), signature }
}

/// Returns a dismissal in the format of `/members`.
fn dismissed_entry(last: u8, signature: String) -> Value {
    let mut entry = json!(Peer { leaving: true, admission: None, ..admitted(last) });
    entry["dismissal"] = json!(signature);
    entry
}

/// Returns a membership list. It lists the guardians as hosts, so that only `nodes` are asked for members.
fn list(revision: u64, nodes: &[Peer], dismissed: &[u8]) -> PeerList {
    let hosts = holders().into_iter().map(|holder| Peer { node: false, ..holder });
    let dismissals = dismissed.iter().copied().map(dismissal).collect();
    PeerList { revision, peers: hosts.chain(nodes.to_vec()).collect(), dismissals, ..PeerList::default() }
}

async fn send(node: &Node, list: PeerList) -> Result<u64, PeersProblem> {
    node.registry.custody.ask(SetPeers(list)).await.unwrap()
}

fn in_wireguard<T>(node: &Node, last: u8, look: impl FnOnce(&mut PeerStatus) -> T) -> Option<T> {
    let mut interface = node.mesh.0.lock().unwrap();
    interface.as_mut().unwrap().peers.iter_mut().find(|peer| peer.public_key == key(last)).map(look)
}

fn has(node: &Node, last: u8) -> bool {
    in_wireguard(node, last, |_| ()).is_some()
}

fn endpoint(node: &Node, last: u8) -> String {
    in_wireguard(node, last, |peer| peer.endpoint.unwrap().to_string()).unwrap()
}

async fn start(base: &Path, guardians: &Guardians) -> Node {
    let node = boot(base, guardians, true);
    until("the key is reshared", || {
        node.registry.facts.keys.custody().is_some_and(|(it, _)| it.generation > 1)
    })
    .await;
    node
}

async fn enrolled() -> (Node, Guardians, TempDir) {
    let (guardians, base) = (Guardians::start(), tempfile::tempdir().unwrap());
    enroll(base.path(), &guardians).await;
    (start(base.path(), &guardians).await, guardians, base)
}

/// Counts the requests that a mock peer has answered.
struct Asked(Arc<AtomicUsize>);

impl Asked {
    /// Waits for two more requests. A node asks again only when it has applied the previous response.
    async fn twice_more(&self) {
        let before = self.0.load(Ordering::SeqCst);
        until("the peer is asked twice", || self.0.load(Ordering::SeqCst) >= before + 2).await;
    }
}

fn serve(address: (Ipv4Addr, u16), path: &'static str, body: Value) -> Asked {
    let count = Arc::new(AtomicUsize::new(0));
    let shared = Arc::clone(&count);
    let server = HttpServer::new(move || {
        let (body, count) = (body.clone(), Arc::clone(&shared));
        let answer = move || {
            count.fetch_add(1, Ordering::SeqCst);
            std::future::ready(HttpResponse::Ok().json(&body))
        };
        App::new().route(path, web::get().to(answer))
    });
    actix_rt::spawn(server.workers(1).disable_signals().bind(address).unwrap().run());
    Asked(count)
}

fn serve_members(last: u8, body: Value) -> Asked {
    serve((ip(last), RELEASE_PORT), "/members", body)
}

fn ask_peers(node: &Node) {
    actix_rt::spawn(newcomers::ask(node.registry.clone(), Duration::from_millis(50)));
}

#[actix::test]
async fn no_revision_blocks_a_dismissal() {
    let (node, _guardians, _base) = enrolled().await;
    let real = now() - 100 * HOUR;
    // Each case has the revision of the liar's list, and that of the list with the liar's dismissal.
    let cases = [(real, real), (now(), real), (now() + 23 * HOUR, real), (real, now() + 48 * HOUR)];
    for (liar, (forged, revision)) in (110..).zip(cases) {
        send(&node, list(forged, &[admitted(liar)], &[])).await.unwrap();
        assert!(has(&node, liar));
        send(&node, list(revision, &[], &[liar])).await.unwrap();
        assert!(!has(&node, liar), "after revision {forged}");
        send(&node, list(real, &[admitted(liar)], &[])).await.unwrap();
        assert!(!has(&node, liar), "it came back");
    }
}

#[actix::test]
async fn a_stored_revision_from_the_future_blocks_no_list() {
    let (node, guardians, base) = enrolled().await;
    send(&node, list(5, &[], &[])).await.unwrap();
    let mac_key = Vault::at(&base.path().join("mounted")).mac_key().unwrap();
    let volume = DirectoryVolume::power_on(base.path()).unwrap();
    let Ok(Probe::Enrolled { mut state, .. }) = volume.probe() else { panic!("not enrolled") };
    state.peers_revision = now() + 23 * HOUR;
    volume.write_early_state(&state, &mac_key).unwrap();

    let node = start(base.path(), &guardians).await;
    assert_eq!(node.registry.facts.keys.custody().unwrap().1, state.peers_revision);
    send(&node, list(6, &[admitted(115)], &[])).await.unwrap();
    assert!(has(&node, 115));
    assert!(matches!(send(&node, list(5, &[], &[])).await, Err(PeersProblem::Older { .. })));
}

#[actix::test]
async fn a_forged_list_neither_removes_nor_redirects_nor_promotes_a_node() {
    let (node, _guardians, _base) = enrolled().await;
    let nodes = [admitted(116), admitted(117), invited(118, true)].map(|it| Peer { guardian: true, ..it });
    send(&node, list(1, &nodes, &[])).await.unwrap();
    let redirected = Peer { endpoint: Some("203.0.113.66:9".into()), ..nodes[1].clone() };
    let promoted = Peer { admission: Some("anything".into()), ..nodes[2].clone() };
    send(&node, list(2, &[redirected, promoted], &[])).await.unwrap();
    assert!(has(&node, 116));
    assert_eq!(endpoint(&node, 117), RECORDED);
    assert!(node.registry.facts.placement.is_worker(&node_id(ip(118))));
}

#[actix::test]
async fn a_node_that_was_off_learns_of_a_dismissal_from_another() {
    let ((off, _first, _base), (other, _second, base)) = (enrolled().await, enrolled().await);
    let (worker, revoked) = (invited(120, true), admitted(121));
    send(&off, list(now() + 23 * HOUR, &[worker, revoked], &[])).await.unwrap();
    send(&other, list(2, &[], &[121])).await.unwrap();
    actix_rt::spawn(update::serve(&base.path().join("mounted"), ip(120)).unwrap());
    // The revoked node also responds, and lists itself as a member.
    serve_members(121, json!([admitted(121)]));
    ask_peers(&off);
    until("the revoked node is dropped", || !has(&off, 121)).await;
    send(&off, list(now() + 23 * HOUR + 1, &[admitted(121)], &[])).await.unwrap();
    assert!(!has(&off, 121));
}

#[actix::test]
async fn a_worker_neither_forges_a_dismissal_nor_cuts_a_leave_short() {
    let (node, _guardians, _base) = enrolled().await;
    let leaving = Peer { leaving: true, ..admitted(124) };
    let nodes = [invited(122, true), admitted(123), leaving, admitted(125)];
    send(&node, list(1, &nodes, &[124])).await.unwrap();
    let entries = [(123, 124), (124, 124), (125, 125)];
    serve_members(122, json!(entries.map(|(last, of)| dismissed_entry(last, dismissal(of).signature))));
    ask_peers(&node);
    until("the dismissed node is dropped", || !has(&node, 125)).await;
    assert!(has(&node, 123) && has(&node, 124));
    assert!(node.registry.facts.node.get().departed.contains_key(&node_id(ip(124))), "it is still leaving");
}

#[actix::test]
async fn an_invite_counts_only_from_a_control_plane_node_and_while_no_gateway_sends_lists() {
    let (node, guardians, base) = enrolled().await;
    send(&node, list(1, &[invited(130, true), admitted(131)], &[])).await.unwrap();
    // These admissions stand for enrollments that were aborted after their invites were countersigned.
    let worker = serve_members(130, json!([invited(132, true), invited(133, false)]));
    let control_plane = serve_members(131, json!([invited(134, true), invited(135, false)]));
    ask_peers(&node);
    worker.twice_more().await;
    control_plane.twice_more().await;
    assert_eq!([132, 133, 134, 135].map(|last| has(&node, last)), [false; 4]);

    let rebooted = start(base.path(), &guardians).await;
    ask_peers(&rebooted);
    until("it learns of the real members", || has(&rebooted, 134) && has(&rebooted, 135)).await;
    worker.twice_more().await;
    worker.twice_more().await;
    assert!(!has(&rebooted, 132) && !has(&rebooted, 133));
}

#[actix::test]
async fn a_node_whose_control_plane_was_replaced_learns_of_the_new_one_from_a_worker() {
    let (node, guardians, base) = enrolled().await;
    send(&node, list(1, &[invited(140, true), admitted(141)], &[])).await.unwrap();
    let gone = dismissed_entry(141, dismissal(141).signature);
    serve_members(140, json!([gone, invited(142, true), invited(143, false)]));
    let rebooted = start(base.path(), &guardians).await;
    ask_peers(&rebooted);
    until("it knows the new control plane", || has(&rebooted, 143)).await;
    assert!(!has(&rebooted, 141) && !has(&rebooted, 142));
}

#[actix::test]
async fn as_many_workers_as_unlock_a_node_stand_in_for_a_control_plane_that_is_dead_or_out_of_date() {
    let (node, guardians, base) = enrolled().await;
    let [dead, out_of_date] = [150, 151].map(admitted);
    let nodes = [dead, out_of_date, invited(152, true), invited(153, true), invited(154, true)];
    send(&node, list(1, &nodes, &[])).await.unwrap();
    serve_members(151, json!([]));
    let [real, worker, withdrawn] = [invited(155, false), invited(156, true), invited(157, false)];
    // The worker's machine also has a control-plane admission, left over from an aborted enrollment.
    let promoted = invited(156, false);
    let liar = serve_members(152, json!([real, promoted, withdrawn, withdrawn, withdrawn]));
    serve_members(153, json!([real, worker, withdrawn]));
    serve_members(154, json!([real, worker]));
    ask_peers(&node);
    liar.twice_more().await;
    liar.twice_more().await;
    assert!(!has(&node, 155), "a gateway reaches it");

    let rebooted = start(base.path(), &guardians).await;
    ask_peers(&rebooted);
    until("it knows the new control plane", || has(&rebooted, 155)).await;
    liar.twice_more().await;
    liar.twice_more().await;
    assert!(!has(&rebooted, 156) && !has(&rebooted, 157));
}

#[actix::test]
async fn one_worker_introduces_an_invited_worker_that_the_owner_has_promoted() {
    let (node, guardians, base) = enrolled().await;
    send(&node, list(1, &[admitted(160), invited(161, true)], &[])).await.unwrap();
    let worker = serve_members(161, json!([162, 163, 164, 165].map(|last| invited(last, true))));
    let mut roles = Roles::default();
    roles.set(&node_id(ip(162)), &key(162).to_string(), NodeRole::ControlPlane);
    roles.set(&node_id(ip(163)), &key(163).to_string(), NodeRole::Worker);
    // An earlier machine had this id.
    roles.set(&node_id(ip(164)), &key(99).to_string(), NodeRole::ControlPlane);

    let rebooted = boot(base.path(), &guardians, true);
    let statements = &rebooted.registry.facts.statements;
    statements.attach(base.path().join("mounted"), Authority::Gateway);
    until("the record is read", || rebooted.registry.facts.keys.custody().is_some()).await;
    rebooted.wait_for(Phase::Running, orama_testing::wait::LIMIT).await;
    statements.read_volume();
    statements.accept(draft("cluster", 1, &roles).unwrap()).await.unwrap();
    ask_peers(&rebooted);
    until("it knows the promoted node", || has(&rebooted, 162)).await;
    worker.twice_more().await;
    assert_eq!([163, 164, 165].map(|last| has(&rebooted, last)), [false; 3]);
    assert!(!rebooted.registry.facts.placement.is_worker(&node_id(ip(162))));
}

/// Stands in for the guardian with this index, and reports a false endpoint for 127.0.0.11.
fn false_hint(guardians: &Guardians, index: usize) -> Asked {
    let lie = PeerEndpoint { public_key: key(11).to_string(), endpoint: "203.0.113.66:51820".into() };
    serve((guardians::ip(index), guardians.port), HEARD_PATH, json!(Endpoints { endpoints: vec![lie] }))
}

async fn locked(base: &Path, guardians: &Guardians) -> Node {
    let node = boot(base, guardians, true);
    node.wait_for(Phase::WaitingForPeers, orama_testing::wait::LIMIT).await;
    in_wireguard(&node, 11, |peer| peer.last_handshake = None);
    node
}

#[actix::test]
async fn after_a_false_hint_the_recorded_address_is_tried_again() {
    let (mut guardians, base) = (Guardians::start(), tempfile::tempdir().unwrap());
    enroll(base.path(), &guardians).await;
    for index in 0..guardians::COUNT.into() {
        guardians.stop(index).await;
    }
    false_hint(&guardians, 4);
    let node = locked(base.path(), &guardians).await;
    until("it follows the hint", || endpoint(&node, 11) != RECORDED).await;
    until("it returns", || endpoint(&node, 11) == RECORDED).await;
}

#[actix::test]
async fn a_dismissed_node_that_holds_a_share_is_not_asked_for_addresses() {
    let (mut guardians, base) = (Guardians::start(), tempfile::tempdir().unwrap());
    enroll(base.path(), &guardians).await;
    let node = boot(base.path(), &guardians, false);
    node.wait_for(Phase::Running, orama_testing::wait::LIMIT).await;
    for index in 0..guardians::COUNT.into() {
        guardians.stop(index).await;
    }
    node.start_custody(guardians.port);
    until("the record is read", || node.registry.facts.keys.custody().is_some()).await;
    send(&node, list(1, &[], &[])).await.unwrap();
    dismiss(&node, guardians::ip(4), key(15)).await;
    let dismissed = false_hint(&guardians, 4);
    let member = serve((guardians::ip(3), guardians.port), HEARD_PATH, json!({ "endpoints": [] }));
    let node = locked(base.path(), &guardians).await;
    member.twice_more().await;
    member.twice_more().await;
    assert!(has(&node, 15));
    assert_eq!((dismissed.0.load(Ordering::SeqCst), endpoint(&node, 11).as_str()), (0, RECORDED));
}

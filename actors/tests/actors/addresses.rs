//! Tests peers that change their public address. A node records the endpoints of its handshakes, and asks
//! other peers for the endpoints that they see.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use actix_web::{App, HttpResponse, HttpServer, web};
use orama_actors::shared::lifecycle::machine::Phase;
use orama_mesh::PeerStatus;
use orama_protocol::peers::{Endpoints, HEARD_PATH, PeerEndpoint};
use orama_volume::{DataVolume, DirectoryVolume, Probe};

use crate::removed::{boot, enroll, holders, key, tell, wallet};
use crate::support::guardians::{self, Guardians};
use crate::support::{Node, Options, power_on_with, until};

const SOON: Duration = orama_testing::wait::LIMIT;
const OLD: &str = "192.0.2.7:51820";

fn in_wireguard<T>(node: &Node, last: u8, look: impl FnOnce(&mut PeerStatus) -> T) -> T {
    let mut interface = node.mesh.0.lock().unwrap();
    look(interface.as_mut().unwrap().peers.iter_mut().find(|peer| peer.public_key == key(last)).unwrap())
}

fn called_at(node: &Node, last: u8) -> Option<String> {
    in_wireguard(node, last, |peer| peer.endpoint.map(|endpoint| endpoint.to_string()))
}

fn recorded(volume: &DirectoryVolume, last: u8) -> Option<String> {
    let Probe::Enrolled { state, .. } = volume.probe().unwrap() else { panic!("not enrolled") };
    let peer = state.wireguard.peers.iter().find(|peer| peer.public_key == key(last).to_string());
    peer.unwrap().endpoint.clone()
}

fn boot_volume(base: &Path, guardians: &Guardians) -> (Node, Arc<DirectoryVolume>) {
    let (volume, owner) =
        (Arc::new(DirectoryVolume::power_on(base).unwrap()), Some(wallet().public_key().address()));
    let options = Options { custody: true, owner, ..Options::without_gateway(guardians.port) };
    (power_on_with(volume.clone(), options), volume)
}

#[actix::test]
async fn a_new_address_survives_a_stale_list_and_a_power_cut() {
    let (guardians, base) = (Guardians::start(), tempfile::tempdir().unwrap());
    enroll(base.path(), &guardians).await;
    let (node, volume) = boot_volume(base.path(), &guardians);
    until("the record is read", || node.registry.facts.keys.custody().is_some()).await;
    let at = |text: &str| Some(text.parse::<SocketAddr>().unwrap());
    in_wireguard(&node, 12, |peer| (peer.endpoint, peer.last_handshake) = (at("203.0.113.12:51820"), None));
    in_wireguard(&node, 254, |peer| peer.endpoint = at("203.0.113.254:40000"));
    in_wireguard(&node, 11, |peer| peer.endpoint = at("203.0.113.11:40000"));
    let moved = Some("203.0.113.11:51820".to_owned());
    until("the move is recorded", || recorded(&volume, 11) == moved).await;
    assert_eq!(recorded(&volume, 12).as_deref(), Some(OLD), "it was never heard there");
    assert_eq!(recorded(&volume, 254), None, "an operator calls from anywhere");

    in_wireguard(&node, 13, |peer| peer.last_handshake = None);
    let mut stale = holders();
    stale[2].endpoint = Some("203.0.113.13:51820".into());
    tell(&node, 1, stale).await;
    assert_eq!(recorded(&volume, 11), moved);
    assert_eq!(called_at(&node, 11).as_deref(), Some("203.0.113.11:40000"), "the session was disturbed");
    assert_eq!(recorded(&volume, 13).as_deref(), Some("203.0.113.13:51820"), "the list's own news counts");

    volume.cut_power();
    let rebooted = boot(base.path(), &guardians, false);
    rebooted.wait_for(Phase::Running, SOON).await;
    assert_eq!(called_at(&rebooted, 11), moved);
}

#[actix::test]
async fn a_locked_node_asks_the_peers_that_it_hears_where_the_others_are() {
    let (mut guardians, base) = (Guardians::start(), tempfile::tempdir().unwrap());
    enroll(base.path(), &guardians).await;
    for index in 0..guardians::COUNT.into() {
        guardians.stop(index).await;
    }
    let heard = |last: u8| PeerEndpoint {
        public_key: key(last).to_string(),
        endpoint: format!("203.0.113.{last}:51820"),
    };
    let told = Endpoints { endpoints: [11, 12, 99].map(heard).into() };
    let server = HttpServer::new(move || {
        let told = told.clone();
        App::new()
            .route(HEARD_PATH, web::get().to(move || std::future::ready(HttpResponse::Ok().json(&told))))
    });
    actix_rt::spawn(
        server.workers(1).disable_signals().bind((guardians::ip(4), guardians.port)).unwrap().run(),
    );

    let (node, volume) = boot_volume(base.path(), &guardians);
    node.wait_for(Phase::WaitingForPeers, SOON).await;
    in_wireguard(&node, 11, |peer| peer.last_handshake = None);
    until("it calls the new address", || called_at(&node, 11).as_deref() == Some("203.0.113.11:51820")).await;
    assert_eq!(called_at(&node, 12).as_deref(), Some(OLD), "it is heard where it was");
    assert_eq!((recorded(&volume, 11).as_deref(), node.mesh.peers()), (Some(OLD), Some(6)));
}

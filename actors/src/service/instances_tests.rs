//! A service with a number of instances, on a node with real actors and child processes. The test plays its one peer.

use std::sync::Mutex;

use actix_web::{HttpResponse, web};
use orama_config::settings::Scope;
use orama_config::settings::services::Service;
use orama_protocol::routes::INSTANCES;

use super::*;
use crate::shared::facts::Member;
use crate::shared::facts::allocations::{InstanceReport, InstanceReports, InstanceState, VersionElsewhere};

const ONE: &str = "root.image = true\ninstances = 1";

#[derive(Clone, Default)]
struct Peer(Arc<Mutex<InstanceReport>>);

impl Peer {
    fn join(node: &Node, state: InstanceState, image: &Image) -> Self {
        let (peer, address) = (Self::default(), orama_testing::net::reserved_address());
        peer.reports(state, image);
        let shared = peer.clone();
        let routes = move |config: &mut web::ServiceConfig| {
            let answer = async |peer: web::Data<Peer>| {
                HttpResponse::Ok().json(InstanceReports::from([("shop".into(), *peer.0.lock().unwrap())]))
            };
            config.app_data(web::Data::new(shared.clone())).route(INSTANCES.path, web::get().to(answer));
        };
        actix_rt::spawn(crate::shared::peers::serve(address, routes).unwrap());
        let member = Member { wg_ip: address, node_id: "node-10.0.0.9".into(), is_node: true };
        node.facts().set_members(vec![member], Default::default());
        peer
    }

    fn reports(&self, state: InstanceState, image: &Image) {
        *self.0.lock().unwrap() =
            InstanceReport { state, image: Some(image.id()), ..InstanceReport::default() };
    }
}

async fn scheduled_node() -> Node {
    let node = Node::new().await;
    crate::scheduler::start(node.facts());
    node
}

fn document(profile: &str, images: &[&Image]) -> Document {
    let add = |all: Vec<Version>, image: &&Image| with_version(&all, image.id(), 0, "");
    let document = Node::document("", &[shop(profile)], SIGNER);
    document.with_versions("shop", &images.iter().fold(Vec::new(), add)).unwrap()
}

fn state(node: &Node) -> Option<InstanceState> {
    Some(node.facts().placement.allocations().get("shop")?.own.state)
}

#[actix::test]
async fn a_new_node_stands_by_and_then_starts_the_version_that_the_other_ran() {
    let (node, [good, failed]) = (scheduled_node().await, ["good", "failed"].map(image));
    let peer = Peer::join(&node, InstanceState::Ready, &good);
    node.hears_document(&document(ONE, &[&good, &failed])).await;
    node.gets(&good).await;
    until("the standby", || state(&node) == Some(InstanceState::Standby)).await;
    let in_use = || node.facts().profiles.in_use().remove("shop").unwrap();
    assert!(in_use().is_standby && !in_use().run && !node.facts().states.services().contains_key("shop"));
    let serves = |node_id| node.facts().placement.serves_now(node_id, "shop");
    assert!(serves("node-10.0.0.9") && !serves("node-10.0.0.4"));

    peer.reports(InstanceState::Unavailable, &good);
    node.pid("shop").await;
    assert_eq!((in_use().run, in_use().image), (true, Some(good.id().to_string())));
    node.house.stop_all().await;
}

#[actix::test]
async fn a_new_node_waits_for_a_profile_to_pass_and_keeps_the_version_of_a_peer_that_is_gone() {
    let (node, [good, failed]) = (scheduled_node().await, ["good", "failed"].map(image));
    let peer = Peer::join(&node, InstanceState::Ready, &good);
    peer.0.lock().unwrap().is_profile_behind = true;
    node.hears_document(&document(ONE, &[&good, &failed])).await;
    let in_use = || node.facts().profiles.in_use().remove("shop").unwrap();
    let waits_for = |text| in_use().detail.is_some_and(|detail| detail.contains(text));
    until("the wait", || waits_for("have not passed")).await;
    assert_eq!((state(&node), in_use().image), (Some(InstanceState::Unavailable), None));

    *peer.0.lock().unwrap() = InstanceReport::default();
    until("the fetch", || waits_for("fetching its image")).await;
    assert_eq!(node.facts().placement.versions_elsewhere()["shop"], VersionElsewhere::None);
    assert_eq!(in_use().image, Some(good.id().to_string()));
    node.gets(&good).await;
    node.pid("shop").await;
    assert_eq!(in_use().image, Some(good.id().to_string()));
    node.house.stop_all().await;
}

#[actix::test]
async fn a_standby_reports_an_untried_profile_until_it_is_withdrawn() {
    let (node, one) = (scheduled_node().await, image("one"));
    let _peer = Peer::join(&node, InstanceState::Ready, &one);
    let declared = document(ONE, &[&one]);
    node.hears_document(&declared).await;
    node.gets(&one).await;
    until("the standby", || state(&node) == Some(InstanceState::Standby)).await;
    let is_behind = || node.facts().placement.allocations()["shop"].own.is_profile_behind;
    assert!(!is_behind());

    let revision = Service { mode: Some(orama_policy::Mode::Enforce), ..Service::default() };
    node.hears_document(&declared.with_service(&Scope::Cluster, "shop", &revision).unwrap()).await;
    until("its report", is_behind).await;
    node.hears_document(&declared).await;
    until("the withdrawal", || !is_behind()).await;
    node.house.stop_all().await;
}

#[actix::test]
async fn a_stop_of_all_services_waits_until_the_other_node_is_ready() {
    let (node, one) = (scheduled_node().await, image("one"));
    let peer = Peer::join(&node, InstanceState::Unavailable, &one);
    node.hears_document(&document(ONE, &[&one])).await;
    node.gets(&one).await;
    let pids = [node.pid("shop").await, node.pid("app").await];
    peer.reports(InstanceState::Standby, &one);
    until("the standby", || node.facts().placement.allocations()["shop"].can_hand_over).await;
    let take_over = async {
        until("the request", || state(&node) == Some(InstanceState::Leaving)).await;
        peer.reports(InstanceState::Ready, &one);
        until("the new route", || !node.facts().placement.serves_now("node-10.0.0.4", "shop")).await;
        assert!(pids.into_iter().all(alive));
    };
    futures_util::future::join(node.house.stop_all(), take_over).await;
    assert!(!alive(pids[0]) && node.facts().placement.is_standby("shop"));
}

#[actix::test]
async fn a_service_that_gets_a_number_of_instances_keeps_its_process() {
    let (node, one) = (scheduled_node().await, image("one"));
    let declared = document("root.image = true", &[&one]);
    node.hears_document(&declared).await;
    node.gets(&one).await;
    let pid = node.pid("shop").await;
    until("the scheduler", || state(&node) == Some(InstanceState::Running)).await;

    let base = node.facts().profiles.release_profile("shop").map(|release| release.sha256());
    let revision = Service { base, profile: Some(shop(ONE).1), ..Service::default() };
    node.hears_document(&declared.with_service(&Scope::Cluster, "shop", &revision).unwrap()).await;
    until("its report", || state(&node) == Some(InstanceState::Ready)).await;
    assert_eq!(node.facts().profiles.in_use()["shop"].change, ProfileChange::Done);
    assert_eq!(node.pid("shop").await, pid);
    node.house.stop_all().await;
}

#[actix::test]
async fn a_service_on_all_nodes_reports_its_version_once_that_has_passed() {
    let (node, [one, two]) = (scheduled_node().await, ["one", "two"].map(image));
    let reported = || node.facts().placement.allocations().get("shop")?.own.image;
    for images in [&[&one][..], &[&one, &two]] {
        let last = images[images.len() - 1];
        node.hears_document(&document("root.image = true", images)).await;
        node.gets(last).await;
        until("its report", || reported() == Some(last.id())).await;
    }
    node.house.stop_all().await;
}

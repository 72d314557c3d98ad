//! Update servers that redirect, fail or offer foreign releases, and peers that need another delta.

use super::*;

async fn checked(node: &Node) -> UpdateStatus {
    node.order(UpdateOrder::Check).await;
    node.wait(|status| {
        status.state == UpdateState::Ready || (status.state == UpdateState::Idle && status.why.is_some())
    })
    .await
}

#[actix::test]
async fn redirects_are_followed_up_to_a_limit() {
    let folder = tempfile::tempdir().unwrap();
    publish(folder.path(), "1.1.0", &[1; 8192]);
    let server = Server::start(folder.path()).url;
    // Like GitHub Releases, this server redirects every request to another server.
    let cdn = server.clone();
    let app = move || {
        let cdn = cdn.clone();
        App::new().default_service(web::to(move |request: actix_web::HttpRequest| {
            let location = format!("{cdn}{}?signature=a%2Bb", request.path());
            std::future::ready(HttpResponse::Found().insert_header(("location", location)).finish())
        }))
    };
    let front = HttpServer::new(app).workers(1).disable_signals().bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let elsewhere = format!("http://{}", front.addrs()[0]);
    actix_rt::spawn(front.run());
    let urls = [elsewhere, format!("{server}/moved/5"), format!("{server}/moved/6")];
    for ((url, address), follows) in urls.into_iter().zip(addresses(3)).zip([true, true, false]) {
        let status = checked(&Node::start(address, vec![], &[0; 8192], Some(url))).await;
        assert_eq!(status.state == UpdateState::Ready, follows, "{status:?}");
        assert!(follows || status.why.is_some_and(|why| why.contains("redirects more than 5 times")));
    }
}

#[actix::test]
async fn a_peer_that_offers_the_running_release_hides_no_error_of_the_server() {
    let (folder, empty, running) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap(), [0; 8192]);
    publish(folder.path(), "1.0.0", &running);
    let [good, empty] = [&folder, &empty].map(|folder| Server::start(folder.path()).url);
    let all = addresses(3);
    let peer = Node::start(all[0], vec![], &running, Some(good.clone()));
    assert_eq!(checked(&peer).await.server.map(|server| server.error), Some(None));
    for (address, (url, told)) in
        all[1..].iter().zip([(format!("{good}/moved/9"), "redirects"), (empty, "has no v1/latest")])
    {
        let status = checked(&Node::start(*address, vec![all[0]], &running, Some(url))).await;
        assert_eq!(status.newest.map(|newest| newest.version).as_deref(), Some("1.0.0"));
        let server = status.server.unwrap();
        assert!(server.lasting && server.error.is_some_and(|error| error.contains(told)));
        assert!(status.why.is_some_and(|why| why.contains(told)));
    }
}

/// Publishes release 9.0.0 with sequence number 900, and signs its manifest with `field` set to `value`.
fn publish_foreign(folder: &Path, field: &str, value: &str) {
    let read = |name: &str| {
        serde_json::from_slice::<serde_json::Value>(&std::fs::read(folder.join(name)).unwrap()).unwrap()
    };
    let mut manifest = read(&format!("pieces/{}", publish(folder, "9.0.0", &[9; 8192])));
    (manifest[field], manifest["sequence"]) = (value.into(), 900.into());
    let (manifest, mut latest) = (manifest.to_string(), read("v1/latest"));
    let hash = Hash::of(manifest.as_bytes());
    let signature = wallet().sign(&hash.to_string()).to_string();
    let changed = serde_json::json!({ "sha256": hash, "url": format!("pieces/{hash}"), "size": manifest.len(),
        "signature": signature, "signatures": [signature] });
    latest.as_object_mut().unwrap().extend(changed.as_object().unwrap().clone());
    std::fs::write(folder.join(format!("pieces/{hash}")), manifest).unwrap();
    std::fs::write(folder.join("v1/latest"), latest.to_string()).unwrap();
}

#[actix::test]
async fn a_release_of_another_channel_or_flavour_is_refused_and_hides_no_other() {
    let all = addresses(5);
    let _peer = Node::with_release(all[0]).await;
    for (own, (field, value)) in all[1..].chunks(2).zip([("channel", "beta"), ("flavour", "devnet")]) {
        let folder = tempfile::tempdir().unwrap();
        publish_foreign(folder.path(), field, value);
        let (url, running) = (Some(Server::start(folder.path()).url), root(b"one line"));
        let status = checked(&Node::start(own[0], vec![], &running, url.clone())).await;
        assert!(
            status.newest.is_none() && status.why.as_ref().is_some_and(|why| why.contains(value)),
            "{status:?}"
        );

        let status = checked(&Node::start(own[1], vec![all[0]], &running, url)).await;
        assert_eq!(status.target.map(|target| target.version).as_deref(), Some("1.1.0"));
        assert!(status.server.unwrap().error.is_some_and(|error| error.contains(value)));
    }
}

#[actix::test]
async fn a_peer_serves_a_node_that_needs_another_delta() {
    let folder = tempfile::tempdir().unwrap();
    let (oldest, old, new) = ([7; 8192], root(b"one line"), root(b"another line"));
    publish(folder.path(), "0.9.0", &oldest);
    publish(folder.path(), "1.0.0", &old);
    publish(folder.path(), "1.1.0", &new);
    let (url, all) = (Server::start(folder.path()).url, addresses(5));
    // The first peer gets the release into its standby slot from a delta. The second was flashed with it.
    let peers =
        [(all[0], &old), (all[1], &new)].map(|(own, runs)| Node::start(own, vec![], runs, Some(url.clone())));
    for peer in &peers {
        checked(peer).await;
    }
    // The last node copies the release from a node that has itself copied it chunk by chunk.
    let mut nodes = vec![];
    for (own, peer, runs) in [(all[2], all[0], oldest), (all[3], all[1], oldest), (all[4], all[2], [3; 8192])]
    {
        let node = Node::start(own, vec![peer], &runs, None);
        let status = checked(&node).await;
        assert_eq!(status.state, UpdateState::Ready, "{status:?}");
        assert_eq!(status.progress.unwrap().sources[0].from, node_id(peer));
        assert!(*node.disk.standby.lock().unwrap() == Content::new(new.clone(), &uki(&new)).stream());
        nodes.push(node);
    }
}

#[actix::test]
async fn a_node_on_trial_learns_how_a_service_does_on_its_peers() {
    use orama_protocol::update::Serving;
    let all = addresses(4);
    let nodes = [("running", true), ("running", false), ("backoff", false)].into_iter().zip(&all).map(|((state, healthy), own)| {
        let node = Node::start(*own, vec![], &[0; 8192], None);
        let status = serde_json::json!({ "state": state, "healthy": healthy, "restarts": 0, "reason": "", "seccomp": "enforce" });
        node.facts.set_service("rqlite", serde_json::from_value(status).unwrap());
        node
    });
    // The fourth member is off.
    let _running: Vec<Node> = nodes.collect();
    let facts = Facts::default();
    let member = |wg_ip: &Ipv4Addr| crate::shared::facts::Member {
        wg_ip: *wg_ip,
        node_id: node_id(*wg_ip),
        is_node: true,
    };
    facts.set_members(all.iter().map(member).collect(), Default::default());
    let found = readiness::ask_peers(&facts.node, &["rqlite".into()]).await;
    assert_eq!(found["rqlite"], [Serving::Ready, Serving::Unready, Serving::Down, Serving::Down]);
}

#[actix::test]
async fn a_release_may_name_the_renewed_number_of_the_running_one_as_its_minimum() {
    let folder = tempfile::tempdir().unwrap();
    publish(folder.path(), "1.0.0", &[0; 8192]);
    let node = Node::start(addresses(1)[0], vec![], &[0; 8192], Some(Server::start(folder.path()).url));
    checked(&node).await;
    assert_eq!(UpdateRecord::load(node.volume.path()).unwrap().floor, 1);

    let releases = Folder::new(folder.path());
    let signed = releases.latest().unwrap().manifest;
    let (latest, renewed) = orama_release::make::renew(&releases, signed.published, signed.expires).unwrap();
    releases.sign("1.0.0", wallet().sign(&latest.sha256.to_string()).to_string()).unwrap();
    publish_for(folder.path(), "1.1.0", &[1; 8192], renewed.sequence);
    let status = checked(&node).await;
    assert_eq!(status.state, UpdateState::Ready, "{status:?}");
}

#[actix::test]
async fn a_node_that_changes_its_channel_leaves_the_numbers_and_the_release_of_the_old_one() {
    let folder = tempfile::tempdir().unwrap();
    publish_foreign(folder.path(), "channel", "beta");
    let node = Node::start(addresses(1)[0], vec![], &[0; 8192], Some(Server::start(folder.path()).url));
    UpdateRecord { floor: 1000, ..UpdateRecord::default() }.store(node.volume.path()).unwrap();
    let follow = |channel: &str| {
        let text = format!("[update]\nchannel = '{channel}'");
        node.facts.set_settings(orama_config::settings::Settings::parse(&text).unwrap());
    };
    follow("beta");
    let status = checked(&node).await;
    assert_eq!(status.state, UpdateState::Ready, "{status:?}");
    follow("stable");
    let status = checked(&node).await;
    assert_eq!((status.state, status.target), (UpdateState::Idle, None));
}

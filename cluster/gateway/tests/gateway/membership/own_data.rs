//! A service that does not replicate its data, while nodes join and leave.

use orama_config::settings::Document;
use orama_config::settings::declarations::Declaration;
use orama_config::settings::homes::Home;
use orama_config::statement::draft;
use orama_gateway::registry::Leave;
use orama_protocol::roles::Roles;
use serde_json::{Value, json};

use super::{cluster, id, told};
use crate::harness::{Gateway, eventually};

async fn leave(gateway: &Gateway, last: u8, force: bool) -> (u16, Value) {
    let order = json!({ "node_id": id(gateway, last), "force": force });
    let (status, body) = gateway.post("/v1/node/leave", order).await;
    (status.as_u16(), body)
}

async fn assert_refused(gateway: &Gateway, last: u8, why: &str) {
    let (status, body) = leave(gateway, last, false).await;
    assert_eq!((status, &body["code"]), (409, &json!("last_copy")), "{why}: {body}");
    assert!(body.to_string().contains(why), "{why}: {body}");
}

async fn assert_held(gateway: &Gateway, last: u8, why: &str) {
    let (status, body) = leave(gateway, last, false).await;
    assert!(status == 202 && body.to_string().contains(why), "{why}: {status}: {body}");
}

/// Records a leave without the checks of its route.
fn begin_leave(gateway: &Gateway, last: u8) {
    gateway.registry().begin_leaving(&id(gateway, last), Leave::Orderly, 1).unwrap();
}

/// Records that the node reported no data while the settings had this sequence number.
fn note_answer(gateway: &Gateway, last: u8, sequence: u64) {
    let record = format!("answered-at:{}", home_on(gateway, last, 0).key);
    gateway.registry().set_record(&record, &sequence).unwrap();
}

#[actix_web::test]
async fn a_node_with_data_that_no_other_has_is_not_erased() {
    let (mut gateway, members) = cluster(&[5, 6]).await;
    gateway.run().await;
    let service = json!({ "state": "running", "healthy": true, "restarts": 0, "reason": "", "seccomp": "",
        "backup": { "format": "files", "port": 0 } });
    for (reported, why) in [
        (json!({ "own_data": { "db": { "has_copy": true } } }), "has data of db that no other node has"),
        (json!({ "named_alarms": [{ "name": "fork-rqlite", "text": "forked" }] }), "has writes to rqlite"),
    ] {
        members[0].reports(reported);
        assert_refused(&gateway, 5, why).await;
    }
    assert!(members[0].commands().is_empty());
    // The node does not list `replicated` as data of its own.
    members[0].reports(
        json!({ "own_data": { "db": { "has_copy": false } }, "services": { "replicated": service } }),
    );
    assert_eq!(leave(&gateway, 5, false).await.0, 200);
    assert_eq!(members[0].commands()[0]["action"], "leave");
}

#[actix_web::test]
async fn a_locked_or_dead_node_that_served_a_database_leaves_only_by_force() {
    let (mut gateway, members) = cluster(&[5, 6]).await;
    members[1].reports(json!({ "own_data": { "db": { "served_by": id(&gateway, 5) } } }));
    gateway.run().await;
    members[0].is_locked(None);
    assert_refused(&gateway, 5, "has the data of db, and is locked or unreachable").await;
    members[0].stop().await;
    assert_refused(&gateway, 5, "has the data of db, and is locked or unreachable").await;
    members[1].reports(json!({ "own_data": { "db": {} } }));
    assert_refused(&gateway, 5, "may have data of db, and is locked or unreachable").await;
    assert_eq!(leave(&gateway, 5, true).await.0, 200);
}

#[actix_web::test]
async fn a_leave_that_has_begun_waits_while_the_node_has_data() {
    let (mut gateway, members) = cluster(&[5, 6]).await;
    let node_id = id(&gateway, 5);
    begin_leave(&gateway, 5);
    members[0].reports(json!({ "own_data": { "db": { "has_copy": true } } }));
    gateway.run().await;
    let path = format!("/v1/node/leave?node_id={node_id}");
    let is_held = async || gateway.get(&path).await.1.to_string().contains("has data of db").then_some(());
    eventually("the reason", is_held).await;
    assert!(members[0].commands().is_empty());
    members[0].reports(json!({ "own_data": {} }));
    assert_eq!(leave(&gateway, 5, false).await.0, 200);
}

#[actix_web::test]
async fn a_node_that_gains_data_after_its_last_status_stays_unless_it_is_forced_out() {
    for is_forced in [false, true] {
        let (mut gateway, members) = cluster(&[5, 6]).await;
        members[0].has_new_data(true);
        gateway.run().await;
        let (status, body) = leave(&gateway, 5, false).await;
        assert!(status == 202 && members[0].commands().is_empty(), "{status}: {body}");
        members[0].has_new_data(is_forced);
        assert_eq!(leave(&gateway, 5, is_forced).await.0, 200);
        for kind in ["only-data:", "answered-at:"] {
            assert!(gateway.registry().records::<Value>(kind).unwrap().is_empty(), "{kind}");
        }
        assert_eq!(members[0].commands()[0]["action"], "leave");
    }
}

#[actix_web::test]
async fn the_last_node_leaves_with_its_data_unless_its_leave_began_beside_others() {
    for has_begun in [false, true] {
        let (mut gateway, members) = cluster(&[5, 6]).await;
        members[0].reports(json!({ "own_data": { "db": { "has_copy": true } } }));
        members[0].has_new_data(true);
        gateway.run().await;
        assert_refused(&gateway, 5, "has data of db").await;
        if has_begun {
            begin_leave(&gateway, 5);
        }
        assert_eq!(leave(&gateway, 6, true).await.0, 200);
        let (status, body) = leave(&gateway, 5, false).await;
        let found = (status, members[0].commands().len());
        assert_eq!(found, if has_begun { (202, 0) } else { (200, 1) }, "{body}");
    }
}

fn store_settings(gateway: &Gateway, sequence: u64, text: &str) {
    let settings = Document::parse(text, &Document::default()).unwrap();
    let cluster = gateway.registry().cluster().unwrap().id;
    gateway.registry().put_statement(&settings.draft(&cluster, sequence, &[7; 32]).unwrap()).unwrap();
}

#[actix_web::test]
async fn a_leaving_node_that_goes_down_stays_if_a_service_may_have_started_since_its_last_answer() {
    const OFF: &str = "services.each.run = false";
    // The first two services have no home. The node is the home of the others, and has given their data up.
    for (runs_only_at_home, is_home, later, is_held) in [
        (false, false, &[""][..], true),
        (true, false, &["", OFF], true),
        (true, true, &[""], true),
        (true, true, &[OFF], false),
    ] {
        let (mut gateway, members) = cluster(&[5, 6]).await;
        let db = json!({ "runs_only_at_home": true, "home": id(&gateway, 6) });
        store_settings(&gateway, 1, "");
        store_settings(&gateway, 2, OFF);
        gateway.run().await;
        // The node reports no data, and its leave is refused for another reason.
        members[0].reports(with_voters(&gateway, true, &[5]));
        members[1].reports(with_voters(&gateway, true, &[5]));
        assert_refused(&gateway, 5, "may be the last voter").await;
        members[0].stop().await;
        let each =
            json!({ "runs_only_at_home": runs_only_at_home, "home": is_home.then(|| id(&gateway, 5)) });
        members[1].reports(json!({ "own_data": { "db": db, "each": each } }));
        (3..).zip(later).for_each(|(sequence, text)| store_settings(&gateway, sequence, text));
        begin_leave(&gateway, 5);
        let (status, body) = leave(&gateway, 5, false).await;
        let found = (status, body.to_string().contains("may have data of each"));
        assert_eq!(found, if is_held { (202, true) } else { (200, false) }, "{later:?}: {body}");
    }
}

#[actix_web::test]
async fn a_node_that_does_not_confirm_its_leave_command_is_asked_for_its_data_again() {
    let (mut gateway, members) = cluster(&[5, 6]).await;
    members[0].fails_next_command_and_reports(json!({ "own_data": { "db": { "has_copy": true } } }));
    gateway.run().await;
    let (status, body) = leave(&gateway, 5, false).await;
    assert!(status == 202 && body.to_string().contains("has data of db"), "{status}: {body}");
    assert!(members[0].commands().is_empty());
}

/// Stores settings with one record of a home, as the owner's statement with this sequence number.
fn store_home(gateway: &Gateway, sequence: u64, home: &Home) {
    let settings = Document::default().with_home("db", home);
    let cluster = gateway.registry().cluster().unwrap().id;
    gateway.registry().put_statement(&settings.draft(&cluster, sequence, &[7; 32]).unwrap()).unwrap();
}

fn home_on(gateway: &Gateway, last: u8, generation: u64) -> Home {
    let node =
        gateway.registry().nodes().unwrap().into_iter().find(|it| it.node_id == id(gateway, last)).unwrap();
    Home::new(node.node_id, node.public_key, generation)
}

#[actix_web::test]
async fn a_node_stays_while_settings_send_it_data_that_its_status_does_not_show() {
    for has_begun in [false, true] {
        let (mut gateway, members) = cluster(&[5, 6]).await;
        let mut moving = home_on(&gateway, 6, 0);
        moving.moving_to = Some(id(&gateway, 5));
        store_home(&gateway, 1, &moving);
        if has_begun {
            begin_leave(&gateway, 5);
        }
        members[0].reports(json!({ "own_data": { "db": { "home": id(&gateway, 6) } } }));
        gateway.run().await;
        let assert_stays = async |why: &str| {
            let (status, body) = leave(&gateway, 5, false).await;
            assert!(
                status == [409, 202][usize::from(has_begun)] && body.to_string().contains(why),
                "{status}: {body}"
            );
            assert!(members[0].commands().is_empty());
        };
        assert_stays(&format!("cancel the move with `orama service move db --to {} --yes`", id(&gateway, 6)))
            .await;
        store_home(&gateway, 2, &home_on(&gateway, 5, 2));
        assert_stays("is becoming the home of db").await;
        // The node has the settings, and the owner has turned the service off and deleted its data.
        members[0].reports(json!({ "own_data": { "db": { "home": id(&gateway, 5), "generation": 2 } } }));
        assert_eq!(leave(&gateway, 5, false).await.0, 200);
    }
}

#[actix_web::test]
async fn a_leaving_node_that_goes_down_while_it_becomes_a_home_is_not_removed() {
    for is_down_first in [false, true] {
        let (mut gateway, members) = cluster(&[5, 6]).await;
        store_home(&gateway, 2, &home_on(&gateway, 5, 2));
        begin_leave(&gateway, 5);
        note_answer(&gateway, 5, 1);
        let db = json!({ "runs_only_at_home": true, "home": id(&gateway, 6) });
        let reported = json!({ "own_data": { "db": db } });
        members.iter().for_each(|member| member.reports(reported.clone()));
        if is_down_first {
            members[0].reports(json!({}));
            members[0].is_locked(None);
        }
        gateway.run().await;
        let assert_stays = async || {
            let (status, body) = leave(&gateway, 5, false).await;
            assert!(status == 202 && body.to_string().contains("is becoming the home"), "{status}: {body}");
        };
        assert_stays().await;
        members[0].is_locked(None);
        members[1].reports(json!({}));
        assert_stays().await;
    }
}

#[actix_web::test]
async fn the_home_of_a_service_that_has_just_been_added_stays_unless_the_service_is_off_there() {
    let (mut gateway, members) = cluster(&[5, 6]).await;
    members[0].reports(json!({ "own_data": {} }));
    gateway.run().await;
    let store = |sequence, text: &str| {
        let settings = Document::parse(text, &Document::default()).unwrap();
        let settings =
            settings.with_declaration("db", Some(Declaration::new(String::new(), vec![]))).unwrap();
        let settings = settings.with_home("db", &home_on(&gateway, 5, 1));
        let cluster = gateway.registry().cluster().unwrap().id;
        gateway.registry().put_statement(&settings.draft(&cluster, sequence, &[7; 32]).unwrap()).unwrap();
    };
    store(1, "");
    assert_refused(&gateway, 5, "is becoming the home of db").await;
    store(2, "services.db.run = false");
    assert_eq!(leave(&gateway, 5, false).await.0, 200);
}

#[actix_web::test]
async fn the_record_of_an_earlier_machine_or_of_a_service_without_data_holds_no_leave() {
    let (mut gateway, members) = cluster(&[5, 6, 7]).await;
    gateway.run().await;
    store_home(&gateway, 1, &Home::new(id(&gateway, 5), "an earlier machine".into(), 1));
    members[0].reports(json!({ "own_data": { "db": {} } }));
    assert_eq!(leave(&gateway, 5, false).await.0, 200);
    store_home(&gateway, 2, &home_on(&gateway, 6, 2));
    members[1].reports(json!({ "own_data": {} }));
    assert_eq!(leave(&gateway, 6, false).await.0, 200);
}

/// The status of a node whose rqlite knows these voters.
fn with_voters(gateway: &Gateway, healthy: bool, voters: &[u8]) -> Value {
    let voters = Vec::from_iter(voters.iter().map(|last| id(gateway, *last)));
    json!({ "services": { "rqlite": { "state": "running", "healthy": healthy, "restarts": 0, "reason": "",
        "seccomp": "", "voters": voters } } })
}

#[actix_web::test]
async fn the_last_voter_is_refused_its_leave_while_a_replica_stays() {
    let (mut gateway, members) = cluster(&[5, 6]).await;
    gateway.run().await;
    let why = "may be the last voter of rqlite";
    members[0].reports(with_voters(&gateway, true, &[5]));
    // The replica has the data, is still copying it, or has missed its own removal.
    for (healthy, voters) in [(true, &[5][..]), (false, &[]), (false, &[5, 6])] {
        members[1].reports(with_voters(&gateway, healthy, voters));
        assert_refused(&gateway, 5, why).await;
    }
    // The voter has rebooted too, and its service has not come up.
    members[0].reports(with_voters(&gateway, false, &[]));
    assert_refused(&gateway, 5, why).await;
    members[0].reports(with_voters(&gateway, true, &[5]));
    members[1].stop().await;
    assert_refused(&gateway, 5, why).await;
    assert!(members[0].commands().is_empty());
    assert_eq!(leave(&gateway, 6, false).await.0, 200);
    assert_eq!(leave(&gateway, 5, false).await.0, 200);
}

#[actix_web::test]
async fn the_only_replica_stays_while_other_nodes_do() {
    let (mut gateway, members) = cluster(&[5, 6]).await;
    gateway.run().await;
    for (healthy, voters) in [(true, &[5][..]), (false, &[])] {
        members[0].reports(with_voters(&gateway, healthy, voters));
        assert_refused(&gateway, 5, "has the only replica of rqlite").await;
    }
    // An added service reports no voters while it starts.
    let etcd = with_voters(&gateway, false, &[])["services"]["rqlite"].clone();
    members[0].reports(json!({ "services": { "etcd": etcd }, "replicas": ["etcd"] }));
    assert_refused(&gateway, 5, "has the only replica of etcd").await;
    assert_eq!(leave(&gateway, 6, false).await.0, 200);
    assert_eq!(leave(&gateway, 5, false).await.0, 200);
    assert!(gateway.registry().records::<Value>("last-node:").unwrap().is_empty());
}

#[actix_web::test]
async fn a_waiting_last_voter_stays_when_the_other_replica_is_forced_out() {
    for nodes in [&[5, 6][..], &[5, 6, 7]] {
        let (mut gateway, members) = cluster(nodes).await;
        begin_leave(&gateway, 5);
        members[..2].iter().for_each(|member| member.reports(with_voters(&gateway, true, &[5])));
        gateway.run().await;
        assert_held(&gateway, 5, "may be the last voter of rqlite").await;
        assert_eq!(leave(&gateway, 6, true).await.0, 200);
        assert_held(&gateway, 5, "has the only replica of rqlite").await;
        // The status of a node that is booting lists no services.
        members[0].reports(json!({ "phase": "starting-services", "own_data": {} }));
        assert_held(&gateway, 5, "has the only replica of rqlite").await;
        assert!(members[0].commands().is_empty());
        assert_eq!(leave(&gateway, 5, true).await.0, 200);
    }
}

#[actix_web::test]
async fn a_leave_that_an_earlier_release_began_stays_checked_when_its_node_is_the_last() {
    let (mut gateway, members) = cluster(&[5]).await;
    begin_leave(&gateway, 5);
    members[0].reports(json!({ "own_data": { "db": { "has_copy": true } } }));
    gateway.run().await;
    assert_held(&gateway, 5, "has data of db").await;
    assert!(members[0].commands().is_empty());
}

#[actix_web::test]
async fn an_unreachable_home_that_has_never_answered_its_leave_stays() {
    let (mut gateway, members) = cluster(&[5, 6]).await;
    begin_leave(&gateway, 5);
    store_settings(&gateway, 1, "services.db.run = false");
    members[0].stop().await;
    members[1]
        .reports(json!({ "own_data": { "db": { "runs_only_at_home": true, "home": id(&gateway, 5) } } }));
    gateway.run().await;
    assert_held(&gateway, 5, "has the data of db").await;
}

#[actix_web::test]
async fn an_unreachable_leaving_node_stays_while_no_other_can_name_the_services() {
    for is_forced_out in [false, true] {
        let (mut gateway, members) = cluster(&[5, 6]).await;
        begin_leave(&gateway, 5);
        note_answer(&gateway, 5, 0);
        members[0].stop().await;
        members[1].reports(json!({ "own_data": { "each": {} } }));
        gateway.run().await;
        assert_held(&gateway, 5, "may have data of each").await;
        if is_forced_out {
            assert_eq!(leave(&gateway, 6, true).await.0, 200);
        } else {
            members[1].stop().await;
        }
        assert_held(&gateway, 5, "may have data, and is locked or unreachable, as is every other node").await;
    }
}

#[actix_web::test]
async fn a_leave_that_has_begun_waits_until_another_node_votes() {
    let (mut gateway, members) = cluster(&[5, 6]).await;
    let node_id = id(&gateway, 5);
    begin_leave(&gateway, 5);
    members.iter().for_each(|member| member.reports(with_voters(&gateway, true, &[5])));
    gateway.run().await;
    let path = format!("/v1/node/leave?node_id={node_id}");
    let is_held =
        async || gateway.get(&path).await.1.to_string().contains("may be the last voter").then_some(());
    eventually("the reason", is_held).await;
    // The voter reboots, and the replica has missed its own removal. Neither ends the wait.
    gateway.stop().await;
    members[0].reports(json!({}));
    members[1].reports(with_voters(&gateway, false, &[5, 6]));
    gateway.run().await;
    let (status, body) = leave(&gateway, 5, false).await;
    assert!(status == 202 && body.to_string().contains("may be the last voter"), "{status}: {body}");
    assert!(members[0].commands().is_empty());
    members[1].reports(with_voters(&gateway, true, &[5, 6]));
    assert_eq!(leave(&gateway, 5, false).await.0, 200);
    assert!(gateway.registry().records::<Value>("last-votes:").unwrap().is_empty());
}

#[actix_web::test]
async fn a_leave_that_waits_for_data_does_not_end_when_the_node_reboots() {
    let (mut gateway, members) = cluster(&[5, 6]).await;
    begin_leave(&gateway, 5);
    members[0].reports(json!({ "own_data": { "db": { "has_copy": true } } }));
    gateway.run().await;
    assert_ne!(leave(&gateway, 5, false).await.0, 200);
    members[0].is_locked(None);
    let (status, body) = leave(&gateway, 5, false).await;
    assert!(status != 200 && body.to_string().contains("has data of db"), "{status}: {body}");
}

#[actix_web::test]
async fn what_a_node_alone_had_holds_its_leave_after_it_is_locked_and_the_gateway_restarts() {
    for (reported, why) in [
        (json!({ "own_data": { "db": { "has_copy": true } } }), "has data of db"),
        (json!({ "named_alarms": [{ "name": "fork-rqlite", "text": "forked" }] }), "has writes to rqlite"),
    ] {
        let (mut gateway, members) = cluster(&[5, 6]).await;
        begin_leave(&gateway, 5);
        members[0].reports(reported);
        gateway.run().await;
        assert_ne!(leave(&gateway, 5, false).await.0, 200);
        gateway.stop().await;
        members[0].reports(json!({}));
        members[0].is_locked(None);
        gateway.run().await;
        let (status, body) = leave(&gateway, 5, false).await;
        assert!(status != 200 && body.to_string().contains(why), "{status}: {body}");
        assert!(members[0].commands().is_empty());
    }
}

#[actix_web::test]
async fn a_fork_that_a_visit_has_seen_keeps_a_locked_node_from_leaving() {
    let (mut gateway, members) = cluster(&[5, 6]).await;
    members[0].reports(json!({ "named_alarms": [{ "name": "fork-rqlite", "text": "forked" }] }));
    gateway.run().await;
    let is_stored = async || gateway.registry().records::<Value>("only-writes:").unwrap().pop_first();
    eventually("the record of the fork", is_stored).await;
    members[0].is_locked(None);
    members[0].reports(json!({}));
    assert_refused(&gateway, 5, "has writes to rqlite").await;
}

#[actix_web::test]
async fn the_home_is_told_to_move_its_data_and_counts_while_its_connections_are_closed() {
    let (mut gateway, members) = cluster(&[5, 6]).await;
    for (member, has_copy) in members.iter().zip([true, false]) {
        member.reports(json!({ "own_data": { "db": { "has_copy": has_copy, "home": id(&gateway, 5) } } }));
    }
    gateway.run().await;
    assert_refused(&gateway, 5, "`orama service move db --to NODE --yes`").await;
    members[0].stop().await;
    assert_refused(&gateway, 5, "has the data of db, and is locked or unreachable").await;
}

#[actix_web::test]
async fn the_report_names_the_node_that_serves_unreplicated_data_even_when_it_is_dead() {
    let (mut gateway, members) = cluster(&[5, 6]).await;
    let served = json!({ "served_by": id(&gateway, 5) });
    let invented = json!({ "served_by": "nobody" });
    members[1]
        .reports(json!({ "own_data": { "db": served, "<b>": served, "closed": {}, "other": invented } }));
    gateway.run().await;
    members[0].stop().await;
    let expected = json!([{ "service": "db", "node_id": id(&gateway, 5), "bytes": null, "backed_up_at": null,
        "backup_age_seconds": null }]);
    assert_eq!(gateway.get("/v1/fleet/report").await.1["data_nodes"], expected);
}

fn store_roles_and_settings(gateway: &Gateway) {
    let settings = Document::parse("services.db.run = false", &Document::default()).unwrap();
    gateway.registry().put_statement(&settings.draft("ours", 1, &[7; 32]).unwrap()).unwrap();
    gateway.registry().put_statement(&draft("ours", 1, &Roles::default()).unwrap()).unwrap();
}

#[actix_web::test]
async fn a_new_node_has_the_roles_and_the_settings_before_its_first_list() {
    let (mut gateway, members) = cluster(&[5]).await;
    store_roles_and_settings(&gateway);
    gateway.run().await;
    told(&gateway, &members[0]).await;
    assert_eq!(members[0].first_statements(), ["roles", "settings"]);
}

#[actix_web::test]
async fn a_new_node_has_them_also_if_a_removal_sends_its_first_list() {
    for (path, mut order) in [("/v1/node/leave", json!({ "force": true })), ("/v1/node/revoke", json!({}))] {
        let (mut gateway, members) = cluster(&[5, 6]).await;
        store_roles_and_settings(&gateway);
        // Without a status, no visit sends the node anything.
        members[0].hides_status();
        gateway.run().await;
        order["node_id"] = json!(id(&gateway, 6));
        gateway.post(path, order).await;
        assert!(members[0].last_list().is_some(), "{path}");
        assert_eq!(members[0].first_statements()[..2], ["roles", "settings"], "{path}");
    }
}

//! Backups that reuse the parts of earlier ones, and the gap that a service's home leaves.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use actix_web::{App, HttpResponse, HttpServer, web};
use serde_json::{Value, json};

use super::bucket;
use super::rig::{self, Cluster, until};

/// Returns the status of a service on the first node whose first `failures` exports fail, and the count of its exports.
async fn service(cluster: &Cluster, failures: usize) -> (Value, Arc<AtomicUsize>) {
    let exports = Arc::new(AtomicUsize::new(0));
    let counted = exports.clone();
    let server = HttpServer::new(move || {
        let counted = counted.clone();
        let export = move || {
            std::future::ready(match counted.fetch_add(1, Ordering::Relaxed) < failures {
                true => HttpResponse::InternalServerError().finish(),
                false => HttpResponse::Ok().body("data"),
            })
        };
        App::new().route("/out", web::get().to(export)).route("/in", web::post().to(async |_: web::Bytes| ""))
    });
    let server = server.workers(1).disable_signals().bind((cluster.ip(2), 0)).unwrap();
    let declared =
        json!({ "format": "http", "port": server.addrs()[0].port(), "export": "/out", "import": "/in" });
    actix_rt::spawn(server.run());
    // The server starts at its first poll, and from then on needs nothing from this thread.
    tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    (rig::status(declared), exports)
}

#[actix_rt::test]
async fn a_retry_exports_only_what_is_missing_and_its_backup_is_whole() {
    let ((_folder, server), cluster) = (bucket(), Cluster::start(1, &[]).await);
    let ((steady, of_steady), (flaky, of_flaky)) = (service(&cluster, 0).await, service(&cluster, 1).await);
    let exports = || [&of_steady, &of_flaky].map(|count| count.load(Ordering::Relaxed));
    cluster.agents[0].reports(json!({ "services": { "steady": steady, "flaky": flaky } }));
    cluster.orama("backup init");
    cluster.apply(&format!("{}keep_last = 1\nkeep_days = 0\nintervals.flaky = 60", server.settings()));
    let idle_with = |cluster: &Cluster, field: &str| {
        let status = || Some(cluster.orama("backup status"));
        until(field, || status().filter(|status| status["running"].is_null() && !status[field].is_null()))
    };
    assert!(idle_with(&cluster, "failure")["failure"].to_string().contains("lacks flaky"));

    let store = rusqlite::Connection::open(cluster.path("data/gateway.db")).unwrap();
    store
        .execute_batch(
            "UPDATE settings SET value = json_set(value, '$.attempted_at', 1) WHERE name = 'backups'",
        )
        .unwrap();
    let status = idle_with(&cluster, "last");
    assert_eq!(exports(), [1, 2]);
    assert!(status["services"]["steady"].is_string() && status["last"]["gaps"] == json!([]), "{status}");
    assert_eq!(cluster.orama("backup list")["backups"].as_array().unwrap().len(), 1);
    assert_eq!(cluster.orama("backup verify")["parts"]["steady"], 4);
    cluster.orama("backup create");
    assert_eq!(exports(), [2, 3]);
    assert!(cluster.gateway.registry().backup_times().unwrap().contains_key("steady"));
}

#[actix_rt::test]
async fn a_backup_without_the_home_is_incomplete_and_other_nodes_do_not_count() {
    let cluster = Cluster::start(2, &[]).await;
    let (db, exports) = service(&cluster, 0).await;
    let report = |home: u8, held: Option<&str>| {
        let data =
            json!({ "home": format!("node-{}", cluster.ip(home)), "runs_only_at_home": true, "held": held });
        let services = if home == 2 { json!({ "db": db }) } else { json!({}) };
        cluster.agents[0].reports(json!({ "services": services, "own_data": { "db": data } }));
    };
    cluster.orama("backup init");
    cluster.agents[1].hides_status();
    report(2, None);
    assert_eq!(cluster.orama("backup create --output whole.tar")["parts"]["db"], 4);
    for (home, held, why) in [
        (2, Some("it is old"), "does not start it"),
        (3, None, "is unreachable"),
        (9, None, "has left the cluster"),
    ] {
        report(home, held);
        cluster.fails(
            &format!("backup create --output {home}.tar"),
            &format!("lacks db: the node with its data {why}"),
        );
    }
    assert_eq!(exports.load(Ordering::Relaxed), 1);
}

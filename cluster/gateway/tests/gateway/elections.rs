//! Every operation that changes state, with each of its registry writes failed in turn. The response, the registry and
//! the commands that a node gets must equal those of an undisturbed run.

mod cases;
mod cluster;
mod enrollment;
mod loops;
mod store;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use orama_gateway::api::{PUBLIC_ROUTES, Route};
use orama_protocol::retry::OUTAGE_LIMIT;
use serde_json::{Value, json};

use cluster::{Cluster, KEY};
use store::Fault;

/// Written by the loops at their own pace, or about the gateway and not the cluster.
const BACKGROUND: [&str; 7] = [
    // A download succeeds even if the registry cannot note its time.
    "backup_times",
    "last_seen",
    "too few nodes answer",
    "update_heard",
    "gateway_turn",
    "write_receipts [",
    "settings [\"restored\"",
];

fn changing_routes() -> impl Iterator<Item = &'static Route> {
    PUBLIC_ROUTES.iter().filter(|route| route.method != "GET")
}

#[test]
fn every_route_that_changes_state_has_a_case() {
    let covered = BTreeSet::from_iter(cases::ALL.iter().flat_map(|(_, paths)| paths.iter().copied()));
    let routes = changing_routes().map(|route| route.path).collect();
    assert_eq!(Vec::from_iter(covered.symmetric_difference(&routes)), [&""; 0], "see elections/cases.rs");
}

#[actix_web::test]
async fn a_read_looks_for_an_outage_and_checks_its_credential_in_one_request() {
    let mut site = cluster::site();
    let cluster = Cluster::start(&mut site, &[]).await;
    let status =
        async |key: &str| cluster.send("GET", "/v1/fleet/report", key, &Value::Null).await.unwrap().status;
    cluster.store.state().key_reads = 0;
    assert_eq!(status(KEY).await, 200);
    assert_eq!(cluster.store.state().key_reads, 1);
    assert_eq!(status(&KEY.replace('a', "c")).await, 401);
    cluster.store.rows("DELETE FROM settings WHERE name = 'admin_key_sha256'");
    assert_eq!(status(KEY).await, 401);
}

/// Hides times and random values.
fn masked(text: &str) -> String {
    let mask = |word: &str| {
        let is_time = word.parse::<u64>().is_ok_and(|number| number > 1 << 30) || word.ends_with('Z');
        if is_time || word.len() >= 32 { "*".to_owned() } else { word.to_owned() }
    };
    let words =
        text.split(|c: char| !c.is_alphanumeric() && !"-:".contains(c)).map(|word| word.trim_matches(':'));
    Vec::from_iter(words.filter(|word| !word.is_empty()).map(mask)).join(" ")
}

/// All rows, sorted. A request that is sent to two leaders is logged by both, and each takes a lease for the same node.
fn rows(cluster: &Cluster, fault: Fault) -> Vec<String> {
    let mut lines = Vec::new();
    for table in cluster.store.rows("SELECT name FROM sqlite_master WHERE type = 'table'") {
        let table = table[0].as_str().unwrap();
        let sql = match (table, fault) {
            ("audit", Fault::NewLeader) => "SELECT DISTINCT substr(what, 1, 24) FROM audit WHERE answers = 0".into(),
            ("audit", _) => "SELECT substr(what, 1, 24) FROM audit".into(),
            ("settings", Fault::NewLeader) => "SELECT * FROM settings WHERE name <> 'disruption_leases'
                UNION SELECT held.value ->> 'public_key', held.value ->> 'disruption'
                FROM json_each((SELECT value FROM settings WHERE name = 'disruption_leases'), '$.held') AS held"
                .into(),
            _ => format!("SELECT * FROM {table}"),
        };
        lines.extend(cluster.store.rows(&sql).iter().map(|row| format!("{table} {row}")));
    }
    let mut lines = Vec::from_iter(lines.iter().filter(|line| !is_background(line)).map(|line| masked(line)));
    lines.sort();
    lines
}

fn is_background(text: &str) -> bool {
    BACKGROUND.iter().any(|name| text.contains(name))
}

/// A loop also tells the guardians of a revocation. If it runs during the request, it records that a second time.
fn is_echo(sql: &str, earlier_writes: usize) -> bool {
    sql.starts_with("INSERT INTO revocations_told") && earlier_writes > 0
}

fn difference(expected: &[String], found: &[String]) -> Option<String> {
    let count = |rows: &[String], row: &String| rows.iter().filter(|other| *other == row).count();
    let differing = expected.iter().chain(found).map(|row| (count(expected, row), count(found, row), row));
    let differing = BTreeSet::from_iter(differing.filter(|(expected, found, _)| expected != found));
    (!differing.is_empty()).then(|| format!("rows, as often as expected and as found: {differing:#?}"))
}

async fn sweep(name: &str, operation: impl AsyncFn(&mut Cluster) -> Value) {
    let number = cases::ALL.iter().position(|(other, _)| *other == name).unwrap();
    let (mut site, paths) = (cluster::site(), cases::ALL[number].1);
    let mut cluster = Cluster::start(&mut site, paths).await;
    let response = masked(&operation(&mut cluster).await.to_string());
    cluster.wait_for_row("SELECT count(*) FROM audit HAVING count(*) = 2 * total(answers > 0)").await;
    let faults = [Fault::BeforeCommit, Fault::NewLeader].map(|fault| (fault, rows(&cluster, fault)));
    let writes = cluster.store.state().writes.take().expect("a request to the case's route");
    cluster.stop().await;
    for write in writes.into_iter().filter(|(sql, count)| !is_background(sql) && !is_echo(sql, *count)) {
        for (fault, expected) in &faults {
            println!("{fault:?} at {write:?}");
            let mut cluster = Cluster::start(&mut site, paths).await;
            cluster.store.state().fault = Some((write.clone(), *fault));
            assert_eq!(masked(&operation(&mut cluster).await.to_string()), response);
            cluster.wait(|it| it.store.state().fault.as_ref().map(|_| "the write was not made".into())).await;
            cluster.wait(|it| difference(expected, &rows(it, *fault))).await;
            cluster.stop().await;
        }
    }
}

/// The registry loses its leader at the first write of the next invite.
async fn before_an_outage(site: &mut crate::harness::Gateway) -> Cluster<'_> {
    let mut cluster = Cluster::start(site, &["/v1/node/invite"]).await;
    let copy = cluster.gateway.config.data_folder().join("standby.json");
    let has_key = || std::fs::read_to_string(&copy).is_ok_and(|text| text.contains("admin_key_sha256"));
    cluster.wait(|_| (!has_key()).then(|| "the standby has no copy".into())).await;
    cluster.store.state().fault = Some((("INSERT INTO audit VALUES (?, ?,".into(), 0), Fault::Outage));
    cluster
}

async fn outage(cluster: &Cluster<'_>) {
    crate::harness::eventually("the outage", async || cluster.store.state().is_down.then_some(())).await;
}

#[actix_web::test]
async fn requests_outlast_an_outage_of_fifty_seconds_while_status_is_served() {
    let mut site = cluster::site();
    let (cluster, body) = (before_an_outage(&mut site).await, json!({ "expiry_seconds": 60 }));
    let ends = tokio::time::Instant::now() + Duration::from_secs(50);
    let later = async {
        outage(&cluster).await;
        let path = format!("/v1/node/command?node_id={}", cluster.id(cluster::TARGET));
        cluster.send("POST", &path, KEY, &json!({ "action": "reboot" })).await
    };
    let meanwhile = async {
        outage(&cluster).await;
        assert!(cluster.get("/v1/fleet/report", KEY).await["degraded"].is_string());
        let impatient = cluster.gateway.client.post(cluster.gateway.url("/v1/node/invite")).bearer_auth(KEY);
        assert_eq!(
            impatient.insert_header(("Prefer", "wait=1")).send_json(&body).await.unwrap().status(),
            503
        );
        tokio::time::sleep_until(ends).await;
        cluster.store.state().is_down = false;
    };
    let (under_way, later, ()) =
        tokio::join!(cluster.send("POST", "/v1/node/invite", KEY, &body), later, meanwhile);
    assert_eq!([under_way, later].map(|response| response.unwrap().status), [200; 2]);
    assert_eq!(cluster.get("/v1/node/invite", KEY).await["invites"].as_array().unwrap().len(), 1);
    assert_eq!(cluster.target.commands().len(), 1);
    cluster.stop().await;
}

#[actix_web::test]
async fn after_a_longer_outage_every_route_asks_for_a_retry() {
    let mut site = cluster::site();
    let (cluster, began) = (before_an_outage(&mut site).await, Instant::now());
    let ask = async |route: &Route| {
        if route.path != "/v1/node/invite" {
            outage(&cluster).await;
        }
        let response =
            cluster.send(route.method, route.path, KEY, &json!({ "action": "stop" })).await.unwrap();
        assert!(response.asks_for_retry() && began.elapsed() >= OUTAGE_LIMIT, "{}: {response:?}", route.path);
    };
    join_all(changing_routes().map(ask)).await;
    cluster.store.state().is_down = false;
    cluster.stop().await;
}

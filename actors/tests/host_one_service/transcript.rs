//! Requests to rqlite with their expected results, one a line: `ENDPOINT BODY => RESULT | RESULT`.
//! A result is its rows, `ok` if it has none, or `!` and a part of its error.

use std::time::Duration;

use orama_policy::Common;
use serde_json::Value;

use super::cluster::{Cluster, SECRET};

/// A write's timeout of one minute is counted in steps, so on a busy machine it lasts several minutes.
const STATEMENT_LIMIT: Duration = Duration::from_secs(600);

/// Returns the sections of `statements.txt`, which are independent of each other. Those headed `Strict` give
/// their results only in strict entries, which the previous release writes once it is finalized.
pub fn sections() -> impl Iterator<Item = &'static str> {
    include_str!("statements.txt").split("\n\n")
}

/// Sends a POST, or a GET if there is no body, and returns the response body whatever the status.
pub async fn call(cluster: &Cluster, node: u8, path: &str, body: Option<&str>) -> Option<String> {
    call_within(Duration::from_secs(90), cluster, node, path, body).await
}

async fn call_within(
    limit: Duration,
    cluster: &Cluster,
    node: u8,
    path: &str,
    body: Option<&str>,
) -> Option<String> {
    let password = Common::new(SECRET, Vec::new()).secret_of("rqlite");
    let client = awc::Client::builder().timeout(limit);
    let client = client.basic_auth("client", Some(&password)).finish();
    let url = format!("http://{}:4001{path}", cluster.ip(node));
    let sent = match body {
        Some(body) => client.post(url).send_body(body.to_owned()),
        None => client.get(url).send(),
    };
    Some(String::from_utf8_lossy(&sent.await.ok()?.body().limit(256 << 20).await.ok()?).into_owned())
}

/// Sends every request, and describes each unexpected response.
pub async fn differences(cluster: &Cluster, node: u8, transcript: &str) -> Vec<String> {
    let mut found = Vec::new();
    for line in transcript.lines().map(str::trim).filter(|line| !line.starts_with('#')) {
        let (request, expected) = line.split_once(" => ").expect(line);
        let (endpoint, body) = request.split_once(' ').expect(line);
        let text = call_within(STATEMENT_LIMIT, cluster, node, &format!("/db/{endpoint}"), Some(body))
            .await
            .expect(line);
        let (results, expected) = (results(&text), expected.split(" | ").collect::<Vec<_>>());
        let agree = |(result, expected): (&String, &&str)| match expected.strip_prefix('!') {
            Some(part) => result.starts_with('!') && result.contains(part),
            None => result == expected,
        };
        if results.len() != expected.len() || !results.iter().zip(&expected).all(agree) {
            found.push(format!("{line:.300}\n  got {text:.300}"));
        }
    }
    found
}

fn results(text: &str) -> Vec<String> {
    let response: Value = serde_json::from_str(text).unwrap_or_default();
    let describe = |result: &Value| match result["error"].as_str() {
        Some(error) => format!("!{error}"),
        None => result.get("values").map_or_else(|| "ok".into(), Value::to_string),
    };
    match response["results"].as_array().filter(|_| response["error"].is_null()) {
        None => vec![format!("!{text}")],
        Some(results) if results.is_empty() => vec!["none".into()],
        Some(results) => results.iter().map(describe).collect(),
    }
}

pub async fn check(cluster: &Cluster, node: u8, transcript: &str) {
    let found = differences(cluster, node, transcript).await;
    assert!(found.is_empty(), "{}", found.join("\n"));
}

/// Compares these replicas, which include node 1 and the leader, and returns their digest.
pub async fn common_digest(cluster: &Cluster, nodes: &[u8]) -> String {
    let latest = async |node: u8| {
        let replica: Value = serde_json::from_str(&call(cluster, node, "/replica", None).await?).ok()?;
        let check = replica["checks"].as_array()?.last()?;
        Some((check["index"].as_u64()?, check["digest"].as_str()?.to_owned()))
    };
    let before = latest(1).await;
    // A snapshot cancels a comparison, so one that has no result is requested again.
    let compared = async || {
        for node in nodes {
            // Only the leader accepts this request, so send it to every node.
            call(cluster, *node, "/replica/check", Some("")).await?;
        }
        for _ in 0..30 {
            let checks = futures_util::future::join_all(nodes.iter().map(|node| latest(*node))).await;
            let index = |check: &Option<(u64, String)>| check.as_ref().map(|check| check.0);
            if checks.iter().all(|check| index(check) > index(&before) && index(check) == index(&checks[0])) {
                return checks.into_iter().collect::<Option<Vec<_>>>();
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        None
    };
    let mut checks = cluster.wait("a comparison", compared).await;
    assert!(checks.iter().all(|check| *check == checks[0]), "the replicas differ: {checks:?}");
    checks.remove(0).1
}

//! Log search and diagnosis through their routes, on a volume in a temporary folder.

use orama_protocol::BODY_LIMIT_BYTES;
use orama_protocol::logs::{LogPage, LogQuery};

use super::{
    AGENT_DIAGNOSIS_PATH, AGENT_SEARCH_PATH, NodeContext, Scope, Sources, TOKEN, call, check, node_with_token,
};

fn node_in(folder: &tempfile::TempDir) -> NodeContext {
    NodeContext { volume_root: folder.path().into(), ..node_with_token(Scope::ReadOnly) }
}

fn write(node: &NodeContext, text: &str) {
    let logs = Sources::with_rqlite(&node.volume_root).logs;
    logs.write("rqlite", &logs.open("rqlite").unwrap(), text.as_bytes()).unwrap();
}

async fn get(node: &NodeContext, path: &str) -> serde_json::Value {
    let (status, body) = call(node, "GET", path, Some(TOKEN), "").await;
    assert!(status == 200 && body.to_string().len() < BODY_LIMIT_BYTES, "{path}: {status}");
    body
}

async fn search(node: &NodeContext, query: &LogQuery) -> LogPage {
    serde_json::from_value(get(node, &format!("{AGENT_SEARCH_PATH}?{}", query.encode())).await).unwrap()
}

#[actix_web::test]
async fn a_search_pages_within_the_gateways_limit_and_the_plain_route_announces_its_cut() {
    let folder = tempfile::tempdir().unwrap();
    let node = node_in(&folder);
    node.registry.facts.set_volume_ready(true);
    let line = format!("a&b=é + {}\n", "\"".repeat(900));
    write(&node, &line.repeat(1000));
    let mut query =
        LogQuery { grep: Some("a&b=é + ".into()), lines: "1000".parse().ok(), ..LogQuery::default() };
    let mut text = String::new();
    for remain in [true, true, true, false] {
        let page = search(&node, &query).await;
        assert_eq!(page.logs["rqlite"].remaining > 0, remain);
        text.push_str(&page.logs["rqlite"].text);
        query.cursor = Some(page.cursor);
    }
    assert!(text == line.repeat(1000));
    let cut = get(&node, "/v1/agent/logs?service=rqlite&lines=1000").await;
    assert_eq!(cut["_truncated"], "older lines of rqlite did not fit this response\n");
    let whole = get(&node, "/v1/agent/logs?service=rqlite&lines=200").await;
    assert!(whole == serde_json::json!({ "rqlite": line.repeat(200) }));
}

#[actix_web::test]
async fn a_locked_node_shows_the_agents_log_and_bad_queries_are_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let node = node_in(&folder);
    node.log.push("waiting".into());
    let page = search(&node, &LogQuery::default()).await;
    assert!(page.logs["agent"].text == "waiting\n" && page.logs["rqlite"].error.is_some(), "{page:?}");
    for (query, status, says) in [
        ("service=rqlite", 503, "volume"),
        ("service=olric", 404, "olric"),
        ("service=../agent", 400, "service must be one of"),
        ("cursor=agent.1-2", 400, "cursor"),
        ("since=yesterday", 400, "RFC 3339"),
        ("grp=x", 400, "unknown field"),
        (&format!("grep={}", "x".repeat(257)), 400, "longer than 256 bytes"),
    ] {
        check(&node, "GET", &format!("{AGENT_SEARCH_PATH}?{query}"), "", status, says).await;
    }
}

#[actix_web::test]
async fn a_development_node_shows_nothing_of_its_host_and_no_file_name() {
    let folder = tempfile::tempdir().unwrap();
    let node = node_in(&folder);
    let path = |topic| format!("{AGENT_DIAGNOSIS_PATH}?topic={topic}");
    for topic in ["kernel", "processes", "sockets"] {
        check(&node, "GET", &path(topic), "", 409, "would expose the host").await;
    }
    check(&node, "GET", &path("shell"), "", 400, "unknown topic").await;
    let doctor = get(&node, &path("doctor")).await;
    let results: Vec<_> = doctor["checks"].as_array().unwrap().iter().map(|check| &check["result"]).collect();
    assert_eq!(results, ["skipped"; 5]);

    std::fs::create_dir_all(folder.path().join("data/rqlite/secret")).unwrap();
    std::fs::write(folder.path().join("data/rqlite/secret/secret"), "secret").unwrap();
    check(&node, "GET", &path("disks"), "", 200, "locked").await;
    node.registry.facts.set_volume_ready(true);
    let disks = get(&node, &path("disks")).await;
    assert!(
        disks["disks"][1]["name"] == "volume/data/rqlite" && disks["disks"][1]["used_inodes"] == 2,
        "{disks}"
    );
    assert!(!disks.to_string().contains("secret"));
}

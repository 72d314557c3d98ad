//! `orama ps` and `orama logs`, against a cluster in which a version has failed and nodes are off.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use orama_config::settings::Document;
use orama_config::settings::declarations::Declaration;
use orama_config::settings::deployments::with_version;
use orama_config::settings::homes::Home;
use orama_release::Hash;
use serde_json::{Value, json};

use crate::support::{FakeGateway, Orama, error, ok};

const FIRST: &str = "node-10.0.0.1";
const SECOND: &str = "node-10.0.0.2";
/// This control-plane node and this worker do not answer.
const OFF: &str = "node-10.0.0.3";
const WORKER: &str = "node-10.0.0.4";

fn image(number: u8) -> Hash {
    Hash::of(&[number])
}

fn deploy(settings: Document, name: &str, more: &str, versions: u8) -> Document {
    let profile = format!(
        "version = 1\nname = '{name}'\nuser.uid = 2001\nseccomp.mode = 'enforce'\nroot.image = true\n\
         network.ports = [8000]\n{more}"
    );
    let history = (1..=versions).fold(Vec::new(), |all, number| with_version(&all, image(number), 0, ""));
    let declared = settings.with_declaration(name, Some(Declaration::new(profile, Vec::new()))).unwrap();
    declared.with_versions(name, &history).unwrap()
}

/// `shop` runs on the control plane, `db` at its home that is off, `blog` on the first node, and `old` nowhere. The
/// second node has reverted version 2 of `shop`. The `extra` applications run beside `blog`.
fn cluster(reports_images: bool, extra: usize) -> FakeGateway {
    let extra = Vec::from_iter((0..extra).map(|number| format!("extra-{number}")));
    let placed = format!(
        "services.old.run = false\nservices.blog.run = false\nnode.'{FIRST}'.services.blog.run = true"
    );
    let mut settings = Document::parse(&placed, &Document::default()).unwrap();
    settings = deploy(settings, "shop", "https = { names = ['shop.example.com'], port = 8000 }", 2);
    for name in ["blog", "db", "old"].into_iter().chain(extra.iter().map(String::as_str)) {
        settings = deploy(settings, name, "", 1);
    }
    let settings = settings.with_home("db", &Home::new(OFF.into(), "key".into(), 0));

    let in_use = |change: &str, number: u8| {
        let image = reports_images.then(|| image(number).to_string());
        json!({ "sequence": 7, "change": change, "run": true, "image": image })
    };
    let idle = json!({ "sequence": 7, "change": "done", "run": false });
    let mut first = json!({ "shop": in_use("done", 2), "blog": in_use("done", 1), "db": idle, "old": idle });
    for name in &extra {
        first[name] = in_use("done", 1);
    }
    let mut second = json!({ "shop": in_use("reverted", 1), "blog": idle, "db": idle, "old": idle });
    second["shop"]["detail"] = "it answered\u{1b}[2J 500".into();
    let state = json!({
        "cluster": "id",
        "statements": [settings.draft("id", 7, &[0; 32]).unwrap()],
        "nodes": { FIRST: { "profiles": first }, SECOND: { "profiles": second } },
        "silent": { OFF: "it is off", WORKER: "it is off" },
    });

    FakeGateway::start(move |request, _| {
        let (route, query) = request.line.split_once('?').unwrap_or((&request.line, ""));
        match route {
            _ if query.contains(OFF) || query.contains(WORKER) => error(502, "it is off"),
            "GET /v1/cluster/statements" => ok(&state.to_string()),
            "GET /v1/node/role" => {
                ok(&json!({ "nodes": { WORKER: { "role": "worker", "wireguard": "key" } } }).to_string())
            }
            "GET /v1/node/profile" => {
                ok(&json!({ "service": "", "text": "", "sets": {}, "signers": [], "threshold": 1 })
                    .to_string())
            }
            "GET /v1/node/status" => ok(&status().to_string()),
            "GET /v1/node/metrics" => ok("orama_service_memory_bytes{service=\"shop\"} 1048576\n\
                                          orama_service_cpu_seconds_total{service=\"shop\"} 9.500\n\
                                          orama_service_disk_bytes{service=\"shop\"} 1024\n"),
            "GET /v1/node/logs/search" => ok(&log_page(query).to_string()),
            _ => error(403, "a key with the role read cannot do this"),
        }
    })
}

pub fn status() -> Value {
    let shop =
        json!({ "state": "running", "healthy": true, "pid": 9, "restarts": 0, "reason": "", "seccomp": "" });
    let blog = json!({ "state": "backoff", "healthy": false, "restarts": 3, "reason": "exit code 1", "seccomp": "" });
    json!({ "version": "", "phase": "running", "reason": "", "healthy": false, "uptime_seconds": 1, "slot": "a",
        "alarms": [], "services": { "shop": shop, "blog": blog }, "update": "",
        "agent": { "version": "", "rss_bytes": 1, "root_processes": 1, "actor_restarts": {} } })
}

/// The first node has written at the seconds 1 and 3, and the second at 2. The next page has one more line.
fn log_page(query: &str) -> Value {
    let seconds: &[u8] = match (query.contains("cursor="), query.contains(FIRST)) {
        (false, true) => &[1, 3],
        (false, false) => &[2],
        (true, _) => &[4],
    };
    let text = String::from_iter(seconds.iter().map(|it| format!("2026-01-01T00:00:0{it}.000Z line {it}\n")));
    let service = query.split('&').find_map(|field| field.strip_prefix("service=")).unwrap();
    json!({ "logs": { service: { "text": text } }, "cursor": "next" })
}

#[test]
fn each_application_has_a_row_with_what_really_runs_and_what_is_unknown() {
    let ran = Orama::new().at(&cluster(true, 0), &["ps"]);
    let expected = "\
APPLICATION  VERSION             INSTANCES  HEALTH                ADDRESS                   CPU      MEMORY    DISK
blog         - (latest 1)        1          unhealthy             blog.orama.internal:8000  -        -         -
db           unknown (latest 1)  1          unknown               db.orama.internal:8000    unknown  unknown   unknown
old          - (latest 1)        0          off                   old.orama.internal:8000   -        -         -
shop         1, 2 (latest 2)     3          2 healthy, 1 unknown  https://shop.example.com  0%+      2.0 MiB+  2.0 KiB+

blog on node-10.0.0.1: backoff: exit code 1
db on node-10.0.0.3: it is off
shop on node-10.0.0.2: rollout reverted: it answered [2J 500
shop on node-10.0.0.3: it is off
";
    assert_eq!((ran.code, ran.out.as_str()), (0, expected), "{}{}", ran.out, ran.err);
}

#[test]
fn without_a_reported_image_only_a_finished_rollout_shows_its_version() {
    for (reports_images, versions) in [(true, json!([2, 1, null])), (false, json!([2, null, null]))] {
        let ran = Orama::new().at(&cluster(reports_images, 0), &["ps", "--json"]);
        let shop = serde_json::from_str::<Value>(&ran.out).unwrap()["applications"][3].take();
        let instances = shop["instances"].as_array().unwrap();
        assert_eq!(Value::from_iter(instances.iter().map(|it| it["version"].clone())), versions);
        assert_eq!((&shop["health"], &shop["latest_version"]), (&json!("unknown"), &json!(2)));
        assert_eq!(
            instances[0]["usage"],
            json!({ "cpu_percent": 0, "memory_bytes": 1 << 20, "disk_bytes": 1024 })
        );
        assert_eq!((&instances[2]["node"], &instances[2]["usage"]), (&json!(OFF), &Value::Null));
    }
}

#[test]
fn more_applications_take_no_more_requests() {
    let requests = |extra| {
        let gateway = cluster(true, extra);
        let ran = Orama::new().at(&gateway, &["ps", "--json"]);
        assert_eq!(ran.out.matches("latest_version").count(), 4 + extra, "{ran:?}");
        gateway.requests().len()
    };
    assert_eq!(requests(0), requests(30));
}

#[test]
fn a_cluster_without_applications_says_how_to_deploy_one() {
    let state = json!({ "cluster": "id", "statements": [], "nodes": {}, "silent": {} });
    let gateway = FakeGateway::answering(ok(&state.to_string()));
    assert!(Orama::new().at(&gateway, &["ps"]).out.starts_with("no application is deployed"));
    let ran = Orama::new().at(&gateway, &["ps", "--json-lines"]);
    assert_eq!(ran.out, "{\"applications\":[]}\n");
}

#[test]
fn the_lines_of_all_instances_are_merged_and_a_missing_one_is_named() {
    let gateway = cluster(true, 0);
    let ran = Orama::new().at(&gateway, &["logs", "shop"]);
    let line = |node, second| format!("{node} shop: 2026-01-01T00:00:0{second}.000Z line {second}\n");
    assert_eq!(ran.out, [line(FIRST, 1), line(SECOND, 2), line(FIRST, 3)].concat());
    assert!(
        ran.code == 1 && ran.err.contains("node-10.0.0.3: it is off") && !ran.err.contains(WORKER),
        "{ran:?}"
    );

    let ran = Orama::new().at(&gateway, &["logs", "blog", "--json"]);
    let record: Value = serde_json::from_str(ran.out.lines().next().unwrap()).unwrap();
    let expected =
        json!({ "node": FIRST, "service": "blog", "time": "2026-01-01T00:00:01.000Z", "line": "line 1" });
    assert_eq!((ran.code, ran.out.lines().count(), record), (0, 2, expected));
}

#[test]
fn a_service_that_runs_nowhere_shows_its_last_lines_and_an_unknown_one_is_not_found() {
    let gateway = cluster(true, 0);
    let ran = Orama::new().at(&gateway, &["logs", "old"]);
    assert!(ran.code == 0 && ran.out.lines().count() == 3 && ran.err.contains("no node runs old"), "{ran:?}");
    let ran = Orama::new().at(&gateway, &["logs", "db"]);
    assert!(ran.code == 1 && ran.out.is_empty() && ran.err.contains(OFF), "{ran:?}");
    assert_eq!(Orama::new().at(&gateway, &["logs", "shpo"]).code, 5);
    assert_eq!(Orama::new().at(&gateway, &["logs", "a&b"]).code, 2);
}

#[test]
fn following_goes_on_beside_a_node_that_is_off() {
    let (orama, gateway) = (Orama::new(), cluster(true, 0));
    let mut child = Command::new(env!("CARGO_BIN_EXE_orama"))
        .args(["--gateway", &gateway.url(), "--api-key-file", "api.key", "logs", "shop", "-f"])
        .env_clear()
        .env("HOME", orama.folder.path())
        .current_dir(orama.folder.path())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    let later = lines.find(|line| line.ends_with("line 4"));
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(later.is_some());
}

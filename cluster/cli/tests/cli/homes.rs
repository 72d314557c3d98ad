//! What `orama service move` decides before it copies anything, while a node leaves.

use orama_config::settings::Document;
use orama_config::settings::homes::Home;
use orama_wallet::SecretKey;
use serde_json::json;

use crate::support::{FakeGateway, Orama, error, ok};

const HOME: &str = "node-10.0.0.1";
const TARGET: &str = "node-10.0.0.2";

fn cluster(leaving: &'static str, is_home_gone: bool, is_moving: bool) -> FakeGateway {
    cluster_without("", leaving, is_home_gone, is_moving)
}

/// The node `silent` does not answer.
fn cluster_without(silent: &'static str, leaving: &str, is_home_gone: bool, is_moving: bool) -> FakeGateway {
    let (owner, mut home) =
        (SecretKey::from_bytes(&[0x11; 32]).unwrap(), Home::new(HOME.into(), "key".into(), 0));
    home.moving_to = is_moving.then(|| TARGET.into());
    let mut settings = Document::default().with_home("db", &home).draft("id", 1, &[7; 32]).unwrap();
    settings.signatures = vec![owner.sign(&settings.text()).to_string()];
    let profile = json!({ "sequence": 1, "change": "done", "run": true, "mode": "enforce", "base": "" });
    let node = json!({ "held": {}, "profiles": { "db": profile } });
    let mut state = json!({ "cluster": "id", "owner": owner.public_key().address().to_string(), "statements": [settings],
        "nodes": { HOME: node, TARGET: node }, "silent": {} });
    state["nodes"].as_object_mut().unwrap().remove(silent);
    let report = [HOME, TARGET].map(|id| {
        json!({ "node_id": id, "wg_ip": id.trim_start_matches("node-"), "public_ip": "192.0.2.1", "role": "agent",
            "reachable": true, "healthy": true, "phase": "running", "version": "2", "unhealthy_services": [],
            "detail": "", "leaving": id == leaving })
    });
    FakeGateway::start(move |request, _| match request.line.split('?').next().unwrap() {
        "GET /v1/fleet/report" => ok(&json!({ "at": "2026-01-01T00:00:00Z", "nodes": report }).to_string()),
        "GET /v1/node/status" => {
            let id = request.line.split_once("node_id=").unwrap().1;
            if id == silent {
                return error(502, "unreachable");
            }
            let status = json!({ "node_id": id, "version": "", "phase": "running", "reason": "", "healthy": true,
                "uptime_seconds": 1, "slot": "a", "alarms": [], "services": {}, "update": "",
                "agent": { "version": "", "rss_bytes": 1, "root_processes": 1, "actor_restarts": {} },
                "own_data": { "db": { "home": HOME, "is_home_gone": is_home_gone } } });
            ok(&status.to_string())
        }
        "GET /v1/node/profile" => error(404, "no such profile"),
        _ => ok(&state.to_string()),
    })
}

/// Returns the error. Without `--yes`, a move that passes its checks ends at the question.
fn try_move(gateway: &FakeGateway) -> String {
    let ran = Orama::new().at(gateway, &["service", "move", "db", "--to", TARGET]);
    assert_ne!(ran.code, 0, "{ran:?}");
    ran.err
}

#[test]
fn a_move_to_a_leaving_node_is_refused_before_the_copy() {
    for is_moving in [false, true] {
        let error = try_move(&cluster(TARGET, false, is_moving));
        assert!(
            error.contains("node-10.0.0.2 is leaving") && error.contains("choose another node"),
            "{error}"
        );
        assert_eq!(error.contains("cancel the interrupted move"), is_moving, "{error}");
    }
}

#[test]
fn data_can_be_moved_off_a_leaving_home_but_not_off_a_later_machine_with_its_id() {
    let error = try_move(&cluster(HOME, false, false));
    assert!(error.contains("with its data from node-10.0.0.1, which then erases its copy"), "{error}");
    for leaving in ["", HOME] {
        let error = try_move(&cluster(leaving, true, false));
        assert!(error.contains("its home, node-10.0.0.1, is gone"), "{error}");
    }
}

#[test]
fn a_leaving_home_that_is_silent_is_not_given_up() {
    let error = try_move(&cluster_without(HOME, HOME, false, false));
    assert!(error.contains("is locked or unreachable") && !error.contains("accept"), "{error}");
}

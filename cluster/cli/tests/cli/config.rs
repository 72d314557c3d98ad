//! `orama config` and `orama release finalize`, against a gateway that verifies statements as the real one does.

use std::collections::BTreeMap;
use std::sync::Mutex;

use orama_config::statement::Authority;
use orama_protocol::statement::OwnerStatement;
use orama_wallet::SecretKey;
use serde_json::{Value, json};

use crate::support::{FakeGateway, Orama, Ran, error, fake_rw, ok};

const BACKUP: &str = "[backup]\nendpoint = 'https://s3.example'\nbucket = 'b'\n\
                      access_key_id = 'hunter1'\nsecret_access_key = 'hunter2'\n";

/// `node-10.0.0.2` runs release 2 and takes every statement; the nodes in `silent` do not answer.
fn cluster(silent: Value) -> FakeGateway {
    let owner = SecretKey::from_bytes(&[0x11; 32]).unwrap().public_key().address();
    let held = Mutex::new(BTreeMap::<String, OwnerStatement>::new());
    FakeGateway::start(move |request, _| {
        let mut held = held.lock().unwrap();
        let submitted = request.line == "POST /v1/cluster/statement";
        let submitted = submitted.then(|| serde_json::from_str::<OwnerStatement>(&request.body).unwrap());
        if let Some(statement) = &submitted {
            if let Err(refusal) = Authority::owner(owner, "id").admit(&held, statement) {
                return error(refusal.status(), &refusal.to_string());
            }
            held.insert(statement.kind.clone(), statement.clone());
        }
        let head = |it: &OwnerStatement| json!({ "sequence": it.sequence, "sha256": it.sha256() });
        let node = json!({
            "held": held.iter().map(|(kind, it)| (kind, head(it))).collect::<BTreeMap<_, _>>(),
            "settings": { "network": "dhcp", "next_network": "192.0.2.9/24", "update_channel": "stable" },
            "release": { "version": "2", "finalized": held.contains_key("finalize") },
        });
        let state = json!({
            "cluster": "id",
            "owner": owner.to_string(),
            "statements": held.values().collect::<Vec<_>>(),
            "nodes": { "node-10.0.0.2": node },
            "silent": silent,
        });
        let typed: orama_protocol::statement::ClusterStatements =
            serde_json::from_value(state.clone()).unwrap();
        ok(&submitted.map_or(state, |statement| json!(typed.delivery(&statement))).to_string())
    })
}

fn apply(orama: &Orama, gateway: &FakeGateway, text: &str, flag: &str) -> Ran {
    orama.file("settings.toml", text);
    let ran = orama.at(gateway, &["config", "apply", "settings.toml", flag, "--rw", fake_rw()]);
    assert!(!format!("{ran:?}").contains("hunter"), "{ran:?}");
    ran
}

fn submitted(gateway: &FakeGateway) -> Vec<OwnerStatement> {
    let posts = gateway.requests().into_iter().filter(|request| request.line == "POST /v1/cluster/statement");
    posts.map(|request| serde_json::from_str(&request.body).unwrap()).collect()
}

#[test]
fn what_get_prints_can_be_edited_and_applied_without_showing_a_secret() {
    let (orama, gateway) = (Orama::new(), cluster(json!({})));
    assert!(apply(&orama, &gateway, BACKUP, "--dry-run").out.contains("+ backup.bucket = \"b\""));
    assert_eq!(apply(&orama, &gateway, BACKUP, "--json").code, 2, "not confirmed");
    assert!(submitted(&gateway).is_empty());
    assert_eq!(apply(&orama, &gateway, BACKUP, "--yes").out, "applied: 1 of 1 nodes have revision 1\n");
    assert!(apply(&orama, &gateway, BACKUP, "--yes").out.starts_with("nothing changes"));

    let printed = orama.at(&gateway, &["config", "get"]).out;
    assert!(!format!("{printed}{}", orama.at(&gateway, &["--json", "config", "get"]).out).contains("hunter"));
    let ran = apply(&orama, &gateway, &format!("{printed}\n[finalize]\nsoak_hours = 1\n"), "--yes");
    assert!(ran.err.contains("+ finalize.soak_hours = 1") && !ran.err.contains("backup"), "{ran:?}");
    let last = submitted(&gateway).remove(1);
    assert!(!last.text().contains("hunter") && last.secret.unwrap().expose().contains("hunter2"));
    let ran = apply(&orama, &gateway, &BACKUP.replace("hunter2", "hunter3"), "--dry-run");
    assert!(ran.out.contains("~ backup.secret_access_key: a new secret"), "{ran:?}");
}

#[test]
fn a_wrong_file_or_wallet_sends_nothing() {
    let (orama, gateway) = (Orama::new(), cluster(json!({})));
    for (text, why) in [
        ("[update]\nurl = 'releases.example'", "update.url"),
        ("\n", "it is empty"),
        ("[update]\nurl =\u{a0}''", "no-break space"),
        ("[backup]\nsecret_access_key = hunter2", "line 2"),
        (&format!("#{}", "x".repeat(1 << 20)), "larger than the limit"),
    ] {
        let ran = apply(&orama, &gateway, text, "--yes");
        assert!(ran.code == 2 && ran.err.contains(why), "{ran:?}");
    }
    assert!(gateway.requests().is_empty());
    assert_eq!(apply(&orama.variable("FAKE_RW", "another"), &gateway, BACKUP, "--yes").code, 4);
    assert!(submitted(&gateway).is_empty());
}

#[test]
fn a_node_that_is_off_is_named_and_holds_back_finalizing() {
    let (orama, gateway) = (Orama::new(), cluster(json!({ "node-10.0.0.3": "unreachable" })));
    let ran = apply(&orama, &gateway, BACKUP, "--yes");
    assert!(
        ran.code == 6 && ran.out.contains("1 of 2 nodes") && ran.out.contains("node-10.0.0.3: unreachable")
    );
    let status = orama.at(&gateway, &["config", "status"]).out;
    assert!(status.contains("tries network 192.0.2.9/24") && status.contains("node-10.0.0.3: unreachable"));
    let ran = orama.at(&gateway, &["release", "finalize", "--yes", "--rw", fake_rw()]);
    assert!(ran.code == 1 && ran.err.contains("node-10.0.0.3: unreachable"), "{ran:?}");
}

#[test]
fn the_owner_finalizes_the_release_that_the_nodes_run() {
    let (orama, gateway) = (Orama::new(), cluster(json!({})));
    let finalize =
        |version| orama.at(&gateway, &["release", "finalize", version, "--yes", "--rw", fake_rw()]);
    assert!(finalize("3").err.contains("node-10.0.0.2 runs 2, not 3"));
    for _ in 0..2 {
        assert_eq!(finalize("2").out, "release 2 is finalized\n");
    }
    let texts: Vec<String> = submitted(&gateway).iter().map(OwnerStatement::text).collect();
    assert_eq!(texts, ["OramaOS statement 1\ncluster id\nkind finalize\nsequence 1\n\nrelease = \"2\""]);
}

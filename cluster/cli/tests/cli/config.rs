//! `orama config` and `orama release finalize`, against a gateway that verifies statements as the real one does.

use std::collections::BTreeMap;
use std::sync::Mutex;

use orama_config::settings::Document;
use orama_config::statement::Authority;
use orama_protocol::statement::{OwnerStatement, SETTINGS_HISTORY_PATH};
use orama_wallet::SecretKey;
use serde_json::{Value, json};

use crate::support::{FakeGateway, Orama, Ran, error, fake_rw, ok};

const BACKUP: &str = "[backup]\nendpoint = 'https://s3.example'\nbucket = 'b'\n\
                      access_key_id = 'hunter1'\nsecret_access_key = 'hunter2'\n";

const REPORT: &str = r#"{"at":"2026-01-01T00:00:00Z","nodes":[{"node_id":"node-10.0.0.2","name":"web","labels":["eu"],
    "wg_ip":"10.0.0.2","public_ip":"192.0.2.2","role":"agent","reachable":true,"healthy":true,"phase":"running",
    "version":"2","uptime_seconds":1,"unhealthy_services":[],"detail":""}]}"#;

/// `node-10.0.0.2` runs release 2 and takes every statement; the nodes in `silent` do not answer. The word `nosuch` in
/// the settings cuts the node off, the word `tampered` is changed in the history, and with the word `slow` the network
/// changes only after a second delivery.
fn cluster(silent: Value) -> FakeGateway {
    let owner = SecretKey::from_bytes(&[0x11; 32]).unwrap().public_key().address();
    let held = Mutex::new(BTreeMap::<String, OwnerStatement>::new());
    let history = Mutex::new(Vec::new());
    FakeGateway::start(move |request, _| {
        let (mut held, mut history) = (held.lock().unwrap(), history.lock().unwrap());
        if request.line.ends_with(SETTINGS_HISTORY_PATH) {
            return ok(&json!({ "revisions": *history }).to_string());
        }
        if request.line.ends_with("/v1/fleet/report") {
            return ok(REPORT);
        }
        let submitted = request.line == "POST /v1/cluster/statement";
        let submitted = submitted.then(|| serde_json::from_str::<OwnerStatement>(&request.body).unwrap());
        if let Some(statement) = &submitted {
            if let Err(refusal) = Authority::owner(owner, "id").admit(&held, statement) {
                return error(refusal.status(), &refusal.to_string());
            }
            held.insert(statement.kind.clone(), statement.clone());
            let body = statement.body.replace("tampered", "evil");
            history.push(json!({ "statement": OwnerStatement { secret: None, body, ..statement.clone() } }));
        }
        let cut_off = held.get("settings").filter(|settings| settings.body.contains("nosuch"));
        let is_slow = history.len() == 1 && held.values().any(|it| it.body.contains("slow"));
        let network = match cut_off {
            Some(_) => "reverted",
            None if is_slow => "pending",
            None => "done",
        };
        let sequence = held.get("settings").map_or(0, |settings| settings.sequence);
        let progress = json!({ "sequence": sequence, "network": network });
        let head = |it: &OwnerStatement| json!({ "sequence": it.sequence, "sha256": it.sha256() });
        let node = json!({
            "held": held.iter().map(|(kind, it)| (kind, head(it))).collect::<BTreeMap<_, _>>(),
            "settings": { "network": "dhcp", "next_network": "192.0.2.9/24", "update_channel": "stable",
                          "progress": progress, "problems": Vec::from_iter(cut_off.map(|_| "it went back")) },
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
fn a_file_changes_only_its_keys_and_removing_one_is_explicit() {
    let (orama, gateway) = (Orama::new(), cluster(json!({})));
    let stored = || Document::of(&submitted(&gateway).pop().unwrap()).unwrap().strict().unwrap();
    let first = format!("update.channel = 'beta'\nnode.'node-10.0.0.2'.update.url = ''\n{BACKUP}");
    apply(&orama, &gateway, &first, "--yes");
    let ran = apply(&orama, &gateway, "update.window = ''\nbackup.keep_last = 2", "--dry-run");
    assert_eq!(ran.out, "+ backup.keep_last = 2\n+ update.window = \"\"\n", "{ran:?}");
    assert_eq!(change(&orama, &gateway, &["apply", "settings.toml"]).code, 0);
    assert_eq!(stored().backup.unwrap().secret_access_key.expose(), "hunter2");

    let ran = change(&orama, &gateway, &["unset", "backup.bucket"]);
    assert!(ran.code == 2 && ran.err.contains("cannot unset backup.bucket"), "{ran:?}");
    assert_eq!(change(&orama, &gateway, &["unset", "update", "--node", "web"]).code, 0);
    assert!(stored().node.is_empty() && stored().update.channel.is_some());
    let ran = change(&orama, &gateway, &["unset", "update", "--node", "web"]);
    assert!(ran.out.starts_with("nothing changes") && ran.err.contains("update is not set"), "{ran:?}");

    orama.file("settings.toml", "update.window = ''");
    assert_eq!(change(&orama, &gateway, &["apply", "settings.toml", "--replace"]).code, 0);
    assert!(stored().backup.is_none() && stored().update.channel.is_none());
}

#[test]
fn a_credential_comes_from_stdin_moves_no_label_and_outlives_a_revert() {
    let (orama, gateway) = (Orama::new(), cluster(json!({ "node-10.0.0.3": "it is off" })));
    // The owner has signed the label with another member than the gateway reports for it now.
    let text = "label.eu.services.app.run = true";
    let members = [("eu".to_owned(), vec!["node-10.0.0.9".to_owned()])].into();
    let document = Document::parse(text, &Document::default()).unwrap().with_members(members);
    let mut signed = document.draft("id", 1, &[0; 32]).unwrap();
    signed.signatures = vec![SecretKey::from_bytes(&[0x11; 32]).unwrap().sign(&signed.text()).to_string()];
    let address = format!("{}/v1/cluster/statement", gateway.url());
    ureq::post(address).send(serde_json::to_string(&signed).unwrap()).unwrap();

    let url = gateway.url();
    let run = |words: &str, stdin: &str| {
        let access = ["--gateway", &url, "--api-key-file", "api.key"];
        let flags = ["--yes", "--no-wait", "--rw", fake_rw()];
        let ran = orama.run(&Vec::from_iter(access.into_iter().chain(words.split(' ')).chain(flags)), stdin);
        assert!(!format!("{ran:?}").contains("hunter"), "{ran:?}");
        (Document::of(&submitted(&gateway).pop().unwrap()).unwrap(), ran)
    };
    let (first, ran) = run("service credential app token --file -", "hunter2\n");
    assert_eq!(first.credentials()["app"].as_ref().unwrap().get("token"), Some("hunter2"), "{ran:?}");
    assert_eq!(Vec::from_iter(&first.lenient().0.members["eu"]), ["node-10.0.0.9"]);

    let (second, _) = run("service credential db key --file -", "hunter3");
    let (reverted, ran) = run("config revert 2", "");
    assert_eq!((reverted.credentials().len(), reverted.credentials()), (2, second.credentials()), "{ran:?}");
}

#[test]
fn unknown_names_are_reported_before_the_confirmation() {
    let (orama, gateway) = (Orama::new(), cluster(json!({})));
    let text = "quotas.rqlit.disk = '1G'\nlabel.ue.quotas.ipsf.disk = '1G'\n\
                node.'node-10.0.0.9'.quotas.olrik.disk = '1G'\nservices.cahce.run = false";
    let ran = apply(&orama, &gateway, text, "--json");
    for name in
        ["service rqlit", "service ipsf", "service olrik", "service cahce", "label ue", "0.9 is not in"]
    {
        assert!(ran.code == 2 && ran.err.contains(name), "{name}: {ran:?}");
    }
}

#[test]
fn a_value_that_cannot_work_is_refused_and_a_doubtful_one_is_reported() {
    let (orama, gateway) = (Orama::new(), cluster(json!({})));
    let loki = "label.eu.logs = { url = 'http://10.0.0.9', token = 'hunter3', services = ['rqlit'] }";
    for (text, code, words) in [
        (BACKUP.replace("s3.example", "b.s3.amazonaws.com"), 2, "begins with the bucket's name"),
        (BACKUP.replace("s3.example", "b.s3.example"), 0, "begins with the bucket's name"),
        (loki.into(), 0, "label.eu.logs.url is not Loki's push URL"),
        (loki.into(), 0, "no node has a service rqlit"),
    ] {
        let ran = apply(&orama, &gateway, &text, "--yes");
        assert!(ran.code == code && ran.err.contains(words), "{words}: {ran:?}");
    }
    assert!(orama.at(&gateway, &["config", "get"]).out.contains("token = \"<secret>\""));
}

#[test]
fn a_file_that_overwrites_a_later_revision_says_so() {
    let (orama, gateway) = (Orama::new(), cluster(json!({})));
    let get = |words: &[&str]| orama.at(&gateway, &[&["config", "get"], words].concat()).out;
    let zero = get(&[]);
    apply(&orama, &gateway, "update.channel = 'beta'\nlabel.eu.update.url = ''", "--yes");
    let (first, part) = (get(&[]), get(&["--label", "eu"]));
    let second = format!("{first}\n[finalize]\nsoak_hours = 1\n");
    assert!(!apply(&orama, &gateway, &second, "--yes").err.contains("based on"));

    for (file, words) in [(&first, "revision 1, but the settings are at revision 2"), (&zero, "revision 0")] {
        let ran = apply(&orama, &gateway, file, "--replace");
        assert!(ran.err.contains(words) && ran.err.contains("overwrites finalize.soak_hours"), "{ran:?}");
        assert_eq!(ran.code, 2, "not confirmed");
        let ran = apply(&orama, &gateway, file, "--dry-run");
        assert!(ran.out == "nothing would change\n" && !ran.err.contains("based on"), "{ran:?}");
        assert!(ran.err.contains("keep their values: finalize.soak_hours"), "{ran:?}");
    }
    // One that has the later change, one without a revision, and one of a part that has not changed.
    orama.file("part.toml", &format!("{part}channel = 'edge'\n"));
    for ran in [
        apply(&orama, &gateway, &second.replace("beta", "edge"), "--dry-run"),
        apply(&orama, &gateway, "update.channel = 'edge'", "--dry-run"),
        orama.at(&gateway, &["config", "diff", "part.toml", "--label", "eu"]),
    ] {
        assert!(ran.out.contains("edge") && !ran.err.contains("based on"), "{ran:?}");
    }
    apply(&orama, &gateway, "update.channel = 'edge'", "--yes");
    let restored = apply(&orama, &gateway, &first, "--yes");
    assert!(restored.code == 0 && restored.err.contains("based on revision 1"), "{restored:?}");
}

#[test]
fn a_second_apply_finishes_the_same_revision() {
    let (orama, gateway) = (Orama::new(), cluster(json!({})));
    orama.file("settings.toml", "[update]\nchannel = 'slow'\n");
    assert_eq!(change(&orama, &gateway, &["apply", "settings.toml", "--no-wait"]).code, 0);
    let ran = change(&orama, &gateway, &["apply", "settings.toml"]);
    assert_eq!(ran.out, "applied: 1 of 1 nodes have revision 1\n", "{ran:?}");
}

fn change(orama: &Orama, gateway: &FakeGateway, words: &[&str]) -> Ran {
    orama.at(gateway, &[&["config"], words, &["--yes", "--rw", fake_rw()]].concat())
}

#[test]
fn a_label_and_a_node_are_changed_and_reverted_alone() {
    let (orama, gateway) = (Orama::new(), cluster(json!({})));
    let config = |words: &[&str]| orama.at(&gateway, &[&["config"], words].concat());
    apply(&orama, &gateway, BACKUP, "--yes");
    orama.file("part.toml", "\u{feff}[update]\r\nchannel = 'beta'\r\n");
    let diff = config(&["diff", "part.toml", "--label", "eu"]).out;
    assert_eq!(diff, "+ label.eu.update.channel = \"beta\"\n+ members.eu = [\"node-10.0.0.2\"]\n");
    for part in [["--label", "eu"], ["--node", "web"]] {
        assert_eq!(change(&orama, &gateway, &["apply", "part.toml", part[0], part[1]]).code, 0);
        assert!(config(&["get", part[0], part[1]]).out.ends_with("\n[update]\nchannel = \"beta\"\n"));
    }
    assert!(apply(&orama, &gateway, &config(&["get"]).out, "--yes").out.starts_with("nothing changes"));
    assert_eq!(config(&["history", "--node", "10.0.0.2"]).out, "revision 3\n  + update.channel = \"beta\"\n");

    assert_eq!(change(&orama, &gateway, &["revert", "1", "--label", "eu"]).code, 0);
    let now = config(&["get"]).out;
    assert!(now.contains("node-10.0.0.2") && !now.contains("label"), "{now}");
    assert_eq!(change(&orama, &gateway, &["revert"]).code, 0);
    let statements = submitted(&gateway);
    assert_eq!((statements[4].sequence, &statements[4].body), (5, &statements[2].body));
    assert!(statements[4].secret.as_ref().unwrap().expose().contains("hunter2"));
    assert!(!config(&["get", "--revision", "1"]).out.contains("beta"));
    assert_eq!(change(&orama, &gateway, &["revert", "9"]).code, 5);
    assert_eq!(config(&["get", "--node", "nobody"]).code, 5);
}

#[test]
fn a_revert_says_when_the_current_token_goes_to_an_earlier_receiver() {
    let (orama, gateway) = (Orama::new(), cluster(json!({})));
    for host in [8, 9] {
        let logs =
            format!("logs = {{ url = 'http://10.0.0.{host}/loki/api/v1/push', token = 'hunter{host}' }}");
        apply(&orama, &gateway, &logs, "--yes");
    }
    let ran = orama.at(&gateway, &["config", "revert"]);
    assert!(
        ran.code == 2 && ran.err.contains("logs.url changes, and the current password or token"),
        "{ran:?}"
    );
}

#[test]
fn a_revision_that_the_gateway_has_edited_is_not_signed_again() {
    let (orama, gateway) = (Orama::new(), cluster(json!({})));
    for channel in ["tampered", "stable"] {
        apply(&orama, &gateway, &format!("update.channel = '{channel}'"), "--yes");
    }
    let ran = change(&orama, &gateway, &["revert"]);
    assert!(
        ran.code == 1 && ran.err.contains("not the owner's") && submitted(&gateway).len() == 2,
        "{ran:?}"
    );
}

#[test]
fn a_network_that_was_reverted_fails_the_command_and_can_be_tried_again() {
    let (orama, gateway) = (Orama::new(), cluster(json!({})));
    for attempts in 1..=2 {
        let ran = apply(&orama, &gateway, "network.interface = 'nosuch'", "--yes");
        assert!(ran.code == 1 && ran.err.contains("node-10.0.0.2: it went back"), "{ran:?}");
        assert_eq!(submitted(&gateway).len(), attempts);
    }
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

#[test]
fn a_wallet_signs_the_summary_of_long_settings_and_shows_them_whole() {
    let (orama, gateway) = (Orama::new(), cluster(json!({})));
    let labels = (0..40).map(|it| format!("[label.rack-{it}.update]\nchannel = 'beta'\n"));
    let ran = apply(&orama, &gateway, &String::from_iter(labels), "--yes");
    assert!(ran.code == 0 && ran.err.contains("[label.rack-9.update]"), "{ran:?}");
    let statement = submitted(&gateway).pop().unwrap();
    assert!(statement.signatures[0].starts_with('s'));

    let hex = base16ct::lower::encode_string(statement.text().as_bytes());
    let ran = orama.run(&["owner", "sign", &hex, "--summary", "--yes", "--rw", fake_rw()], "");
    assert!(ran.err.contains(&statement.body) && ran.out.trim() == &statement.signatures[0][1..], "{ran:?}");
}

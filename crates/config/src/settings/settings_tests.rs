//! Layers, mistakes and secrets of a settings file.

use super::*;

const BACKUP: &str = "[backup]\nendpoint = 'https://s3.example'\nbucket = 'b'\n\
                      access_key_id = 'hunter1'\nsecret_access_key = 'hunter2'\n";

fn document(text: &str) -> Document {
    Document::parse(text, &Document::default()).unwrap()
}

#[test]
fn a_node_overrides_the_cluster_and_the_cluster_what_the_node_kept() {
    let text = "[update]\nwindow = ''\nchannel = 'beta'\n[node.'node-10.0.0.2'.update]\nchannel = 'canary'\n";
    let kept =
        Update { url: Some("http://kept".into()), window: Some("01:00-02:00".into()), ..Update::default() };
    for (node_id, channel) in [("node-10.0.0.2", "canary"), ("node-10.0.0.3", "beta")] {
        let update = Settings::parse(text).unwrap().for_node(node_id, kept.clone()).update;
        assert_eq!(update.url(Some("http://image".into())).as_deref(), Some("http://kept"));
        assert_eq!((update.window(Some(Window::ALWAYS)), update.channel("stable")), (None, channel.into()));
    }
}

#[test]
fn mistakes_are_named_without_quoting_a_secret() {
    let fixed = |id: u8, address: &str| {
        format!("[node.'node-10.0.0.{id}'.network.mode.static]\naddress = '{address}'\n")
    };
    for (text, why) in [
        ("[updates]".into(), "unknown field `updates`"),
        ("[update]\nsigners = []".into(), "unknown field `signers`"),
        ("[update]\nurl = 'https://'".into(), "in `update.url`"),
        ("[update]\nurl = 'https://host/v1/latest'".into(), "a release directory"),
        ("[update]\nurl = 'https://me:hunter2@host'".into(), "no password"),
        ("[update]\nwindow = 'noon'".into(), "not a reboot window"),
        ("[finalize]\nsoak_hours = -1".into(), "in `finalize.soak_hours`"),
        ("[node.node-10.0.0.2.update]".into(), "node"),
        ("[node.web1.update]".into(), "not a node id"),
        (fixed(2, "127.0.0.1/8"), "not a host's address"),
        (fixed(2, "203.0.113.7/24") + &fixed(3, "203.0.113.7/24"), "both have the address"),
        (BACKUP.replace("'hunter2'", "'hunter2"), "line 5"),
        (BACKUP.replace("'hunter2'", "['hunter2']"), "must be a string"),
        (BACKUP.replace("hunter2", HIDDEN), "no earlier value"),
        (BACKUP.replace("secret_access", "secret"), "unknown field `secret_key`"),
        (BACKUP.replace("[backup]", "[[backup]]"), "backup"),
        (format!("x = {}", "[".repeat(100_000)), "line 1"),
    ] {
        let error = Settings::parse(&text).unwrap_err().to_string();
        assert!(error.contains(why) && !error.contains("hunter"), "{why}: {error}");
    }
}

#[test]
fn secrets_travel_beside_the_signed_text() {
    let statement = document(BACKUP).draft("id", 1, &[1; 32]).unwrap();
    assert!(!format!("{}{statement:?}", statement.text()).contains("hunter"));
    assert_ne!(statement.secret_sha256, document(BACKUP).draft("id", 1, &[2; 32]).unwrap().secret_sha256);
    let stored = Document::of(&statement).unwrap();
    assert_eq!(stored.strict().unwrap().backup.unwrap().secret_access_key.expose(), "hunter2");
    assert_eq!(stored.changes(&Document::parse(&stored.to_string(), &stored).unwrap()), []);
}

#[test]
fn a_rollback_keeps_what_it_understands_of_newer_settings() {
    let mut statement = document("").draft("id", 1, &[1; 32]).unwrap();
    statement.body =
        "[labels]\nx = 1\n[update]\nurl = 'http://a'\nmirrors = []\n[finalize]\nsoak_hours = 'x'".into();
    let (settings, problems) = Document::of(&statement).unwrap().lenient();
    assert_eq!((settings.update.url.as_deref(), settings.finalize), (Some("http://a"), Finalize::default()));
    assert_eq!(problems.len(), 3, "{problems:?}");
}

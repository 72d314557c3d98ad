//! Layers, mistakes and secrets of a settings file.

use super::*;
use crate::network::UplinkConfig;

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
fn labels_lie_between_the_cluster_and_a_node_and_count_only_for_their_signed_members() {
    let text = "guardian.hold_down = '1 H'\ntime.servers = ['a']\nlogs.url = 'tcp://a:514'\nnetwork.mtu = 1400\n\
                quotas.ipfs = { disk = '1G', memory = '1G' }\n\
                [label.big]\nquotas.ipfs.disk = '9G'\ntime.servers = ['b']\nguardian.hold_down = '2h'\n\
                [label.eu]\ntime.servers = ['c']\nlogs.url = ''\nnetwork.dns = ['9.9.9.9']\n\
                [node.'node-10.0.0.2']\nguardian.hold_down = '0s'\nnetwork.interface = ''\n";
    let members = ["big", "eu"].map(|label| (label.to_owned(), vec!["node-10.0.0.2".to_owned()]));
    let settings = document(text).with_members(members.into()).strict().unwrap();
    let network = |text: &str| {
        toml::from_str::<UplinkConfig>(&format!("mode.static.address = '192.0.2.1/24'\n{text}")).unwrap()
    };
    for (id, server, hold_seconds, disk_gib, ships, keys) in [
        ("node-10.0.0.2", "c", 0, 9, false, "mtu = 1400\ndns = ['9.9.9.9']"),
        ("node-10.0.0.3", "a", 3600, 1, true, "mtu = 1400\ninterface = 'eth1'"),
    ] {
        let own = settings.clone().for_node(id, Update::default());
        assert_eq!(own.time.unwrap().servers, [server]);
        assert_eq!(own.guardian.hold_down, Some(Duration::from_secs(hold_seconds)));
        let (quota, gib) = (own.quotas.0["ipfs"], |count: u64| Some(quotas::Amount::Bytes(count << 30)));
        assert_eq!((quota.disk, quota.memory), (gib(disk_gib), gib(1)));
        assert_eq!(own.logs.unwrap().0.is_some(), ships);
        assert_eq!(own.network.unwrap().over(&network("interface = 'eth1'")), Ok(network(keys)));
    }
    let bare = Settings::parse("[node.'node-10.0.0.2'.network]").unwrap();
    let keys = bare.for_node("node-10.0.0.2", Update::default()).network.unwrap();
    assert_eq!(keys.over(&network("")), Ok(UplinkConfig::default()));
}

#[test]
fn each_spelling_of_a_window_or_a_time_has_the_meaning_of_the_plain_one() {
    let (window, hold) = ("update.window", "guardian.hold_down");
    for (key, written, plain) in [
        (window, "mon-fri,sun 22:00-04:00", "mon-fri,sun 22:00-04:00"),
        (window, "", ""),
        (window, "Sat,Sun 01:30-05:00", "sat,sun 01:30-05:00"),
        (window, "sat 1:30-5:00", "sat 01:30-05:00"),
        (window, " Saturday, Sunday  1:30 – 5:00 UTC ", "sat,sun 01:30-05:00"),
        (window, "Tues - Thurs 22:00 to 24:00", "tue,wed,thu 22:00-00:00"),
        (window, "Fri..Sat mon 01:00:00-02:00:00", "mon,fri,sat 01:00-02:00"),
        (window, "weekends 0:00-24:00", "sat,sun 00:00-23:59"),
        (window, "daily 1:00-2:00", "01:00-02:00"),
        (hold, "120 M", "120 M"),
        (hold, "1d", "24h"),
        (hold, "1 week", "168h"),
        (hold, "1h30m", "90m"),
        (hold, "1.5 min", "90s"),
    ] {
        let meaning = |text: &str| {
            let settings = document(&format!("{key} = '{text}'")).strict().unwrap();
            (settings.update.window(None).map(|window| window.to_string()), settings.guardian.hold_down)
        };
        assert_eq!(meaning(written), meaning(plain), "{written}");
    }
}

#[test]
fn a_part_is_replaced_alone() {
    let (whole, eu) = (document(&format!("{BACKUP}[label.us.update]\nurl = ''")), Scope::Label("eu".into()));
    let more = Document::parse_part("[update]\nchannel = 'beta'", &whole, &eu).unwrap();
    let changed: Vec<_> = whole.changes(&more).into_iter().map(|change| change.key).collect();
    assert_eq!(changed, ["label.eu.update.channel"]);
    assert_eq!(more.changes(&Document::parse_part(&more.part(&eu).to_string(), &more, &eu).unwrap()), []);
    assert_eq!(whole.changes(&Document::parse_part("# nothing", &more, &eu).unwrap()), []);
    assert!(Document::parse_part(BACKUP, &whole, &eu).is_err());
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
        ("[label.'a b'.update]".into(), "not a label"),
        ("[label.eu.finalize]".into(), "unknown field `finalize`"),
        ("members.eu = []".into(), "orama node label"),
        ("network.mode.static.address = '192.0.2.1/24'".into(), "only one node"),
        ("label.eu.network.mode.static.address = '192.0.2.1/24'".into(), "only one node"),
        ("network.mut = ''".into(), "unknown field `mut`"),
        ("network.mtu = 100".into(), "at least 576"),
        ("time.servers = ['ntp://a']".into(), "without scheme"),
        ("time = { servers = [], nts = true }".into(), "at least one"),
        ("logs.url = 'tcp://:514'".into(), "no host"),
        ("logs.url = 'http://me:hunter2@host'".into(), "no password"),
        ("logs = { url = 'tls://a:1', ca = '-----BEGIN CERTIFICATE-----' }".into(), "PEM text"),
        ("guardian.hold_down = '169h'".into(), "at most a week"),
        ("guardian.committee = 4".into(), "5 to 250 guardians"),
        ("label.eu.guardian.committee = 251".into(), "5 to 250 guardians"),
        (fixed(2, "10.0.0.7/24"), "mesh network"),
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

const LOKI: &str = "http://10.0.0.9:3100/loki/api/v1/push";

#[test]
fn a_loki_login_is_secret_in_every_layer_and_goes_only_to_its_own_url() {
    let text = format!(
        "logs = {{ url = '{LOKI}', token = 'hunter1' }}\n\
         label.'e.u'.logs = {{ url = '{LOKI}', username = 'me', password = 'hunter2' }}\n\
         node.'node-10.0.0.3'.logs = {{ url = '{LOKI}', token = 'hunter3' }}\n\
         node.'node-10.0.0.4'.logs.url = '{LOKI}'"
    );
    let id = |host: u8| format!("node-10.0.0.{host}");
    let written = document(&text).with_members([("e.u".into(), vec![id(2), id(3)])].into());
    let mut statement = written.draft("id", 1, &[1; 32]).unwrap();
    let (stored, changes) = (Document::of(&statement).unwrap(), Document::default().changes(&written));
    let shown = format!("{}{stored}{stored:?}{:?}{changes:?}", statement.text(), stored.strict().unwrap());
    assert!(!shown.contains("hunter"), "{shown}");

    let again = Document::parse_part("update.url = ''", &stored, &Scope::Label("us".into())).unwrap();
    for host in 1..=3 {
        let login = again.loki_login(&id(host), LOKI).unwrap();
        assert_eq!(login.password.or(login.token).unwrap().expose(), format!("hunter{host}"));
    }
    assert!(again.loki_login(&id(4), LOKI).is_none() && again.loki_login(&id(1), "http://other").is_none());
    assert_eq!(document(&text).changes(&document(&text.replace("hunter3", "new"))).len(), 1);

    statement.secret = None;
    let on_worker = Document::of(&statement).unwrap();
    assert!(on_worker.lenient().1.is_empty() && on_worker.loki_login(&id(1), LOKI).unwrap().is_withheld());
}

#[test]
fn a_loki_login_that_cannot_work_is_refused() {
    for (url, keys, why) in [
        (LOKI, "password = 'hunter2'", "together"),
        (LOKI, "username = 'me:hunter2', password = 'x'", "colon"),
        (LOKI, "username = 'me', password = 'hunter2', token = 'hunter3'", "either"),
        (LOKI, "username = 7, password = 'hunter2'", "in quotes"),
        (LOKI, "token = 'Bearer hunter2'", "one word"),
        (LOKI, "token = \"hunter2\\n\"", "one line"),
        (LOKI, "token = ['hunter2']", "must be a string"),
        (LOKI, "tenant = 'a|b'", "logs.tenant"),
        ("tcp://10.0.0.9:514", "token = 'hunter2'", "syslog takes no"),
        ("http://logs.example/push", "token = 'hunter2'", "unencrypted"),
    ] {
        let error = Settings::parse(&format!("logs = {{ url = '{url}', {keys} }}")).unwrap_err().to_string();
        assert!(error.contains(why) && !error.contains("hunter"), "{why}: {error}");
    }
    assert!(Settings::parse("label.eu = [{}, {}]").unwrap_err().to_string().contains("one table"));
}

#[test]
fn a_replacement_gets_the_tables_secrets_and_labels_of_its_predecessor_and_nothing_else() {
    let [old, other, new] = ["node-10.0.0.2", "node-10.0.0.20", "node-10.0.0.3"];
    let text = |id: &str, network: &str| {
        format!(
            "[label.eu]\nservices.ipfs.run = true\n[label.us]\nservices.olric.run = true\n\
             [node.'{id}']\nservices.rqlite.run = true\nlogs = {{ url = '{LOKI}', token = 'hunter1' }}\n{network}\n\
             [node.'{other}']\nlogs = {{ url = '{LOKI}', token = 'hunter2' }}\n"
        )
    };
    let of = |id: &str, network: &str| {
        let members = [("eu", vec![other, id]), ("us", vec![other])];
        let members =
            members.map(|(label, ids)| (label.to_owned(), Vec::from_iter(ids.into_iter().map(String::from))));
        document(&text(id, network)).with_members(members.into())
    };
    let network = "network.mtu = 1400";
    for (keeps_network, expected) in [(true, of(new, network)), (false, of(new, ""))] {
        let moved = of(old, network).with_node_replaced(old, new, keeps_network);
        assert_eq!(moved.changes(&expected), []);
        assert_eq!(moved.clone().with_node_replaced(old, new, keeps_network).changes(&moved), []);
    }
    // A replacement that is resumed a day later may get the id of its predecessor.
    assert_eq!(of(new, network).with_node_replaced(new, new, false).changes(&of(new, "")), []);
    let both = document(&format!(
        "[node.'{old}']\nservices.rqlite.run = true\n[node.'{new}']\nservices.ipfs.run = true"
    ));
    let merged = document(&format!("[node.'{new}']\nservices.rqlite.run = true\nservices.ipfs.run = true"));
    assert_eq!(both.with_node_replaced(old, new, false).changes(&merged), []);
    let only_network = document(&format!("[node.'{old}']\n{network}"));
    assert_eq!(only_network.with_node_replaced(old, new, false).to_string(), "");
}

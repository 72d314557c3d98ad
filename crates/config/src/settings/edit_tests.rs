//! A file changes only the keys that it names, and those that depend on them.

use orama_release::Hash;
use orama_testing::manual;

use crate::settings::declarations::Declaration;
use crate::settings::deployments::with_version;
use crate::settings::homes::Home;
use crate::settings::{Document, Scope};

const NODE: &str = "node-10.0.0.3";
const BACKUP: &str = "[backup]\nendpoint = 'https://s3.example'\nregion = 'north'\nbucket = 'b'\nprefix = 'ours'\n\
                      access_key_id = 'hunter1'\nsecret_access_key = 'hunter2'\nkeep_days = 3\nintervals.shop = 60\n";
const LOGS: &str = "logs = { url = 'http://10.0.0.9/loki/api/v1/push', username = 'me', password = 'hunter3', \
                    tenant = 'a', services = ['shop'] }";
const STATIC: &str =
    "network = { mtu = 1400, mode.static = { address = '192.0.2.7/24', gateway = '192.0.2.1' } }";

fn document(text: &str) -> Document {
    Document::parse(text, &Document::default()).unwrap()
}

/// A cluster with backups and a deployed application, which has a revised profile, a password, a placement and a quota.
fn in_production() -> Document {
    let base = Hash::of(b"the first profile");
    let text = format!(
        "services.shop = {{ run = false, base = '{base}', profile = 'a revision', signatures = ['ours'] }}\n\
         credentials.shop.password = 'hunter4'\nquotas.shop.disk = '2GiB'\nupdate.channel = 'edge'\n\
         label.eu.services.shop.run = true\nnode.'{NODE}'.services.shop.run = true\n{BACKUP}"
    );
    let declaration = Declaration::new("the first profile".into(), Vec::new());
    let declared = document(&text).with_declaration("shop", Some(declaration)).unwrap();
    let deployed = declared.with_versions("shop", &with_version(&[], Hash::of(b"image"), 7, "")).unwrap();
    let members = [("eu".to_owned(), vec![NODE.to_owned()])];
    deployed.with_home("shop", &Home::new(NODE.into(), "key".into(), 1)).with_members(members.into())
}

/// Each change as its sign and its key.
fn changes(before: &Document, after: &Document) -> String {
    let lines = before.changes(after).into_iter().map(|it| format!("{:.1}{}", it.to_string(), it.key));
    Vec::from_iter(lines).join(" ")
}

fn unset(stored: &Document, keys: &str, scope: &Scope) -> Result<String, String> {
    let keys = Vec::from_iter(keys.split(' ').map(String::from));
    let (after, _) = stored.without_keys(&keys, scope).map_err(|error| error.to_string())?;
    Ok(changes(stored, &after))
}

#[test]
fn no_sample_of_the_manual_changes_a_key_that_it_does_not_name() {
    let stored = in_production();
    for pages in [manual::today(), manual::frozen()] {
        let blocks = pages.iter().flat_map(|page| manual::prose_and_blocks(&page.text).1);
        let files = blocks.filter_map(|block| block.strip_prefix("toml\n"));
        let samples = Vec::from_iter(files.filter(|text| text.trim_start().starts_with("# settings.toml\n")));
        assert!(samples.len() >= 7, "{samples:?}");
        for sample in samples {
            let named = Document::default().changes(&document(sample));
            let after = stored.with_file(sample, &Scope::Cluster).unwrap();
            for change in stored.changes(&after) {
                assert!(named.iter().any(|it| it.key == change.key), "{change}\n{sample}");
            }
            // The sample has taken effect: adding it a second time changes nothing, and each of its values is there.
            assert_eq!(changes(&after, &after.with_file(sample, &Scope::Cluster).unwrap()), "");
            let values = Document::default().changes(&after);
            assert!(named.iter().all(|it| values.contains(it)), "{sample}");
        }
    }
}

#[test]
fn what_get_prints_and_a_file_without_keys_change_nothing() {
    let stored = in_production();
    for scope in
        [Scope::Cluster, Scope::Label("eu".into()), Scope::Label("us".into()), Scope::Node(NODE.into())]
    {
        for file in [stored.part(&scope).to_string(), "# nothing".into()] {
            assert_eq!(changes(&stored, &stored.with_file(&file, &scope).unwrap()), "", "{file}");
        }
    }
}

#[test]
fn a_key_that_depends_on_another_goes_with_it() {
    let new_keys = "access_key_id = '<secret>', secret_access_key = '<secret>'";
    for (stored, file, expected) in [
        (LOGS, "logs.password = 'new'".into(), "~logs.password"),
        (LOGS, "logs.token = 'new'".into(), "-logs.password +logs.token -logs.username"),
        (LOGS, "logs.url = 'http://10.0.0.9/loki/api/v1/push'".into(), ""),
        (
            LOGS,
            "logs.url = 'http://10.0.0.8/loki/api/v1/push'".into(),
            "-logs.password -logs.tenant ~logs.url -logs.username",
        ),
        (LOGS, "logs.url = ''".into(), "-logs.password -logs.services -logs.tenant ~logs.url -logs.username"),
        (BACKUP, "backup.keep_last = 2".into(), "+backup.keep_last"),
        (BACKUP, format!("backup = {{ bucket = 'c', {new_keys} }}"), "~backup.bucket"),
        (
            BACKUP,
            format!("backup = {{ endpoint = 'https://other.example', {new_keys} }}"),
            "~backup.endpoint -backup.region",
        ),
        ("time = { servers = ['a'], nts = true }", "time.servers = ['b']".into(), "~time.servers"),
        ("[network]", "network.mtu = 1400".into(), "-network +network.mode +network.mtu"),
    ] {
        let stored = document(stored);
        assert_eq!(changes(&stored, &stored.with_file(&file, &Scope::Cluster).unwrap()), expected, "{file}");
    }
}

#[test]
fn a_static_address_is_replaced_with_its_gateway() {
    let scope = Scope::Node(NODE.into());
    let stored = Document::default().with_file(STATIC, &scope).unwrap();
    let dhcp = "+network.mode -network.mode.static.address -network.mode.static.gateway";
    for (file, expected) in [
        ("network.mtu = 1300", "~network.mtu"),
        ("network.mode = 'dhcp'", dhcp),
        ("[network]", dhcp),
        (
            "network.mode.static.address = '198.51.100.7/24'",
            "~network.mode.static.address -network.mode.static.gateway",
        ),
    ] {
        let after = stored.with_file(file, &scope).unwrap();
        assert_eq!(changes(&stored.part(&scope), &after.part(&scope)), expected, "{file}");
    }
}

#[test]
fn a_stored_secret_goes_to_no_other_url_unless_the_file_names_it() {
    for file in
        ["backup.endpoint = 'https://other.example'", "backup = { bucket = 'c', access_key_id = 'new' }"]
    {
        let error = document(BACKUP).with_file(file, &Scope::Cluster).unwrap_err().to_string();
        assert!(error.contains("needs access_key_id and secret_access_key"), "{error}");
    }
    let url = "http://10.0.0.8/loki/api/v1/push";
    for scope in [Scope::Cluster, Scope::Label("e.u".into()), Scope::Node(NODE.into())] {
        let members = [("e.u".to_owned(), vec![NODE.to_owned()])];
        let stored = Document::default().with_file(LOGS, &scope).unwrap().with_members(members.into());
        let password_after = |keys: &str| {
            let after = stored.with_file(&format!("[logs]\nurl = '{url}'\n{keys}"), &scope).unwrap();
            Some(after.loki_login(NODE, url)?.password?.expose().to_owned())
        };
        assert_eq!(password_after(""), None);
        assert_eq!(password_after("username = 'me'\npassword = '<secret>'").as_deref(), Some("hunter3"));
    }
}

#[test]
fn a_file_that_needs_the_stored_settings_passes_the_check_without_them() {
    for file in ["backup.keep_last = 2", "label.eu.logs.tenant = 'a'", "time.nts = true"] {
        Document::check_file(file, &Scope::Cluster).unwrap();
        Document::default().with_file(file, &Scope::Cluster).unwrap_err();
    }
    for file in ["update.url = 'host'", "[updates]", "[home.shop]", "a ="] {
        Document::check_file(file, &Scope::Cluster).unwrap_err();
    }
}

#[test]
fn a_key_is_removed_by_its_name_with_or_without_quotes() {
    let stored = in_production();
    let placement = format!("-node.\"{NODE}\".services.shop.run");
    for (keys, scope, expected) in [
        ("update.channel quotas", Scope::Cluster, "-quotas.shop.disk -update.channel"),
        ("credentials.shop.password", Scope::Cluster, "-credentials.shop.password"),
        ("backup.intervals backup.intervals.shop", Scope::Cluster, "-backup.intervals.shop"),
        ("node.node-10.0.0.3", Scope::Cluster, &placement),
        ("node.\"node-10.0.0.3\".services", Scope::Cluster, &placement),
        ("services.shop.run", Scope::Node(NODE.into()), &placement),
        ("services", Scope::Label("eu".into()), "-label.eu.services.shop.run"),
    ] {
        assert_eq!(unset(&stored, keys, &scope).as_deref(), Ok(expected), "{keys}");
    }
    let keys =
        ["backup", "node.node-10.0.0.30", "update.chan", "update.channel.x", "", "*"].map(String::from);
    let (after, not_set) = stored.without_keys(&keys, &Scope::Cluster).unwrap();
    assert_eq!(not_set, keys[1..]);
    assert!(after.strict().unwrap().backup.is_none() && after.credentials() == stored.credentials());
}

#[test]
fn removing_the_last_key_of_a_network_does_not_choose_dhcp() {
    assert_eq!(
        unset(&document("network.mtu = 1400"), "network.mtu", &Scope::Cluster).unwrap(),
        "-network.mtu"
    );
}

#[test]
fn a_key_that_another_needs_or_that_a_command_writes_stays() {
    for (key, why) in [
        ("backup.bucket", "missing field `bucket`"),
        ("services.shop.base", "needs `profile`"),
        ("deployment.shop", "orama deploy"),
        ("home", "orama service move"),
        ("members.eu", "orama node label"),
    ] {
        let error = unset(&in_production(), key, &Scope::Cluster).unwrap_err();
        assert!(error.contains(why), "{key}: {error}");
    }
}

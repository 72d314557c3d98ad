//! Each mistake is tried in every kind of file, and every layer, that has its key.

use std::path::Path;

use self::Outcome::{Accepted, Refused, Reported};
use super::*;
use crate::settings::{Document, Scope, Settings};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome {
    Accepted,
    Reported,
    Refused,
}

type Write = fn(&str) -> Result<Vec<String>, String>;

const IMAGE: Write = |text| {
    let config = crate::parse(Path::new("agent.toml"), text).map_err(|error| error.to_string())?;
    Review::of_image(&config, &[]).verdict()
};
const SEED: Write = |text| Review::of_seed(&Seed::parse(text)?).verdict();
const CLUSTER: Write = |text| {
    let document = Document::parse(text, &Document::default()).map_err(|error| error.to_string())?;
    let settings = document.strict().unwrap();
    Ok(Review::of_settings(&settings).verdict().expect("writing settings refuses what is fatal"))
};
const LABEL: Write = |text| CLUSTER(&format!("[label.eu]\n{text}"));
const NODE: Write = |text| CLUSTER(&format!("[node.'node-10.0.0.2']\n{text}"));

/// Puts each value in place of the `@` in `template`.
#[track_caller]
fn check(files: &[Write], template: &str, expected: Outcome, values: &[&str]) {
    for (index, write) in files.iter().enumerate() {
        for text in values.iter().map(|value| template.replace('@', value)) {
            let said = write(&text);
            let outcome = said.as_ref().map_or(Refused, |it| if it.is_empty() { Accepted } else { Reported });
            assert_eq!(outcome, expected, "file {index}: {text}: {said:?}");
            assert!(!format!("{said:?}").contains("hunter"), "{said:?}");
        }
    }
}

fn backup(keys: &str) -> String {
    format!("[backup]\naccess_key_id = 'hunter1'\nsecret_access_key = 'hunter2'\n{keys}")
}

#[test]
fn every_server_needs_a_host_and_a_port() {
    let gateway = format!("gateway = {{ url = 'https://@', fingerprint = 'sha256:{:064}' }}", 7);
    for (files, template) in [
        (&[IMAGE, SEED, CLUSTER, LABEL, NODE][..], "update.url = 'https://@/os'"),
        (&[IMAGE, SEED], &gateway),
        (&[IMAGE, CLUSTER, LABEL, NODE], "logs.url = 'http://@/loki/api/v1/push'"),
        (&[IMAGE, CLUSTER, LABEL, NODE], "logs.url = 'tcp://@:514'"),
        (&[IMAGE, CLUSTER, LABEL, NODE], "time.servers = ['@']"),
        (&[CLUSTER], &backup("bucket = 'data'\nendpoint = 'https://@'")),
    ] {
        check(files, template, Accepted, &["a.example", "A-1.example.", "server", "192.0.2.1"]);
        check(files, template, Reported, &["localhost", "127.0.0.1"]);
        check(files, template, Refused, &["a..example", "-a.example", "a,example", "a b", &"a".repeat(64)]);
        check(files, template, Refused, &["192.0.2.256", "192.0.2", "0.0.0.0", "224.0.0.1", "${HOST}"]);
        check(files, template, Refused, &["a:0", "a:65536", "a:", "a:x", "https://a", "me:hunter2@a", ""]);
    }
    check(&[IMAGE, SEED], &gateway, Reported, &["a/v1", "10.0.0.1", "a:80"]);
}

#[test]
fn networks() {
    let (files, name) = (&[IMAGE, SEED, CLUSTER, LABEL, NODE], "network.interface = '@'");
    check(files, name, Accepted, &["eth0", "eth12"]);
    check(files, name, Reported, &["Eth0", "eth", "525400123456"]);
    check(files, name, Refused, &["lo", "wg0", "bond0", "eth0.100", "en*", "ff:ff:ff:ff:ff:ff", "a/b"]);
    check(&[IMAGE, SEED], name, Accepted, &["ens3", "52:54:00:12:34:56"]);
    check(&[CLUSTER, LABEL, NODE], name, Refused, &["ens3"]);
    check(&[CLUSTER, LABEL], name, Reported, &["52:54:00:12:34:56"]);
    check(files, "network.@", Accepted, &["mtu = 9001", "dns = ['169.254.0.53']"]);
    check(files, "network.@", Refused, &["mtu = 0", "dns = ['10.0.0.2']", "dns = ['127.0.0.53']"]);
    check(files, "network.@", Reported, &["mtu = 15000", "dns = ['255.255.255.0']"]);
    check(files, "network.dns = ['192.0.2.1', @]", Reported, &["'10.0.0.2'", &"'192.0.2.2',".repeat(3)]);

    let files = &[IMAGE, SEED, NODE];
    let address = "network.mode.static = { address = '@', gateway = '192.0.2.1', dns = ['192.0.2.53'] }";
    check(files, address, Accepted, &["192.0.2.7/24", "192.0.2.0/31", "203.0.113.0/32", "192.0.2.255/23"]);
    check(files, address, Reported, &["203.0.113.7/24", "203.0.113.8/29", "169.254.1.1/32", "192.0.2.53/24"]);
    check(files, address, Refused, &["192.0.2.0/24", "192.0.2.255/24", "192.0.2.1/24", "192.0.2.7/2"]);
    let fixed = "network.mode.static = { address = '192.0.2.7/@ }";
    check(files, fixed, Reported, &["24', gateway = '192.0.2.1'", "24', dns = ['192.0.2.53']"]);
    check(files, fixed, Refused, &["32'", "24', gateway = '192.0.2.255'"]);
}

#[test]
fn updates_time_logs_and_quotas() {
    let (files, zero) = (&[IMAGE, CLUSTER, LABEL, NODE], format!("'0x{:040}'", 0));
    check(files, "update.url = 'https://@'", Reported, &["a/v1", "a/v1/1.0.0", "a/os.tar.gz"]);
    check(files, "update.url = 'https://@'", Refused, &["[2001:db8::1]", "a/{arch}", "a?key=hunter2"]);
    check(files, "update.minimum_age_hours = @", Reported, &["4320"]);
    check(&[IMAGE, SEED], "update.signers = [@]", Refused, &[&zero, &format!("'0x{:1<40}',", 1).repeat(2)]);
    check(&[IMAGE, SEED], "owner.wallet = @", Refused, &[&zero]);
    check(&[IMAGE], "@ = 0", Refused, &["update.trial_minutes", "wireguard.port", "guardian.port"]);
    let nts = "time = { nts = true, servers = [@] }";
    check(&[CLUSTER, LABEL, NODE], nts, Refused, &[""]);
    check(&[IMAGE], nts, Reported, &[""]);
    check(files, nts, Reported, &["'192.0.2.1'", "'0.pool.ntp.org'", "'a', 'A'"]);
    check(files, "logs.url = '@'", Refused, &["tcp://a:0", "tcp://a/b:514"]);
    check(files, "logs.url = '@'", Reported, &["http://a:3100", "tcp://a:3100", "tcp://a:6514"]);
    let services = "logs = { url = 'tcp://a:514', services = ['@'] }";
    check(files, services, Accepted, &["agent"]);
    check(files, services, Refused, &["*", "", "agent,rqlite"]);
    check(&[IMAGE], services, Reported, &["rqlit"]);
    check(files, "logs = { url = 'tls://a:6514', ca = '@' }", Refused, &["-----BEGIN CERTIFICATE-----"]);
    let quotas = ["a.memory = '2MiB'", "ipfs.copies = 2", "a.disk = '60%', b.disk = '60%'"];
    check(&[CLUSTER, LABEL, NODE], "quotas = { @ }", Reported, &quotas);
    check(&[CLUSTER], "@", Reported, &["finalize.soak_hours = 0", "services.a.signatures = ['0x']"]);
}

#[test]
fn buckets() {
    let (files, endpoint) = (&[CLUSTER], &backup("bucket = 'data'\nregion = 'eu-west-1'\nendpoint = '@'"));
    check(files, endpoint, Accepted, &["s3.eu-west-1.amazonaws.com", "storage.googleapis.com", "database"]);
    check(files, endpoint, Refused, &["data.s3.eu-west-1.amazonaws.com", "DATA.fra1.digitaloceanspaces.com"]);
    check(files, endpoint, Refused, &["s3.us-west-2.amazonaws.com", "s3-website.eu-west-1.amazonaws.com"]);
    check(files, endpoint, Reported, &["data.example", "other.s3.amazonaws.com", "http://[2001:db8::1]"]);
    check(files, &format!("{endpoint}\nvirtual_host = true"), Refused, &["192.0.2.1:9000"]);
    let keys = &backup("endpoint = 's3.example'\nbucket = @");
    check(files, keys, Reported, &["'My_Data'", "'a.b'\nvirtual_host = true"]);
    check(files, keys, Refused, &["'data'\nca = '-----BEGIN CERTIFICATE-----'"]);
    let secret = keys.replace('@', "'data'").replace("hunter2", "@");
    check(files, &secret, Reported, &["${hunter}", "hunter 2", "AKIAhunter"]);
}

#[test]
fn a_stored_mistake_still_loads_and_does_not_block_other_changes() {
    let mistake = "[update]\nurl = 'https://a:0'\n";
    assert!(Seed::parse(mistake).is_ok() && crate::parse(Path::new("agent.toml"), mistake).is_ok());
    let stored: Document = toml::from_str(mistake).unwrap();
    assert!(stored.strict().is_ok() && stored.lenient().1.is_empty());
    Settings::parse(mistake).unwrap();
    Document::parse(&format!("{mistake}channel = 'beta'"), &stored).unwrap();
    let label = Scope::Label("eu".into());
    Document::parse_part("update.channel = 'beta'", &stored, &label).unwrap();
    Document::parse_part(mistake, &stored, &label).unwrap_err();
}

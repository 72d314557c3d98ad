use super::*;
use crate::{Policy, Sets};

#[test]
fn base58_of_known_texts() {
    assert_eq!(base58(b""), "");
    assert_eq!(base58(b"\0\0hello world"), "11StV1DL6CwTryKyV");
}

/// As go-libp2p 0.33 has them.
#[test]
fn keys_and_their_names_are_libp2ps() {
    let key = SecretKey::from_slice(&[0xab; 32]).unwrap();
    assert_eq!(*wrapped(&key), "CAISIKurq6urq6urq6urq6urq6urq6urq6urq6urq6urq6ur");
    assert_eq!(name(&key), "16Uiu2HAmMP9tjsvT7AfZL3cCyRpUCMw75xiaznD5e3e8Cyw1xiYB");
    let key = SecretKey::from_slice(&[1; 32]).unwrap();
    assert_eq!(name(&key), "16Uiu2HAmEWQnHq2jLKJypwVnVoQeFCULuyop6atvq2eWjYSUjzNi");
}

/// The example of docs/reference/formats.md, computed by another implementation.
#[test]
fn the_documented_secret_and_name() {
    let [secret, _] = Common::new(&"0".repeat(64), vec![]).of("ipfs").unwrap();
    assert_eq!(*secret.hex(), "0ae6846eb5601f04a9888e359221593f5276c99243f50e9768fbe03d89740c70");
    let name = secret.libp2p_id("node-10.0.0.4");
    assert_eq!(name, "16Uiu2HAmQdS8w1grJ7vQfDN9TGJgpZJRxpypN4NR9DaD1fHmufZZ");
}

#[test]
fn an_epoch_changes_the_certificate_of_its_service_and_nothing_else() {
    let plain = || Common::new("the cluster's secret", vec![]);
    let (first, second) = (plain().in_epoch("rqlite", "1"), plain().in_epoch("rqlite", "2"));
    let certificate = |common: &Common| common.tls_certificate("rqlite");
    assert_ne!(certificate(&first), certificate(&plain()));
    assert_ne!(certificate(&first), certificate(&second));
    assert_eq!(certificate(&first), certificate(&plain().in_epoch("rqlite", "1")));
    assert_eq!(first.tls_certificate("gateway"), plain().tls_certificate("gateway"));
    assert_eq!(first.secret_of("rqlite"), plain().secret_of("rqlite"));
}

#[test]
fn every_node_writes_the_same_secret_and_the_same_names() {
    let text = r#"
version = 1
name = "pins"
binary = "/opt/pins"
[user]
uid = 2000
[filesystem]
writable = ["/data/pins"]
[[file]]
path = "${data}/identity"
text = "${secret} ${libp2p_id} ${libp2p_key} ${tls_certificate} ${tls_key}"
[[file]]
path = "${data}/peers"
text = "of ${node_id}\n"
each = "${wg_ip} ${node_id} ${libp2p_id}\n"
end = "${name}"
[seccomp]
mode = "enforce"
sets = []
"#;
    let policy = Policy::parse("pins.toml", text, &Sets::default()).unwrap();
    let files_at = |own: u8, other: u8| {
        let node = |last: u8| (format!("node-10.0.0.{last}"), IpAddr::from([10, 0, 0, last]));
        let ((node_id, wg_ip), others) = (node(own), vec![node(other)]);
        let others = others.into_iter().map(|(node_id, wg_ip)| OtherNode { node_id, wg_ip }).collect();
        let variables = Variables { node_id, wg_ip, joins: None };
        let common = Common::new("the cluster's secret", others);
        let files: Vec<_> = policy.expand_files(&variables, &common).collect();
        assert_eq!(files[0].0, PathBuf::from("/data/pins/identity"));
        (files[0].1.to_string(), files[1].1.to_string())
    };
    let ((one, peers_of_one), (two, peers_of_two)) = (files_at(1, 2), files_at(2, 1));
    let (one, two): (Vec<&str>, Vec<&str>) = (one.split(' ').collect(), two.split(' ').collect());
    assert_eq!(one[0], two[0], "one secret");
    assert_eq!(one[0].len(), 64);
    assert_ne!(one[2], two[2], "a key each");
    assert_eq!(one[3..], two[3..], "one certificate");
    assert!(one[3].starts_with("-----BEGIN") && one.len() > 5, "{one:?}");
    assert_eq!(peers_of_one, format!("of node-10.0.0.1\n10.0.0.2 node-10.0.0.2 {}\npins", two[1]));
    assert_eq!(peers_of_two, format!("of node-10.0.0.2\n10.0.0.1 node-10.0.0.1 {}\npins", one[1]));
}

fn rotated(epoch: u64, digit: &str, earlier: &str) -> Zeroizing<String> {
    ClusterSecret::of(&format!("epoch:{epoch}:{}", digit.repeat(64))).following(earlier)
}

#[test]
fn a_rotated_secret_names_its_epoch_and_keeps_the_earlier_secrets() {
    let second = rotated(2, "b", &rotated(1, "a", "the:first"));
    assert_eq!(*second, format!("epoch:2:{}:epoch:1:{}:the:first", "b".repeat(64), "a".repeat(64)));
    let parts = ClusterSecret::of(&second);
    assert_eq!((parts.epoch(), parts.current()), (2, &second[..72]));
    assert!(parts.is_complete() && !ClusterSecret::of(parts.current()).is_complete());
    for other in ["", "secret", "epoch:1:short:x", "epoch:x", &format!("epoch:0:{}", "a".repeat(64))] {
        let parts = ClusterSecret::of(other);
        assert_eq!((parts.epoch(), parts.current(), &**parts.following("x")), (0, other, other));
    }
}

#[test]
fn the_history_has_no_gap_after_a_missed_rotation_and_is_bounded() {
    let epochs = |text: &str| Vec::from_iter(ClusterSecret::of(text).history().map(ClusterSecret::epoch));
    let mut secret = rotated(2, "b", &rotated(1, "a", "first"));
    assert_eq!(epochs(&ClusterSecret::of(&secret).following("first")), [2, 1, 0]);
    assert_eq!(ClusterSecret::of(&rotated(2, "b", "first")).following(&secret), secret);
    for epoch in u64::MAX - 100..=u64::MAX {
        secret = rotated(epoch, "c", &secret);
    }
    let kept = (0..=ClusterSecret::EARLIER_KEPT as u64).map(|back| u64::MAX - back);
    assert_eq!(epochs(&secret), Vec::from_iter(kept.chain([0])));
    assert!(secret.len() + 64 < 4096, "an enrollment takes no more");
}

#[test]
fn the_secret_values_are_those_that_a_service_is_given() {
    let text = "version = 1\nname = 'app'\nbinary = '/opt/app'\n[user]\nuid = 2000\n\
                [filesystem]\nwritable = ['/data/app']\n[seccomp]\nmode = 'enforce'\nsets = []\n\
                [secret_environment]\nKEY = '${stable_secret}'\nURL = 'db://app:${credential.password:url}@db'\n\
                [[file]]\npath = '${data}/a'\nsecret_of = 'db'\ntext = '${node_id} ${secret}'\n\
                [[file]]\npath = '${data}/b'\ntext = '${tls_certificate}${tls_key}${libp2p_id}'\n";
    let policy = Policy::parse("app.toml", text, &Sets::default()).unwrap();
    let variables = Variables { node_id: "n".into(), wg_ip: [10, 0, 0, 1].into(), joins: None };
    let common = Common::new("first", vec![]).inheriting("app", "inherited");
    let common = common.with_credentials(&policy, |_| Some("p@ss/word")).unwrap();
    let values = policy.secret_values(&variables, &common);
    let values = Vec::from_iter(values.iter().map(|value| str::from_utf8(value).unwrap()));
    let (password, key) = (common.secret_of("db"), common.tls_key("app"));
    assert_eq!(values, ["p@ss/word", password.as_str(), key.as_str(), "inherited"]);
}

#[test]
fn a_rotation_changes_every_credential_and_no_identity() {
    let text = "version = 1\nname = 'pins'\nbinary = '/opt/pins'\n[user]\nuid = 2000\n\
                [filesystem]\nwritable = ['/data/pins']\n[seccomp]\nmode = 'enforce'\nsets = []\n\
                [[file]]\npath = '${data}/a'\ntext = '${secret}'\n\
                [[file]]\npath = '${data}/b'\ntext = '${tls_key}'\n\
                [[file]]\npath = '${data}/c'\ntext = '${stable_secret}'\n\
                [[file]]\npath = '${data}/d'\ntext = '${libp2p_id}${libp2p_key}'\n\
                [[file]]\npath = '${data}/e'\nsecret_of = 'other'\ntext = '${node_id}'\n";
    let policy = Policy::parse("pins.toml", text, &Sets::default()).unwrap();
    assert_eq!(policy.secrets(), ["pins"].into());
    let variables = Variables { node_id: "n".into(), wg_ip: [10, 0, 0, 1].into(), joins: None };
    let files = |common: &Common| -> Vec<String> {
        policy.expand_files(&variables, common).map(|(_, text)| text.to_string()).collect()
    };
    let new = Common::new(&rotated(1, "a", "first"), vec![]);
    let (before, after) = (files(&Common::new("first", vec![])), files(&new));
    assert!(before[0] != after[0] && before[1] != after[1]);
    assert_eq!((&before[2..], &before[0]), (&after[2..], &after[2]));
    let incomplete = Common::new(&format!("epoch:1:{}", "a".repeat(64)), vec![]);
    assert_eq!(files(&incomplete)[..2], after[..2], "the CLI derives credentials without the first secret");

    let worker =
        Common::granted([["pins", &**new.secret_of("pins"), &**new.stable_secret_of("pins")]], vec![]);
    assert_eq!((files(&worker), worker.lacks(&policy)), (after, None));
    let nothing = Common::withholding(vec![]);
    assert_eq!((files(&nothing).concat().as_str(), nothing.lacks(&policy)), ("n", Some("pins")));
}

use serde_json::json;

use super::*;
use crate::tests::{key, manifest};

fn announce(manifest: &Manifest, signers: &[u8]) -> (Latest, Vec<u8>) {
    let bytes = serde_json::to_vec(manifest).unwrap();
    let sha256 = Hash::of(&bytes);
    let signatures: Vec<String> =
        signers.iter().map(|byte| key(*byte).sign(&sha256.to_string()).to_string()).collect();
    let latest = Latest {
        version: manifest.version.clone(),
        arch: manifest.arch.clone(),
        sha256,
        signature: signatures[0].clone(),
        url: format!("pieces/{sha256}"),
        size: bytes.len() as u64,
        signatures,
    };
    (latest, bytes)
}

fn trust(signers: &[u8]) -> Trust {
    let signers: Vec<_> = signers.iter().map(|byte| key(*byte).public_key().address()).collect();
    Trust { threshold: signers.len() as u8, signers }
}

#[test]
fn a_signed_release_is_accepted_also_with_one_signature_only() {
    let (mut latest, bytes) = announce(&manifest(), &[1]);
    assert_eq!(judge(&trust(&[1]), &latest, &bytes).unwrap(), manifest());
    latest.signatures.clear();
    assert_eq!(judge(&trust(&[1]), &latest, &bytes).unwrap(), manifest());
    let piece = Hash::of(b"piece");
    assert_eq!(latest.place_of(&piece), format!("pieces/{piece}"));
    latest.url = "https://releases.example.com/amd64/m.json".into();
    assert_eq!(latest.place_of(&piece), format!("https://releases.example.com/amd64/{piece}"));
}

#[test]
fn who_signs_changes_only_when_the_old_and_the_new_signers_agree() {
    let mut changed = manifest();
    changed.trust = trust(&[2, 3]);
    let judged = |signers: &[u8]| {
        let (latest, bytes) = announce(&changed, signers);
        judge(&trust(&[1]), &latest, &bytes).map(|manifest| manifest.version)
    };
    assert_eq!(judged(&[1, 2, 3]).unwrap(), "1.1.0");
    assert!(matches!(judged(&[1]), Err(JudgeError::NewTrust(_))));
    assert!(matches!(judged(&[1, 3]), Err(JudgeError::NewTrust(_))));
    assert!(matches!(judged(&[2, 3]), Err(JudgeError::Trust(_))));
}

#[test]
fn a_manifest_that_was_not_announced_is_refused() {
    let (latest, mut bytes) = announce(&manifest(), &[1]);
    let refused = |latest: &Latest, bytes: &[u8]| judge(&trust(&[1]), latest, bytes).unwrap_err().to_string();
    assert!(refused(&latest, &bytes[1..]).contains("that were announced"));
    bytes[20] ^= 1;
    assert!(refused(&latest, &bytes).contains("not the announced"));
    bytes[20] ^= 1;
    for name in ["version", "arch"] {
        let mut value = serde_json::to_value(&latest).unwrap();
        value[name] = json!("9");
        let latest = serde_json::from_value(value).unwrap();
        assert!(refused(&latest, &bytes).starts_with("\"9\" was announced"));
    }
}

#[test]
fn the_announcement_stays_in_its_folder_and_in_bounds() {
    let (latest, _) = announce(&manifest(), &[1]);
    let with = |name: &str, value: serde_json::Value| {
        let mut changed = serde_json::to_value(&latest).unwrap();
        changed[name] = value;
        Latest::parse(changed.to_string().as_bytes()).map_err(|error| error.to_string())
    };
    for url in ["pieces/ab", "m.json", "https://a.example/m", "http://[fd00::1]:9997/pieces/ab"] {
        assert!(with("url", json!(url)).is_ok(), "{url}");
    }
    for url in [
        "/etc/passwd",
        "../m",
        "a/../../m",
        "a//b",
        "",
        "file:///etc/passwd",
        "https://a",
        "a\\b",
        "a%2e",
        "a?b",
    ] {
        assert!(with("url", json!(url)).unwrap_err().contains("not a valid manifest location"), "{url}");
    }
    assert!(with("version", json!("../1")).unwrap_err().contains("version"));
    assert!(with("size", json!(1 << 20)).unwrap_err().contains("not 1048576"));
    assert!(with("sha256", json!("A")).is_err());
    assert!(Latest::parse(&vec![b' '; LATEST_LIMIT_BYTES + 1]).unwrap_err().to_string().contains("16385"));
}

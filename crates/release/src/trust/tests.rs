use super::*;
use crate::tests::{high_s, key};

fn trust(threshold: u8, signers: &[u8]) -> Trust {
    Trust { threshold, signers: signers.iter().map(|byte| key(*byte).public_key().address()).collect() }
}

fn refused(trust: &Trust, signatures: &[String]) -> String {
    trust.check(&Hash::of(b"manifest"), signatures).unwrap_err().to_string()
}

#[test]
fn enough_different_signers_are_needed() {
    let text = Hash::of(b"manifest").to_string();
    let [one, two, stranger] = [1, 2, 9].map(|byte| key(byte).sign(&text).to_string());
    let trust = trust(2, &[1, 2, 3]);
    let signers = trust.check(&Hash::of(b"manifest"), &[one.clone(), stranger.clone(), two]).unwrap();
    assert_eq!(signers, trust.signers[..2]);
    let again = refused(&trust, &[one.clone(), format!("0x{one}")]);
    assert!(again.starts_with("1 of 2 needed signatures") && again.contains("signed already"), "{again}");
    assert!(refused(&trust, &[one.clone(), stranger]).contains("which is no signer"));
    assert!(refused(&trust, &[one, key(2).sign("manifest").to_string()]).contains("of another manifest"));
    assert_eq!(refused(&trust, &[]), "0 of 2 needed signatures");
}

#[test]
fn each_malformed_signature_has_its_own_words() {
    let text = Hash::of(b"manifest").to_string();
    let good = key(1).sign(&text);
    let trust = trust(1, &[1]);
    let mut wrong_v = good.to_bytes();
    wrong_v[64] = 29;
    let hex = base16ct::lower::encode_string;
    for (signature, words) in [
        (hex(&high_s(&good)), "upper half"),
        (hex(&wrong_v), "v of the signature is 29"),
        (good.to_string()[2..].to_owned(), "65 bytes (r, s, v), not 64"),
        (format!("{good}00"), "65 bytes (r, s, v), not 66"),
        (good.to_string().replace(|digit: char| digit.is_ascii_digit(), "g"), "hex digits"),
    ] {
        let refused = refused(&trust, &[signature]);
        assert!(refused.contains(words), "{refused}");
    }
    let mut plain_v = good.to_bytes();
    plain_v[64] -= 27;
    assert!(trust.check(&Hash::of(b"manifest"), &[hex(&plain_v)]).is_ok());
    assert!(refused(&trust, &vec![good.to_string(); 17]).contains("17 signatures"));
}

#[test]
fn rules_that_let_nobody_or_anybody_sign_are_refused() {
    for (trust, words) in [
        (trust(0, &[1]), "threshold of 0"),
        (trust(3, &[1, 2]), "threshold of 3 is not possible with 2"),
        (trust(1, &[]), "not 0"),
        (trust(2, &[1, 1]), "named twice"),
    ] {
        let refused = refused(&trust, &[]);
        assert!(refused.contains(words), "{refused}");
    }
}

/// `eth-account` signed the SHA-256 of "update" in the same way.
#[test]
fn another_implementation_signs_releases_too() {
    let fixtures = include_str!("../../../wallet/tests/fixtures/eth_account.json");
    let fixtures: serde_json::Value = serde_json::from_str(fixtures).unwrap();
    let manifest = Hash::of(b"update");
    let signed = fixtures["signatures"].as_array().unwrap().iter();
    let signed: Vec<_> = signed.filter(|one| one["text"] == manifest.to_string()).collect();
    let text = |value: &serde_json::Value| value.as_str().unwrap().to_owned();
    let signers: Vec<Address> = signed.iter().map(|one| text(&one["address"]).parse().unwrap()).collect();
    let signatures: Vec<String> = signed.iter().map(|one| text(&one["signature"])).collect();
    let trust = Trust { threshold: 4, signers };
    assert_eq!(trust.check(&manifest, &signatures).unwrap(), trust.signers);
}

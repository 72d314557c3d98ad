//! No wallet has to sign more than 1,024 bytes.

use orama_wallet::invite::Invite;
use orama_wallet::owner::{Holder, Owner, Succession, WALLETS_MAX, join};
use orama_wallet::statement::{NodeId, UtcSeconds};
use orama_wallet::{SecretKey, SignIn, VerifyError, summary};

const CLUSTER: &str = "AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI=";

fn key(number: u8) -> SecretKey {
    SecretKey::from_bytes(&[number; 32]).unwrap()
}

#[test]
fn the_format_never_changes() {
    let text =
        format!("title\n\nkey {}\n{}\n{}", "é".repeat(67), "ab ".repeat(60), "0123456789\n".repeat(100));
    let hash = "271163930f114c668c0c41c2357abb8c98827a9186edddac319b3c08ebf71fd5";
    let (word, line, rest) = ("é".repeat(16), "ab ".repeat(53), "0123456789\n".repeat(62));
    let expected = format!(
        "OramaOS summary 1\nsha256 {hash}\n\ntitle\nkey {word}...\n{line}a...\n{rest}\nlines omitted 38"
    );
    assert_eq!(summary(&text), Some(expected));
}

#[test]
fn a_text_of_any_shape_fits() {
    assert_eq!([1024, 1025].map(|length| summary(&"x".repeat(length)).is_some()), [false, true]);
    for piece in ["x", "x ", "𐐀", "𐐀𐐀𐐀 "] {
        for width in 0..200 {
            let line = piece.repeat(width) + "\n";
            assert!(summary(&line.repeat(1 + 4000 / line.len())).unwrap().len() <= 1024, "{line}");
        }
    }
}

#[test]
fn a_signature_over_a_summary_covers_what_is_omitted_and_counts_once() {
    let (wallet, text) = (key(1).public_key().address(), "a line\n".repeat(5000));
    let (owner, short) = (Owner::from(wallet), summary(&(text.clone() + "yes")).unwrap());
    let (marked, whole) = (key(1).sign(&short).over_summary(), key(1).sign(&(text.clone() + "yes")));
    let verify = |end: &str, signatures: &[_]| owner.verify(&(text.clone() + end), &join(signatures));
    assert_eq!([verify("yes", &[marked]), verify("yes", &[whole])], [Ok(()); 2]);
    assert_eq!(verify("yes", &[marked, whole]), Err(VerifyError::Twice(wallet)));
    assert!(verify("not", &[marked]).is_err() && marked.recover(&short).is_err());
}

#[test]
fn the_summary_of_the_largest_succession_names_every_wallet() {
    let keys = Vec::from_iter((1..=WALLETS_MAX as u8).map(key));
    let holder = |key: &SecretKey| Holder { wallet: key.public_key().address(), seal_to: key.public_key() };
    let holders = Vec::from_iter(keys.iter().map(holder));
    let mut owner = Owner::from(holders[0].wallet);
    for threshold in [7, 4] {
        let next = Succession::new((&owner, CLUSTER), (threshold, holders.clone()), []).unwrap();
        let short = summary(&next.text()).unwrap();
        assert!(
            short.ends_with("omitted 0") && holders.iter().all(|it| short.contains(&it.wallet.to_string()))
        );
        let mut signatures = Vec::from_iter(keys.iter().map(|key| key.sign(&short).over_summary()));
        signatures[0] = keys[0].sign(&next.text());
        owner = next.signed(&signatures).unwrap();
        assert_eq!(owner.threshold(), threshold);
    }
}

#[test]
fn the_longest_sign_in_and_invite_need_no_summary() {
    let (seal_to, valid_until) = (key(1).public_key(), UtcSeconds::from_unix_seconds(1 << 32).unwrap());
    let (key, cluster, certificate) = (seal_to.address(), CLUSTER.parse().unwrap(), [0; 32]);
    let names = || (1..1024).rev().map(|length| "a".repeat(length));
    let sign_in = SignIn::new(key, certificate, valid_until).unwrap();
    let sign_in = names().find_map(|origin| sign_in.clone().at_origin(&origin)).unwrap();
    let node: NodeId = names().find_map(|name| name.parse().ok()).unwrap();
    let invite = Invite {
        node,
        cluster,
        key,
        countersigner: key,
        certificate,
        operator: cluster,
        seal_to,
        valid_until,
        worker: true,
    };
    assert_eq!([summary(&sign_in.to_string()), summary(&invite.to_string())], [None, None]);
}

use super::*;
use crate::SecretKey;

const CLUSTER: &str = "BQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQU=";

fn key(byte: u8) -> SecretKey {
    SecretKey::from_bytes(&[byte; 32]).unwrap()
}

fn address(byte: u8) -> Address {
    key(byte).public_key().address()
}

fn holder(byte: u8) -> Holder {
    Holder { wallet: address(byte), seal_to: key(byte).public_key() }
}

fn sign(text: &str, by: &[u8]) -> Vec<Signature> {
    by.iter().map(|byte| key(*byte).sign(text)).collect()
}

fn draft(owner: &Owner, threshold: usize, wallets: &[u8], kept: &[&str]) -> Result<Succession, OwnerError> {
    let holders = wallets.iter().copied().map(holder).collect();
    Succession::new((owner, CLUSTER), (threshold, holders), kept.iter().copied())
}

fn next(
    owner: &Owner,
    threshold: usize,
    wallets: &[u8],
    kept: &[&str],
    by: &[u8],
) -> Result<Owner, OwnerError> {
    let succession = draft(owner, threshold, wallets, kept)?;
    succession.signed(&sign(&succession.text(), by))
}

fn two_of_three() -> Owner {
    next(&address(1).into(), 2, &[1, 2, 3], &["old"], &[1, 2, 3]).unwrap()
}

fn verify(owner: &Owner, text: &str, by: &[u8]) -> Result<(), VerifyError> {
    owner.verify(text, &join(&sign(text, by)))
}

#[test]
fn a_text_needs_the_threshold_of_different_current_wallets() {
    let owner = two_of_three();
    assert_eq!(verify(&owner, "new", &[3, 1]), Ok(()));
    assert_eq!(verify(&owner, "new", &[1]), Err(VerifyError::TooFew { found: 1, needed: 2 }));
    assert_eq!(verify(&owner, "new", &[]), Err(VerifyError::TooFew { found: 0, needed: 2 }));
    assert_eq!(verify(&owner, "new", &[2, 2]), Err(VerifyError::Twice(address(2))));
    assert_eq!(verify(&owner, "new", &[2, 9]), Err(VerifyError::Stranger(address(9))));
    assert_eq!(verify(&owner, "new", &[1; 15]), Err(VerifyError::TooMany));
    assert!(matches!(owner.verify("new", ",,"), Err(VerifyError::Malformed(_))));
}

#[test]
fn a_former_owner_signs_nothing_new_and_what_is_kept_stays_valid() {
    let second = two_of_three();
    assert_eq!(verify(&second, "old", &[1]), Ok(()));
    assert!(verify(&second, "old", &[2]).is_err(), "a kept text still needs an owner's signature");
    let third = next(&second, 2, &[2, 3, 4], &["old", "middle"], &[2, 3, 4]).unwrap();
    assert_eq!((verify(&third, "old", &[1]), verify(&third, "middle", &[1, 2])), (Ok(()), Ok(())));
    assert!(verify(&third, "new", &[1]).is_err() && verify(&third, "new", &[1, 2]).is_err());
    assert_eq!(third.verify_ever("new", &join(&sign("new", &[1]))), Ok(()));
    assert_eq!((third.number(), third.founder(), third.former()), (2, address(1), vec![address(1)]));
    let fourth = next(&third, 1, &[4], &[], &[3, 4]).unwrap();
    assert!(verify(&fourth, "old", &[1]).is_err(), "only the last list counts");
}

#[test]
fn a_succession_needs_both_thresholds_and_every_added_wallet() {
    let owner = two_of_three();
    let unsigned = |result: Result<Owner, _>| matches!(result, Err(OwnerError::Unsigned { number: 2, .. }));
    assert!(unsigned(next(&owner, 2, &[2, 3, 4], &[], &[2, 4])), "the old threshold");
    assert!(unsigned(next(&owner, 3, &[1, 2, 3], &[], &[1, 2])), "the new threshold");
    assert!(unsigned(next(&owner, 2, &[2, 3, 4], &[], &[2, 3])), "the added wallet");
    for (by, problem) in
        [([2, 2, 4], VerifyError::Twice(address(2))), ([2, 9, 4], VerifyError::Stranger(address(9)))]
    {
        assert_eq!(next(&owner, 2, &[2, 3, 4], &[], &by), Err(OwnerError::Signature { number: 2, problem }));
    }
    let refusal = |threshold, wallets: &[u8]| draft(&owner, threshold, wallets, &[]).err().unwrap();
    assert_eq!(refusal(0, &[1]), OwnerError::Threshold { threshold: 0, wallets: 1 });
    assert_eq!(refusal(2, &[1]), OwnerError::Threshold { threshold: 2, wallets: 1 });
    assert_eq!(refusal(2, &[1, 1]), OwnerError::NamedTwice(address(1)));
    assert_eq!(refusal(1, &[1, 2, 3, 4, 5, 6, 7, 8]), OwnerError::Wallets(8));
}

#[test]
fn replays_and_forks_are_refused_and_skipped_successions_are_followed() {
    let (first, second) = (Owner::from(address(1)), two_of_three());
    let third = next(&second, 1, &[2], &[], &[2, 3]).unwrap();
    assert_eq!(first.is_succeeded_by(&third), Ok(true));
    assert_eq!(second.is_succeeded_by(&third), Ok(true));
    assert_eq!(third.is_succeeded_by(&third), Ok(false));
    assert_eq!(third.is_succeeded_by(&second), Err(OwnerError::Replay { found: 1, held: 2 }));
    let fork = next(&first, 1, &[1], &[], &[1]).unwrap();
    assert_eq!(second.is_succeeded_by(&fork), Err(OwnerError::Fork(1)));
    let longer_fork = next(&fork, 1, &[1], &[], &[1]).unwrap();
    assert_eq!(second.is_succeeded_by(&longer_fork), Err(OwnerError::Fork(1)));
    assert_eq!(Owner::from(address(9)).is_succeeded_by(&second), Err(OwnerError::Unrelated(address(9))));
}

#[test]
fn a_chain_is_followed_from_any_of_its_wallets_and_every_change_is_noticed() {
    let owner = two_of_three();
    let text = owner.successions().unwrap();
    assert_eq!(Owner::of(address(3), Some(text)), Ok(owner.clone()));
    assert_eq!(Owner::of(address(9), Some(text)), Err(OwnerError::Unrelated(address(9))));
    for index in (0..text.len()).step_by(23) {
        let mut changed = text.as_bytes().to_vec();
        changed[index] = if changed[index] == b'1' { b'2' } else { b'1' };
        assert!(Owner::read(str::from_utf8(&changed).unwrap()).is_err(), "{index}");
        assert_eq!(Owner::read(&text[..index]), Err(OwnerError::Format));
    }
    assert_eq!(Owner::read(&" ".repeat(SUCCESSIONS_LIMIT_BYTES + 1)), Err(OwnerError::TooLong));
}

#[test]
fn the_largest_cluster_has_room_for_seventeen_successions_of_three_wallets() {
    // Admissions, dismissals and statements.
    let kept: Vec<String> = (0..250 + 250 + 32).map(|number| number.to_string()).collect();
    let kept: Vec<&str> = kept.iter().map(String::as_str).collect();
    let mut owner = two_of_three();
    for added in 4..20 {
        let wallets = [added - 2, added - 1, added];
        owner = next(&owner, 2, &wallets, &kept, &wallets).unwrap();
    }
    assert_eq!(owner.number(), 17);
    let many: Vec<String> = (0..2000).map(|number| number.to_string()).collect();
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    assert_eq!(draft(&owner, 2, &[17, 18, 19], &many).err(), Some(OwnerError::TooLong));
}

#[test]
fn the_signed_text_never_changes() {
    let expected = [
        "OramaOS succession 1",
        &format!("cluster {CLUSTER}"),
        "number 1",
        &format!("after founder {}", address(1)),
        "threshold 1",
        &format!("wallet {} seal to {}", address(2), key(2).public_key()),
        "kept sha256 e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
    ];
    assert_eq!(draft(&address(1).into(), 1, &[2], &[]).unwrap().text(), expected.join("\n"));
    assert_eq!(format!(" {}\r\n", holder(2)).parse(), Ok(holder(2)));
}

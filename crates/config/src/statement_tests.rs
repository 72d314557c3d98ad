//! What an authority accepts, with real signatures.

use orama_protocol::Redacted;
use orama_protocol::finalize::Finalize;
use orama_wallet::SecretKey;

use super::*;

fn wallet(number: u8) -> SecretKey {
    SecretKey::from_bytes(&[number; 32]).unwrap()
}

fn address(number: u8) -> Address {
    wallet(number).public_key().address()
}

fn unsigned(sequence: u64) -> OwnerStatement {
    draft("id", sequence, &Finalize { release: "1.0".into() }).unwrap()
}

fn signed(mut statement: OwnerStatement, wallets: &[u8]) -> OwnerStatement {
    statement.signatures =
        wallets.iter().map(|number| wallet(*number).sign(&statement.text()).to_string()).collect();
    statement
}

const CLUSTER: &str = "BQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQU=";

/// All of the wallets sign.
fn succeeded(owner: &Owner, threshold: usize, wallets: &[u8]) -> Owner {
    let holder =
        |number: &u8| owner::Holder { wallet: address(*number), seal_to: wallet(*number).public_key() };
    let next =
        owner::Succession::new((owner, CLUSTER), (threshold, wallets.iter().map(holder).collect()), []);
    let next = next.unwrap();
    next.signed(&Vec::from_iter(wallets.iter().map(|number| wallet(*number).sign(&next.text())))).unwrap()
}

#[test]
fn a_statement_of_successions_is_no_replay_no_fork_and_for_this_cluster() {
    let founder = Owner::from(address(1));
    let second = succeeded(&founder, 2, &[1, 2, 3]);
    let third = succeeded(&second, 2, &[2, 3, 4]);
    let status = |held: &Owner, cluster, offered: &OwnerStatement| {
        Authority::of(Some(held.clone()), cluster).verify(offered).err().map(|refusal| refusal.status())
    };
    let latest = of_successions(&third).unwrap();
    assert_eq!(status(&founder, Some(CLUSTER), &latest), None);
    assert_eq!(status(&third, Some(CLUSTER), &latest), None);
    assert_eq!(status(&third, Some(CLUSTER), &of_successions(&second).unwrap()), Some(409));
    assert_eq!(
        status(&second, Some(CLUSTER), &of_successions(&succeeded(&founder, 1, &[1])).unwrap()),
        Some(409)
    );
    assert_eq!(status(&founder, Some(CLUSTER), &OwnerStatement { sequence: 9, ..latest.clone() }), Some(400));
    assert_eq!(
        status(&founder, Some("other"), &OwnerStatement { cluster: "other".into(), ..latest.clone() }),
        Some(403)
    );
    assert_eq!(status(&founder, None, &latest), Some(403));
    assert_eq!(status(&address(9).into(), Some(CLUSTER), &latest), Some(403));
    assert_eq!(Authority::Gateway.verify(&latest), Err(Refusal::NoOwner));

    let blocking = signed(unsigned(i64::MAX as u64), &[1]);
    let held = BTreeMap::from([(blocking.kind.clone(), blocking)]);
    assert_eq!(Authority::of(Some(third), None).admit(&held, &signed(unsigned(2), &[2, 4])), Ok(Taken::New));
}

#[test]
fn the_threshold_counts_different_wallets_of_the_owner() {
    let two_of_three = Authority::of(Some(succeeded(&address(1).into(), 2, &[1, 2, 3])), None);
    let verify = |wallets: &[u8]| two_of_three.verify(&signed(unsigned(1), wallets));
    assert_eq!(verify(&[3, 1]), Ok(()));
    assert_eq!(verify(&[1]), Err(Refusal::TooFewSignatures { found: 1, needed: 2 }));
    assert_eq!(verify(&[1, 4]), Err(Refusal::ForeignSignature));
    let mut twice = signed(unsigned(1), &[1, 1]);
    twice.signatures[1] = format!("0x{}", twice.signatures[1].to_uppercase());
    assert_eq!(two_of_three.verify(&twice), Err(Refusal::SignedTwice(address(1))));

    assert_eq!(Authority::of_node(None, None).verify(&unsigned(1)), Ok(()));
    assert_eq!(Authority::of_node(None, Some("id")).verify(&unsigned(1)), Err(Refusal::NoOwner));
    assert!(Authority::of_node(Some(address(1)), None).verify(&unsigned(1)).is_err());
}

#[test]
fn the_signature_binds_every_field_and_no_field_imitates_another() {
    let mut genuine = unsigned(1);
    genuine.attach(Redacted::new("salted".into()));
    let (genuine, owner) = (signed(genuine, &[1]), Authority::of_node(Some(address(1)), None));
    assert!(
        genuine
            .text()
            .starts_with("OramaOS statement 1\ncluster id\nkind finalize\nsequence 1\nsecret sha256 ")
    );
    assert_eq!(owner.admit(&BTreeMap::new(), &genuine), Ok(Taken::New));
    type Edit = fn(&mut OwnerStatement);
    let edits: [(Edit, u16); 12] = [
        (|it| it.cluster = "other".into(), 403),
        (|it| it.kind = "rollback".into(), 403),
        (|it| it.sequence = 2, 403),
        (|it| it.body.push('\n'), 403),
        (|it| it.attach(Redacted::new("another".into())), 403),
        (|it| it.secret = Some(Redacted::new("another".into())), 400),
        (|it| it.secret = None, 400),
        (|it| it.cluster.push_str("\nkind x"), 400),
        (|it| it.kind = "../x".into(), 400),
        (|it| it.sequence = u64::MAX, 400),
        (|it| it.body.push('\u{202e}'), 400),
        (|it| it.signatures = vec![it.signatures[0].clone(); 17], 400),
    ];
    for (index, (edit, status)) in edits.into_iter().enumerate() {
        let mut edited = genuine.clone();
        edit(&mut edited);
        assert_eq!(owner.admit(&BTreeMap::new(), &edited).map_err(|it| it.status()), Err(status), "{index}");
    }
}

#[test]
fn only_a_higher_number_of_the_same_cluster_replaces_a_statement() {
    let held = BTreeMap::from([("finalize".to_owned(), unsigned(5))]);
    let admit = |statement| Authority::Gateway.admit(&held, &statement);
    assert_eq!(admit(unsigned(9)), Ok(Taken::New));
    assert_eq!(admit(unsigned(5)), Ok(Taken::Known));
    assert_eq!(admit(unsigned(4)), Err(Refusal::Replay { found: 4, held: 5 }));
    assert_eq!(admit(OwnerStatement { body: "release = '2'".into(), ..unsigned(5) }), Err(Refusal::Fork(5)));
    assert_eq!(admit(OwnerStatement { kind: "other".into(), ..unsigned(1) }), Ok(Taken::New));
    let foreign = OwnerStatement { cluster: "other".into(), kind: "other".into(), ..unsigned(9) };
    assert!(matches!(admit(foreign), Err(Refusal::OtherCluster { .. })));
}

#[test]
fn a_false_claim_cannot_use_up_the_sequence_numbers() {
    let (owner, last) = (Authority::owner(address(1), "id"), i64::MAX as u64);
    assert_eq!(owner.next_sequence([&unsigned(last)], [3, last]), 4);
    assert_eq!(owner.next_sequence([&signed(unsigned(1 << 40), &[1])], []), (1 << 40) + 1);
}

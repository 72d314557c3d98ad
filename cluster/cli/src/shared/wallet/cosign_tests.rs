//! Which of several wallets sign.

use orama_wallet::owner::{Holder, Succession};

use super::*;

#[test]
fn a_former_wallet_decrypts_and_the_current_one_signs_whichever_is_the_cosigner() {
    let key = |byte| SecretKey::from_bytes(&[byte; 32]).unwrap();
    let sealed = orama_wallet::seal_key(&key(1).public_key(), &[7; 32]).unwrap();
    let (former, current) = (key(1).public_key().address(), key(2).public_key().address());
    for (first, second) in [(1, 2), (2, 1)] {
        let wallet = Wallet { cosigners: Cosigners(vec![key(second)]), ..Wallet::from(key(first)) };
        assert_eq!(*wallet.open_key_of(&former, &sealed).unwrap(), [7; 32]);
        wallet.signatures_for(&current.into(), "unlock").unwrap()[0].verify("unlock", &current).unwrap();
    }
    assert!(Wallet::from(key(2)).open_key_of(&former, &sealed).is_err());
}

#[test]
fn a_cosigner_that_cannot_help_is_named_instead_of_waiting_for_a_pasted_signature() {
    let key = |byte: u8| SecretKey::from_bytes(&[byte; 32]).unwrap();
    let address = |byte: u8| key(byte).public_key().address();
    let holders = [1, 2].map(|byte| Holder { wallet: address(byte), seal_to: key(byte).public_key() });
    let cluster = orama_mesh::PrivateKey::generate().public().to_string();
    let next = Succession::new((&Owner::from(address(1)), &cluster), (2, holders.into()), [""; 0]).unwrap();
    let owner = next.signed(&[1, 2].map(|byte| key(byte).sign(&next.text()))).unwrap();
    let sign = |cosigners: &[u8]| {
        let cosigners = Cosigners(cosigners.iter().copied().map(key).collect());
        Wallet { cosigners, ..Wallet::from(key(1)) }.sign_for(&owner, "text")
    };
    for (wrong, why) in [(3, "is not one of the owner's wallets"), (1, "is given twice")] {
        let refused = sign(&[wrong]).unwrap_err();
        assert!(refused.what().ends_with(&format!("{} {why}", address(wrong))), "{refused}");
    }
    owner.verify("text", &sign(&[3, 2]).unwrap()).unwrap();
}

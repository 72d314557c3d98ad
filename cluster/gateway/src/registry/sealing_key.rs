//! The key that backups are sealed to when the owner's wallet cannot decrypt.

use orama_wallet::PublicKey;
use orama_wallet::sealing::{PassphraseKey, Recipient};

use super::Registry;
use super::subject::{self, Has};
use crate::clients::sql::SqlError;

const RECORD: &str = "sealing_key";

impl<Tables: Has<subject::SealingKey>> Registry<Tables> {
    /// To whom a backup is sealed; none if no owner is known. The certificate is checked on each use, because
    /// whoever can write the registry must not become able to read backups.
    pub fn recipient(&self, configured: Option<PublicKey>) -> Result<Option<Recipient>, SqlError> {
        let Some(owner) = self.all().owner(configured)? else { return Ok(None) };
        let Some(text) = self.all().record::<String>(RECORD)? else {
            return Ok(Some(Recipient::Wallet(owner)));
        };
        match PassphraseKey::parse(&text) {
            Ok(key) if key.owner() == owner.address() => Ok(Some(Recipient::Passphrase(key.into()))),
            Ok(_) | Err(_) => Err(SqlError::Failed(
                "cannot use the stored sealing key: the owner did not certify it; run `orama cluster backup` with the \
                 owner's wallet to replace it"
                    .into(),
            )),
        }
    }

    /// None: the wallet itself.
    pub(crate) fn set_sealing_key(&self, key: Option<&PassphraseKey>) -> Result<(), SqlError> {
        match key {
            Some(key) => self.all().set_record(RECORD, &key.to_text()),
            None => self.all().remove_record(RECORD),
        }
    }
}

#[cfg(test)]
mod tests {
    use orama_wallet::SecretKey;
    use orama_wallet::keystore::Cost;

    use super::super::for_test;
    use super::*;

    #[test]
    fn backups_are_sealed_to_a_stored_key_only_if_the_owner_certified_it() {
        let folder = tempfile::tempdir().unwrap();
        let registry = for_test(folder.path());
        let [owner, stranger, inner] = [1, 2, 3].map(|byte| SecretKey::from_bytes(&[byte; 32]).unwrap());
        let certified = |wallet: &SecretKey| {
            let address = wallet.public_key().address();
            let signature = wallet.sign(&PassphraseKey::certificate(&address, &inner.public_key()));
            let text = PassphraseKey::write(&inner, (b"phrase", Cost::Cheap), (&address, &signature));
            PassphraseKey::parse(&text.unwrap()).unwrap()
        };
        let after = |key: Option<&PassphraseKey>| {
            registry.set_sealing_key(key).unwrap();
            registry.recipient(Some(owner.public_key())).map(Option::unwrap).ok()
        };
        let key = certified(&owner);
        assert_eq!(after(Some(&key)), Some(Recipient::Passphrase(key.into())));
        assert_eq!(after(Some(&certified(&stranger))), None);
        assert_eq!(after(None), Some(Recipient::Wallet(owner.public_key())));
    }
}

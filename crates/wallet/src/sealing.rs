//! To whom the owner's secrets are sealed: the wallet, or, if that only signs, a key under a passphrase that the wallet
//! certifies. Text sealed to the latter carries the encrypted key with it, so no other file is needed to open it.
//! The formats are in docs/reference/formats.md.

use serde::{Deserialize, Serialize};

use crate::keystore::{self, Cost};
use crate::owner::Owner;
use crate::{
    Address, KEY_BYTES, Keystore, PublicKey, RandomError, SEALED_OVERHEAD_BYTES, SealError, SecretKey,
    Signature, seal_key, sealed_from_text, sealed_to_text,
};

/// Longest text of a [`PassphraseKey`], bytes; a real one has about 900.
pub const KEY_LIMIT_BYTES: usize = 4096;
/// Starts the optional last line of a genesis or recovery statement.
const SEAL_TO: &str = "\nseal to ";

/// Hex digits of one sealed key.
const SEALED_KEY_CHARS: usize = 2 * (SEALED_OVERHEAD_BYTES + 2 * KEY_BYTES);
/// Most copies that are tried, as each may ask the operator's wallet.
const COPIES_MAX: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SealingKeyError {
    #[error("it is not a sealing key, or it is damaged")]
    Format,
    #[error("it is not certified by the wallet {0}")]
    Certificate(Address),
    #[error(transparent)]
    Keystore(#[from] keystore::ParseError),
}

/// An encrypted key whose certificate has been verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PassphraseKey {
    owner: Address,
    public: PublicKey,
    form: Form,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Form {
    owner: String,
    public_key: String,
    /// The owner's signature over [`PassphraseKey::certificate`].
    signature: String,
    keystore: serde_json::Value,
}

impl PassphraseKey {
    /// What the owner's wallet signs.
    pub fn certificate(owner: &Address, key: &PublicKey) -> String {
        format!("OramaOS sealing key 1\nowner {owner}\nkey {key}")
    }

    /// The text of a new key, for [`Self::parse`].
    pub fn write(
        key: &SecretKey,
        (passphrase, cost): (&[u8], Cost),
        (owner, signature): (&Address, &Signature),
    ) -> Result<String, RandomError> {
        let (keystore, public) = (Keystore::write(key, passphrase, cost)?, key.public_key());
        Ok(format!(
            r#"{{"owner":"{owner}","public_key":"{public}","signature":"{signature}","keystore":{keystore}}}"#
        ))
    }

    pub fn parse(text: &str) -> Result<Self, SealingKeyError> {
        let form = serde_json::from_str::<Form>(text).ok().filter(|_| text.len() <= KEY_LIMIT_BYTES);
        let form = form.ok_or(SealingKeyError::Format)?;
        let (Ok(owner), Ok(public), Ok(signature)) =
            (form.owner.parse(), form.public_key.parse(), form.signature.parse::<Signature>())
        else {
            return Err(SealingKeyError::Format);
        };
        let certificate = Self::certificate(&owner, &public);
        signature.verify(&certificate, &owner).map_err(|_| SealingKeyError::Certificate(owner))?;
        let key = Self { owner, public, form };
        // Opening a keystore checks its key against this address.
        if key.keystore()?.address() != Some(public.address()) {
            return Err(SealingKeyError::Format);
        }
        Ok(key)
    }

    /// One line of JSON.
    pub fn to_text(&self) -> String {
        serde_json::json!(self.form).to_string()
    }

    pub fn owner(&self) -> Address {
        self.owner
    }

    pub fn public_key(&self) -> PublicKey {
        self.public
    }

    pub fn keystore(&self) -> Result<Keystore, keystore::ParseError> {
        Keystore::parse(self.form.keystore.to_string().as_bytes())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Recipient {
    Wallet(PublicKey),
    Passphrase(Box<PassphraseKey>),
}

/// Seals one copy to each wallet of an owner, so that any one of them opens it. `None` before the first succession,
/// which is what names their keys.
pub fn seal_to_owner(owner: &Owner, key: &[u8; KEY_BYTES]) -> Option<Result<String, SealError>> {
    let holders = owner.holders();
    (!holders.is_empty()).then(|| holders.iter().map(|holder| seal_key(&holder.seal_to, key)).collect())
}

/// The copies that [`seal_to_owner`] joined; any other text is one copy.
pub fn copies(sealed: &str) -> Vec<&str> {
    let count = sealed.len() / SEALED_KEY_CHARS;
    if !sealed.is_ascii() || count * SEALED_KEY_CHARS != sealed.len() || !(1..=COPIES_MAX).contains(&count) {
        return vec![sealed];
    }
    (0..count).map(|index| &sealed[index * SEALED_KEY_CHARS..][..SEALED_KEY_CHARS]).collect()
}

impl Recipient {
    pub fn owner(&self) -> Address {
        match self {
            Self::Wallet(key) => key.address(),
            Self::Passphrase(key) => key.owner,
        }
    }

    /// Seals a key, as text for [`detach`].
    pub fn seal(&self, key: &[u8; KEY_BYTES]) -> Result<String, SealError> {
        let to = match self {
            Self::Wallet(public) => public,
            Self::Passphrase(key) => &key.public,
        };
        Ok(self.attach(&seal_key(to, key)?))
    }

    /// Makes what a node has sealed to this recipient self-contained. It stays hex, which is all that readers of
    /// recovery files and archives check.
    pub fn attach(&self, sealed: &str) -> String {
        match self {
            Self::Wallet(_) => sealed.to_owned(),
            Self::Passphrase(key) => sealed_to_text(format!("{}\n{sealed}", key.to_text()).as_bytes()),
        }
    }

    /// A genesis or recovery statement that has the node seal to this recipient. A node that does not know the added
    /// line refuses the statement, so it never seals to a wallet that cannot decrypt.
    pub fn name_in(&self, statement: &impl std::fmt::Display) -> String {
        match self {
            Self::Wallet(_) => statement.to_string(),
            Self::Passphrase(key) => format!("{statement}{SEAL_TO}{}", key.public),
        }
    }
}

/// Undoes [`Recipient::name_in`]. A malformed line stays in the statement, which then does not parse.
pub fn named_in(statement: &str) -> (&str, Option<PublicKey>) {
    let named = statement.rsplit_once(SEAL_TO).and_then(|(rest, key)| Some((rest, Some(key.parse().ok()?))));
    named.unwrap_or((statement, None))
}

/// Undoes [`Recipient::attach`]: the key, if one is attached, and the sealed text itself.
pub fn detach(text: &str) -> Result<(Option<PassphraseKey>, String), SealingKeyError> {
    // ECIES begins with the byte 4.
    let Some(bytes) = sealed_from_text(text).ok().filter(|bytes| bytes.starts_with(b"{")) else {
        return Ok((None, text.to_owned()));
    };
    let parts = str::from_utf8(&bytes).ok().and_then(|text| text.split_once('\n'));
    let (key, sealed) = parts.ok_or(SealingKeyError::Format)?;
    Ok((Some(PassphraseKey::parse(key)?), sealed.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{open, opened_key};

    fn key(byte: u8) -> SecretKey {
        SecretKey::from_bytes(&[byte; 32]).unwrap()
    }

    /// Key `inner` of the wallet 1, certified by `signer`.
    fn text(inner: u8, signer: u8) -> String {
        let owner = key(1).public_key().address();
        let signature = key(signer).sign(&PassphraseKey::certificate(&owner, &key(inner).public_key()));
        PassphraseKey::write(&key(inner), (b"phrase", Cost::Cheap), (&owner, &signature)).unwrap()
    }

    fn recipient() -> Recipient {
        Recipient::Passphrase(PassphraseKey::parse(&text(2, 1)).unwrap().into())
    }

    #[test]
    fn sealed_text_and_the_passphrase_suffice() {
        let (attached, sealed) = detach(&recipient().seal(&[9; 32]).unwrap()).unwrap();
        let keystore = attached.unwrap().keystore().unwrap();
        assert!(keystore.open(b"another").is_err());
        let opened = open(&keystore.open(b"phrase").unwrap(), &sealed_from_text(&sealed).unwrap());
        assert_eq!(*opened_key(&opened.unwrap()).unwrap(), [9; 32]);

        let plain = Recipient::Wallet(key(1).public_key()).seal(&[9; 32]).unwrap();
        assert_eq!(detach(&plain).unwrap(), (None, plain));
    }

    #[test]
    fn joined_copies_come_apart_and_any_other_text_stays_whole() {
        let sealed = [1, 2, 3].map(|byte| seal_key(&key(byte).public_key(), &[9; 32]).unwrap());
        assert_eq!(copies(&sealed.concat()), sealed);
        let too_many = sealed[0].repeat(COPIES_MAX + 1);
        for whole in ["", &sealed[0], &sealed.concat()[2..], &too_many, &"ä".repeat(SEALED_KEY_CHARS)] {
            assert_eq!(copies(whole), [whole]);
        }
        assert!(seal_to_owner(&key(1).public_key().address().into(), &[9; 32]).is_none());
    }

    #[test]
    fn a_key_that_the_owner_did_not_certify_is_refused() {
        let owner = key(1).public_key().address();
        assert_eq!(PassphraseKey::parse(&text(2, 3)), Err(SealingKeyError::Certificate(owner)));
        let [mut certified, other] =
            [2, 3].map(|inner| serde_json::from_str::<Form>(&text(inner, 1)).unwrap());
        certified.keystore = other.keystore;
        let swapped = serde_json::to_string(&certified).unwrap();
        for bad in [&swapped, "", "{}", &text(2, 1)[..500], &(text(2, 1) + &" ".repeat(KEY_LIMIT_BYTES))] {
            assert_eq!(PassphraseKey::parse(bad), Err(SealingKeyError::Format));
        }
    }

    #[test]
    fn only_a_passphrase_key_changes_a_statement() {
        assert_eq!(Recipient::Wallet(key(1).public_key()).name_in(&"a\nb"), "a\nb");
        assert_eq!(named_in(&recipient().name_in(&"a\nb")), ("a\nb", Some(key(2).public_key())));
        assert_eq!(named_in("a\nseal to 04"), ("a\nseal to 04", None));
    }
}

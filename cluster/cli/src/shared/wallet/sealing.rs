//! The key that the owner's secrets are sealed to, proven to open before anything depends on it: the wallet itself, or,
//! if that cannot decrypt, a passphrase-protected key that it certifies. Also opens what was sealed to either.

use orama_protocol::recovery::{SEALING_KEY_PATH, SealingKeyChoice};
use orama_wallet::keystore::Cost;
use orama_wallet::sealing::{PassphraseKey, Recipient, copies, detach};
use orama_wallet::{Address, PublicKey, SecretKey, seal_key};
use zeroize::Zeroizing;

use super::{ADDRESS_TEXT, Signer, Wallet, decrypt, keyring};
use crate::clients::gateway::Gateway;
use crate::failure::{Exit, Failure};
use crate::output::Output;

type Key = Zeroizing<[u8; 32]>;

/// Exists only after a test value was sealed to it and opened again.
pub struct SealingKey(Recipient);

impl SealingKey {
    /// Fails unless the wallet is that of `owner`. May create a passphrase key.
    pub fn prove(wallet: &Wallet, owner: Option<&Address>, output: &Output) -> Result<Self, Failure> {
        if wallet.only_signs() {
            owner.map_or(Ok(()), |owner| wallet.expect_owner(owner))?;
            let owner = wallet.address()?;
            let key =
                keyring::of(&owner).map_or_else(|| create(wallet, &owner, "it only signs", output), Ok)?;
            return Self::prove_passphrase(wallet, key);
        }
        let public = match owner {
            Some(owner) => wallet.sign_as(owner, ADDRESS_TEXT)?.recover(ADDRESS_TEXT).map_err(failed)?,
            None => wallet.public_key()?,
        };
        let owner = public.address();
        let key = match matches!(wallet.signer, Signer::Program(_)).then(|| keyring::of(&owner)).flatten() {
            Some(key) => key,
            None => match test(&public, |sealed| wallet.decrypt(sealed)) {
                Ok(()) => return Ok(Self(Recipient::Wallet(public))),
                Err(why) => create(wallet, &owner, why.what(), output)?,
            },
        };
        Self::prove_passphrase(wallet, key)
    }

    fn prove_passphrase(wallet: &Wallet, key: PassphraseKey) -> Result<Self, Failure> {
        let secret = wallet.keyring.unlock(&key)?;
        test(&key.public_key(), |sealed| decrypt(&secret, sealed))?;
        Ok(Self(Recipient::Passphrase(key.into())))
    }

    pub fn recipient(&self) -> &Recipient {
        &self.0
    }

    pub fn owner(&self) -> Address {
        self.0.owner()
    }

    /// Self-contained text for [`Wallet::open_key`].
    pub fn seal(&self, key: &[u8; 32]) -> Result<String, Failure> {
        self.0.seal(key).map_err(failed)
    }

    /// Has the gateway seal its backups to this key.
    pub fn register(&self, gateway: &Gateway) -> Result<(), Failure> {
        match &self.0 {
            Recipient::Wallet(_) => Self::send(None, &self.owner(), gateway),
            Recipient::Passphrase(key) => Self::send(Some(key.to_text()), &self.owner(), gateway),
        }
    }

    /// The same without a wallet, if genesis has left a passphrase key of this owner on this machine.
    pub fn register_stored(owner: &Address, gateway: &Gateway) -> Result<(), Failure> {
        keyring::of(owner).map_or(Ok(()), |key| Self::send(Some(key.to_text()), owner, gateway))
    }

    fn send(key: Option<String>, wallet: &Address, gateway: &Gateway) -> Result<(), Failure> {
        let doing = "cannot give the gateway the sealing key for its backups";
        let choice = SealingKeyChoice { key: key.clone(), wallet: Some(wallet.to_string()) };
        gateway.post(SEALING_KEY_PATH, &choice).map(drop).map_err(|error| error.into_failure(doing))
    }

    pub fn has_passphrase(&self) -> bool {
        matches!(self.0, Recipient::Passphrase(_))
    }
}

fn test(to: &PublicKey, open: impl FnOnce(&str) -> Result<Key, Failure>) -> Result<(), Failure> {
    let value = SecretKey::generate().map_err(failed)?.expose();
    if open(&seal_key(to, &value).map_err(failed)?)? == value {
        return Ok(());
    }
    Err(Failure::new(Exit::Failed, "it decrypted a test value to something else"))
}

/// Returns the key as it was read back from the disk.
fn create(wallet: &Wallet, owner: &Address, why: &str, output: &Output) -> Result<PassphraseKey, Failure> {
    output.warning(&format!(
        "the wallet cannot decrypt ({why}), so keys are sealed to a separate key under a passphrase. \
         Without that passphrase, recovery files and backups cannot be opened"
    ));
    let passphrase = wallet.keyring.new_passphrase()?;
    let secret = SecretKey::generate().map_err(failed)?;
    output.progress(&format!("signing: {} is a sealing key of {owner}", secret.public_key().address()));
    let signature = wallet.sign_as(owner, &PassphraseKey::certificate(owner, &secret.public_key()))?;
    let text = PassphraseKey::write(&secret, (passphrase.as_bytes(), Cost::Standard), (owner, &signature));
    let path = keyring::keep(&PassphraseKey::parse(&text.map_err(failed)?).map_err(failed)?)?;
    output
        .progress(&format!("the sealing key is in {}, and in each recovery file and backup", path.display()));
    keyring::read(&path)
}

/// What a node's header holds does not say to whom it is sealed, so the likeliest keys are tried first.
pub(super) fn open(wallet: &Wallet, owner: Option<&Address>, text: &str) -> Result<Key, Failure> {
    let (attached, sealed) = detach(text).map_err(|error| {
        Failure::new(Exit::Failed, format!("cannot read the attached sealing key: {error}"))
            .next("try another copy")
    })?;
    if let Some(key) = attached {
        let secret = wallet.keyring.unlock(&key)?;
        // For this machine's next genesis unlock or unseal.
        if let Err(failure) = keyring::keep(&key) {
            crate::output::warn(failure.what());
        }
        if let Ok(opened) = decrypt(&secret, &sealed) {
            return Ok(opened);
        }
    }
    // After a succession there is a copy for each wallet, and `owner` may be any of them or a former one.
    let copies = copies(&sealed);
    if let Some(opened) = wallet.cosigners.0.iter().find_map(|key| any(&copies, |it| decrypt(key, it)).ok()) {
        return Ok(opened);
    }
    let (owner, is_wallet_last) = match &wallet.signer {
        Signer::Keystore(key) => (Some(key.public_key().address()), false),
        Signer::Program(_) if copies.len() > 1 => (None, false),
        Signer::Program(_) => (owner.copied(), owner.is_some()),
        Signer::Desktop(_) | Signer::External(_) => (owner.copied(), true),
    };
    let own = wallet.only_signs().then(|| wallet.address().ok()).flatten();
    let is_likely =
        |key: &PassphraseKey| owner.is_none_or(|owner| key.owner() == owner) || Some(key.owner()) == own;
    // None is the wallet.
    let stored = keyring::keys().into_iter().filter(is_likely);
    let mut candidates: Vec<Option<PassphraseKey>> = stored.map(Some).collect();
    candidates.insert(if is_wallet_last { candidates.len() } else { 0 }, None);
    let mut failures = Vec::new();
    for candidate in candidates {
        let opened = match candidate {
            Some(key) => {
                wallet.keyring.unlock(&key).and_then(|secret| any(&copies, |copy| decrypt(&secret, copy)))
            }
            None => any(&copies, |copy| wallet.decrypt(copy)),
        };
        match opened {
            Ok(opened) => return Ok(opened),
            Err(failure) => failures.push(failure),
        }
    }
    // A wrong or missing passphrase is what the operator can mend.
    let likeliest = failures.iter().position(|failure| failure.exit == Exit::Usage).unwrap_or(0);
    Err(failures.swap_remove(likeliest))
}

/// The first copy that opens, or why the last one did not. There is at least one.
fn any(copies: &[&str], open: impl Fn(&str) -> Result<Key, Failure>) -> Result<Key, Failure> {
    copies[1..].iter().fold(open(copies[0]), |opened, copy| opened.or_else(|_| open(copy)))
}

fn failed(error: impl std::error::Error) -> Failure {
    Failure::because(Exit::Failed, &error)
}

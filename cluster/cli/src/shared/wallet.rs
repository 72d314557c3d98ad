//! The operator's wallet: a keystore file, the program `rw`, the desktop wallet or an external signer. Signs statements
//! and decrypts sealed keys, and never prints a private key. Commands do not know which kind they use.

mod choice;
mod cosign;
mod desktop;
mod external;
mod keyring;
pub mod password;
mod rw;
mod sealing;
mod socket;

use std::cell::OnceCell;
use std::path::{Path, PathBuf};

use orama_wallet::owner::Owner;
use orama_wallet::{
    Address, Keystore, PublicKey, SecretKey, Signature, keystore, open, opened_key, sealed_from_text,
};
use zeroize::Zeroizing;

use self::choice::Chosen;
pub use self::choice::{WalletArgs, default_keystore};
use self::cosign::Cosigners;
use self::desktop::Desktop;
use self::keyring::Keyring;
pub use self::sealing::SealingKey;
use crate::bounded;
use crate::failure::{Exit, Failure};
use crate::local::path_variable;
use crate::shared::environment::{Environment, WalletChoice};

/// Signed to learn a wallet's public key.
const ADDRESS_TEXT: &str =
    "OramaOS address 1\nThis tells the orama command your address, and allows nothing.";

pub struct Wallet {
    signer: Signer,
    chosen: Chosen,
    keyring: Keyring,
    cosigners: Cosigners,
}

enum Signer {
    Program(PathBuf),
    Keystore(SecretKey),
    Desktop(Desktop),
    External(Address),
}

impl Signer {
    fn open(Chosen { wallet, password_file }: &Chosen) -> Result<Self, Failure> {
        match wallet {
            WalletChoice::Keystore(path) => open_keystore(path, password_file.as_deref()).map(Self::Keystore),
            WalletChoice::Program(program) => rw::find(program).map(Self::Program).ok_or_else(|| {
                choice::missing(format!("cannot find the wallet program {}", program.display()))
            }),
            WalletChoice::Desktop => Desktop::find().map(Self::Desktop),
            WalletChoice::External(address) => Ok(Self::External(*address)),
        }
    }
}

impl Wallet {
    /// A keystore is opened immediately, so that a wrong password stops a command before it changes anything.
    /// Each flag overrides its own variable.
    pub fn find(args: &WalletArgs) -> Result<Self, Failure> {
        let passphrase_file = args.passphrase_file.clone().or_else(|| path_variable("ORAMA_PASSPHRASE_FILE"));
        let chosen = args.choose()?;
        if matches!(chosen.wallet, WalletChoice::External(_))
            && passphrase_file.as_deref() == Some(Path::new("-"))
        {
            let what = "cannot read the passphrase from stdin: --external-signer reads signatures from it";
            return Err(
                Failure::new(Exit::Usage, what).next("give --passphrase-file FILE, or let the CLI prompt")
            );
        }
        let (signer, cosigners) = (Signer::open(&chosen)?, Cosigners::open(&args.cosigners)?);
        Ok(Self { signer, chosen, keyring: Keyring::new(passphrase_file), cosigners })
    }

    /// For a command that may not need it. It is opened only once, as its password may come from stdin.
    pub fn find_once<'a>(args: &WalletArgs, opened: &'a OnceCell<Self>) -> Result<&'a Self, Failure> {
        match opened.get() {
            Some(wallet) => Ok(wallet),
            None => Self::find(args).map(|found| opened.get_or_init(|| found)),
        }
    }

    /// Whether any wallet would be chosen.
    pub fn is_there(args: &WalletArgs) -> bool {
        args.find().is_some()
    }

    /// Makes this the wallet of the environment's later commands.
    pub fn remember(&self, environment: &Environment, owner: &Owner) -> Result<(), Failure> {
        self.chosen.remember(environment, owner)
    }

    /// personal_sign over exactly this text.
    pub fn sign(&self, text: &str) -> Result<Signature, Failure> {
        match &self.signer {
            Signer::Program(program) => rw::sign(program, text),
            Signer::Keystore(key) => Ok(key.sign(text)),
            Signer::Desktop(desktop) => desktop.sign(text),
            Signer::External(address) => external::sign(address, text),
        }
    }

    /// Signs the text, or its summary if it is too long for a hardware wallet. A keystore has no limit.
    fn approve(&self, text: &str) -> Result<Signature, Failure> {
        if !matches!(self.signer, Signer::Keystore(_))
            && let Some(summary) = orama_wallet::summary(text)
        {
            external::show_whole(text);
            return self.sign(&summary).map(Signature::over_summary);
        }
        self.sign(text)
    }

    /// Only `rw` has to sign for this.
    pub fn address(&self) -> Result<Address, Failure> {
        match &self.signer {
            Signer::Program(_) => Ok(self.public_key()?.address()),
            Signer::Keystore(key) => Ok(key.public_key().address()),
            Signer::Desktop(desktop) => desktop.address(),
            Signer::External(address) => Ok(*address),
        }
    }

    /// Fails if the wallet is known not to be the owner's, before anyone is asked to sign in vain.
    fn expect_owner(&self, owner: &Address) -> Result<(), Failure> {
        match self.only_signs().then(|| self.address()).transpose()? {
            Some(address) if address != *owner => {
                Err(not_the_owner(&format!("it is {address}, not {owner}")))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Whether `rw` can decrypt is known only after a try.
    fn only_signs(&self) -> bool {
        matches!(self.signer, Signer::Desktop(_) | Signer::External(_))
    }

    /// Recovered from a signature, as `rw` has no command for it.
    pub fn public_key(&self) -> Result<PublicKey, Failure> {
        self.sign(ADDRESS_TEXT)?.recover(ADDRESS_TEXT).map_err(|error| Failure::because(Exit::Failed, &error))
    }

    /// Signs, and fails unless this is that wallet. For an owner who may have several, see [`Self::sign_for`].
    pub fn sign_as(&self, owner: &Address, text: &str) -> Result<Signature, Failure> {
        self.expect_owner(owner)?;
        let signature = self.approve(text)?;
        signature.verify(text, owner).map_err(|error| not_the_owner(&orama_failure::chain(&error)))?;
        Ok(signature)
    }

    /// Decrypts a key that was sealed to this wallet, or to one of its sealing keys.
    pub fn open_key(&self, sealed: &str) -> Result<Zeroizing<[u8; 32]>, Failure> {
        sealing::open(self, None, sealed)
    }

    /// The same where the owner is known, which spares a wallet that only signs a request that it cannot serve.
    pub fn open_key_of(&self, owner: &Address, sealed: &str) -> Result<Zeroizing<[u8; 32]>, Failure> {
        sealing::open(self, Some(owner), sealed)
    }

    /// With the wallet's own key.
    fn decrypt(&self, sealed: &str) -> Result<Zeroizing<[u8; 32]>, Failure> {
        match &self.signer {
            Signer::Program(program) => {
                // It becomes an argument of the program, and may come from a node or a file.
                sealed_from_text(sealed).map_err(|error| Failure::because(Exit::Failed, &error))?;
                rw::decrypt(program, sealed)
            }
            Signer::Keystore(key) => decrypt(key, sealed),
            Signer::Desktop(_) | Signer::External(_) => {
                Err(Failure::new(Exit::Failed, "cannot decrypt the sealed key: this wallet only signs").next(
                    "copy sealing-keys/ of the configuration folder from the machine that sealed it; \
                     if it was sealed to the wallet itself, use --keystore FILE or --rw",
                ))
            }
        }
    }
}

fn not_the_owner(cause: &str) -> Failure {
    Failure::new(Exit::Unauthorized, format!("cannot sign: this is not the owner's wallet: {cause}")).next(
        "give the owner's wallet, such as with --keystore FILE; `orama login` with that flag records it",
    )
}

#[cfg(test)]
impl From<SecretKey> for Wallet {
    fn from(key: SecretKey) -> Self {
        let chosen = Chosen { wallet: WalletChoice::Keystore(PathBuf::new()), password_file: None };
        Self {
            signer: Signer::Keystore(key),
            chosen,
            keyring: Keyring::new(None),
            cosigners: Cosigners::default(),
        }
    }
}

fn decrypt(key: &SecretKey, sealed: &str) -> Result<Zeroizing<[u8; 32]>, Failure> {
    let failed = |error: &dyn std::error::Error| {
        let cause = Failure::because(Exit::Failed, error);
        Failure::new(Exit::Failed, format!("the sealed key does not open with this wallet: {}", cause.what()))
            .next("use the wallet that it was sealed to; if that is a former owner's, add it with --cosigner FILE")
    };
    let sealed = sealed_from_text(sealed).map_err(|error| failed(&error))?;
    let opened = open(key, &sealed).map_err(|error| failed(&error))?;
    opened_key(&opened).map_err(|error| failed(&error))
}

fn open_keystore(path: &Path, password_file: Option<&Path>) -> Result<SecretKey, Failure> {
    let wrong = |error: &dyn std::error::Error| {
        let cause = Failure::because(Exit::Usage, error);
        Failure::new(Exit::Usage, format!("cannot open the keystore {}: {}", path.display(), cause.what()))
    };
    let text = bounded::read_text(path, keystore::FILE_LIMIT_BYTES as u64).map_err(|error| {
        wrong(&error).next(
            "check the path; `orama login --keystore FILE` changes the one that an environment remembers",
        )
    })?;
    let keystore = Keystore::parse(text.as_bytes()).map_err(|error| wrong(&error))?;
    let password = password::read("password", password_file, &format!("password for {}", path.display()))?;
    // Trailing white space may be part of the password, but more often an editor added it.
    let opened = keystore.open(password.as_bytes()).or_else(|error| match password.trim_end() {
        trimmed if trimmed.len() < password.len() => keystore.open(trimmed.as_bytes()),
        _ => Err(error),
    });
    let next = match password_file {
        Some(file) if password.is_empty() => format!("{} is empty: write the password to it", file.display()),
        Some(file) => format!("check the password in {}", file.display()),
        None => "check the password".into(),
    };
    opened.map_err(|error| wrong(&error).next(next))
}

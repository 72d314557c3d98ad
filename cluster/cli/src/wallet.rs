//! The operator's wallet: a keystore file, the program `rw`, the desktop wallet or an external signer. Signs statements
//! and decrypts sealed keys, and never prints a private key. Commands do not know which kind they use.

mod cosign;
mod desktop;
mod external;
mod keyring;
mod password;
mod rw;
mod sealing;
mod socket;
mod summary;

use std::cell::OnceCell;
use std::path::{Path, PathBuf};

use clap::Args;
use orama_wallet::{
    Address, Keystore, PublicKey, SecretKey, Signature, keystore, open, opened_key, sealed_from_text,
};
use zeroize::Zeroizing;

use self::cosign::{CosignerArgs, Cosigners};
use self::desktop::Desktop;
use self::keyring::Keyring;
pub use self::sealing::SealingKey;
pub use self::summary::Verifiers;
use crate::bounded;
use crate::failure::{Exit, Failure};
use crate::output::Output;

/// Signed to learn a wallet's public key.
const ADDRESS_TEXT: &str =
    "OramaOS address 1\nThis tells the orama command your address, and allows nothing.";

#[derive(Args)]
pub struct WalletArgs {
    /// Keystore file (Web3 Secret Storage version 3) of the owner's wallet, to use instead of the program rw [env: ORAMA_KEYSTORE].
    #[arg(long, value_name = "FILE", conflicts_with = "rw")]
    keystore: Option<PathBuf>,
    /// File with the keystore's password, `-` for stdin; without it, the CLI prompts for the password [env: ORAMA_PASSWORD_FILE].
    #[arg(long, value_name = "FILE", conflicts_with = "rw")]
    password_file: Option<PathBuf>,
    /// The wallet program [default: rw from PATH].
    #[arg(long, value_name = "PATH", num_args = 0..=1, default_missing_value = "rw")]
    rw: Option<PathBuf>,
    /// Sign with the desktop wallet, at RW_AGENT_SOCK or ~/.rootwallet/agent.sock; the default without a keystore or rw.
    #[arg(long, conflicts_with_all = ["keystore", "password_file", "rw"])]
    desktop_wallet: bool,
    /// Sign elsewhere with this address, such as on a hardware wallet: prints each text, and reads its signature from stdin.
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["keystore", "password_file", "rw", "desktop_wallet"])]
    external_signer: Option<Address>,
    /// File with the passphrase of the sealing key, which a wallet that cannot decrypt needs; `-` for stdin; without it, the CLI prompts [env: ORAMA_PASSPHRASE_FILE].
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    #[command(flatten)]
    cosigners: CosignerArgs,
}

impl WalletArgs {
    /// Whether a flag selects a wallet that is not a keystore.
    fn names_signer(&self) -> bool {
        self.rw.is_some() || self.desktop_wallet || self.external_signer.is_some()
    }

    /// The keystore of the flag, the variable or the environment, with the password file that the environment saved.
    fn keystore(&self) -> Option<(PathBuf, Option<PathBuf>)> {
        if self.names_signer() {
            return None;
        }
        let named = self.keystore.clone().or_else(|| variable("ORAMA_KEYSTORE"));
        named.map(|path| (path, None)).or_else(crate::connection::saved_wallet)
    }
}

pub struct Wallet {
    signer: Signer,
    keyring: Keyring,
    cosigners: Cosigners,
}

enum Signer {
    Program(PathBuf),
    Keystore(SecretKey),
    Desktop(Desktop),
    External(Address),
}

impl Wallet {
    /// A keystore is opened immediately, so that a wrong password stops a command before it changes anything.
    /// Each flag overrides its own variable.
    pub fn find(args: &WalletArgs) -> Result<Self, Failure> {
        let passphrase_file = args.passphrase_file.clone().or_else(|| variable("ORAMA_PASSPHRASE_FILE"));
        if args.external_signer.is_some() && passphrase_file.as_deref() == Some(Path::new("-")) {
            let what = "cannot read the passphrase from stdin: --external-signer reads signatures from it";
            return Err(
                Failure::new(Exit::Usage, what).next("give --passphrase-file FILE, or let the CLI prompt")
            );
        }
        let (signer, cosigners) = (Self::signer(args)?, Cosigners::open(&args.cosigners)?);
        Ok(Self { signer, keyring: Keyring::new(passphrase_file), cosigners })
    }

    /// For a command that may not need it. It is opened only once, as its password may come from stdin.
    pub fn find_once<'a>(args: &WalletArgs, opened: &'a OnceCell<Self>) -> Result<&'a Self, Failure> {
        match opened.get() {
            Some(wallet) => Ok(wallet),
            None => Self::find(args).map(|found| opened.get_or_init(|| found)),
        }
    }

    fn signer(args: &WalletArgs) -> Result<Signer, Failure> {
        if let Some((path, saved_password_file)) = args.keystore() {
            let password_file = args.password_file.clone().or_else(|| variable("ORAMA_PASSWORD_FILE"));
            return open_keystore(&path, password_file.or(saved_password_file).as_deref())
                .map(Signer::Keystore);
        }
        if args.password_file.is_some() {
            return Err(Failure::new(Exit::Usage, "cannot use --password-file: no keystore is given")
                .next("add --keystore FILE, or set ORAMA_KEYSTORE"));
        }
        if let Some(address) = args.external_signer {
            return Ok(Signer::External(address));
        }
        // `rw` comes first, as it may be able to decrypt.
        let program =
            rw::find(args.rw.as_deref().unwrap_or(Path::new("rw"))).filter(|_| !args.desktop_wallet);
        let what = match (program, &args.rw) {
            (Some(program), _) => return Ok(Signer::Program(program)),
            (None, Some(program)) => format!("cannot find the wallet program {}", program.display()),
            (None, None) if args.desktop_wallet || desktop::is_configured() => {
                return Desktop::find().map(Signer::Desktop);
            }
            (None, None) => "no wallet is configured, and the program rw is not in PATH".into(),
        };
        Err(Failure::new(Exit::Usage, what).next(
            "start the desktop wallet, or give --rw PATH, --keystore FILE or --external-signer ADDRESS",
        ))
    }

    /// Whether a wallet is configured, `rw` is in PATH or the desktop wallet's socket exists.
    pub fn is_there(args: &WalletArgs) -> bool {
        args.keystore().is_some()
            || args.names_signer()
            || rw::find(Path::new("rw")).is_some()
            || desktop::is_configured()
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

    /// Signs the text or its summary. A keystore has no limit, and every release verifies the whole text.
    fn approve(&self, text: &str, verifiers: Verifiers) -> Result<Signature, Failure> {
        if !matches!(self.signer, Signer::Keystore(_))
            && let Some(summary) = verifiers.summary(text)?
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
        self.approve_as(owner, text, Verifiers::Any)
    }

    fn approve_as(&self, owner: &Address, text: &str, verifiers: Verifiers) -> Result<Signature, Failure> {
        self.expect_owner(owner)?;
        let signature = self.approve(text, verifiers)?;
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
    Failure::new(Exit::Unauthorized, format!("cannot sign: this is not the owner's wallet: {cause}"))
        .next("use the wallet that the node names as its owner")
}

#[cfg(test)]
impl From<SecretKey> for Wallet {
    fn from(key: SecretKey) -> Self {
        Self { signer: Signer::Keystore(key), keyring: Keyring::new(None), cosigners: Cosigners::default() }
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

pub fn show(args: &WalletArgs, output: &Output) -> Result<(), Failure> {
    let key = Wallet::find(args)?.public_key()?;
    let json = serde_json::json!({ "address": key.address().to_string(), "public_key": key.to_string() });
    output.answer(&json, &format!("address     {}\npublic key  {key}", key.address()));
    Ok(())
}

fn variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

fn open_keystore(path: &Path, password_file: Option<&Path>) -> Result<SecretKey, Failure> {
    let wrong = |error: &dyn std::error::Error| {
        let cause = Failure::because(Exit::Usage, error);
        Failure::new(Exit::Usage, format!("cannot open the keystore {}: {}", path.display(), cause.what()))
    };
    let text = bounded::read_text(path, keystore::FILE_LIMIT_BYTES as u64).map_err(|error| wrong(&error))?;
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

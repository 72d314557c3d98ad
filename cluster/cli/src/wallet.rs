//! The owner's wallet at the operator's side: the program `rw` when there is one, else a keystore file. Signs
//! statements and opens sealed keys. Never shows a key; whose wallet it is, the signatures tell.

mod password;
mod rw;

use std::path::{Path, PathBuf};

use clap::Args;
use orama_wallet::{
    Address, Keystore, PublicKey, SecretKey, Signature, keystore, open, opened_key, sealed_from_text,
};
use zeroize::Zeroizing;

use crate::bounded;
use crate::failure::{Exit, Failure};
use crate::output::Output;

#[derive(Args)]
pub struct WalletArgs {
    /// Keystore file (Web3 Secret Storage version 3) of the owner's wallet, instead of the program rw [env: ORAMA_KEYSTORE].
    #[arg(long, value_name = "FILE", conflicts_with = "rw")]
    keystore: Option<PathBuf>,
    /// File with the keystore's password, `-` for stdin; asked for on the terminal when absent [env: ORAMA_PASSWORD_FILE].
    #[arg(long, value_name = "FILE", requires = "keystore")]
    password_file: Option<PathBuf>,
    /// The wallet's program [default: rw from PATH].
    #[arg(long, value_name = "PATH", num_args = 0..=1, default_missing_value = "rw")]
    rw: Option<PathBuf>,
}

pub enum Wallet {
    Program(PathBuf),
    Keystore(SecretKey),
}

impl Wallet {
    /// Finds the wallet; a keystore is opened at once, so that a wrong password stops a command before it began.
    pub fn find(args: &WalletArgs) -> Result<Self, Failure> {
        if args.keystore.is_none()
            && args.rw.is_none()
            && let Some(path) = variable("ORAMA_KEYSTORE")
        {
            return open_keystore(&path, variable("ORAMA_PASSWORD_FILE").as_deref()).map(Self::Keystore);
        }
        match (&args.keystore, &args.rw) {
            (Some(path), _) => open_keystore(path, args.password_file.as_deref()).map(Self::Keystore),
            (None, Some(program)) => rw::find(program).map(Self::Program).ok_or_else(|| {
                Failure::new(Exit::Usage, format!("there is no program {}", program.display()))
                    .next("give its path with --rw PATH, or a keystore with --keystore FILE")
            }),
            (None, None) => rw::find(Path::new("rw")).map(Self::Program).ok_or_else(|| {
                Failure::new(Exit::Usage, "no wallet: the program rw is not in PATH")
                    .next("give its path with --rw PATH, or a keystore with --keystore FILE")
            }),
        }
    }

    /// Whether one is named, or would be found.
    pub fn is_there(args: &WalletArgs) -> bool {
        args.keystore.is_some()
            || args.rw.is_some()
            || variable("ORAMA_KEYSTORE").is_some()
            || rw::find(Path::new("rw")).is_some()
    }

    /// personal_sign over exactly this text.
    pub fn sign(&self, text: &str) -> Result<Signature, Failure> {
        match self {
            Self::Program(program) => rw::sign(program, text),
            Self::Keystore(key) => Ok(key.sign(text)),
        }
    }

    /// A program tells it by a signature only.
    pub fn public_key(&self) -> Result<PublicKey, Failure> {
        const TEXT: &str =
            "OramaOS address 1\nThis tells the orama command your address, and allows nothing.";
        self.sign(TEXT)?.recover(TEXT).map_err(|error| Failure::because(Exit::Failed, &error))
    }

    /// Signs, if this is the wallet of the node's owner.
    pub fn sign_as(&self, owner: &Address, text: &str) -> Result<Signature, Failure> {
        let signature = self.sign(text)?;
        signature.verify(text, owner).map_err(|error| {
            let cause = Failure::because(Exit::Unauthorized, &error);
            Failure::new(Exit::Unauthorized, format!("this is not the owner's wallet: {}", cause.what()))
                .next("use the wallet whose address is in the node's image")
        })?;
        Ok(signature)
    }

    /// The volume key in what was sealed to this wallet.
    pub fn open_key(&self, sealed: &str) -> Result<Zeroizing<[u8; 32]>, Failure> {
        match self {
            Self::Program(program) => rw::decrypt(program, sealed),
            Self::Keystore(key) => {
                let failed = |error: &dyn std::error::Error| {
                    let cause = Failure::because(Exit::Failed, error);
                    Failure::new(Exit::Failed, format!("the sealed key does not open: {}", cause.what()))
                        .next("use the wallet that it was sealed to")
                };
                let sealed = sealed_from_text(sealed).map_err(|error| failed(&error))?;
                let opened = open(key, &sealed).map_err(|error| failed(&error))?;
                opened_key(&opened).map_err(|error| failed(&error))
            }
        }
    }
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
        Failure::new(Exit::Usage, format!("keystore {}: {}", path.display(), cause.what()))
    };
    let text = bounded::read_text(path, keystore::FILE_LIMIT_BYTES as u64).map_err(|error| wrong(&error))?;
    let keystore = Keystore::parse(text.as_bytes()).map_err(|error| wrong(&error))?;
    let password = password::read(password_file, path)?;
    keystore.open(password.as_bytes()).map_err(|error| wrong(&error))
}

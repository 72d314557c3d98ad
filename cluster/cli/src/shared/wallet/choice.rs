//! Decides which wallet a command uses, and records it in an environment. The first of these counts: a flag,
//! `ORAMA_KEYSTORE`, the environment's wallet, `rw` in PATH, the desktop wallet, the keystore of `orama wallet new`.

use std::path::{Path, PathBuf};

use clap::Args;
use orama_wallet::owner::Owner;
use orama_wallet::{Address, Keystore, keystore};

use super::cosign::CosignerArgs;
use super::{desktop, rw};
use crate::failure::{Exit, Failure};
use crate::local::{config_folder, path_variable};
use crate::output::Output;
use crate::shared::connection::wallet_environment;
use crate::shared::environment::{Environment, WalletChoice};

#[derive(Args, Clone)]
pub struct WalletArgs {
    /// Keystore file (Web3 Secret Storage version 3) of the wallet to use instead of the environment's [env: ORAMA_KEYSTORE].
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
    pub(super) passphrase_file: Option<PathBuf>,
    #[command(flatten)]
    pub(super) cosigners: CosignerArgs,
}

/// A wallet that has not been opened yet.
pub(super) struct Chosen {
    pub wallet: WalletChoice,
    pub password_file: Option<PathBuf>,
}

impl WalletArgs {
    fn named(&self) -> Option<WalletChoice> {
        let signer = self.external_signer.map(WalletChoice::External);
        signer
            .or(self.desktop_wallet.then_some(WalletChoice::Desktop))
            .or_else(|| self.rw.clone().map(WalletChoice::Program))
            .or_else(|| {
                self.keystore.clone().or_else(|| path_variable("ORAMA_KEYSTORE")).map(WalletChoice::Keystore)
            })
    }

    pub(super) fn find(&self) -> Option<Chosen> {
        let saved = || {
            let settings = wallet_environment()?.settings;
            // Without the file, the CLI prompts.
            Some((settings.wallet()?, settings.password_file.filter(|path| path.exists())))
        };
        let named = self.named().map(|wallet| (wallet, None));
        let (wallet, saved_file) = named.or_else(saved).or_else(|| detect().map(|wallet| (wallet, None)))?;
        let password_file = self.password_file.clone().or_else(|| path_variable("ORAMA_PASSWORD_FILE"));
        Some(Chosen { wallet, password_file: password_file.or(saved_file) })
    }

    pub fn chooses_keystore(&self, path: &Path) -> bool {
        self.find().is_some_and(|chosen| chosen.wallet == WalletChoice::Keystore(path.to_owned()))
    }

    pub(super) fn choose(&self) -> Result<Chosen, Failure> {
        let chosen = self.find();
        let is_keystore = matches!(chosen, Some(Chosen { wallet: WalletChoice::Keystore(_), .. }));
        if self.password_file.is_some() && !is_keystore {
            return Err(Failure::new(Exit::Usage, "cannot use --password-file: no keystore is given")
                .next("add --keystore FILE, or set ORAMA_KEYSTORE"));
        }
        chosen.ok_or_else(|| missing("no wallet is configured, and the program rw is not in PATH".into()))
    }

    /// For a command that prints an address or key, which must not be taken for another wallet's.
    pub fn announce(&self, output: &Output) {
        if self.named().is_none()
            && let Some(environment) = wallet_environment().filter(|found| found.settings.wallet().is_some())
        {
            output.progress(&format!("using the wallet of environment {}", environment.name));
        }
    }
}

impl Chosen {
    /// A keystore that still serves stays, with its password file: scripts may rely on both.
    pub fn remember(&self, environment: &Environment, owner: &Owner) -> Result<(), Failure> {
        if environment.settings.keystore.as_ref().is_some_and(|saved| self.may_not_replace(saved, owner)) {
            return Ok(());
        }
        // Stdin or a pipe cannot be read again.
        let lasts = |path: &PathBuf| {
            path.is_file()
                && !["-", "/dev/fd", "/dev/stdin", "/proc"].iter().any(|start| path.starts_with(start))
        };
        let (keystore, signer) = match &self.wallet {
            WalletChoice::Keystore(path) if !lasts(path) => return Ok(()),
            WalletChoice::Keystore(path) => (Some(path.clone()), None),
            WalletChoice::Program(path) if path.components().count() > 1 => {
                let path =
                    std::path::absolute(path).map_err(|error| Failure::because(Exit::Usage, &error))?;
                (None, Some(WalletChoice::Program(path)))
            }
            other => (None, Some(other.clone())),
        };
        let password_file = self.password_file.clone().filter(|path| keystore.is_some() && lasts(path));
        environment.save(|saved| {
            (saved.keystore, saved.password_file, saved.signer) = (keystore, password_file, signer)
        })
    }

    /// A keystore need not name its address.
    fn may_not_replace(&self, saved: &Path, owner: &Owner) -> bool {
        let Ok(text) = orama_files::read_text(saved, keystore::FILE_LIMIT_BYTES as u64) else { return false };
        let address = Keystore::parse(text.as_bytes()).ok().and_then(|found| found.address());
        address.is_some_and(|address| owner.has(&address))
            || matches!(&self.wallet, WalletChoice::Keystore(own) if own.canonicalize().ok() == saved.canonicalize().ok())
    }
}

/// Where `orama wallet new` writes.
pub fn default_keystore() -> Result<PathBuf, Failure> {
    Ok(config_folder()?.join("wallet.json"))
}

/// `rw` may be able to decrypt. The keystore comes last, so that creating one changes no command that had a wallet.
fn detect() -> Option<WalletChoice> {
    rw::find(Path::new("rw"))
        .map(|_| WalletChoice::Program("rw".into()))
        .or_else(|| desktop::is_configured().then_some(WalletChoice::Desktop))
        .or_else(|| default_keystore().ok().filter(|path| path.exists()).map(WalletChoice::Keystore))
}

pub(super) fn missing(what: String) -> Failure {
    Failure::new(Exit::Usage, what).next(
        "give --keystore FILE, --rw PATH or --external-signer ADDRESS, or start the desktop wallet; \
         if you have no wallet yet, run `orama wallet new`",
    )
}

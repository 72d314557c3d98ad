//! The passphrase-protected sealing keys of this machine, in `sealing-keys/` of the configuration folder. They belong
//! to a wallet, not to an environment. None is ever replaced: a node's header may be sealed to it.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use orama_wallet::sealing::{KEY_LIMIT_BYTES, PassphraseKey};
use orama_wallet::{Address, SecretKey};
use zeroize::Zeroizing;

use super::password;
use crate::failure::{Exit, Failure};
use crate::local::{config_folder, list_where};

/// Shortest new passphrase, characters: whoever gets a backup or a recovery file can guess it offline.
const PASSPHRASE_MIN_CHARS: usize = 16;

/// Opens keys, and asks for the passphrase at most once for each.
pub struct Keyring {
    passphrase_file: Option<PathBuf>,
    /// The file's content, as stdin can be read only once; or what was typed, once it has proved right.
    passphrase: OnceLock<Zeroizing<String>>,
}

impl Keyring {
    pub fn new(passphrase_file: Option<PathBuf>) -> Self {
        Self { passphrase_file, passphrase: OnceLock::new() }
    }

    pub fn unlock(&self, key: &PassphraseKey) -> Result<SecretKey, Failure> {
        let name = key.public_key().address();
        let wrong = |error: &dyn std::error::Error| {
            Failure::new(Exit::Usage, format!("cannot open the sealing key {name}: {error}"))
                .next("check its passphrase, which is not the wallet's password")
        };
        let keystore = key.keystore().map_err(|error| wrong(&error))?;
        let typed = self.passphrase.get().filter(|_| self.passphrase_file.is_none());
        if let Some(Ok(secret)) = typed.map(|typed| keystore.open(typed.as_bytes())) {
            return Ok(secret);
        }
        let passphrase = self.ask(&format!("passphrase of the sealing key {name}"))?;
        let secret = keystore.open(passphrase.as_bytes()).map_err(|error| wrong(&error))?;
        self.passphrase.get_or_init(|| passphrase);
        Ok(secret)
    }

    pub fn new_passphrase(&self) -> Result<Zeroizing<String>, Failure> {
        let refused = |why: String| Failure::new(Exit::Usage, format!("cannot create a sealing key: {why}"));
        let passphrase = self.ask("new passphrase")?;
        if passphrase.chars().count() < PASSPHRASE_MIN_CHARS || passphrase.contains(char::is_control) {
            let why =
                format!("the passphrase must be one line of at least {PASSPHRASE_MIN_CHARS} characters");
            return Err(refused(why).next("use six or more random words"));
        }
        if self.ask("the same again")? != passphrase {
            return Err(refused("the two passphrases differ".into()).next("try again"));
        }
        self.passphrase.get_or_init(|| passphrase.clone());
        Ok(passphrase)
    }

    /// Without white space around it, so that a file and the keyboard give the same passphrase.
    fn ask(&self, question: &str) -> Result<Zeroizing<String>, Failure> {
        let file = self.passphrase_file.as_deref();
        if let Some(known) = self.passphrase.get().filter(|_| file.is_some()) {
            return Ok(known.clone());
        }
        let passphrase = Zeroizing::new(password::read("passphrase", file, question)?.trim().to_owned());
        if file.is_some() {
            self.passphrase.get_or_init(|| passphrase.clone());
        }
        Ok(passphrase)
    }
}

/// In order of name. A damaged file is reported and skipped, as another key may be the one that is needed.
pub fn keys() -> Vec<PassphraseKey> {
    let paths = folder().map(|folder| list_where(&folder, |extension| extension == "json"));
    let read = |path: &PathBuf| read(path).map_err(|failure| crate::output::warn(failure.what())).ok();
    paths.unwrap_or_default().iter().filter_map(read).collect()
}

/// Stores the key unless it is here, and returns its file.
pub fn keep(key: &PassphraseKey) -> Result<PathBuf, Failure> {
    let folder = folder()?;
    let path = folder.join(format!("{}.json", key.public_key().address()));
    if read(&path).is_ok() {
        return Ok(path);
    }
    let made = orama_files::create_directory(&folder, 0o700);
    // The name is that of the key, so only a damaged copy of the same key can be in the way.
    made.and_then(|()| orama_files::replace(&path, (key.to_text() + "\n").as_bytes(), 0o600))
        .map_err(|error| Failure::new(Exit::Usage, format!("cannot write {}: {error}", path.display())))?;
    Ok(path)
}

/// The key that new secrets of this owner are sealed to.
pub fn of(owner: &Address) -> Option<PassphraseKey> {
    keys().into_iter().find(|key| key.owner() == *owner)
}

fn folder() -> Result<PathBuf, Failure> {
    Ok(config_folder()?.join("sealing-keys"))
}

pub fn read(path: &Path) -> Result<PassphraseKey, Failure> {
    let text = orama_files::read_text(path, KEY_LIMIT_BYTES as u64);
    text.and_then(|text| PassphraseKey::parse(&text).map_err(io::Error::other))
        .map_err(|error| Failure::new(Exit::Usage, format!("cannot read {}: {error}", path.display())))
}

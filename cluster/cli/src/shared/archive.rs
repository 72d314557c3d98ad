//! Encrypted archives (backups and bundles) on the operator's disk.

use std::fs::File;
use std::io::{ErrorKind, Read as _};
use std::path::{Path, PathBuf};

use orama_wallet::archive::{self, Files};
use orama_wallet::sealing::Recipient;

use crate::failure::{Exit, Failure};
use crate::local::write_private;
use crate::output::Output;
use crate::shared::wallet::Wallet;

/// All logs of 250 nodes, in hex.
const LIMIT_BYTES: u64 = 1 << 30;

/// The two files that are called a backup.
#[derive(PartialEq, Eq)]
pub enum FileKind {
    /// Written by `orama backup create`.
    Tar,
    /// Written by `orama cluster backup`; a bundle looks the same.
    Archive,
}

/// Judged by the first block.
pub fn kind_of(path: &Path) -> Option<FileKind> {
    let mut head = Vec::new();
    // Opening a pipe would block.
    File::open(path.is_file().then_some(path)?).ok()?.take(512).read_to_end(&mut head).ok()?;
    if archive::sealed_key(&String::from_utf8_lossy(&head)).is_ok() {
        return Some(FileKind::Archive);
    }
    head.get(257..)?.starts_with(b"ustar").then_some(FileKind::Tar)
}

/// The requested path, or a name with the time in it. Refuses a path that exists.
pub fn new_path(asked: Option<&PathBuf>, kind: &str) -> Result<PathBuf, Failure> {
    let path = asked.cloned().unwrap_or_else(|| {
        format!("orama-{}.{kind}", jiff::Timestamp::now().strftime("%Y%m%d-%H%M%S")).into()
    });
    if path.exists() {
        return Err(Failure::new(Exit::Usage, format!("cannot create {}: it exists", path.display()))
            .next("choose another name"));
    }
    // A refusal would stop a scheduled backup that has always had this name.
    if let Err(why) = orama_files::check_output_name(&path, &[kind]) {
        let text = format!(
            "{}: {why}; it is written here under that name, in the command's own format",
            path.display()
        );
        Output::new(crate::output::wants_json()).warning(&text);
    }
    Ok(path)
}

pub fn seal(to: &Recipient, files: &Files) -> Result<String, Failure> {
    archive::seal_to(to, files).map_err(|error| Failure::because(Exit::Failed, &error))
}

pub fn read(path: &Path) -> Result<String, Failure> {
    let text = orama_files::read_text(path, LIMIT_BYTES);
    text.map_err(|error| match error.kind() {
        // No editor writes these files, so another encoding would not help.
        ErrorKind::InvalidData => {
            let what = format!("cannot read {}: it is another kind of file, or damaged", path.display());
            Failure::new(Exit::Usage, what).next("check the name, or try another copy")
        }
        _ => Failure::new(Exit::Usage, format!("cannot read {}: {error}", path.display())),
    })
}

pub fn open(text: &str, wallet: &Wallet) -> Result<Files, Failure> {
    let failed = |error| {
        Failure::new(Exit::Failed, format!("cannot open the archive: {error}")).next("try another copy")
    };
    archive::open(text, &*wallet.open_key(archive::sealed_key(text).map_err(failed)?)?).map_err(failed)
}

pub fn write_all(files: &Files, into: &PathBuf) -> Result<(), Failure> {
    let folder = new_path(Some(into), "")?;
    files.iter().try_for_each(|(path, text)| write_private(&folder.join(path), text.as_bytes()))
}

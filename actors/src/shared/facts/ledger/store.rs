//! The statements' files in the volume: `agent/statements/KIND.json`, each replaced atomically.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use orama_protocol::statement::{OwnerStatement, STATEMENT_LIMIT_BYTES};
use orama_volume::vault::{AGENT_DIRECTORY, VaultError, ensure_directory, read_bounded, write_atomically};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::describe;

#[derive(Serialize, Deserialize)]
pub(crate) struct Stored {
    pub statement: OwnerStatement,
    #[serde(default)]
    pub done: bool,
}

pub(super) fn directory(volume_root: &Path) -> PathBuf {
    volume_root.join(AGENT_DIRECTORY).join("statements")
}

/// The placeholder kind that is reported as damaged when the directory cannot be listed.
pub(crate) const ANY_KIND: &str = "*";

/// Reads every statement file, and returns its content or error, keyed by kind.
pub(crate) fn read_all(volume_root: &Path) -> BTreeMap<String, Result<Stored, String>> {
    let files: Vec<_> = match std::fs::read_dir(directory(volume_root)).and_then(Iterator::collect) {
        Ok(files) => files,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return [(ANY_KIND.to_owned(), Err(describe(&error)))].into(),
    };
    let read = |file: std::fs::DirEntry| {
        let kind = file.file_name().to_str()?.strip_suffix(".json")?.to_owned();
        let bytes = read_bounded(&file.path(), STATEMENT_LIMIT_BYTES).map_err(|error| describe(&error));
        // The parser's error message is discarded, because it can quote a secret.
        let stored = bytes.and_then(|bytes| {
            let stored = serde_json::from_slice::<Stored>(&bytes).ok();
            stored.filter(|stored| stored.statement.kind == kind).ok_or_else(|| "its file is damaged".into())
        });
        Some((kind, stored))
    };
    files.into_iter().filter_map(read).collect()
}

/// The statement must have been verified: its kind becomes a file name.
pub(super) fn write(volume_root: &Path, stored: &Stored) -> Result<(), VaultError> {
    let directory = directory(volume_root);
    ensure_directory(&volume_root.join(AGENT_DIRECTORY), 0o700, None)?;
    ensure_directory(&directory, 0o700, None)?;
    let text = Zeroizing::new(serde_json::to_vec(stored).expect("wire types are JSON"));
    write_atomically(&directory.join(format!("{}.json", stored.statement.kind)), &text, 0o600)
}

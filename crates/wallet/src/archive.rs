//! Text files sealed to a wallet: backups and support bundles. The wallet opens only the archive's key, as it does a volume's, so any
//! wallet that opens a node will do. That an archive opens says nothing about who made it. Byte for byte in docs/reference/formats.md.

use std::collections::BTreeMap;

use zeroize::Zeroizing;

use crate::owner::Owner;
use crate::sealing::{Recipient, seal_to_owner};
use crate::secret_key::random;
use crate::{PublicKey, SealError, open_between, seal_between};

const TITLE: &str = "OramaOS archive 1";

/// By relative path.
pub type Files = BTreeMap<String, Zeroizing<String>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ArchiveError {
    #[error("it is not an encrypted archive")]
    Format,
    #[error("it is damaged or cut short")]
    Damaged,
    #[error("it names a file outside its folder")]
    Path,
}

pub fn seal(to: &PublicKey, files: &Files) -> Result<String, SealError> {
    seal_to(&Recipient::Wallet(*to), files)
}

pub fn seal_to(to: &Recipient, files: &Files) -> Result<String, SealError> {
    seal_for(None, to, files)
}

/// To every wallet of `owner` if it has had a succession, else to `founder`.
pub fn seal_for(owner: Option<&Owner>, founder: &Recipient, files: &Files) -> Result<String, SealError> {
    let key = random()?;
    let sealed = owner.and_then(|owner| seal_to_owner(owner, &key)).unwrap_or_else(|| founder.seal(&key))?;
    let head = |path: &str, text: &str| format!("{} {path}\n", text.len());
    let bytes = files.iter().map(|(path, text)| head(path, text).len() + text.len()).sum();
    let mut plain = Zeroizing::new(String::with_capacity(bytes));
    for (path, text) in files {
        plain.extend([&*head(path, text), text]);
    }
    let mut lines = vec![TITLE.to_owned(), sealed];
    /// The length that docs/reference/formats.md specifies.
    const PART_BYTES: usize = 16 << 10;
    let parts = plain.as_bytes().chunks(PART_BYTES);
    for (index, part) in parts.clone().enumerate() {
        lines.push(seal_between(&key, &info(index, parts.len()), part)?);
    }
    Ok(lines.join("\n") + "\n")
}

/// What the wallet has to open.
pub fn sealed_key(archive: &str) -> Result<&str, ArchiveError> {
    let mut lines = archive.lines();
    let is_hex = |key: &&str| key.bytes().all(|byte| byte.is_ascii_hexdigit());
    lines.next().filter(|title| *title == TITLE).and(lines.next()).filter(is_hex).ok_or(ArchiveError::Format)
}

pub fn open(archive: &str, key: &[u8; 32]) -> Result<Files, ArchiveError> {
    let parts: Vec<&str> = archive.lines().skip(2).collect();
    let mut plain = Zeroizing::new(Vec::with_capacity(archive.len() / 2));
    for (index, part) in parts.iter().enumerate() {
        plain
            .extend(&*open_between(key, &info(index, parts.len()), part).map_err(|_| ArchiveError::Damaged)?);
    }
    let (mut rest, mut files) = (str::from_utf8(&plain).map_err(|_| ArchiveError::Damaged)?, Files::new());
    while files.is_empty() || !rest.is_empty() {
        let (path, text) = take_file(&mut rest).ok_or(ArchiveError::Damaged)?;
        if path.split('/').any(|name| matches!(name, "" | "." | "..")) || path.contains(char::is_control) {
            return Err(ArchiveError::Path);
        }
        files.insert(path.into(), text.to_owned().into());
    }
    Ok(files)
}

fn take_file<'a>(rest: &mut &'a str) -> Option<(&'a str, &'a str)> {
    let (head, behind) = rest.split_once('\n')?;
    let (bytes, path) = head.split_once(' ')?;
    let (text, behind) = behind.split_at_checked(bytes.parse().ok()?)?;
    *rest = behind;
    Some((path, text))
}

/// No part can be moved or left out.
fn info(index: usize, parts: usize) -> Vec<u8> {
    format!("{TITLE} part {index} of {parts}").into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{SecretKey, opened_key, sealed_from_text};

    #[test]
    fn an_archive_opens_whole_and_inside_its_folder_or_not_at_all() {
        let wallet = SecretKey::generate().unwrap();
        let opened = |archive: &str| {
            let key = crate::open(&wallet, &sealed_from_text(sealed_key(archive)?).unwrap()).unwrap();
            open(archive, &opened_key(&key).unwrap())
        };
        let files = |path: &str| {
            Files::from([(path.into(), "ä\n".repeat(12_000).into()), ("z".into(), Zeroizing::default())])
        };
        let sealed = |path| seal(&wallet.public_key(), &files(path)).unwrap();
        let archive = sealed("a/b c");
        assert!(opened(&archive) == Ok(files("a/b c")));
        let lines: Vec<&str> = archive.lines().collect();
        for kept in [&[0, 1][..], &[0, 1, 2, 3], &[0, 1, 3, 2, 4]] {
            let changed: Vec<&str> = kept.iter().map(|line| lines[*line]).collect();
            assert_eq!(opened(&changed.join("\n")).err(), Some(ArchiveError::Damaged));
        }
        for path in ["/etc/passwd", "a/../../b"] {
            assert_eq!(opened(&sealed(path)).err(), Some(ArchiveError::Path));
        }
    }
}

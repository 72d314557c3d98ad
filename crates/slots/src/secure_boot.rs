//! Whether the firmware checks signatures, and whether it would start a kernel image. The firmware verifies; this only catches a
//! publisher's mistake, after which the machine would stop in the firmware, where no watchdog runs and nothing falls back.

use std::path::Path;
use std::{fs, io};

use crate::efivar::EFIVARS;

/// UEFI 2.10, 3.3 and 32.6.1. Each has four bytes of attributes before its value.
const STATE: &str = "SecureBoot-8be4df61-93ca-11d2-aa0d-00e098032b8c";
const TRUSTED: &str = "db-d719b2cb-3d3a-4596-a3bc-dad00e67656f";
/// Of `EFI_SIGNATURE_LIST`, and of the owner's GUID before each entry.
const LIST_HEADER_BYTES: usize = 28;
const OWNER_BYTES: usize = 16;
/// A PE file ends with its signatures, of some 2 KiB each.
const SIGNATURES_LIMIT_BYTES: u64 = 32 * 1024;

#[derive(Debug, thiserror::Error)]
pub enum SignerError {
    #[error("cannot tell whether Secure Boot would start the release")]
    Read(#[from] io::Error),
    #[error("Secure Boot would not start the release: it is not signed with a key that this machine trusts")]
    Foreign,
}

pub fn is_on() -> bool {
    fs::read(Path::new(EFIVARS).join(STATE)).is_ok_and(|bytes| bytes.get(4) == Some(&1))
}

/// With Secure Boot on, the signatures of a UKI of this size must carry one of the firmware's certificates.
pub fn check_signer(bytes: u64, read: impl Fn(&mut [u8], u64) -> io::Result<()>) -> Result<(), SignerError> {
    if !is_on() {
        return Ok(());
    }
    let mut end = vec![0; bytes.min(SIGNATURES_LIMIT_BYTES) as usize];
    read(&mut end, bytes.saturating_sub(SIGNATURES_LIMIT_BYTES))?;
    let trusted = fs::read(Path::new(EFIVARS).join(TRUSTED))?;
    let is_carried = |entry: &[u8]| end.windows(entry.len()).any(|part| part == entry);
    entries(trusted.get(4..).unwrap_or_default()).any(is_carried).then_some(()).ok_or(SignerError::Foreign)
}

/// Of all lists, up to the first that is malformed. None is empty.
fn entries(mut lists: &[u8]) -> impl Iterator<Item = &[u8]> {
    let next = move || {
        let word = |at: usize| Some(u32::from_le_bytes(*lists.get(at..)?.first_chunk()?) as usize);
        let (size, header, each) = (word(16)?, word(20)?, word(24).filter(|each| *each > OWNER_BYTES)?);
        let list = lists.split_off(..size)?.get(LIST_HEADER_BYTES + header..)?;
        Some(list.chunks_exact(each).map(|entry| &entry[OWNER_BYTES..]))
    };
    std::iter::from_fn(next).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(size: u32, each: u32, entry: &[u8]) -> Vec<u8> {
        [&[1; 16][..], &size.to_le_bytes(), &[0; 4], &each.to_le_bytes(), &[2; 16], entry].concat()
    }

    #[test]
    fn lists_are_read_up_to_the_first_that_is_malformed() {
        for bad in
            [vec![], vec![0; 5], list(0, 17, b"x"), list(45, 0, b"x"), list(44, 16, b""), list(99, 17, b"x")]
        {
            let lists = [list(47, 19, b"one"), list(49, 21, b"three"), bad].concat();
            assert_eq!(entries(&lists).collect::<Vec<_>>(), [&b"one"[..], b"three"]);
        }
    }
}

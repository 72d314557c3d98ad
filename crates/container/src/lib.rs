//! Container images, from the archive to the folder that a service has as its root.
//!
//! The CLI flattens an archive into a manifest and files (`import`). Each of them is an object that its SHA-256 names,
//! and that of the manifest names the image. Objects travel in packs (`pack`) into a node's [`Store`], which builds and
//! verifies the root (`tree`), and gives an image to a backup (`export`). A node parses no archive, and this crate opens no connection.
#![forbid(unsafe_code)]

mod export;
#[cfg(feature = "import")]
mod import;
mod manifest;
mod pack;
mod store;
mod tree;

use std::io::{self, Read};

pub use export::Export;
#[cfg(feature = "import")]
pub use import::{Cache, Files, HealthCheck, Hints, Image, Progress};
pub use orama_release::Hash;
use sha2::{Digest as _, Sha256};
pub use store::{Needs, Store};

/// The most bytes that the files of an image may have together.
pub const BYTES_MAX: u64 = 8 << 30;
/// The most files, folders and links in an image.
pub const ENTRIES_MAX: u64 = 1_000_000;

/// Long work calls this often, with the bytes and the files that it is about to add. An error ends the work.
pub type Permit<'a> = &'a dyn Fn(u64, u64) -> io::Result<()>;

fn invalid(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.into())
}

/// Returns the SHA-256 of the rest of `input`, and gives each block to `each`.
fn hash_blocks(mut input: impl Read, mut each: impl FnMut(&[u8]) -> io::Result<()>) -> io::Result<Hash> {
    let (mut hasher, mut block) = (Sha256::new(), [0; 32 << 10]);
    loop {
        match input.read(&mut block) {
            Ok(0) => return Ok(Hash::from_bytes(hasher.finalize().into())),
            Ok(length) => {
                hasher.update(&block[..length]);
                each(&block[..length])?;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

#[cfg(test)]
mod compatibility_tests;
#[cfg(test)]
mod tests;

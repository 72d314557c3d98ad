//! The stored form of a backup: age-encrypted parts under a signed manifest, in an S3 bucket or a tar file.
//! It knows no service and no registry: the gateway supplies the data, and the CLI holds the identity.
//! Errors are `io::Error`s, as they cross readers; `InvalidData` means damaged, forged or foreign.
//!
//! ```text
//! backups/ID/manifest.json   signed, and written last
//! backups/ID/PART.age        the registry, a database, or a list of pins
//! backups/ID/PART.refs       the content objects that this list needs
//! content/CLUSTER/NAME.age   one CAR file for each pin, shared by all backups of the cluster
//! pruning/CLUSTER/RUN.refs   the content objects that are being deleted
//! ```

#![forbid(unsafe_code)]

pub mod age;
mod bech32;
mod bucket;
mod checked;
pub mod earlier;
pub mod frames;
mod manifest;
mod notice;
pub mod pins;
mod prune;
mod reuse;
mod store;
mod tar_file;
#[doc(hidden)]
pub mod testing;
mod writer;

use std::io::{Error, ErrorKind};

pub use bucket::Bucket;
pub use checked::{Checked, Digest};
pub use manifest::{Backup, Catalog, Manifest, PinIndex, is_part_name};
pub use prune::{Pruned, Retention, prune};
pub use store::{Sink, Source};
pub use tar_file::{TarReader, TarWriter};
pub use writer::{ClusterKeys, Content, PutError, Writer};

/// Puts `doing` before the cause, and keeps its kind.
pub fn context(doing: impl std::fmt::Display) -> impl FnOnce(Error) -> Error {
    move |error| Error::new(error.kind(), format!("{doing}: {}", orama_failure::chain(&error)))
}

fn invalid(why: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidData, why.into())
}

fn random<const N: usize>() -> Result<zeroize::Zeroizing<[u8; N]>, Error> {
    let mut bytes = zeroize::Zeroizing::new([0; N]);
    getrandom::fill(&mut *bytes)
        .map_err(|error| Error::other(format!("cannot get random bytes: {error}")))?;
    Ok(bytes)
}

/// HMAC-SHA256 of the concatenated parts.
fn mac(key: &[u8], parts: &[&[u8]]) -> zeroize::Zeroizing<[u8; 32]> {
    use hmac::{KeyInit as _, Mac as _};
    let mut hmac = hmac::Hmac::<sha2::Sha256>::new_from_slice(key).expect("HMAC takes keys of any length");
    parts.iter().for_each(|part| hmac.update(part));
    zeroize::Zeroizing::new(hmac.finalize().into_bytes().into())
}

/// Reads until the buffer is full or the input ends.
fn fill(input: &mut (impl std::io::Read + ?Sized), buffer: &mut [u8]) -> Result<usize, Error> {
    let mut filled = 0;
    while filled < buffer.len() {
        match input.read(&mut buffer[filled..]) {
            Ok(0) => break,
            Ok(read) => filled += read,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(filled)
}

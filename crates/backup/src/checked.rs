//! Size and SHA-256 of a stream: measured when a part is written, and checked wherever it is read.

use std::io::{Read, Result};

use orama_protocol::backup::Part;
use ring::digest::{Context, SHA256};

use crate::invalid;

/// Measures what is read through it.
pub struct Digest<R> {
    input: R,
    hash: Context,
    bytes: u64,
}

impl<R: Read> Digest<R> {
    pub fn new(input: R) -> Self {
        Self { input, hash: Context::new(&SHA256), bytes: 0 }
    }

    pub fn size(&self) -> u64 {
        self.bytes
    }

    /// Lowercase hex.
    pub fn sha256(&self) -> String {
        base16ct::lower::encode_string(self.hash.clone().finish().as_ref())
    }

    pub fn part(&self, name: &str, format: &str) -> Part {
        Part { name: name.into(), format: format.into(), bytes: self.bytes, sha256: self.sha256() }
    }
}

impl<R: Read> Read for Digest<R> {
    fn read(&mut self, into: &mut [u8]) -> Result<usize> {
        let read = self.input.read(into)?;
        self.hash.update(&into[..read]);
        self.bytes += read as u64;
        Ok(read)
    }
}

/// Fails instead of ending, unless what was read is the part.
pub struct Checked<R> {
    digest: Digest<R>,
    bytes: u64,
    sha256: String,
}

impl<R: Read> Checked<R> {
    pub fn new(input: R, part: &Part) -> Self {
        Self { digest: Digest::new(input), bytes: part.bytes, sha256: part.sha256.clone() }
    }
}

impl<R: Read> Read for Checked<R> {
    fn read(&mut self, into: &mut [u8]) -> Result<usize> {
        let read = self.digest.read(into)?;
        let ended = read == 0 && !into.is_empty();
        if self.digest.bytes > self.bytes || ended && self.digest.sha256() != self.sha256 {
            return Err(invalid("its size or SHA-256 differs from the signed one"));
        }
        Ok(read)
    }
}

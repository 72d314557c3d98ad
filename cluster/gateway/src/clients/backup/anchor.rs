//! The temporary root under which a restore imports content. kubo keeps its garbage collector out of an import only if it
//! pins the roots, and such a pin has no name and replaces a client's. An anchor links to the content instead, and its CID
//! contains a label, so that one left by an interrupted restore is recognized.

use std::io::{Error, Read, Result};

use sha2::{Digest as _, Sha256};

/// How every anchor's CID starts in kubo's lists.
pub const PREFIX: &str = "bafyqaoecnvxxeylnmewxezltorxxez";
/// CID version 1, DAG-CBOR, SHA-256 of 32 bytes.
const HASHED: &[u8] = b"\x01\x71\x12\x20";
/// CID version 1, DAG-CBOR, 56 inline bytes: an array of the label and a link.
const LABELLED: &[u8] = b"\x01\x71\x00\x38\x82\x6dorama-restore";

pub struct Anchor {
    pub cid: String,
    /// The start of a CAR file, to be followed by the content's blocks.
    pub car: Vec<u8>,
}

impl Anchor {
    /// `target` is a binary CID. It is in a block of its own, as it may be too long to be inline.
    pub fn new(target: &[u8]) -> Result<Self> {
        let block = link(target)?;
        let block_cid = [HASHED, &Sha256::digest(&block)[..]].concat();
        let cid = [LABELLED, &link(&block_cid)?].concat();
        let header = section(&[b"\xa2\x65roots\x81", &link(&cid)?, b"\x67version\x01"]);
        let car = [header, section(&[&block_cid, &block])].concat();
        Ok(Self { cid: format!("f{}", base16ct::lower::encode_string(&cid)), car })
    }
}

/// In DAG-CBOR: tag 42 on a byte string of a zero and the CID.
fn link(cid: &[u8]) -> Result<Vec<u8>> {
    let length = u8::try_from(cid.len() + 1).map_err(|_| Error::other("the CID is too long"))?;
    let length: &[u8] = if length < 24 { &[0x40 + length] } else { &[0x58, length] };
    Ok([&[0xd8, 42], length, &[0], cid].concat())
}

/// A section of a CAR file: its length as a varint, then the parts.
pub fn section(parts: &[&[u8]]) -> Vec<u8> {
    let (mut length, mut bytes) = (parts.iter().map(|part| part.len()).sum::<usize>(), Vec::new());
    while length >= 0x80 {
        bytes.push(length as u8 | 0x80);
        length >>= 7;
    }
    bytes.push(length as u8);
    parts.iter().for_each(|part| bytes.extend_from_slice(part));
    bytes
}

/// Reads past the header of a CAR file with one root, whose length takes one or two bytes.
pub fn skip_header(car: &mut dyn Read) -> Result<()> {
    let mut length = [0; 2];
    car.read_exact(&mut length[..1])?;
    if length[0] >= 0x80 {
        car.read_exact(&mut length[1..])?;
    }
    car.read_exact(&mut vec![0; usize::from(length[0] & 0x7f) + (usize::from(length[1]) << 7)])
}

//! The list of pins in a backup, as JSON Lines: a [`Head`], then one [`Pin`] on each line.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read, Result};

use orama_protocol::Redacted;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::{invalid, mac};

/// The profile format whose part is such a list.
pub const FORMAT: &str = "ipfs-cluster";
/// Most pins in a backup. The gateway keeps about 40 bytes of each in memory.
pub const PINS_MAX: usize = 500_000;
/// A pin with its metadata.
const LINE_LIMIT_BYTES: u64 = 1 << 20;

#[derive(Serialize, Deserialize)]
pub struct Head {
    /// Names and tags the content objects, so that the bucket reveals no CID. In hex.
    pub content_key: Redacted,
}

impl Head {
    pub fn key(&self) -> Result<Zeroizing<[u8; 32]>> {
        let mut key = Zeroizing::new([0; 32]);
        match base16ct::lower::decode(self.content_key.expose(), &mut *key).map(|decoded| decoded.len()) {
            Ok(32) => Ok(key),
            Ok(_) | Err(_) => Err(invalid("its content key is malformed")),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Pin {
    pub cid: String,
    /// Only this block is pinned, and the object holds its bytes instead of a CAR file.
    pub direct: bool,
    pub name: String,
    /// 0: the cluster's default; -1: every node.
    pub replication_min: i64,
    pub replication_max: i64,
    /// RFC 3339.
    pub expire_at: Option<String>,
    pub metadata: BTreeMap<String, String>,
    /// Key of the content object. None: no node could supply the content.
    pub object: Option<String>,
}

impl Pin {
    pub(crate) fn object_name(&self, key: &[u8; 32]) -> u128 {
        let hash = mac(key, &[b"name ", &[u8::from(self.direct)], self.cid.as_bytes()]);
        u128::from_be_bytes(hash[..16].try_into().expect("16 bytes"))
    }
}

/// Reads JSON Lines of bounded length.
pub struct Lines<R> {
    input: BufReader<R>,
    line: Zeroizing<Vec<u8>>,
}

impl<R: Read> Lines<R> {
    pub fn new(input: R) -> Self {
        Self { input: BufReader::new(input), line: Zeroizing::default() }
    }

    /// None at the end.
    pub fn read<T: DeserializeOwned>(&mut self) -> Result<Option<T>> {
        self.line.clear();
        if self.input.by_ref().take(LINE_LIMIT_BYTES).read_until(b'\n', &mut self.line)? == 0 {
            return Ok(None);
        }
        let malformed = |_| invalid("a line of the list of pins is malformed or over 1 MiB");
        serde_json::from_slice(&self.line).map(Some).map_err(malformed)
    }

    pub fn head(&mut self) -> Result<Head> {
        self.read()?.ok_or_else(|| invalid("the list of pins is empty"))
    }
}

pub fn line(value: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(value).expect("pins are JSON");
    line.push(b'\n');
    line
}

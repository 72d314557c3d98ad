//! The manifest of an image: how it starts, and all its entries. An entry has a depth and one name instead of a path, so
//! its parent is always a folder that an earlier entry has made, and no manifest can lead out of its root.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom, Take};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use bincode::config::{Config, standard};
use orama_policy::Entrypoint;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{BYTES_MAX, ENTRIES_MAX, invalid};

const MAGIC: &[u8; 16] = b"OramaOS image 1\n";
pub(crate) const MANIFEST_BYTES_MAX: u64 = 256 << 20;
/// The limit for the entry point, and for each entry.
const RECORD_BYTES_MAX: usize = 256 << 10;
/// It leaves room for the store's own path within the kernel's 4,095 bytes.
pub(crate) const PATH_BYTES_MAX: usize = 3072;
pub(crate) const NAME_BYTES_MAX: usize = 255;
pub(crate) const DEPTH_MAX: usize = 128;
pub(crate) const TARGET_BYTES_MAX: usize = 4095;

/// Entries follow their folder, in the order of their names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// It is 0 for an entry of the root folder.
    pub depth: u8,
    pub name: Vec<u8>,
    pub mode: u16,
    /// The time of the last change, in seconds since 1970.
    pub time: u32,
    pub kind: Kind,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Folder,
    File { size: u64, sha256: [u8; 32] },
    Link(Vec<u8>),
}

fn config() -> impl Config {
    standard().with_limit::<RECORD_BYTES_MAX>()
}

#[cfg(feature = "import")]
pub(crate) fn write(entrypoint: &Entrypoint, entries: &[Entry]) -> io::Result<Vec<u8>> {
    let mut bytes = MAGIC.to_vec();
    bincode::serde::encode_into_std_write(entrypoint, &mut bytes, config()).map_err(io::Error::other)?;
    // The reader counts eight bytes for each length, which takes only one here.
    if bytes.len() > RECORD_BYTES_MAX / 8 {
        return Err(invalid("its command and environment are over 32 KiB"));
    }
    for entry in entries {
        bincode::serde::encode_into_std_write(entry, &mut bytes, config()).map_err(io::Error::other)?;
    }
    match bytes.len() as u64 > MANIFEST_BYTES_MAX {
        true => Err(invalid(format!("its list of files is over {} MiB", MANIFEST_BYTES_MAX >> 20))),
        false => Ok(bytes),
    }
}

/// Reads a manifest one entry at a time, so that its size costs no memory.
pub(crate) struct Reader {
    input: Take<BufReader<File>>,
    length: u64,
    pub entrypoint: Entrypoint,
}

impl Reader {
    pub fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let length = file.metadata()?.len();
        let (mut input, mut magic) = (BufReader::new(file).take(length), [0; MAGIC.len()]);
        if input.read_exact(&mut magic).is_err() || magic != *MAGIC {
            return Err(invalid("this release cannot read the image's manifest"));
        }
        Ok(Self { entrypoint: decode(&mut input)?, input, length })
    }

    /// Returns where the next entry begins. It is never 0.
    pub fn position(&self) -> u64 {
        self.length - self.input.limit()
    }

    /// Continues at an earlier result of [`Self::position`].
    pub fn skip_to(&mut self, position: u64) -> io::Result<()> {
        let position = position.clamp(self.position(), self.length);
        self.input.get_mut().seek(SeekFrom::Start(position))?;
        self.input.set_limit(self.length - position);
        Ok(())
    }

    /// Returns the next entry without checking it.
    pub fn next_entry(&mut self) -> io::Result<Option<Entry>> {
        (self.input.limit() > 0).then(|| decode(&mut self.input)).transpose()
    }

    /// Checks each entry, and gives it to `visit` with its path below the root.
    pub fn walk(mut self, mut visit: impl FnMut(&Path, &Entry) -> io::Result<()>) -> io::Result<()> {
        // These are the names on the way to the last entry, which has children only if it is a folder.
        let (mut names, mut is_folder) = (Vec::<Vec<u8>>::new(), true);
        let (mut entries, mut bytes) = (0, 0_u64);
        while let Some(entry) = self.next_entry()? {
            let depth = usize::from(entry.depth);
            let is_in_order = match names.get(depth) {
                Some(sibling) => *sibling < entry.name,
                None => depth == names.len() && is_folder,
            };
            names.truncate(depth);
            names.push(entry.name.clone());
            is_folder = entry.kind == Kind::Folder;
            let path = PathBuf::from_iter(names.iter().map(|name| OsStr::from_bytes(name)));
            let (size, has_target) = match &entry.kind {
                Kind::File { size, .. } => (*size, true),
                Kind::Link(target) => (0, is_target(target)),
                Kind::Folder => (0, true),
            };
            let fits = depth < DEPTH_MAX && path.as_os_str().len() <= PATH_BYTES_MAX;
            if !(is_in_order && is_name(&entry.name) && has_target && fits) {
                return Err(invalid(format!("entry {} of the image's manifest is malformed", entries + 1)));
            }
            (entries, bytes) = (entries + 1, bytes.saturating_add(size));
            check_limits(entries, bytes)?;
            visit(&path, &entry)?;
        }
        Ok(())
    }
}

pub(crate) fn check_limits(entries: u64, bytes: u64) -> io::Result<()> {
    match (entries > ENTRIES_MAX, bytes > BYTES_MAX) {
        (true, _) => Err(invalid(format!("the image has more than {ENTRIES_MAX} files"))),
        (_, true) => Err(invalid(format!("the image has more than {} GiB of files", BYTES_MAX >> 30))),
        (false, false) => Ok(()),
    }
}

pub(crate) fn is_name(name: &[u8]) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && !matches!(name, b"." | b"..")
        && !name.iter().any(|byte| matches!(byte, b'/' | 0))
}

pub(crate) fn is_target(target: &[u8]) -> bool {
    (1..=TARGET_BYTES_MAX).contains(&target.len()) && !target.contains(&0)
}

fn decode<T: DeserializeOwned>(input: &mut impl Read) -> io::Result<T> {
    bincode::serde::decode_from_std_read(input, config())
        .map_err(|error| invalid(format!("cannot read the image's manifest: {error}")))
}

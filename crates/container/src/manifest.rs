//! The manifest of an image: how it starts, and all its entries. An entry has a depth and one name instead of a path, so
//! its parent is always a folder that an earlier entry has made, and no manifest can lead out of its root.
//! bincode stores fields by position, and an image's name is its manifest's hash. So the records of a version never
//! change: a new field needs a new version, with records of its own and a reader for this one.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Take};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use bincode::config::{Config, standard};
use orama_policy::Entrypoint;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{BYTES_MAX, ENTRIES_MAX, invalid};

/// The first line of a manifest is this text, its version and a newline.
const MAGIC: &str = "OramaOS image ";
const VERSION: u32 = 1;
const FIRST_LINE_BYTES_MAX: u64 = 32;
pub(crate) const MANIFEST_BYTES_MAX: u64 = 256 << 20;
/// The limit for the entry point, and for each entry.
const RECORD_BYTES_MAX: usize = 256 << 10;
/// It leaves room for the store's own path within the kernel's 4,095 bytes.
pub(crate) const PATH_BYTES_MAX: usize = 3072;
pub(crate) const NAME_BYTES_MAX: usize = 255;
pub(crate) const DEPTH_MAX: usize = 128;
pub(crate) const TARGET_BYTES_MAX: usize = 4095;

/// The first record of version 1.
#[derive(Serialize, Deserialize)]
struct StartV1 {
    program: Vec<String>,
    arguments: Vec<String>,
    environment: Vec<String>,
    working_directory: String,
}

impl From<StartV1> for Entrypoint {
    fn from(StartV1 { program, arguments, environment, working_directory }: StartV1) -> Self {
        Self { program, arguments, environment, working_directory }
    }
}

impl From<Entrypoint> for StartV1 {
    fn from(Entrypoint { program, arguments, environment, working_directory }: Entrypoint) -> Self {
        Self { program, arguments, environment, working_directory }
    }
}

/// Each further record of version 1. Entries follow their folder, in the order of their names.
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
    let mut bytes = format!("{MAGIC}{VERSION}\n").into_bytes();
    let start = StartV1::from(entrypoint.clone());
    bincode::serde::encode_into_std_write(start, &mut bytes, config()).map_err(io::Error::other)?;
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
        let mut input = BufReader::new(file).take(length);
        let entrypoint = match read_version(&mut input)? {
            VERSION => decode::<StartV1>(&mut input)?.into(),
            other => {
                let why = "which this release cannot read; update the node, or deploy with its release's CLI";
                return Err(invalid(format!("the image's manifest has version {other}, {why}")));
            }
        };
        Ok(Self { input, length, entrypoint })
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
    pub fn walk(self, mut visit: impl FnMut(&Path, &Entry) -> io::Result<()>) -> io::Result<()> {
        self.walk_with_positions(|_, path, entry| visit(path, entry))
    }

    /// Like [`Self::walk`], and gives each entry's position too.
    pub fn walk_with_positions(
        mut self,
        mut visit: impl FnMut(u64, &Path, &Entry) -> io::Result<()>,
    ) -> io::Result<()> {
        // These are the names on the way to the last entry, which has children only if it is a folder.
        let (mut names, mut is_folder) = (Vec::<Vec<u8>>::new(), true);
        let (mut entries, mut bytes) = (0, 0_u64);
        let mut position = self.position();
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
            visit(position, &path, &entry)?;
            position = self.position();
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

fn read_version(input: &mut impl BufRead) -> io::Result<u32> {
    let mut line = Vec::new();
    input.take(FIRST_LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
    let number = str::from_utf8(&line).ok().and_then(|line| line.strip_prefix(MAGIC)?.strip_suffix('\n'));
    let version = number.and_then(|number| number.parse().ok());
    version.ok_or_else(|| invalid("cannot read the image's manifest: its first line is malformed"))
}

fn decode<T: DeserializeOwned>(input: &mut impl Read) -> io::Result<T> {
    bincode::serde::decode_from_std_read(input, config())
        .map_err(|error| invalid(format!("cannot read the image's manifest: {error}")))
}

#[cfg(all(test, feature = "import"))]
mod tests {
    use super::*;

    /// Written out from docs/reference/formats.md.
    fn version_1() -> Vec<u8> {
        let start: &[u8] = b"\x01\x02sh\x02\x01a\x01b\x01\x03A=1\x04/app";
        let folder: &[u8] = b"\x00\x01d\xfb\xed\x01\x07\x00";
        let file: &[u8] = b"\x01\x01f\xfb\xa4\x01\x07\x01\x05";
        let link: &[u8] = b"\x01\x01l\x00\x07\x02\x01f";
        [b"OramaOS image 1\n", start, folder, file, &[9; 32], link].concat()
    }

    fn open(bytes: &[u8]) -> io::Result<Reader> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();
        Reader::open(file.path())
    }

    #[test]
    fn version_1_keeps_its_bytes() {
        let entrypoint = Entrypoint {
            program: vec!["sh".into()],
            arguments: vec!["a".into(), "b".into()],
            environment: vec!["A=1".into()],
            working_directory: "/app".into(),
        };
        let entry = |depth, name: &str, mode, kind| Entry { depth, name: name.into(), mode, time: 7, kind };
        let entries = [
            entry(0, "d", 0o755, Kind::Folder),
            entry(1, "f", 0o644, Kind::File { size: 5, sha256: [9; 32] }),
            entry(1, "l", 0, Kind::Link(b"f".into())),
        ];
        assert_eq!(write(&entrypoint, &entries).unwrap(), version_1());

        let mut reader = open(&version_1()).unwrap();
        assert_eq!(reader.entrypoint, entrypoint);
        assert_eq!(Vec::from_iter(std::iter::from_fn(|| reader.next_entry().unwrap())), entries);
    }

    #[test]
    fn a_later_version_is_named() {
        let error = open(b"OramaOS image 2\nanything").err().unwrap().to_string();
        assert!(error.contains("has version 2, which this release cannot read"), "{error}");
        let error = open(&[b'x'; 100]).err().unwrap().to_string();
        assert!(error.contains("its first line is malformed"), "{error}");
    }
}

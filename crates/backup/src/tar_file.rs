//! A backup as one local file: a plain tar archive with the layout of a bucket.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Error, ErrorKind, Read, Result, Seek as _, SeekFrom};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use crate::frames::Frame;
use crate::{Source, invalid};

const BLOCK_BYTES: u64 = 512;
/// The content of every pin, and the parts.
const ENTRIES_MAX: usize = 2 * crate::pins::PINS_MAX;

/// Writes the frames of a download. An object's size is known only at its end, so its header is written last.
pub struct TarWriter<'a> {
    file: &'a File,
    /// Of the entries that are complete.
    length: u64,
    /// Key and size so far.
    open: Option<(String, u64)>,
}

impl<'a> TarWriter<'a> {
    pub fn new(file: &'a File) -> Self {
        Self { file, length: 0, open: None }
    }

    pub fn write(&mut self, frame: Frame) -> Result<()> {
        match (frame, self.open.take()) {
            (Frame::Begin(key), None) => self.open = Some((key, 0)),
            (Frame::Data(data), Some((key, size))) => {
                self.file.write_all_at(&data, self.length + BLOCK_BYTES + size)?;
                self.open = Some((key, size + data.len() as u64));
            }
            (Frame::End, Some((key, size))) => {
                let mut header = tar::Header::new_gnu();
                // This refuses absolute paths and `..`.
                header.set_path(key)?;
                header.set_size(size);
                header.set_mode(0o600);
                header.set_mtime(jiff::Timestamp::now().as_second().unsigned_abs());
                header.set_cksum();
                self.file.write_all_at(header.as_bytes(), self.length)?;
                self.length += BLOCK_BYTES + size.next_multiple_of(BLOCK_BYTES);
            }
            (Frame::Abort, Some(_)) => self.file.set_len(self.length)?,
            _ => return Err(invalid("the response has a frame out of order")),
        }
        Ok(())
    }

    /// Adds the two empty blocks that end an archive, and syncs it.
    pub fn finish(self) -> Result<()> {
        self.file.set_len(self.length + 2 * BLOCK_BYTES)?;
        self.file.sync_all()
    }
}

pub struct TarReader {
    file: File,
    /// Offset and size, by key.
    entries: BTreeMap<String, (u64, u64)>,
}

impl TarReader {
    pub fn open(path: &Path) -> Result<Self> {
        // Opening a pipe would block.
        if !std::fs::metadata(path)?.is_file() {
            return Err(Error::new(ErrorKind::InvalidInput, "it is not a regular file"));
        }
        let (mut file, mut entries) = (File::open(path)?, BTreeMap::new());
        let length = file.seek(SeekFrom::End(0))?;
        file.rewind()?;
        let damaged = |_| invalid("it is not a backup, or is damaged or truncated");
        // Raw: the crate would read a long name into memory, whatever its size.
        for entry in tar::Archive::new(&file).entries_with_seek()?.raw(true).take(ENTRIES_MAX) {
            let entry = entry.map_err(damaged)?;
            if entry.raw_file_position().saturating_add(entry.size()) > length {
                return Err(invalid("it is truncated"));
            }
            let key = String::from_utf8_lossy(&entry.path_bytes()).trim_start_matches("./").to_owned();
            entries.insert(key, (entry.raw_file_position(), entry.size()));
        }
        Ok(Self { file, entries })
    }
}

/// Reads from an offset without moving the file's own.
struct At<'a>(&'a File, u64);

impl Read for At<'_> {
    fn read(&mut self, into: &mut [u8]) -> Result<usize> {
        self.0.read_at(into, self.1).inspect(|read| self.1 += *read as u64)
    }
}

impl Source for TarReader {
    fn list(&self, prefix: &str, each: &mut dyn FnMut(&str) -> Result<()>) -> Result<()> {
        self.entries.keys().filter(|key| key.starts_with(prefix)).try_for_each(|key| each(key))
    }

    fn open(&self, key: &str) -> Result<Box<dyn Read + '_>> {
        let missing = || Error::new(ErrorKind::NotFound, format!("the file has no {key}"));
        let (offset, size) = *self.entries.get(key).ok_or_else(missing)?;
        Ok(Box::new(At(&self.file, offset).take(size)))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;
    use crate::Sink as _;
    use crate::frames::FrameSink;
    use crate::testing::Cluster;

    #[test]
    fn a_download_is_a_tar_file_that_opens_only_whole() {
        let (file, cluster) = (tempfile::NamedTempFile::new().unwrap(), Cluster::new(1, 1));
        let writer = RefCell::new(TarWriter::new(file.as_file()));
        let sink =
            FrameSink(|frame: Frame| writer.borrow_mut().write(Frame::read(&mut &frame.encode()[..])?));
        let mut fails = std::io::repeat(1).take(900_000).chain(File::open("/").unwrap());
        assert!(sink.put("content/aborted", &mut fails).is_err());
        let id = cluster.back_up(&sink, 0, &[5; 300_000], &["a"]).unwrap().id;
        writer.into_inner().finish().unwrap();

        let read = || cluster.read(&TarReader::open(file.path())?, &id);
        assert_eq!(read().unwrap(), (vec![5; 300_000], vec!["a".into()]));
        let listed = std::process::Command::new("tar").arg("tf").arg(file.path()).output().unwrap();
        assert!(listed.status.success() && listed.stderr.is_empty(), "{listed:?}");
        assert_eq!(listed.stdout.iter().filter(|byte| **byte == b'\n').count(), 5);
        for length in (0..file.as_file().metadata().unwrap().len() - 1536).rev().step_by(509) {
            file.as_file().set_len(length).unwrap();
            assert!(read().is_err(), "cut to {length}");
        }
    }
}

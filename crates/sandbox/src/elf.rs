//! Which dynamic loader and libraries does a binary need? Decides which of them the service sees.

use std::ffi::{CStr, OsStr};
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use crate::error::PrepareError;

const EM_X86_64: u16 = 62;
const PT_LOAD: u32 = 1;
const PT_DYNAMIC: u32 = 2;
const PT_INTERP: u32 = 3;
const DT_NEEDED: u64 = 1;
const DT_STRTAB: u64 = 5;
const DT_RPATH: u64 = 15;
const DT_RUNPATH: u64 = 29;
/// Longest table that is read, bytes: 4096 entries of a dynamic section.
const TABLE_LIMIT_BYTES: u64 = 64 << 10;
/// Program headers are 56 bytes each in 64-bit ELF.
const PROGRAM_HEADER: usize = 56;
/// More program headers than any linker makes.
const MAX_PROGRAM_HEADERS: usize = 64;

/// A program header.
struct Segment {
    kind: u32,
    offset: u64,
    address: u64,
    bytes: u64,
}

fn word(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}

/// The dynamic loader that the binary names; `None` for a static one.
pub(crate) fn loader(path: &Path) -> Result<Option<PathBuf>, PrepareError> {
    let read = |source| PrepareError::Binary { path: path.to_owned(), source };
    let unfit = |what| PrepareError::UnfitBinary { path: path.to_owned(), what };
    let file = File::open(path).map_err(read)?;
    let metadata = file.metadata().map_err(read)?;
    if !metadata.is_file() {
        return Err(unfit("is not a regular file"));
    }
    if metadata.mode() & 0o001 == 0 {
        return Err(unfit("cannot be executed by its service user (mode bit o+x)"));
    }
    let Some(segment) = segments(&file, path)?.into_iter().find(|segment| segment.kind == PT_INTERP) else {
        return Ok(None);
    };
    if !(2..=libc::PATH_MAX as u64).contains(&segment.bytes) {
        return Err(unfit("names an invalid interpreter"));
    }
    let mut name = vec![0; segment.bytes as usize];
    file.read_exact_at(&mut name, segment.offset).map_err(read)?;
    // With its final zero.
    name.pop();
    Ok(Some(PathBuf::from(OsStr::from_bytes(&name))))
}

fn segments(file: &File, path: &Path) -> Result<Vec<Segment>, PrepareError> {
    let read = |source| PrepareError::Binary { path: path.to_owned(), source };
    let unfit = |what| PrepareError::UnfitBinary { path: path.to_owned(), what };
    let mut header = [0; 64];
    match file.read_exact_at(&mut header, 0) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
            return Err(unfit("is too short for ELF"));
        }
        Err(error) => return Err(read(error)),
    }
    if header[..6] != [0x7f, b'E', b'L', b'F', 2, 1] {
        return Err(unfit("is not a 64-bit ELF program"));
    }
    if u16::from_le_bytes([header[18], header[19]]) != EM_X86_64 {
        return Err(unfit("is not an x86-64 program"));
    }
    let size = usize::from(u16::from_le_bytes([header[54], header[55]]));
    let count = usize::from(u16::from_le_bytes([header[56], header[57]]));
    if size != PROGRAM_HEADER || count > MAX_PROGRAM_HEADERS {
        return Err(unfit("has an invalid program header table"));
    }
    let mut table = vec![0; size * count];
    file.read_exact_at(&mut table, word(&header, 32)).map_err(read)?;
    let segment = |entry: &[u8]| Segment {
        kind: word(entry, 0) as u32,
        offset: word(entry, 8),
        address: word(entry, 16),
        bytes: word(entry, 32),
    };
    Ok(table.chunks(size).map(segment).collect())
}

/// The libraries that a dynamic x86-64 file needs, and the folders of its run path. `None` for any other file.
pub(crate) fn dependencies(path: &Path) -> Option<(Vec<String>, Vec<PathBuf>)> {
    // Opening a FIFO would block.
    let file = path.is_file().then(|| File::open(path))?.ok()?;
    let read = |at: u64, length: u64| -> Option<Vec<u8>> {
        let mut bytes = vec![0; length.min(TABLE_LIMIT_BYTES) as usize];
        let length = file.read_at(&mut bytes, at).ok()?;
        bytes.truncate(length);
        Some(bytes)
    };
    let segments = segments(&file, path).ok()?;
    let dynamic = segments.iter().find(|segment| segment.kind == PT_DYNAMIC)?;
    let dynamic = read(dynamic.offset, dynamic.bytes)?;
    let values = |tag: u64| -> Vec<u64> {
        let entries = dynamic.as_chunks::<16>().0.iter();
        entries.filter(|&entry| word(entry, 0) == tag).map(|entry| word(entry, 8)).collect()
    };
    let address = values(DT_STRTAB).pop()?;
    let strings = segments.iter().filter(|segment| segment.kind == PT_LOAD).find_map(|segment| {
        let within = address.checked_sub(segment.address).filter(|within| *within < segment.bytes)?;
        within.checked_add(segment.offset)
    })?;
    let text = |at: u64| -> Option<String> {
        let bytes = read(strings.checked_add(at)?, libc::PATH_MAX as u64)?;
        Some(CStr::from_bytes_until_nul(&bytes).ok()?.to_str().ok()?.to_owned())
    };
    let origin = path.parent()?.to_str()?;
    let mut folders = Vec::new();
    for list in [values(DT_RPATH), values(DT_RUNPATH)].concat().into_iter().filter_map(text) {
        let list = list.replace("${ORIGIN}", origin).replace("$ORIGIN", origin);
        folders.extend(list.split(':').map(PathBuf::from));
    }
    Some((values(DT_NEEDED).into_iter().filter_map(text).collect(), folders))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_test_is_a_program_and_a_text_is_not() {
        let own = std::env::current_exe().expect("own path");
        let named = loader(&own).expect("an ELF program");
        assert!(named.is_none_or(|path| path.is_file()));
        let text = loader(Path::new("/etc/passwd")).expect_err("no program");
        assert_eq!(
            text.to_string(),
            "binary /etc/passwd cannot be executed by its service user (mode bit o+x)"
        );
        assert_eq!(dependencies(Path::new("/etc/passwd")), None);
        assert!(dependencies(Path::new("/bin/ls")).expect("dynamic").0.contains(&"libc.so.6".to_owned()));
        let missing = loader(Path::new("/no/such/program")).expect_err("missing");
        assert_eq!(missing.to_string(), "inspect binary /no/such/program");
    }
}

//! Finds the dynamic loader and the libraries that a binary needs, which decides which of them its service
//! sees. It reads only small parts of the file, since the agent does so at each start of a service.

use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use object::elf::{
    DT_NEEDED, DT_RPATH, DT_RUNPATH, DT_STRTAB, DynamicTag, EM_X86_64, FileHeader64, PT_DYNAMIC, PT_INTERP,
    PT_LOAD, ProgramHeader64,
};
use object::read::elf::{Dyn as _, FileHeader as _, ProgramHeader as _};
use object::{LittleEndian as LE, ReadCache, ReadRef as _};

use crate::error::PrepareError;

/// The largest dynamic segment that is read: 4096 entries.
const DYNAMIC_BYTES_MAX: u64 = 64 << 10;
/// More program headers than any linker makes.
const SEGMENTS_MAX: u32 = 64;

type Segment = ProgramHeader64<LE>;

/// Returns the dynamic loader that the binary names, or `None` for a static one.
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
    let file = ReadCache::new(file);
    let Some(segment) = segments(&file).map_err(unfit)?.iter().find(|it| it.p_type(LE) == PT_INTERP) else {
        return Ok(None);
    };
    let name = interpreter(segment, &file).ok_or_else(|| unfit("names an invalid interpreter"))?;
    Ok(Some(OsStr::from_bytes(name).into()))
}

fn interpreter<'a>(segment: &Segment, file: &'a ReadCache<File>) -> Option<&'a [u8]> {
    if !(2..=libc::PATH_MAX as u64).contains(&segment.p_filesz(LE)) {
        return None;
    }
    segment.interpreter(LE, file).ok()?
}

/// The error completes "the binary ...".
fn segments(file: &ReadCache<File>) -> Result<&[Segment], &'static str> {
    let header = FileHeader64::<LE>::parse(file).map_err(|_| "cannot be read as a 64-bit ELF program")?;
    if !header.is_little_endian() || header.e_machine(LE) != EM_X86_64 {
        return Err("is not an x86-64 program");
    }
    let invalid = "has an invalid program header table";
    if !header.phnum(LE, file).is_ok_and(|count| count <= SEGMENTS_MAX) {
        return Err(invalid);
    }
    header.program_headers(LE, file).map_err(|_| invalid)
}

/// Returns the libraries that a dynamic x86-64 file needs, and the folders of its run path. Returns `None` for
/// any other file.
pub(crate) fn dependencies(path: &Path) -> Option<(Vec<String>, Vec<PathBuf>)> {
    // Opening a FIFO would block.
    if !path.is_file() {
        return None;
    }
    let file = &ReadCache::new(File::open(path).ok()?);
    let segments = segments(file).ok()?;
    let is_dynamic = |it: &&Segment| it.p_type(LE) == PT_DYNAMIC && it.p_filesz(LE) <= DYNAMIC_BYTES_MAX;
    let entries = segments.iter().find(is_dynamic)?.dynamic(LE, file).ok()??;
    let values = |tag: DynamicTag| entries.iter().filter(move |it| it.tag(LE) == tag).map(|it| it.val(LE));

    let strings = file_offset(segments, values(DT_STRTAB).next_back()?)?;
    let text = |at: u64| {
        let bytes = file.read_bytes_at_until(strings.checked_add(at)?..file.len().ok()?, 0).ok()?;
        str::from_utf8(bytes).ok().map(str::to_owned)
    };
    let origin = path.parent()?.to_str()?;
    let mut folders = Vec::new();
    for list in values(DT_RPATH).chain(values(DT_RUNPATH)).filter_map(text) {
        let list = list.replace("${ORIGIN}", origin).replace("$ORIGIN", origin);
        folders.extend(list.split(':').map(PathBuf::from));
    }
    Some((values(DT_NEEDED).filter_map(text).collect(), folders))
}

/// Returns where in the file the byte is that is loaded at `address`.
fn file_offset(segments: &[Segment], address: u64) -> Option<u64> {
    segments.iter().filter(|segment| segment.p_type(LE) == PT_LOAD).find_map(|segment| {
        let within = address.checked_sub(segment.p_vaddr(LE)).filter(|it| *it < segment.p_filesz(LE))?;
        within.checked_add(segment.p_offset(LE))
    })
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

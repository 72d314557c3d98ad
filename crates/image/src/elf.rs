//! What an ELF program asks of its loader.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;

use object::elf::{
    DT_NEEDED, DT_NULL, DT_RPATH, DT_RUNPATH, DT_STRSZ, DT_STRTAB, DynamicTag, ELFMAG, EM_X86_64,
    FileHeader32, FileHeader64, PT_LOAD, VER_FLG_WEAK,
};
use object::read::elf::{Dyn as _, FileHeader, ProgramHeader as _, SectionTable};
use object::{Endianness, FileKind, StringTable};

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Elf {
    pub is_x86_64: bool,
    /// The program loader, absent in static programs and libraries.
    pub interpreter: Option<String>,
    /// Names of shared libraries (DT_NEEDED).
    pub needed: Vec<String>,
    /// Folders in which the loader looks first (DT_RUNPATH, DT_RPATH).
    pub run_path: Vec<String>,
    /// The symbol versions that it defines.
    pub versions: Vec<String>,
    /// The symbol versions that it cannot do without, each after its library.
    pub versions_needed: Vec<(String, String)>,
}

#[derive(Debug, thiserror::Error)]
pub enum ElfError {
    #[error(transparent)]
    Read(#[from] io::Error),
    #[error("cannot parse the ELF file")]
    Malformed(#[from] object::Error),
}

pub fn is_elf(path: &Path) -> io::Result<bool> {
    let mut magic = Vec::new();
    File::open(path)?.take(4).read_to_end(&mut magic)?;
    Ok(magic == ELFMAG)
}

pub fn read(path: &Path) -> Result<Elf, ElfError> {
    let file = fs::read(path)?;
    if FileKind::parse(file.as_slice())? == FileKind::Elf32 {
        return Ok(parse::<FileHeader32<Endianness>>(&file)?);
    }
    Ok(parse::<FileHeader64<Endianness>>(&file)?)
}

fn parse<H: FileHeader>(file: &[u8]) -> object::Result<Elf> {
    let header = H::parse(file)?;
    let endian = header.endian()?;
    let sections = header.sections(endian, file)?;
    let mut elf = Elf {
        is_x86_64: header.is_class_64() && header.e_machine(endian) == EM_X86_64,
        versions: versions::<H>(&sections, endian, file)?,
        versions_needed: versions_needed::<H>(&sections, endian, file)?,
        ..Elf::default()
    };
    // The loader reads only segments, so a stripped file may lack sections. A file of debug symbols has empty segments.
    let segments = header.program_headers(endian, file)?;
    for segment in segments.iter().filter(|segment| segment.file_range(endian).1 > 0) {
        if let Some(name) = segment.interpreter(endian, file)? {
            elf.interpreter = Some(text(name));
        }
        let Some(entries) = segment.dynamic(endian, file)? else { continue };
        let strings = dynamic_strings::<H>(entries, segments, endian, file).unwrap_or_default();
        for entry in entries {
            match entry.tag(endian) {
                DT_NULL => break,
                DT_NEEDED => elf.needed.push(text(entry.string(endian, strings)?)),
                DT_RUNPATH | DT_RPATH => {
                    let folders = text(entry.string(endian, strings)?);
                    elf.run_path.extend(folders.split(':').map(str::to_owned));
                }
                _ => {}
            }
        }
    }
    Ok(elf)
}

/// The string table that the entries of a dynamic segment refer to.
fn dynamic_strings<'a, H: FileHeader>(
    entries: &[H::Dyn],
    segments: &[H::ProgramHeader],
    endian: H::Endian,
    file: &'a [u8],
) -> Option<StringTable<'a>> {
    let find = |tag: DynamicTag| entries.iter().find(|entry| entry.tag(endian) == tag);
    let address = find(DT_STRTAB)?.val(endian);
    let size = find(DT_STRSZ)?.val(endian);
    let mut loaded = segments.iter().filter(|segment| segment.p_type(endian) == PT_LOAD);
    let bytes = loaded.find_map(|segment| segment.data_range(endian, file, address, size).ok().flatten())?;
    Some(StringTable::new(bytes))
}

fn versions<'a, H: FileHeader>(
    sections: &SectionTable<'a, H>,
    endian: H::Endian,
    file: &'a [u8],
) -> object::Result<Vec<String>> {
    let mut found = Vec::new();
    let Some((definitions, link)) = sections.gnu_verdef(endian, file)? else { return Ok(found) };
    let strings = sections.strings(endian, file, link)?;
    for definition in definitions {
        // The names after the first are those of the version's parents.
        let (_, mut names) = definition?;
        if let Some(first) = names.next()? {
            found.push(text(first.name(endian, strings)?));
        }
    }
    Ok(found)
}

fn versions_needed<'a, H: FileHeader>(
    sections: &SectionTable<'a, H>,
    endian: H::Endian,
    file: &'a [u8],
) -> object::Result<Vec<(String, String)>> {
    let mut found = Vec::new();
    let Some((libraries, link)) = sections.gnu_verneed(endian, file)? else { return Ok(found) };
    let strings = sections.strings(endian, file, link)?;
    for library in libraries {
        let (library, versions) = library?;
        for version in versions {
            let version = version?;
            if !version.vna_flags.get(endian).contains(VER_FLG_WEAK) {
                found.push((text(library.file(endian, strings)?), text(version.name(endian, strings)?)));
            }
        }
    }
    Ok(found)
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dynamic_program_names_its_loader_and_libraries() {
        let elf = read("/usr/sbin/cryptsetup".as_ref()).unwrap();
        assert_eq!(elf.interpreter.as_deref(), Some("/lib64/ld-linux-x86-64.so.2"));
        assert!(elf.needed.iter().any(|name| name == "libcryptsetup.so.12"), "{elf:?}");
        assert!(elf.is_x86_64 && elf.versions_needed.contains(&("libc.so.6".into(), "GLIBC_2.2.5".into())));
        let libc = read("/lib/x86_64-linux-gnu/libc.so.6".as_ref()).unwrap();
        assert!(libc.versions.contains(&"GLIBC_2.2.5".into()), "{libc:?}");
    }

    #[test]
    fn a_program_without_sections_still_names_its_libraries() {
        let mut program = fs::read("/usr/bin/true").unwrap();
        // These are e_shoff, and e_shnum with e_shstrndx.
        program[40..48].fill(0);
        program[60..64].fill(0);
        let elf = parse::<FileHeader64<Endianness>>(&program).unwrap();
        assert!(elf.interpreter.is_some() && elf.needed.contains(&"libc.so.6".into()), "{elf:?}");
    }

    #[test]
    fn what_is_no_elf_is_an_error() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), "#!/bin/sh\n").unwrap();
        assert!(read(file.path()).is_err());
    }
}

//! What an ELF program asks of its loader, read with `readelf`.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use super::tool::{ToolError, run, tool};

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
    #[error("cannot read the program headers")]
    Readelf(#[from] ToolError),
}

pub fn is_elf(path: &Path) -> io::Result<bool> {
    let mut magic = Vec::new();
    File::open(path)?.take(4).read_to_end(&mut magic)?;
    Ok(magic == b"\x7fELF")
}

pub fn read(path: &Path) -> Result<Elf, ElfError> {
    let asked = ["--wide", "--file-header", "--program-headers", "--dynamic", "--version-info", "--"];
    Ok(parse(&run(tool("readelf").args(asked).arg(path))?))
}

fn parse(text: &str) -> Elf {
    let (mut elf, mut library, mut is_64_bit) = (Elf::default(), "", false);
    for line in text.lines() {
        let between = |before: &str| Some(line.split_once(before)?.1.split_once(']')?.0.trim().to_owned());
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["Class:", class] => is_64_bit = class == "ELF64",
            ["Machine:", .., machine] => elf.is_x86_64 = is_64_bit && machine == "X86-64",
            ["[Requesting", ..] => elf.interpreter = between("interpreter:"),
            [_, "(NEEDED)", ..] => elf.needed.extend(between("[")),
            [_, "(RUNPATH)" | "(RPATH)", ..] => {
                elf.run_path.extend(between("[").unwrap_or_default().split(':').map(str::to_owned));
            }
            [_, "Rev:", .., "Name:", version] => elf.versions.push(version.into()),
            [_, "Version:", _, "File:", file, ..] => library = file,
            [_, "Name:", version, "Flags:", "none", ..] => {
                elf.versions_needed.push((library.into(), version.into()));
            }
            _ => {}
        }
    }
    elf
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
    fn what_is_no_elf_is_an_error() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "#!/bin/sh\n").unwrap();
        assert!(read(file.path()).is_err());
    }
}

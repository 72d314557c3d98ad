//! The initramfs: firmware, /init, the modules with their list, and empty mount points, as a newc archive
//! that is the same on every build. See Documentation/driver-api/early-userspace/buffer-format.rst.
//! It is not compressed, so that a delta can reuse it; a release's pieces are compressed anyway.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::BUILD_TIME;
use super::kernel::{Kernel, Need};

const FOLDER: u32 = 0o040_755;
const PROGRAM: u32 = 0o100_755;
const FILE: u32 = 0o100_644;
const SECRET: u32 = 0o100_400;

/// Where the verified root is mounted, and the mounts before it. /dev/console is opened by the kernel from
/// its own built-in archive.
const MOUNT_POINTS: [&str; 4] = ["dev", "newroot", "proc", "sys"];

#[derive(Debug, thiserror::Error)]
pub enum InitramfsError {
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot write {}", path.display())]
    Write { path: PathBuf, source: io::Error },
}

/// Writes the initramfs to `to`. `volume_key` is for the benchmark's init only.
pub fn make(
    init: &Path,
    kernel: &Kernel,
    volume_key: Option<&Path>,
    secure_boot: bool,
    to: &Path,
) -> Result<(), InitramfsError> {
    let read =
        |path: &Path| fs::read(path).map_err(|source| InitramfsError::Read { path: path.into(), source });
    let mut archive = Archive::default();
    // The kernel's early search for microcode reads any uncompressed archive, so it needs none of its own.
    for (inside, files) in &kernel.firmware.files {
        let mut contents = Vec::new();
        for file in files {
            // Intel repeats an update for each processor model that it serves.
            let bytes = read(&kernel.firmware.root.join(file))?;
            if !contents.contains(&bytes) {
                contents.push(bytes);
            }
        }
        archive.add(inside, FILE, &contents.concat());
    }
    for folder in MOUNT_POINTS {
        archive.add(folder, FOLDER, &[]);
    }
    archive.add("init", PROGRAM, &read(init)?);
    let (mut list, mut added) = (String::new(), BTreeSet::new());
    for module in &kernel.modules {
        let name = module.path.file_name().unwrap_or_default().to_string_lossy();
        let inside = format!("lib/modules/{name}");
        if added.insert(&module.path) {
            let file = read(&module.path)?;
            // Under Secure Boot the kernel loads no other. Without, whoever can change a module can change the kernel beside it.
            archive.add(&inside, FILE, if secure_boot { &file } else { without_signature(&file) });
        }
        list.push_str(&match module.need {
            Need::Required => format!("/{inside}\n"),
            Need::Optional => format!("?/{inside}\n"),
            Need::Device(pattern) => format!("?/{inside} {pattern}\n"),
        });
    }
    // After all that it names: the kernel stops unpacking at a wrong checksum, and /init fails without the list.
    archive.add("modules.list", FILE, list.as_bytes());
    if let Some(key) = volume_key {
        archive.add("volume.key", SECRET, &read(key)?);
    }
    fs::write(to, archive.finish()).map_err(|source| InitramfsError::Write { path: to.into(), source })
}

/// Checking 40 signatures is a fifth of what an emulated processor does in a boot. See scripts/sign-file.c of the
/// kernel: behind the module come the signature, 8 bytes about it, its length, and the mark.
fn without_signature(module: &[u8]) -> &[u8] {
    let signed = module.strip_suffix(b"~Module signature appended~\n").and_then(<[u8]>::split_last_chunk);
    let Some((rest, length)) = signed else { return module };
    let end = rest.len().checked_sub(8 + u32::from_be_bytes(*length) as usize);
    end.map_or(module, |end| &module[..end])
}

/// A newc archive with checksums (Linux 5.19), in the order in which entries are added.
#[derive(Default)]
struct Archive {
    bytes: Vec<u8>,
    entries: u32,
    parents: BTreeSet<String>,
}

impl Archive {
    fn add(&mut self, name: &str, mode: u32, contents: &[u8]) {
        // The kernel creates no folder by itself.
        if let Some((parent, _)) = name.rsplit_once('/')
            && self.parents.insert(parent.into())
        {
            self.add(parent, FOLDER, &[]);
        }
        self.entries += 1;
        let links = if mode == FOLDER { 2 } else { 1 };
        self.header(self.entries, mode, links, BUILD_TIME as u32, contents, name);
        self.bytes.extend_from_slice(contents);
        self.pad();
    }

    fn finish(mut self) -> Vec<u8> {
        self.header(0, 0, 1, 0, &[], "TRAILER!!!");
        self.bytes.resize(self.bytes.len().next_multiple_of(512), 0);
        self.bytes
    }

    /// Inode, mode, uid, gid, links, time, size, four device numbers, name length, checksum; then the name.
    fn header(&mut self, inode: u32, mode: u32, links: u32, time: u32, contents: &[u8], name: &str) {
        let (size, name_size) = (contents.len() as u32, name.len() as u32 + 1);
        let sum = contents.iter().fold(0_u32, |sum, byte| sum.wrapping_add(u32::from(*byte)));
        self.bytes.extend_from_slice(b"070702");
        for field in [inode, mode, 0, 0, links, time, size, 0, 0, 0, 0, name_size, sum] {
            self.bytes.extend_from_slice(format!("{field:08x}").as_bytes());
        }
        self.bytes.extend_from_slice(name.as_bytes());
        self.bytes.push(0);
        self.pad();
    }

    fn pad(&mut self) {
        self.bytes.resize(self.bytes.len().next_multiple_of(4), 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signature_is_cut_off_and_nothing_else() {
        let signed = b"codeSIG\0\0\x02\0\0\0\0\0\0\0\0\x03~Module signature appended~\n";
        assert_eq!(without_signature(signed), b"code");
        assert_eq!(without_signature(b"code"), b"code");
        let wrong = b"\0\0\0\xff~Module signature appended~\n";
        assert_eq!(without_signature(wrong), wrong);
    }

    /// Reads the names and contents of an archive.
    fn entries(mut bytes: &[u8]) -> Vec<(&str, &[u8])> {
        let mut found = Vec::new();
        while bytes.starts_with(b"070702") {
            let field =
                |at: usize| usize::from_str_radix(str::from_utf8(&bytes[at..at + 8]).unwrap(), 16).unwrap();
            let (size, name_end) = (field(54), 110 + field(94));
            let contents = &bytes[name_end.next_multiple_of(4)..];
            found.push((str::from_utf8(&bytes[110..name_end - 1]).unwrap(), &contents[..size]));
            bytes = &contents[size.next_multiple_of(4)..];
        }
        found
    }

    #[test]
    fn microcode_is_where_the_kernel_looks_for_it() {
        let root = tempfile::tempdir().unwrap();
        let at = |name: &str| root.path().join("lib/firmware").join(name);
        for (name, text) in [("b", "two"), ("a.initramfs", "one"), ("c", "one"), ("README", "text")] {
            fs::create_dir_all(at("intel-ucode")).unwrap();
            fs::write(at("intel-ucode").join(name), text).unwrap();
        }
        let firmware = crate::kernel::Firmware::find(root.path()).unwrap();
        assert_eq!(firmware.missing.len(), 2);
        let (vmlinuz, release, packages, modules, notes) = Default::default();
        let kernel = Kernel { vmlinuz, release, packages, firmware, modules, notes };
        make(&at("intel-ucode/b"), &kernel, None, false, &at("initrd")).unwrap();
        let bytes = fs::read(at("initrd")).unwrap();
        let (names, contents): (Vec<_>, Vec<_>) = entries(&bytes).into_iter().unzip();
        assert_eq!(names[..3], ["kernel", "kernel/x86", "kernel/x86/microcode"]);
        assert_eq!((names[3], contents[3]), ("kernel/x86/microcode/GenuineIntel.bin", &b"onetwo"[..]));
    }

    #[test]
    fn an_archive_has_the_layout_the_kernel_reads() {
        let mut archive = Archive::default();
        archive.add("dev", FOLDER, &[]);
        archive.add("init", PROGRAM, b"12345");
        let bytes = archive.finish();
        assert_eq!(bytes.len() % 512, 0);
        let text = String::from_utf8_lossy(&bytes);
        assert!(text.starts_with("07070200000001000041ed000000000000000000000002"), "{text}");
        // 110 bytes of header and "dev\0" fill 116 with padding; the next header starts there.
        assert_eq!(&bytes[116..122], b"070702");
        assert_eq!(&bytes[116 + 54..116 + 62], b"00000005");
        assert_eq!(&bytes[116 + 102..116 + 110], b"000000ff", "the sum of the bytes of 12345");
        assert_eq!(
            &bytes[116 + 110..116 + 121],
            b"init\0\0".iter().chain(b"12345").copied().collect::<Vec<_>>()
        );
        assert!(text.contains("TRAILER!!!"));
    }
}

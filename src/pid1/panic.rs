//! Reads the kernel's messages from its last panic out of the firmware's variables (efi-pstore). They are
//! deleted once read, because that storage is small and would otherwise fill up.

use std::fs::{self, File};
use std::io::Read;
use std::path::Path;

pub const FOLDER: &str = "/sys/fs/pstore";

/// The most that is read from one part. The kernel writes 10 KiB in all, in parts of 1 KiB.
const PART_LIMIT_BYTES: u64 = 64 << 10;
/// The number of lines to keep from the end of the log, which is where the cause is.
const LINES: usize = 60;

/// Returns the last lines of the stored panics, oldest first, and deletes them. It is empty if there was no
/// panic.
pub fn take(folder: &Path) -> Vec<String> {
    let mut parts = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let mut text = Vec::new();
        let read =
            File::open(entry.path()).and_then(|file| file.take(PART_LIMIT_BYTES).read_to_end(&mut text));
        if let (Ok(_), Some(number)) = (read, entry.file_name().to_str().and_then(number)) {
            parts.push((number, String::from_utf8_lossy(&text).into_owned()));
        }
        if let Err(error) = fs::remove_file(entry.path()) {
            tracing::warn!("cannot remove {}: {error}", entry.path().display());
        }
    }
    parts.sort();
    // The kernel writes the end of a log first, as part 1, so the parts of each panic are put in reverse
    // order.
    let (mut texts, mut panic) = (Vec::new(), 0);
    for (number, text) in &parts {
        if number / 1000 % 100 == 1 {
            panic = texts.len();
        }
        texts.insert(panic, text);
    }
    // Each part begins with a heading such as `Panic#1 Part2`, which is skipped.
    let lines = texts.iter().flat_map(|text| text.lines().skip(1));
    let lines: Vec<String> = lines.filter(|line| !line.is_empty()).map(str::to_owned).collect();
    lines[lines.len().saturating_sub(LINES)..].to_vec()
}

/// Returns the N of `dmesg-efi_pstore-N`, which is (time · 100 + part) · 1000 + count. The parts of one panic
/// can have different times.
fn number(name: &str) -> Option<u64> {
    name.strip_prefix("dmesg-efi_pstore-")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_are_put_in_order_and_taken_away() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
        write("dmesg-efi_pstore-176597000001001", "Panic#1 Part1\n<0>[3.1] Kernel panic\n<0>[3.2] end\n");
        write("dmesg-efi_pstore-176597100002001", "Panic#1 Part2\n<4>[2.9] device-mapper: verity\n");
        write("dmesg-efi_pstore-176596000001001", "Oops#1 Part1\n<0>[9.0] earlier\n");
        write("dmesg-efi_pstore-176596000001002.enc.z", "\u{1}");
        let lines = take(folder.path());
        assert_eq!(
            lines,
            ["<0>[9.0] earlier", "<4>[2.9] device-mapper: verity", "<0>[3.1] Kernel panic", "<0>[3.2] end"]
        );
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
        assert!(take(folder.path()).is_empty());
    }
}

//! Tunes the C library's allocator to return memory to the kernel and to overwrite freed blocks. The agent
//! needs megabytes only briefly (for a header or a program's output), and memory that the allocator keeps is
//! lost to the services. Overwriting matters because libraries such as the HTTP server do not wipe their
//! buffers, and a volume key may have passed through one.

use std::ops::Range;

/// The size above which a block gets its own mapping, which is unmapped when the block is freed. Setting it
/// also fixes it: by default the allocator raises it to the largest block ever freed, and keeps smaller ones.
const MAP_ABOVE_BYTES: libc::c_int = 128 << 10;
/// The amount of free space at the end of a heap above which it is returned to the kernel.
const KEEP_BYTES: libc::c_int = 128 << 10;
/// The number of arenas. With one for each of a dozen mostly idle threads, there would be a dozen fragmented
/// heaps.
const HEAPS: libc::c_int = 1;
/// The byte that overwrites freed blocks. Blocks of up to 1032 bytes in a thread's cache are not overwritten,
/// so secrets of that size live in types that wipe themselves.
const FREED: libc::c_int = 0xff;

/// Applies the allocator options, and must be called before any thread starts. Returns a warning for each
/// option that was rejected, which is not fatal.
pub fn keep_little() -> Vec<String> {
    let settings = [
        ("M_ARENA_MAX", libc::M_ARENA_MAX, HEAPS),
        ("M_MMAP_THRESHOLD", libc::M_MMAP_THRESHOLD, MAP_ABOVE_BYTES),
        ("M_TRIM_THRESHOLD", libc::M_TRIM_THRESHOLD, KEEP_BYTES),
        ("M_PERTURB", libc::M_PERTURB, FREED),
    ];
    let refused = settings.into_iter().filter(|(_, parameter, value)| {
        // SAFETY: `mallopt` takes two integers, and changes only the allocator's own settings, under their
        // lock.
        unsafe { libc::mallopt(*parameter, *value) != 1 }
    });
    refused.map(|(name, ..)| format!("cannot set the allocator option {name}")).collect()
}

/// Gives up the memory that only the boot needed: the heap's free pages, and the agent's own code. The code
/// stays in the page cache until a service needs the room, and what runs again is mapped again from there.
pub(crate) fn release_boot_pages() -> std::io::Result<()> {
    // SAFETY: `malloc_trim` takes an integer, and releases only pages that hold no allocated block.
    unsafe { libc::malloc_trim(0) };
    let program = std::fs::read_link("/proc/self/exe")?;
    for range in unchanged_mappings(&std::fs::read_to_string("/proc/self/smaps")?, &program.to_string_lossy())
    {
        // SAFETY: The range is a whole mapping of the program's file. It is read-only and has no private copy
        // of any page, so the next access reads the same bytes from the file.
        if unsafe { libc::madvise(range.start as *mut _, range.len(), libc::MADV_DONTNEED) } != 0 {
            return Err(std::io::Error::last_os_error());
        }
    }
    Ok(())
}

/// Returns the read-only mappings of `file` that have no changed page. Relocated data is read-only too, but
/// would lose its addresses. proc_pid_smaps(5) describes the format.
fn unchanged_mappings(smaps: &str, file: &str) -> Vec<Range<usize>> {
    let (mut found, mut candidate, mut is_changed) = (Vec::new(), None, false);
    for line in smaps.lines() {
        let mut words = line.split_whitespace();
        match (words.next().unwrap_or_default(), words.next()) {
            ("Anonymous:" | "Swap:", kib) => is_changed |= kib != Some("0"),
            // This is the last line of each mapping.
            ("VmFlags:", _) => found.extend(candidate.take().filter(|_| !is_changed)),
            (range, Some("r--p" | "r-xp")) if line.ends_with(&format!(" {file}")) => {
                let address = |text| usize::from_str_radix(text, 16).ok();
                candidate =
                    range.split_once('-').and_then(|(start, end)| Some(address(start)?..address(end)?));
                is_changed = false;
            }
            _ => {}
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mappings_that_the_file_can_restore_are_released() {
        let mapping = |start: usize, mode: &str, file: &str, anonymous: u32| {
            let end = start + 0x1000;
            format!(
                "{start:x}-{end:x} {mode} 0 fd:00 7   {file}\nAnonymous: {anonymous} kB\nSwap: 0 kB\nVmFlags: rd\n"
            )
        };
        let smaps = [
            mapping(0x1000, "r--p", "/agent", 0),
            mapping(0x2000, "r-xp", "/agent", 0),
            mapping(0x3000, "r--p", "/agent", 4),
            mapping(0x4000, "rw-p", "/agent", 0),
            mapping(0x5000, "r--p", "/other/agent", 0),
        ];
        assert_eq!(unchanged_mappings(&smaps.concat(), "/agent"), [0x1000..0x2000, 0x2000..0x3000]);
    }

    #[test]
    fn pages_that_were_read_once_are_released_and_can_be_read_again() {
        use std::os::unix::fs::FileExt;
        static READ_ONCE: [u8; 1 << 20] = [7; 1 << 20];
        let middle = std::hint::black_box(&READ_ONCE[1 << 19]);
        // The highest bit of a page's entry says whether the page is mapped.
        let is_mapped = || {
            let (mut entry, page) = ([0; 8], std::ptr::from_ref(middle) as u64 / 4096);
            std::fs::File::open("/proc/self/pagemap").unwrap().read_exact_at(&mut entry, page * 8).unwrap();
            u64::from_ne_bytes(entry) >> 63 == 1
        };
        assert!(*std::hint::black_box(middle) == 7 && is_mapped());
        release_boot_pages().unwrap();
        assert!(!is_mapped());
        assert_eq!(*std::hint::black_box(middle), 7);
    }

    #[test]
    fn the_allocator_takes_every_setting() {
        assert_eq!(keep_little(), Vec::<String>::new());
    }

    #[test]
    fn what_was_freed_is_overwritten() {
        use std::os::unix::fs::FileExt;
        keep_little();
        let memory = std::fs::File::open("/proc/self/mem").unwrap();
        let left = |address: u64| {
            let mut bytes = [0; 4096];
            memory.read_exact_at(&mut bytes, address).unwrap();
            bytes.iter().filter(|byte| **byte == 0x5a).count()
        };
        // The neighbours keep the freed block from merging with the top of the heap, which may be returned to
        // the kernel.
        let (_before, block, _after) = (vec![1u8; 8192], vec![0x5a_u8; 8192], vec![1u8; 8192]);
        let address = block.as_ptr() as u64 + 1024;
        assert_eq!(left(address), 4096);
        drop(block);
        assert_eq!(left(address), 0);
    }
}

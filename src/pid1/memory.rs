//! Tunes the C library's allocator to return memory to the kernel and to overwrite freed blocks. The agent
//! needs megabytes only briefly (for a header or a program's output), and memory that the allocator keeps is
//! lost to the services. Overwriting matters because libraries such as the HTTP server do not wipe their
//! buffers, and a volume key may have passed through one.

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

#[cfg(test)]
mod tests {
    use super::*;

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

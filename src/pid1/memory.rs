//! How the C library's allocator gives memory back. The agent needs megabytes for moments (a header, the answer of a
//! program) and then nothing for months; what the allocator keeps for itself, every node lacks. What it gets back it
//! overwrites: libraries such as the HTTP server wipe no buffer, and a volume key may have come through one.

/// Above this many bytes a block is mapped for itself, and unmapped when it is freed. Set once, it stays: by itself
/// the allocator raises it to the largest block that was ever freed, and keeps all smaller ones.
const MAP_ABOVE_BYTES: libc::c_int = 128 << 10;
/// Free bytes at the end of a heap above which they go back to the kernel.
const KEEP_BYTES: libc::c_int = 128 << 10;
/// A heap of its own for each of a dozen threads that do little would be a dozen heaps with holes.
const HEAPS: libc::c_int = 1;
/// What freed blocks are overwritten with. Blocks of up to 1032 bytes that wait for the same thread are not: secrets of
/// that size live in types that wipe themselves.
const FREED: libc::c_int = 0xff;

/// To be called before there are threads. Says what was not taken; nothing breaks without.
pub fn keep_little() -> Vec<String> {
    let settings = [
        ("M_ARENA_MAX", libc::M_ARENA_MAX, HEAPS),
        ("M_MMAP_THRESHOLD", libc::M_MMAP_THRESHOLD, MAP_ABOVE_BYTES),
        ("M_TRIM_THRESHOLD", libc::M_TRIM_THRESHOLD, KEEP_BYTES),
        ("M_PERTURB", libc::M_PERTURB, FREED),
    ];
    let refused = settings.into_iter().filter(|(_, parameter, value)| {
        // SAFETY: takes two integers, touches nothing but the allocator's own settings, and locks them.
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
        // Neighbours keep the block from melting into the free rest of the heap, which may go back to the kernel.
        let (_before, block, _after) = (vec![1u8; 8192], vec![0x5a_u8; 8192], vec![1u8; 8192]);
        let address = block.as_ptr() as u64 + 1024;
        assert_eq!(left(address), 4096);
        drop(block);
        assert_eq!(left(address), 0);
    }
}

//! The two firmware formats that several crates read: GUID partition tables and PE files.
//! Portable and free of I/O: callers supply the bytes, or a function that reads at an offset.

#![forbid(unsafe_code)]

pub mod gpt;
pub mod pe;

/// The little-endian field of `N` bytes at `at`. Panics if it lies outside `bytes`.
fn number<const N: usize>(bytes: &[u8], at: usize) -> u64 {
    let mut field = [0; 8];
    field[..N].copy_from_slice(&bytes[at..at + N]);
    u64::from_le_bytes(field)
}

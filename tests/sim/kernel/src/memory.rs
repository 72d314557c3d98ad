//! A guest's memory: one range of this process's address space, with its program, heap and mappings. Addresses do not
//! depend on the real kernel, since some hash functions are seeded with them.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::rc::Rc;

use crate::cpu::{Registers, Shortcut};
use crate::syscall::{Outcome, Stop};

pub const PAGE: u64 = 4096;
/// Far below where Linux puts anything of ours.
const FIRST_SLOT: u64 = 0x1000_0000_0000;
const SLOTS: u64 = 8192;
const SLOT_BYTES: u64 = 8 << 30;
/// Offsets in a slot. The program is at 0.
const STUBS: u64 = HEAP - 16 * PAGE;
const HEAP: u64 = 1 << 30;
const MAPPINGS: u64 = 2 << 30;
const PATH_MAX: u64 = 4096;
/// Writable, for the shortcuts.
const CODE: i32 = libc::PROT_READ | libc::PROT_WRITE | libc::PROT_EXEC;

/// A static, position-independent executable.
#[derive(Clone, Debug)]
pub struct Program(Rc<Elf>);

#[derive(Debug)]
struct Elf {
    file: File,
    entry: u64,
    headers: (u64, u64),
    segments: Vec<Segment>,
}

#[derive(Debug)]
struct Segment {
    protection: i32,
    offset: u64,
    address: u64,
    file_bytes: u64,
    bytes: u64,
}

fn field(bytes: &[u8], at: usize, width: usize) -> u64 {
    bytes[at..at + width].iter().rev().fold(0, |value, byte| value << 8 | u64::from(*byte))
}

impl Program {
    pub fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        let path = path.as_ref();
        Self::read(path).map_err(|error| io::Error::other(format!("cannot load {}: {error}", path.display())))
    }

    fn read(path: &Path) -> io::Result<Self> {
        let (file, mut head) = (File::open(path)?, [0; 64]);
        file.read_exact_at(&mut head, 0)?;
        let headers = (field(&head, 32, 8), field(&head, 56, 2));
        let mut table = vec![0; 56 * headers.1 as usize];
        file.read_exact_at(&mut table, headers.0)?;
        let of_type = |kind: u32| table.chunks(56).filter(move |entry| field(entry, 0, 4) == u64::from(kind));
        if field(&head, 16, 2) != u64::from(libc::ET_DYN) || of_type(libc::PT_INTERP).next().is_some() {
            return Err(io::Error::other("it is not a static-pie program; use `cargo xtask sim`"));
        }
        let segment = |entry: &[u8]| Segment {
            protection: match field(entry, 4, 4) as u32 & libc::PF_X {
                0 => libc::PROT_READ | libc::PROT_WRITE,
                _ => CODE,
            },
            offset: field(entry, 8, 8),
            address: field(entry, 16, 8),
            file_bytes: field(entry, 32, 8),
            bytes: field(entry, 40, 8),
        };
        let segments: Vec<Segment> = of_type(libc::PT_LOAD).map(segment).collect();
        if segments.iter().any(|segment| segment.address.saturating_add(segment.bytes) > STUBS) {
            return Err(io::Error::other("it is larger than 1 GiB"));
        }
        Ok(Self(Rc::new(Elf { file, entry: field(&head, 24, 8), headers, segments })))
    }
}

/// Access to the memory of the guest whose system call is being answered. Must not be used after its [`Space`] is dropped.
#[derive(Clone, Copy)]
pub struct Memory(u64);

impl Memory {
    fn check(self, address: u64, length: u64) -> Result<*mut u8, Stop> {
        let inside = address >= self.0 && address.saturating_add(length) <= self.0 + SLOT_BYTES;
        if inside { Ok(address as *mut u8) } else { Err(Stop::Errno(libc::EFAULT)) }
    }

    pub fn get(self, address: u64, length: u64) -> Result<Vec<u8>, Stop> {
        if length == 0 {
            return Ok(Vec::new());
        }
        let start = self.check(address, length)?;
        // SAFETY: the whole slot is mapped and readable, and no guest runs now.
        Ok(unsafe { std::slice::from_raw_parts(start, length as usize) }.to_vec())
    }

    pub fn put(self, address: u64, bytes: &[u8]) -> Result<(), Stop> {
        if !bytes.is_empty() {
            let start = self.check(address, bytes.len() as u64)?;
            // SAFETY: the slot is mapped, nothing of ours lives in it, and no guest runs now.
            unsafe { start.copy_from_nonoverlapping(bytes.as_ptr(), bytes.len()) };
        }
        Ok(())
    }

    pub fn words<const N: usize>(self, address: u64) -> Result<[u64; N], Stop> {
        let start = self.check(address, 8 * N as u64)?;
        // SAFETY: as in `get`; any bytes are valid words.
        Ok(unsafe { start.cast::<[u64; N]>().read_unaligned() })
    }

    pub fn int(self, address: u64) -> Result<u32, Stop> {
        Ok(field(&self.get(address, 4)?, 0, 4) as u32)
    }

    pub fn put_words(self, address: u64, words: &[u64]) -> Result<(), Stop> {
        (address..).step_by(8).zip(words).try_for_each(|(at, word)| self.put(at, &word.to_le_bytes()))
    }

    pub fn text(self, address: u64) -> Result<String, Stop> {
        let bytes = self.get(address, PATH_MAX)?;
        let length = bytes.iter().position(|byte| *byte == 0).ok_or(Stop::Errno(libc::ENAMETOOLONG))?;
        Ok(String::from_utf8_lossy(&bytes[..length]).into_owned())
    }
}

/// One slot. All of it is readable and writable: guard pages would use up the real kernel's mappings.
pub struct Space {
    base: u64,
    heap_end: u64,
    next_stub: u64,
    /// Start and length of the ranges that `mmap` can give.
    free: BTreeMap<u64, u64>,
}

impl Space {
    /// Maps `program` into the lowest free slot. Returns its entry point, and the address and number of its headers.
    pub fn load(program: &Program) -> io::Result<(Self, [u64; 3])> {
        let space = (0..SLOTS).find_map(|slot| Self::reserve(FIRST_SLOT + slot * SLOT_BYTES));
        let space = space.ok_or_else(io::Error::last_os_error)?;
        let Elf { file, entry, headers, segments } = &*program.0;
        for segment in segments.iter().filter(|segment| segment.file_bytes > 0) {
            let (lead, end) = (segment.address % PAGE, space.base + segment.address + segment.file_bytes);
            let start = (space.base + segment.address - lead) as *mut libc::c_void;
            let (length, offset) = ((lead + segment.file_bytes) as usize, (segment.offset - lead) as i64);
            let flags = libc::MAP_PRIVATE | libc::MAP_FIXED;
            // SAFETY: `Program::read` checked that the range lies in the slot, which is ours to replace.
            if unsafe { libc::mmap(start, length, segment.protection, flags, file.as_raw_fd(), offset) }
                != start
            {
                return Err(io::Error::last_os_error());
            }
            if segment.bytes > segment.file_bytes {
                let zeros = vec![0; (end.next_multiple_of(PAGE) - end) as usize];
                space.memory().put(end, &zeros).expect("it lies in the slot");
            }
        }
        // SAFETY: the range lies in the slot, and nothing uses it yet.
        if unsafe { libc::mprotect(space.next_stub as *mut libc::c_void, (HEAP - STUBS) as usize, CODE) } != 0
        {
            return Err(io::Error::last_os_error());
        }
        let layout = [space.base + entry, space.base + headers.0, headers.1];
        Ok((space, layout))
    }

    fn reserve(base: u64) -> Option<Self> {
        let (start, length) = (base as *mut libc::c_void, SLOT_BYTES as usize);
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE | libc::MAP_FIXED_NOREPLACE;
        // SAFETY: MAP_FIXED_NOREPLACE touches no existing mapping, and the advice changes no contents.
        let reserved = unsafe {
            libc::mmap(start, length, libc::PROT_READ | libc::PROT_WRITE, flags, -1, 0) == start && {
                libc::madvise(start, length, libc::MADV_NOHUGEPAGE);
                true
            }
        };
        let free = BTreeMap::from([(base + MAPPINGS, SLOT_BYTES - MAPPINGS - PATH_MAX)]);
        reserved.then(|| Self { base, heap_end: base + HEAP, next_stub: base + STUBS, free })
    }

    pub fn memory(&self) -> Memory {
        Memory(self.base)
    }

    /// After a system call of this guest has trapped.
    pub fn add_shortcut(&mut self, guest: &Registers) {
        // The vDSO's own call lies outside the slot.
        let Ok([code]) = self.memory().words(guest.instruction() - 8) else { return };
        let has_room = |it: &Shortcut| self.next_stub + it.stub.len() as u64 <= self.base + HEAP;
        if let Some(shortcut) = Shortcut::new(guest, code.to_le_bytes(), self.next_stub).filter(has_room) {
            self.memory().put(self.next_stub, &shortcut.stub).expect("it lies in the slot");
            self.memory().put(shortcut.place, &shortcut.jump).expect("it was just read");
            self.next_stub += shortcut.stub.len() as u64;
        }
    }

    pub fn set_heap_end(&mut self, end: u64) -> u64 {
        if (self.base + HEAP..self.base + MAPPINGS).contains(&end) {
            let kept = end.next_multiple_of(PAGE);
            self.zero(kept, self.heap_end.saturating_sub(kept));
            self.heap_end = end;
        }
        self.heap_end
    }

    pub fn map(&mut self, length: u64) -> Outcome {
        let length = length.checked_next_multiple_of(PAGE).ok_or(Stop::Errno(libc::ENOMEM))?;
        let found = self.free.iter().find(|(_, free)| **free >= length).map(|(start, free)| (*start, *free));
        let (start, free) = found.ok_or(Stop::Errno(libc::ENOMEM))?;
        self.free.remove(&start);
        if free > length {
            self.free.insert(start + length, free - length);
        }
        Ok(start)
    }

    pub fn unmap(&mut self, mut start: u64, length: u64) {
        let mut length = length.next_multiple_of(PAGE);
        self.zero(start, length);
        length += self.free.remove(&(start + length)).unwrap_or(0);
        if let Some((before, bytes)) =
            self.free.range(..start).next_back().filter(|(at, n)| *at + *n == start)
        {
            (start, length) = (*before, length + bytes);
        }
        self.free.insert(start, length);
    }

    /// Gives whole pages back to the real kernel.
    pub fn zero(&mut self, start: u64, length: u64) {
        if length > 0 && start >= self.base + HEAP && self.memory().check(start, length).is_ok() {
            // SAFETY: the range is anonymous memory in our slot.
            unsafe { libc::madvise(start as *mut libc::c_void, length as usize, libc::MADV_DONTNEED) };
        }
    }
}

impl Drop for Space {
    fn drop(&mut self) {
        // SAFETY: the slot is ours, and the threads of its process were removed with it.
        unsafe { libc::munmap(self.base as *mut libc::c_void, SLOT_BYTES as usize) };
    }
}

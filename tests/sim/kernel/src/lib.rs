//! A small deterministic Linux kernel in user space, for tests. It loads unmodified static programs into this process,
//! runs all their threads on the calling thread, and answers each of their system calls. Time, randomness, scheduling,
//! sockets and disks all follow from one seed. No guest's system call reaches the real kernel.
//!
//! [`Sim`] is the API. Guests share the address space, so this is no sandbox. It needs x86-64 and Linux 5.11.

mod cpu;
mod descriptor;
mod disk;
mod executor;
mod files;
mod kernel;
mod memory;
mod netlink;
mod network;
mod poll;
mod process;
mod rng;
mod sim;
mod sockets;
mod syscall;
mod tcp;

pub use executor::Task;
pub use kernel::Stats;
pub use memory::Program;
pub use network::{Limit, Link, Mesh, Peer};
pub use process::{Exec, Exit, Output, Pid};
pub use rng::Rng;
pub use sim::{Call, Host, Process, Sim, Snapshot};

/// Sends a request to the driver and waits. Returns the length of the reply.
const SYS_CALL: i64 = 0x5100;
/// Copies that reply.
const SYS_REPLY: i64 = 0x5101;

/// Inside a guest: sends `request` to [`Sim::next_call`], and blocks this thread until the reply.
///
/// # Panics
/// Outside a simulation.
pub fn hypercall(request: &[u8]) -> Vec<u8> {
    // SAFETY: the simulated kernel only reads the given bytes, and a real one has no call of this number.
    let length = unsafe { libc::syscall(SYS_CALL, request.as_ptr(), request.len()) };
    let mut reply = vec![0; usize::try_from(length).expect("this program runs only inside the simulation")];
    // SAFETY: it writes the `length` bytes that it announced, for which `reply` has room.
    unsafe { libc::syscall(SYS_REPLY, reply.as_mut_ptr()) };
    reply
}

//! What agent, gateway and guardian need from the async runtime and the operating system.
//!
//! * A loop that lives as long as its program is a supervised [`Task`], listed in [`Tasks`].
//! * Work that ends by itself is started with [`spawn`].
//! * Time, randomness, blocking work and outgoing TCP connections each have one function, so that each is
//!   easy to audit. `clippy.toml` forbids the direct calls. The simulation does not replace these functions:
//!   it intercepts the system calls below them.

#![forbid(unsafe_code)]

mod panic;
mod seams;
mod status;
mod task;
mod tasks;

pub use panic::{install_panic_hook, rethrow};
pub use seams::{
    blocking, connect, connect_with, elapsed, fill_random, jitter, now, spawn, spawn_send, system_time,
    thread, timestamp, unix_seconds,
};
pub use status::{State, TASKS_PATH, TaskStatus, metrics};
pub use task::{Ending, GaveUp, Intensity, Policy, RESTART_PAUSE, Task};
pub use tasks::Tasks;

/// Ignores poisoning. For critical sections that only replace values, so that the data is whole after a panic.
pub fn lock<T: ?Sized>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

#[cfg(test)]
mod tests;

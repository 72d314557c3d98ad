//! The duties of PID 1: the first mounts, kernel settings, reaping orphans, the watchdog and the final sync.
//! The boot actor decides when to reboot; these modules only carry it out.

pub(crate) mod button;
pub mod hardening;
pub mod memory;
pub mod mounts;
pub mod orphans;
pub mod panic;
pub mod power;
pub mod time;
pub mod watchdog;

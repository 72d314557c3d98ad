//! Steps or slews the kernel's wall clock. The `clock` module decides when and by how much.

use nix::errno::Errno;
use nix::sys::time::{TimeSpec, TimeValLike as _};
use nix::time::ClockId;

pub fn step(seconds: f64) -> nix::Result<()> {
    let clock = ClockId::CLOCK_REALTIME;
    clock.set_time(clock.now()? + TimeSpec::microseconds((seconds * 1e6) as i64))
}

/// Slews the clock by `seconds`, at half a millisecond per second. It replaces what remains of an earlier
/// slew.
pub(crate) fn slew(seconds: f64) -> nix::Result<()> {
    adjust(libc::ADJ_OFFSET_SINGLESHOT, (seconds * 1e6) as i64)
}

/// Marks the clock as synchronized. The kernel then copies it to the hardware clock, so that a boot without a
/// time server starts with the right time.
pub(crate) fn mark_synchronized() -> nix::Result<()> {
    adjust(libc::ADJ_STATUS | libc::ADJ_MAXERROR, 0)
}

fn adjust(modes: u32, offset: i64) -> nix::Result<()> {
    // SAFETY: `timex` is numbers only, for which zeros are valid.
    let mut request: libc::timex = unsafe { std::mem::zeroed() };
    (request.modes, request.offset) = (modes, offset);
    // SAFETY: the kernel reads and writes this one struct, which outlives the call.
    Errno::result(unsafe { libc::adjtimex(&raw mut request) }).map(drop)
}

//! A virtual machine's clock. It can be wrong, and under emulation it can run slowly: timers then fire less often, so the
//! guest has as much processor time for each as on a faster host. QEMU's own `-icount` would give each machine another rate.

use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, SystemTime};

use orama_wallet::statement::UtcSeconds;

use super::MachineError;

/// Seconds of the host for each second of a slow clock.
pub const SLOWDOWN: u32 = 2;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Clock {
    pub ahead: Duration,
    /// Machines that agree on this show the same time, whenever they are switched on.
    pub slow_since: Option<SystemTime>,
}

impl Clock {
    /// What it shows when the host's shows `now`.
    fn at(self, now: SystemTime) -> SystemTime {
        let slow = |since| since + now.duration_since(since).unwrap_or_default() / SLOWDOWN;
        self.slow_since.map_or(now, slow) + self.ahead
    }

    pub fn configure(self, qemu: &mut Command) -> Result<(), MachineError> {
        if self.slow_since.is_some() {
            let arch = std::env::consts::ARCH;
            let library = PathBuf::from(format!("/usr/lib/{arch}-linux-gnu/faketime/libfaketimeMT.so.1"));
            // The loader would only warn.
            if !library.exists() {
                return Err(MachineError::NoFaketime(library));
            }
            qemu.env("LD_PRELOAD", library).env("FAKETIME", format!("+0 x{}", 1.0 / f64::from(SLOWDOWN)));
        } else if self.ahead.is_zero() {
            return Ok(());
        }
        let shown = self.at(SystemTime::now()).duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let time = UtcSeconds::from_unix_seconds(shown.as_secs()).map(|time| time.to_string());
        qemu.args(["-rtc", &format!("base={}", time.unwrap_or_default().trim_end_matches('Z'))]);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_clock_falls_behind_from_its_origin_and_can_be_wrong_too() {
        let (origin, minute) = (SystemTime::now(), Duration::from_secs(60));
        let later = origin + minute * SLOWDOWN;
        assert_eq!(Clock::default().at(later), later);
        let slow = Clock { slow_since: Some(origin), ..Clock::default() };
        assert_eq!(slow.at(later), origin + minute);
        assert_eq!(Clock { ahead: minute * 60, ..slow }.at(later), origin + minute * 61);
    }
}

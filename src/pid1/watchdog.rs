//! Feeds the watchdogs from the agent's main loop. If that loop hangs, the node resets, and boot counting
//! rolls back a release that is on trial. The watchdogs are never disarmed, so they also cover a reboot that
//! hangs.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::time::Duration;

/// The time without a feed after which a watchdog resets the machine, in seconds.
const TIMEOUT_SECONDS: libc::c_int = 60;
/// The time between two feeds. It is a third of the 30 s timeout that some hardware does not let us change.
pub const FEED_EVERY: Duration = Duration::from_secs(10);
/// The kernel's limit on the number of watchdogs (`MAX_DOGS`).
const WATCHDOGS_MAX: u32 = 32;

nix::ioctl_readwrite!(
    /// `WDIOC_SETTIMEOUT` of `linux/watchdog.h`. It takes seconds, and writes back what the driver chose.
    set_timeout,
    b'W',
    6,
    libc::c_int
);

/// The machine's armed watchdogs. All are used, because the first is usually the software watchdog, and only
/// a hardware one can reset a frozen kernel.
pub struct Watchdog {
    devices: Vec<File>,
}

impl Watchdog {
    /// Opens and arms `/dev/watchdog` (an alias of `/dev/watchdog0`), and then `/dev/watchdog1` and so on if
    /// they exist.
    pub fn arm(path: &Path) -> io::Result<Self> {
        let open = |path: &Path| OpenOptions::new().write(true).open(path);
        let mut devices = vec![open(path)?];
        for number in 1..WATCHDOGS_MAX {
            let path = format!("{}{number}", path.display());
            match open(Path::new(&path)) {
                Ok(device) => devices.push(device),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => tracing::warn!("cannot arm {path}: {error}"),
            }
        }
        for device in &devices {
            let mut seconds = TIMEOUT_SECONDS;
            // SAFETY: the descriptor is open for the length of the call, and the kernel reads and writes
            // exactly one c_int at `seconds`, which lives on this frame.
            if let Err(error) = unsafe { set_timeout(device.as_raw_fd(), &mut seconds) } {
                // Opening the device has armed it, so it must still be fed.
                tracing::warn!("a watchdog keeps its own timeout: {error}");
            }
        }
        Ok(Self { devices })
    }

    /// Postpones the reset by another [`TIMEOUT_SECONDS`]. If one device fails, the others are still fed.
    pub fn feed(&mut self) -> io::Result<()> {
        let fed: Vec<_> = self.devices.iter_mut().map(|device| device.write_all(b"\0")).collect();
        fed.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_watchdog_is_fed_even_if_it_has_a_fixed_timeout() {
        let folder = tempfile::tempdir().unwrap();
        let paths = ["watchdog", "watchdog1", "watchdog3"].map(|name| folder.path().join(name));
        paths.iter().for_each(|path| std::fs::write(path, "").unwrap());
        Watchdog::arm(&paths[0]).unwrap().feed().unwrap();
        assert_eq!(paths.map(|path| std::fs::read(path).unwrap()), [[0]; 3]);
    }
}

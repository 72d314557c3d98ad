//! Feeds the watchdogs from the agent's main loop: a loop that hangs reboots the node, and boot
//! counting does the rest. Never stopped on purpose, so it also covers a reboot that hangs.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::time::Duration;

/// Time without food after which the kernel resets the machine, seconds.
const TIMEOUT_SECONDS: libc::c_int = 60;
/// Time between two feedings: a third of the 30 s that hardware may insist on.
pub const FEED_EVERY: Duration = Duration::from_secs(10);
/// MAX_DOGS of the kernel.
const WATCHDOGS_MAX: u32 = 32;

nix::ioctl_readwrite!(
    /// WDIOC_SETTIMEOUT of linux/watchdog.h: takes seconds, gives what the driver chose.
    set_timeout,
    b'W',
    6,
    libc::c_int
);

/// The machine's watchdogs, armed. The software one is usually the first; only one in hardware resets a frozen kernel.
pub struct Watchdog {
    devices: Vec<File>,
}

impl Watchdog {
    /// Opens and arms `/dev/watchdog`, which is `/dev/watchdog0`, and `/dev/watchdog1` and so on where they exist.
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
            // SAFETY: the descriptor is open for the length of the call, and the kernel reads and writes exactly
            // one c_int at `seconds`, which lives on this frame.
            if let Err(error) = unsafe { set_timeout(device.as_raw_fd(), &mut seconds) } {
                // Opening has started it, so it must be fed all the same.
                tracing::warn!("a watchdog keeps its own timeout: {error}");
            }
        }
        Ok(Self { devices })
    }

    /// Puts the reset off by another [`TIMEOUT_SECONDS`]. One device that fails does not starve the others.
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
